//! Asks a Kafka cluster what it is and allows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::BoxFuture;
use rdkafka::admin::ResourceSpecifier;
use rdkafka::consumer::Consumer as _;
use rdkafka::{Offset, TopicPartitionList};
use serde_json::{Value, json};

use super::{Admin, FoundTopic, failed};
use crate::guest::{
    Choices, Existing, Findings, Flushing, Guest, Proof, Replication, SHORT_RETENTION_MS, UNREAD,
};
use crate::kafka::config::{Acks, ShareGroups};
use crate::kafka::native::{self, Change};
use crate::kafka::stats::ClientStatus;
use crate::kafka::{BACKEND, Kafka, KafkaConfig, blocking};
use crate::{Durability, QueueError};

mod free_disk;
mod limits;

type Settings = BTreeMap<String, String>;

/// Settings of a topic, each with the broker's setting that is its default.
const INHERITED: [(&str, &str); 6] = [
    ("cleanup.policy", "log.cleanup.policy"),
    ("compression.type", "compression.type"),
    ("flush.messages", "log.flush.interval.messages"),
    ("min.insync.replicas", "min.insync.replicas"),
    ("retention.bytes", "log.retention.bytes"),
    ("retention.ms", "log.retention.ms"),
];

/// Whether we set this key of a topic only for the sake of the durability class. Redpanda, for one, flushes and
/// replicates in its own way, and shows neither key. Its class is then the user's word.
pub(super) fn is_only_for_class(config: &KafkaConfig, key: &str) -> bool {
    ["flush.messages", "min.insync.replicas"].contains(&key) && !config.topic_settings.contains_key(key)
}

impl Guest for Kafka {
    fn queue_name(config: &KafkaConfig) -> &str {
        &config.topic
    }

    fn examine<'a>(config: &'a KafkaConfig) -> BoxFuture<'a, Result<Findings, QueueError>> {
        Box::pin(async move {
            let share = ShareGroups::from_config(config)?;
            let config = config.clone();
            blocking::run("examine", move || admin(config)?.examine(share.as_ref())).await?
        })
    }

    fn discard<'a>(config: &'a KafkaConfig, groups: &'a [String]) -> BoxFuture<'a, Result<(), QueueError>> {
        let share = ShareGroups::from_config(config);
        let config = config.clone();
        let groups = groups.to_vec();
        let remove = move || Admin { created: true, ..admin(config)? }.remove_with(&groups, share?.as_ref());
        Box::pin(async move { blocking::run("remove", remove).await? })
    }

    fn defaults(settings: &Value, choices: Choices<'_>) -> Vec<(&'static str, Value)> {
        let mut defaults = Vec::new();
        if settings["client"] == "stock" {
            let stock = json!(KafkaConfig::default().with_stock_defaults());
            defaults.extend(KafkaConfig::tuning_names().map(|name| (name, stock[name].clone())));
        }
        // The value alone does not tell that the user chose it.
        if choices.named.contains(&"linger_ms") && settings["linger_ms"] == KafkaConfig::default().linger_ms {
            defaults.push(("adaptive_linger", json!(false)));
        }
        if asks_leader_only(settings) && settings["durability"] == json!(Durability::NodeLoss) {
            defaults.push(("durability", json!(Durability::ProcessCrash)));
        }
        // A topic that was made beforehand has the partitions and replicas that its owner chose.
        if choices.is_given && choices.named.contains(&"topic") {
            defaults.push(("any_partitions", json!(!choices.named.contains(&"partitions"))));
            if settings["replication"] == 1 && !choices.named.contains(&"replicas") {
                defaults.push(("replication", json!(0)));
            }
        }
        defaults
    }
}

/// Whether a queue's settings, as JSON, ask for the leader's acknowledgement alone.
fn asks_leader_only(settings: &Value) -> bool {
    let places = [&settings["acks"], &settings["properties"]["acks"]];
    places.into_iter().any(|acks| Acks::from_json(acks) == Some(Acks::Leader))
}

fn admin(config: KafkaConfig) -> Result<Admin, QueueError> {
    Admin::connect(config, Arc::new(ClientStatus::new(Arc::default())))
}

/// What an acknowledgement means on a topic with these settings.
pub(super) fn proof(config: &KafkaConfig, topic: &Settings, replicas: usize) -> Proof {
    let in_sync = topic.get("min.insync.replicas").and_then(|count| count.parse::<usize>().ok());
    Proof {
        flushing: match topic.get("flush.messages").map(String::as_str) {
            Some("1") => Flushing::Flushed,
            Some(_) => Flushing::Written,
            None => Flushing::Unread,
        },
        replication: match in_sync {
            _ if config.is_leader_only() => Replication::Unprotected(replicas),
            Some(2..) => Replication::by_majority(replicas),
            None if replicas >= 3 && config.durability == Durability::NodeLoss => {
                Replication::Stated(replicas)
            }
            _ => Replication::Unprotected(replicas),
        },
        asked: Some(config.durability),
    }
}

