//! What a load takes of queuebench's own limits, as far as the plan tells.

use super::many_clients::ShardSize;
use super::{ClientSettings, Endpoints, Family, SubjectRequest, configure_at};
use crate::cluster::{ClusterOperation, MIXED_EVERY, WRITTEN_MAX};
use crate::profile::{Model, Phase, Profile};
use crate::store::{Api, StoreOperation};
use crate::threads;

/// The main thread, the histograms' file and the like.
const FURTHER_FILES: u64 = 64;
/// A thread's runtime takes four, and its timer and its watch on the scheduler one each.
const FILES_OF_THREAD: u64 = 6;

impl SubjectRequest {
    /// About how many files one shard has open.
    pub fn open_files(&self, profile: &Profile) -> u64 {
        let size = ShardSize::from_profile(profile);
        let [topics, producers, consumers] = [size.topics, size.producers, size.consumers].map(u64::from);
        let Some(footprint) = self.footprint(profile) else {
            // Each client has a thread of its own.
            let threads = producers + if self.backend.traits().has_consumers { consumers } else { 0 };
            return self.connections_for_requests(profile, producers)
                + threads * FILES_OF_THREAD
                + FURTHER_FILES;
        };
        let shared = threads::shared_threads_max() as u64;
        let threads = producers.min(shared) + consumers.min(shared);
        let [for_topic, for_producer, for_consumer] = footprint.files.map(u64::from);
        let of_clients = topics * for_topic + producers * for_producer + consumers * for_consumer;
        of_clients + threads * FILES_OF_THREAD + FURTHER_FILES
    }

    /// The connections to a subject that takes requests; 0 if they are not ours to open. An open phase is left out, since
    /// it fills its bound only while the subject stalls.
    fn connections_for_requests(&self, profile: &Profile, producers: u64) -> u64 {
        let Ok(configured) = configure_at(self, profile, &Endpoints::default(), "probe") else { return 0 };
        let closed = profile.phases.iter().filter(|phase| phase.model == Model::Closed);
        let lanes = u64::from(closed.map(Phase::in_flight).max().unwrap_or(0));
        match configured.client {
            ClientSettings::Pipeline { config, .. } => producers * u64::from(config.connections),
            ClientSettings::Store { config, .. } if config.api == Api::Etcd => {
                let members = self.deployments().first().map_or(1, |deployment| deployment.replicas);
                (lanes.div_ceil(config.clients_per_connection.max(1).into()) + producers) * u64::from(members)
            }
            ClientSettings::Store { .. } => {
                // A serializable read goes to another member than the leader.
                let name = StoreOperation::GetSerializable.name();
                let reads_anywhere =
                    profile.phases.iter().any(|phase| phase.operation.as_deref() == Some(name));
                if reads_anywhere { 2 * lanes } else { lanes }
            }
            ClientSettings::Cluster(_) => lanes,
            _ => 0,
        }
    }

    /// Says so if the open phases write more values to a cluster than a trial reads back.
    pub(super) fn too_many_writes(&self, profile: &Profile) -> Option<String> {
        if self.backend.family() != Family::Cluster {
            return None;
        }
        let mut writes = 0.0;
        for phase in &profile.phases {
            let share = match ClusterOperation::of_phase(phase.operation.as_deref()).ok()? {
                ClusterOperation::Lookup => 0.0,
                ClusterOperation::Mixed => 1.0 / f64::from(MIXED_EVERY),
                ClusterOperation::PutData => 1.0,
            };
            writes += share * profile.planned_messages(phase).unwrap_or(0.0);
        }
        let most = f64::from(WRITTEN_MAX) * f64::from(profile.workload.producers);
        if writes <= most {
            return None;
        }
        Some(format!(
            "the load writes {writes:.0} values, and a trial can check {WRITTEN_MAX} for each producer; \
             give more --producers, or a lower rate or duration"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(subject: &str, workload: &str, phase: &str) -> (SubjectRequest, Profile) {
        let text = format!(
            "name = 'many'\nworkload = {{ payload = '128B', {workload} }}\n\
             phase = [{{ name = 'load', duration = '100s', {phase} }}]"
        );
        let profile = Profile::parse(&text, "test").unwrap();
        (SubjectRequest::new(subject, &profile, None).unwrap(), profile)
    }

    #[test]
    fn open_files_count_the_threads_and_the_connections_of_every_kind_of_subject() {
        for (subject, workload, wanted) in [
            ("redis", "producers = 8, consumers = 8", 25 + 16 * FILES_OF_THREAD),
            ("kv", "producers = 2", 500 + 2 * FILES_OF_THREAD),
            ("cluster", "producers = 2", 500 + 2 * FILES_OF_THREAD),
            ("pipeline-nats", "producers = 4", 4 * 64 + 5 * FILES_OF_THREAD),
        ] {
            let (request, profile) = load(subject, workload, "model = 'closed', in_flight = 500");
            assert_eq!(request.open_files(&profile), wanted + FURTHER_FILES, "{subject}");
        }
    }

    #[test]
    fn a_cluster_gets_no_more_writes_than_are_read_back() {
        let obstacle = |workload, operation: &str| {
            let phase = format!("model = 'open', rate = '3k/s', operation = '{operation}'");
            let (request, profile) = load("cluster", workload, &phase);
            request.obstacle(&profile)
        };
        assert!(obstacle("producers = 1", "put-data").unwrap().starts_with("the load writes 300000 values"));
        assert_eq!([obstacle("producers = 2", "put-data"), obstacle("producers = 1", "mixed")], [None, None]);
    }
}
