//! A service behind Kafka: its topic, the offsets that its group commits, and the topic of its results.
//!
//! No client here joins a group or commits. They need the rights to write the topic, to describe the group, and to read the
//! results.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::KafkaError;
use rdkafka::topic_partition_list::TopicPartitionListElem;
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{Offset, TopicPartitionList};
use tokio::sync::mpsc;

use super::{Admin, Probe, failed};
use crate::kafka::native::{self, partitions_of_members};
use crate::kafka::stats::ClientStatus;
use crate::kafka::{BACKEND, Kafka, KafkaConfig, blocking, poller};
use crate::message::Message;
use crate::service::{
    Broker, Destination, Group, GroupState, Opening, PartitionState, Results, Sight, Terms,
};
use crate::{Options, QueueError};

/// Asking for the members involves every broker.
const MEMBERS_INTERVAL: Duration = Duration::from_secs(1);
const ANSWER_WAIT: Duration = Duration::from_secs(2);
/// The reading thread notices within this time that nobody wants its results.
const POLL: Duration = Duration::from_millis(100);
/// That thread waits while so many results are not taken.
const RESULTS_MAX: usize = 4_096;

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
            let offsets = blocking::run("group", move || Offsets::find(config, group)).await??;
            Ok(Box::new(ConsumerGroup(Arc::new(Mutex::new(offsets)))) as _)
        })
    }

    fn read<'a>(config: &'a KafkaConfig, from: &'a Destination) -> Opening<'a, Box<dyn Results>> {
        let config = of_topic(config, from);
        Box::pin(async move {
            let (sender, receiver) = mpsc::channel(RESULTS_MAX);
            let reader = blocking::run("results", move || read_from_end(config)).await??;
            blocking::spawn("results", Box::new(move || forward(&reader, &sender)))
                .map_err(crate::kafka::failed)?;
            Ok(Box::new(Tail(receiver)) as _)
        })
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

    /// `None` if the brokers do not tell.
    fn members(&self, group: &str) -> Option<u64> {
        let list = self.probe.fetch_group_list(Some(group), ANSWER_WAIT).ok()?;
        let count = match list.groups() {
            [] => 0,
            // The older request lists a group of the protocol `consumer`, and cannot describe it.
            [listed, ..] if ["", "Dead"].contains(&listed.state()) => {
                partitions_of_members(self.probe.client(), group, ANSWER_WAIT).ok()?.len()
            }
            [classic, ..] => classic.members().len(),
        };
        Some(count as u64)
    }
}

/// The offset of each partition, in their order.
fn offsets(list: &TopicPartitionList) -> Vec<Option<u64>> {
    let offset = |element: &TopicPartitionListElem<'_>| match element.offset() {
        Offset::Offset(offset) => u64::try_from(offset).ok(),
        _ => None,
    };
    let mut elements = list.elements();
    elements.sort_by_key(TopicPartitionListElem::partition);
    elements.iter().map(offset).collect()
}

struct Offsets {
    admin: Admin,
    group: String,
    first_ends: Vec<u64>,
    members: Option<u64>,
    members_asked: Instant,
}

impl Offsets {
    fn find(config: KafkaConfig, group: String) -> Result<Self, QueueError> {
        let admin = Admin::find(config, new_status())?;
        let first_ends = offsets(&admin.await_partitions()?).into_iter().flatten().collect();
        let members = admin.members(&group);
        let this = Self { admin, group, first_ends, members, members_asked: Instant::now() };
        let committed = this.committed(this.admin.config.connect_timeout())?;
        if members == Some(0) && committed.iter().all(Option::is_none) {
            let Self { admin, group, .. } = &this;
            let topic = &admin.config.topic;
            return Err(crate::kafka::failed(format!(
                "the consumer group `{group}` has no member, and no offset in the topic `{topic}`"
            )));
        }
        Ok(this)
    }

    fn committed(&self, limit: Duration) -> Result<Vec<Option<u64>>, QueueError> {
        let config = &self.admin.config;
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition_range(&config.topic, 0, config.partitions.cast_signed() - 1);
        let reader = self.admin.reader(&self.group)?;
        let answer = reader.committed_offsets(partitions, limit);
        while reader.poll(Duration::ZERO).is_some() {}
        let checked = answer.and_then(|list| {
            list.elements().iter().try_for_each(TopicPartitionListElem::error)?;
            Ok(list)
        });
        let what = format!("asking for the offsets of the group `{}`", self.group);
        Ok(offsets(&checked.map_err(|error| failed(&what, &error))?))
    }