impl Admin {
    fn examine(mut self, share: Option<&ShareGroups>) -> Result<Findings, QueueError> {
        let limit = self.config.connect_timeout();
        let mut findings = Findings::for_backend(BACKEND);
        let until = Instant::now() + limit;
        let found = self.find_topic(until)?;
        let cluster = self.probe.fetch_metadata(None, limit).map_err(|_| self.unreachable())?;
        findings.queues(cluster.topics().iter().map(|topic| topic.name()));
        findings.unused = self.config.overridden();
        let (topic, replicas) = if let Some(FoundTopic { partitions, replicas, .. }) = found {
            findings.unused.extend((partitions != self.config.partitions as usize).then_some("partitions"));
            self.check_topic(until)?;
            findings.existing = Some(self.existing()?);
            (self.describe_topic(until)?, replicas)
        } else {
            findings
                .obstacles
                .extend(self.create_topic(until, true).err().map(|refusal| refusal.to_string()));
            findings.fact(
                "rights",
                if findings.obstacles.is_empty() {
                    "may create the topic"
                } else {
                    "cannot create the topic"
                },
            );
            let broker = cluster.brokers().first().map(|broker| ResourceSpecifier::Broker(broker.id()));
            self.new_topic(
                &broker
                    .and_then(|broker| super::describe(&self.config, until, broker).ok())
                    .unwrap_or_default(),
            )
        };
        let show = |name: &str| {
            topic.get(name).map_or(format!("{name} {UNREAD}"), |value| format!("{name} = {value}"))
        };
        findings.fact("flushing", show("flush.messages"));
        findings.fact(
            "replicas",
            format!("{replicas} on {} brokers, {}", cluster.brokers().len(), show("min.insync.replicas")),
        );
        findings
            .fact("policies", ["cleanup.policy", "retention.bytes", "compression.type"].map(show).join(", "));
        for (name, harmless) in [("retention.bytes", u64::MAX), ("retention.ms", SHORT_RETENTION_MS)] {
            if topic
                .get(name)
                .and_then(|value| value.parse::<u64>().ok())
                .is_some_and(|value| value < harmless)
            {
                findings.drops(show(name));
            }
        }
        if topic.get("cleanup.policy").is_some_and(|policy| policy.contains("compact")) {
            findings.drops(show("cleanup.policy"));
        }
        findings
            .dropping_policies
            .take_if(|known| known.is_empty() && !topic.contains_key("retention.bytes"));
        let partitions = cluster.topics().iter().flat_map(|topic| topic.partitions());
        let behind =
            partitions.filter(|partition| partition.isr().len() < partition.replicas().len()).count();
        findings.fact("alarms", format!("{behind} partitions lack a replica"));
        if let Some(share) = share {
            findings.unused.push("session_timeout_ms");
            let refusal = self.alter_group("qb-probe", share, Change::Validate).err();
            findings.obstacles.extend(refusal.map(|refusal| refusal.to_string()));
        }
        findings.proof = proof(&self.config, &topic, replicas);
        Ok(findings)
    }

    /// The settings and replicas that the topic would get from a broker with these settings.
    fn new_topic(&self, broker: &Settings) -> (Settings, usize) {
        let number = |name: &str| broker.get(name)?.parse::<usize>().ok();
        let minutes = number("log.retention.minutes");
        let mut topic =
            Settings::from_iter(minutes.map(|it| ("retention.ms".to_owned(), (it * 60_000).to_string())));
        topic.extend(
            INHERITED
                .iter()
                .filter_map(|&(own, default)| Some((own.to_owned(), broker.get(default)?.clone()))),
        );
        for (key, value) in self.config.wanted_topic_settings() {
            // Our wish proves nothing of a broker that does not show the setting.
            if topic.contains_key(&key) || !is_only_for_class(&self.config, &key) {
                topic.insert(key, value);
            }
        }
        match self.config.replication {
            0 => (topic, number("default.replication.factor").unwrap_or(1)),
            replicas => (topic, replicas.into()),
        }
    }

    fn existing(&self) -> Result<Existing, QueueError> {
        let topic = self.config.topic.as_str();
        let limit = self.config.connect_timeout();
        let mut oldest = None;
        if let Some((partition, _)) = (0..).zip(self.lag(None)?).find(|(_, lag)| lag.end > lag.begin) {
            // This client joins no group and commits nothing.
            let reader = self.reader("qb-probe")?;
            let mut start = TopicPartitionList::new();
            let assigned = start
                .add_partition_offset(topic, partition, Offset::Beginning)
                .and_then(|()| reader.assign(&start));
            assigned.map_err(|error| failed("reading the topic", &error))?;
            let record = reader.poll(limit).and_then(Result::ok);
            oldest = Some(
                record.and_then(|record| native::convert_borrowed(&record).record.ok()).unwrap_or_default(),
            );
        }
        // A member's subscription has the name of each topic behind its length.
        let name = [&u16::try_from(topic.len()).unwrap_or(0).to_be_bytes(), topic.as_bytes()].concat();
        let subscribes = |subscription: &[u8]| subscription.windows(name.len()).any(|part| part == name);
        let list = self.probe.fetch_group_list(None, limit);
        let groups = list.iter().flat_map(|list| list.groups()).filter(|group| group.state() == "Stable");
        let readers = groups
            .filter(|group| group.members().iter().any(|member| member.metadata().is_some_and(subscribes)));
        let readers = readers.map(|group| group.name().to_owned()).collect();
        Ok(Existing { what: format!("the topic `{topic}`"), oldest, readers, is_consumed: false })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_class_of_a_broker_that_hides_its_settings_is_only_stated() {
        let shown = [("log.flush.interval.messages", "9223372036854775807"), ("min.insync.replicas", "1")];
        let shown = Settings::from(shown.map(|(key, value)| (key.to_owned(), value.to_owned())));
        for durability in [Durability::ProcessCrash, Durability::PowerLoss, Durability::NodeLoss] {
            let admin =
                admin(KafkaConfig { durability, replication: 3, ..KafkaConfig::new("", "t") }).unwrap();
            for (broker, is_stated) in [(&shown, false), (&Settings::new(), true)] {
                let (topic, replicas) = admin.new_topic(broker);
                let proof = proof(&admin.config, &topic, replicas);
                assert_eq!((proof.class(), proof.is_stated()), (Some(durability), is_stated), "{proof:?}");
            }
        }
    }
}
