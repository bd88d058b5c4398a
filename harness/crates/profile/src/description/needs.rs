//! What a subject under a load needs of the servers that are started for it.

use queuebench_testcontainers::{Extension, Needs};
use serde_json::Value;

use super::{Backend, BackendName, SubjectRequest};
use crate::profile::Profile;

/// A stock client's pool, unless the subject sets `pool_size`.
const USUAL_POOL: usize = 4;
/// For administration, notifications and depth, in each shard.
const CONNECTIONS_PER_QUEUE: usize = 4;
/// Half of the 10,000 that a stream of NATS 2.11 queues, because after a reconnect a message can be there twice.
const NATS_2_11_IN_FLIGHT: u32 = 5_000;

impl SubjectRequest {
    /// Raises `needs` to what this subject takes under `profile`.
    pub fn raise_needs(&self, profile: &Profile, needs: &mut Needs) {
        for child in self.children() {
            child.raise_needs(profile, needs);
        }
        let workload = &profile.workload;
        let consumers = profile.members_of_group() * usize::from(workload.reading_groups());
        let clients = usize::from(workload.producers) + consumers;
        // Beside its pool, a client may listen, or publish dead letters.
        let for_client = self.pool_size() + 1;
        let for_queue = clients * for_client + CONNECTIONS_PER_QUEUE;
        let queues = usize::from(profile.queues())
            * usize::from(profile.shards)
            * usize::from(profile.workloads_at_once());
        needs.connections = needs.connections.max(for_queue.saturating_mul(queues));
        needs.payload_bytes = needs.payload_bytes.max(profile.longest_message());
    }

    /// The connections in the pool of each of its clients.
    fn pool_size(&self) -> usize {
        if let Some(stated) = self.overrides.get("pool_size").and_then(toml::Value::as_integer)
            && let Ok(size) = u8::try_from(stated)
        {
            return size.into();
        }
        if self.text_setting("client") == Some("stock") { USUAL_POOL } else { 1 }
    }

    /// Adds the subject's own log-in and properties, with which the probe of a given Kafka connects.
    pub fn with_client_settings(&self, mut needs: Needs) -> Needs {
        let mut own = self.overrides.clone();
        own.retain(|key, _| ["properties", "sasl", "session_timeout_ms", "tls"].contains(&key));
        needs.kafka_client = if own.is_empty() { None } else { own.try_into().ok() };
        needs
    }

    /// The extensions that its servers must have. Each is named after the kind of subject that uses it.
    pub fn server_extensions(&self) -> Vec<&'static str> {
        let mut needed = Vec::new();
        for extension in Extension::ALL {
            if BackendName::all().any(|kind| kind.name == extension.name && kind.covers(self)) {
                needed.push(extension.name);
            }
        }
        needed
    }
}

/// Raises the default of a client's own limit to the longest message.
pub(super) fn fit_payload_limit(request: &SubjectRequest, profile: &Profile, config: &mut Value) {
    for server in request.backend.server_kinds() {
        if let Some(settings) = config.get_mut(server.name())
            && let Some(limit) = settings.get_mut("max_payload_bytes")
            && let Some(usual) = limit.as_u64()
        {
            *limit = usual.max(profile.longest_message() as u64).into();
        }
    }
}

/// Gives each producer a connection to NATS, as the clients of the other brokers do by themselves.
pub(super) fn fit_connections(profile: &Profile, config: &mut Value) {
    if let Some(nats) = config.get_mut(Backend::Nats.name()) {
        nats["connections"] = profile.workload.producers.max(1).into();
    }
}

/// Keeps our default for messages in flight within the inbound queue of NATS 2.11. Beyond it the server drops single
/// messages, and those that the client sends again would count as its broken order. A load that asks for more gets it.
pub(super) fn fit_inbound_queue(profile: &Profile, version: &str, config: &mut Value) {
    let asks_for_more = profile.phases.iter().any(|phase| phase.in_flight > Some(NATS_2_11_IN_FLIGHT));
    if version.starts_with("2.11.")
        && !asks_for_more
        && profile.max_in_flight() > NATS_2_11_IN_FLIGHT
        && let Some(nats) = config.get_mut(Backend::Nats.name())
    {
        let connections = u32::from(profile.workload.producers) * u32::from(profile.shards);
        nats["max_in_flight"] = NATS_2_11_IN_FLIGHT.div_ceil(connections.max(1)).into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::description::{Endpoints, configure_at};

    #[test]
    fn the_probe_of_a_given_kafka_logs_in_as_the_subject_does() {
        let mut kafka = SubjectRequest::new("kafka", &Profile::load("smoke", |_| ()).unwrap(), None).unwrap();
        kafka.overrides =
            toml::from_str("acks = 1\nsasl = { mechanism = 'PLAIN', username = 'me', password = 'x' }")
                .unwrap();
        let client = kafka.with_client_settings(Needs::default()).kafka_client.unwrap();
        assert_eq!(client.observer().get("sasl.username"), Some("me"));
    }

    #[test]
    fn only_nats_2_11_gets_fewer_in_flight_and_only_by_default() {
        let mut profile = Profile::load("failover", |_| ()).unwrap();
        profile.workload.producers = 2;
        let in_flight = |profile: &Profile, version| {
            let mut config = serde_json::json!({ "nats": { "max_in_flight": 20_000 } });
            fit_inbound_queue(profile, version, &mut config);
            config["nats"]["max_in_flight"].clone()
        };
        assert_eq!([in_flight(&profile, "2.11.3"), in_flight(&profile, "2.12.1")], [2_500, 20_000]);
        profile.phases[1].in_flight = Some(20_000);
        assert_eq!(in_flight(&profile, "2.11.3"), 20_000);
    }

    #[test]
    fn each_producer_has_a_connection_to_nats_unless_the_subject_says_otherwise() {
        let mut profile = Profile::load("smoke", |_| ()).unwrap();
        profile.workload.producers = 100;
        let mut nats = SubjectRequest::new("nats", &profile, None).unwrap();
        let config =
            |it: &SubjectRequest| configure_at(it, &profile, &Endpoints::default(), "q").unwrap().json;
        assert_eq!(config(&nats)["nats"]["connections"], 100);
        nats.overrides.insert("connections".to_owned(), 2.into());
        assert_eq!(config(&nats)["nats"]["connections"], 2);
    }
}
