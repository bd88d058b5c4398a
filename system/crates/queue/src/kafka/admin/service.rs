//! A service behind Kafka: its topic, the offsets that its group commits, and the topic of its results.
//!
//! No client here joins a group or commits. They need the rights to write the topic, to describe the group and its other
//! topics, and to read the results.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{Offset, TopicPartitionList};

use super::{Admin, Probe, STEP, failed};
use crate::QueueError;
use crate::kafka::native::{TopicPartition, group_offsets};
use crate::kafka::stats::ClientStatus;
use crate::kafka::{Kafka, KafkaConfig, blocking};
use crate::service::{Broker, Destination, Group, Load, Opening, Results, Role, Terms};

mod displacement;
mod group;
mod input;
mod markers;
mod members;
mod neighbours;
mod other_topics;
mod results;
mod stage;

use group::ConsumerGroup;
use results::Tail;
use stage::Stage;

const ANSWER_WAIT: Duration = Duration::from_secs(2);
/// How often a look also asks for the members and for new partitions.
const MEMBERS_INTERVAL: Duration = Duration::from_secs(1);

type Offsets = BTreeMap<TopicPartition, u64>;

impl Broker for Kafka {
    const TERMS: Option<Terms> =
        Some(Terms { has_keys: true, commits: true, ..Terms::for_destination("topic") });

    fn displacements<'a>(config: &'a KafkaConfig, load: &'a Load) -> Opening<'a, Vec<String>> {
        let config = KafkaConfig { topic: load.to.clone(), ..config.clone() };
        let load = load.clone();
        Box::pin(async move { blocking::run("limits", move || displacement::find(config, &load)).await? })
    }

    fn attach<'a>(config: &'a KafkaConfig, to: &'a Destination) -> Opening<'a, Self> {
        Box::pin(Self::open_by(of_topic(config, to), |config, status| {
            let mut admin = Admin::find(config, status)?;
            admin.adopt_size_limit();
            admin.await_partitions()?;
            Ok(admin)
        }))
    }

    fn watch<'a>(
        config: &'a KafkaConfig,
        to: &'a Destination,
        group: &'a str,
    ) -> Opening<'a, Box<dyn Group>> {
        let config = of_topic(config, to);
        let group = group.to_owned();
        Box::pin(async move {
            if to.role == Role::Stage {
                return Ok(Box::new(blocking::run("stage", move || Stage::find(config, group)).await??) as _);
            }
            let to = to.clone();
            let group = blocking::run("group", move || ConsumerGroup::find(config, group, to)).await??;
            Ok(Box::new(group) as _)
        })
    }

    fn read<'a>(config: &'a KafkaConfig, from: &'a Destination) -> Opening<'a, Box<dyn Results>> {
        let config = of_topic(config, from);
        let from = from.clone();
        Box::pin(async move {
            Ok(Box::new(blocking::run("results", move || Tail::open(config, &from)).await??) as _)
        })
    }

    fn find<'a>(config: &'a KafkaConfig, from: &'a Destination) -> Opening<'a, ()> {
        let config = of_topic(config, from);
        Box::pin(
            async move { blocking::run("topic", move || Admin::find(config, new_status()).map(drop)).await? },
        )
    }
}

fn of_topic(config: &KafkaConfig, destination: &Destination) -> KafkaConfig {
    KafkaConfig { topic: destination.name.clone(), ..config.clone() }
}

fn new_status() -> Arc<ClientStatus> {
    Arc::new(ClientStatus::new(Arc::default()))
}

impl Admin {
    /// Connects to a topic that must exist, and takes its partitions as they are.
    fn find(config: KafkaConfig, status: Arc<ClientStatus>) -> Result<Self, QueueError> {
        let until = Instant::now() + config.connect_timeout();
        let mut admin = Self::connect(config, status)?;
        let Some(found) = admin.find_topic(until)? else {
            let topic = &admin.config.topic;
            let hint = neighbours::nearest_topic(&admin);
            return Err(crate::kafka::failed(format!("there is no topic `{topic}`{hint}")));
        };
        admin.config.partitions = u32::try_from(found.partitions).unwrap_or(u32::MAX);
        Ok(admin)
    }

