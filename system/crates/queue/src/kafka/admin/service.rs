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

use super::{Admin, Probe};
use crate::kafka::native::TopicPartition;
use crate::kafka::stats::ClientStatus;
use crate::kafka::{Kafka, KafkaConfig, blocking};
use crate::service::{Broker, Destination, Group, Opening, Results, Terms};
use crate::{Options, QueueError};

mod group;
mod markers;
mod members;
mod other_topics;
mod results;

use group::ConsumerGroup;
use results::Tail;

const ANSWER_WAIT: Duration = Duration::from_secs(2);

type Offsets = BTreeMap<TopicPartition, u64>;

impl Broker for Kafka {
    const TERMS: Option<Terms> = Some(Terms { has_keys: true, commits: true, ..Terms::of("topic") });

    fn attach<'a>(config: &'a KafkaConfig, options: &'a Options, to: &'a Destination) -> Opening<'a, Self> {
        Box::pin(Self::open_by(of_topic(config, to), options.clone(), |config, status| {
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
            let group = blocking::run("group", move || ConsumerGroup::find(config, group)).await??;
            Ok(Box::new(group) as _)
        })
    }

    fn read<'a>(config: &'a KafkaConfig, from: &'a Destination) -> Opening<'a, Box<dyn Results>> {
        let config = of_topic(config, from);
        Box::pin(
            async move { Ok(Box::new(blocking::run("results", move || Tail::open(config)).await??) as _) },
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
            return Err(crate::kafka::failed(format!("there is no topic `{}`", admin.config.topic)));
        };
        admin.config.partitions = u32::try_from(found.partitions).unwrap_or(u32::MAX);
        Ok(admin)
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