    fn look(&mut self) -> Result<GroupState, QueueError> {
        if self.members_asked.elapsed() >= MEMBERS_INTERVAL {
            self.members = self.admin.members(&self.group);
            self.members_asked = Instant::now();
            self.admin.serve_events();
        }
        let ends = self.admin.ask_all_partitions();
        let ends = offsets(&ends.map_err(|error| failed("asking for the ends of the partitions", &error))?);
        let mut state = GroupState { members: self.members, ..GroupState::default() };
        let mut added = 0;
        let mut lag = 0;
        for ((committed, end), first_end) in
            self.committed(ANSWER_WAIT)?.into_iter().zip(ends).zip(&self.first_ends)
        {
            let end = end.unwrap_or(*first_end);
            added += end.saturating_sub(*first_end);
            // Without a commit, nobody knows whether the group will read the older messages.
            lag += end.saturating_sub(committed.unwrap_or(*first_end));
            let passed = committed.unwrap_or(0).into();
            state.partitions.push(PartitionState { passed, pending: Vec::new(), untouched: passed });
        }
        Ok(GroupState { added: Some(added), lag: Some(lag), ..state })
    }
}

struct ConsumerGroup(Arc<Mutex<Offsets>>);

impl Group for ConsumerGroup {
    fn sight(&self) -> Sight {
        Sight::Commits
    }

    fn look(&mut self) -> BoxFuture<'_, Result<GroupState, QueueError>> {
        let offsets = Arc::clone(&self.0);
        Box::pin(async move { blocking::run("group", move || offsets.lock().look()).await? })
    }
}

/// A client that fetches from the present end of each partition.
fn read_from_end(config: KafkaConfig) -> Result<BaseConsumer<Probe>, QueueError> {
    let admin = Admin::find(config, new_status())?;
    let ends = admin.await_partitions()?;
    let topic = &admin.config.topic;
    let cannot_read = |error: KafkaError| failed(&format!("reading the topic `{topic}`"), &error);
    let reader: BaseConsumer<Probe> = admin
        .config
        .observer()
        // The library wants a group's name even from a reader that never joins one.
        .set("group.id", "qb-results")
        .set("enable.partition.eof", "true")
        .set("isolation.level", "read_committed")
        .set("auto.offset.reset", "error")
        .create_with_context(Probe(new_status()))
        .map_err(cannot_read)?;
    reader.assign(&ends).map_err(cannot_read)?;
    // A partition that has answered a fetch can be read. Nothing of ours is among these first results.
    let until = Instant::now() + admin.config.connect_timeout();
    let mut silent: Vec<i32> = ends.elements().iter().map(TopicPartitionListElem::partition).collect();
    while !silent.is_empty() && Instant::now() < until {
        let heard = match reader.poll(POLL) {
            Some(Ok(result)) => native::convert_borrowed(&result).partition,
            Some(Err(KafkaError::PartitionEOF(partition))) => partition,
            Some(Err(error)) if is_lasting(&error) => return Err(cannot_read(error)),
            Some(Err(_)) | None => continue,
        };
        silent.retain(|partition| *partition != heard);
    }
    Ok(reader)
}

/// librdkafka recovers from all other errors by itself, and misses no message.
fn is_lasting(error: &KafkaError) -> bool {
    error.rdkafka_error_code().is_some_and(|code| {
        poller::is_unreadable(code)
            || matches!(code, RDKafkaErrorCode::TopicAuthorizationFailed | RDKafkaErrorCode::AutoOffsetReset)
    })
}

fn forward(reader: &BaseConsumer<Probe>, sender: &mpsc::Sender<Result<Message, QueueError>>) {
    while !sender.is_closed() {
        let result = match reader.poll(POLL) {
            Some(Ok(result)) => {
                native::convert_borrowed(&result).record.map_err(KafkaError::MessageConsumption)
            }
            Some(Err(error)) if is_lasting(&error) => Err(error),
            Some(Err(_)) | None => continue,
        };
        drop(sender.blocking_send(result.map(with_id_as_header).map_err(|error| failed("reading", &error))));
    }
}

/// To a service, the header of our ids is one like any other.
fn with_id_as_header(mut result: Message) -> Message {
    if !result.id.is_empty() {
        result.headers.push((native::MESSAGE_ID.into(), result.id.as_bytes().to_vec().into()));
    }
    result
}

struct Tail(mpsc::Receiver<Result<Message, QueueError>>);

impl Results for Tail {
    fn receive<'a>(&'a mut self, into: &'a mut Vec<Message>) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            into.push(self.0.recv().await.ok_or(QueueError::Closed(BACKEND))??);
            for _ in 0..self.0.len() {
                let Ok(result) = self.0.try_recv() else { break };
                into.push(result?);
            }
            Ok(())
        })
    }
}