    /// The group's offsets during a load. librdkafka goes on asking a coordinator that has died, for up to a quarter of an
    /// hour. So after a failure the next request comes from a new client, which starts from the brokers that are there now.
    fn follow_committed(&mut self, group: &str) -> Result<Offsets, QueueError> {
        let answer = ask_committed(self, group);
        if answer.is_err()
            && let Ok(cluster) = self.probe.fetch_metadata(Some(&self.config.topic), ANSWER_WAIT)
        {
            let brokers =
                Vec::from_iter(cluster.brokers().iter().map(|one| format!("{}:{}", one.host(), one.port())));
            let mut settings = self.config.observer();
            settings.set("bootstrap.servers", brokers.join(","));
            if !brokers.is_empty()
                && let Ok(probe) = Probe::client(settings, &self.status)
            {
                let old = std::mem::replace(&mut self.probe, probe);
                // It may wait for its dead broker.
                drop(blocking::spawn("closing", Box::new(move || drop(old))));
            }
        }
        answer
    }

    fn topic_partitions(&self) -> Vec<TopicPartition> {
        (0..self.config.partitions.cast_signed()).map(|number| (self.config.topic.clone(), number)).collect()
    }

    /// Keeps batches within the topic's limit. Without the right to read that, they keep within Kafka's default.
    fn adopt_size_limit(&mut self) {
        const LIMIT: &str = "max.message.bytes";
        let settings = self.describe_topic(Instant::now() + ANSWER_WAIT);
        if let Some(limit) = settings.ok().and_then(|mut settings| settings.remove(LIMIT)) {
            self.config.topic_settings.entry(LIMIT.to_owned()).or_insert(limit);
        }
    }
}

/// The settings of a client that fetches what is committed, from the offsets that it is given.
fn fetcher(config: &KafkaConfig) -> ClientConfig {
    let mut settings = config.observer();
    settings
        // The library wants a group's name even from a reader that never joins one.
        .set("group.id", "qb-results")
        .set("enable.partition.eof", "true")
        .set("isolation.level", "read_committed")
        .set("auto.offset.reset", "error");
    settings
}

fn ask_committed(admin: &Admin, group: &str) -> Result<Offsets, QueueError> {
    group_offsets(admin.probe.client(), group, ANSWER_WAIT)
        .map_err(|error| failed(&format!("asking for the offsets of the group `{group}`"), &error))
}

/// The same, but it waits for a coordinator that still loads its groups.
fn await_committed(admin: &Admin, group: &str) -> Result<Offsets, QueueError> {
    let until = Instant::now() + admin.config.connect_timeout();
    loop {
        match ask_committed(admin, group) {
            Err(error) if Instant::now() < until && error.to_string().contains("oordinator") => {
                std::thread::sleep(STEP);
            }
            answer => return answer,
        }
    }
}

/// Our producer and the service send to new partitions as soon as they hear of them.
fn add_new_partitions(admin: &Admin, known: &mut Vec<TopicPartition>) {
    let topic = &admin.config.topic;
    let count = count_partitions(&admin.probe, topic).unwrap_or(0);
    known.extend((0..count).skip(known.len()).map(|number| (topic.clone(), number)));
}

/// Asks the brokers how many partitions a topic has now. The client learns of them too.
fn count_partitions(client: &BaseConsumer<Probe>, topic: &str) -> KafkaResult<i32> {
    let metadata = client.fetch_metadata(Some(topic), ANSWER_WAIT)?;
    let Some(found) = metadata.topics().first() else {
        return Err(KafkaError::MetadataFetch(RDKafkaErrorCode::UnknownTopicOrPartition));
    };
    match found.error() {
        Some(error) => Err(KafkaError::MetadataFetch(error.into())),
        None => Ok(i32::try_from(found.partitions().len()).unwrap_or(i32::MAX)),
    }
}

/// Asks for the `Beginning` or the `End` of each partition, with one request to each leader.
fn ask_offsets<'a>(
    client: &BaseConsumer<Probe>,
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
    which: Offset,
) -> KafkaResult<Offsets> {
    let mut list = TopicPartitionList::new();
    for (topic, partition) in partitions {
        list.add_partition(topic, *partition).set_offset(which)?;
    }
    let mut offsets = Offsets::new();
    if list.count() == 0 {
        return Ok(offsets);
    }
    for element in client.offsets_for_times(list, ANSWER_WAIT)?.elements() {
        element.error()?;
        let Offset::Offset(offset) = element.offset() else {
            return Err(KafkaError::OffsetFetch(RDKafkaErrorCode::OffsetNotAvailable));
        };
        offsets.insert((element.topic().to_owned(), element.partition()), offset.cast_unsigned());
    }
    Ok(offsets)
}
