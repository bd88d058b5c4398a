//! Reads the topic of a service's results from its present end, and new partitions from their start.
//!
//! One thread fetches. Another asks for partitions and ends, so that its requests delay no result.
//!
//! We read only what is committed, so an open transaction hides all that follows it, whoever wrote that. The topic is read to
//! its end only when we have passed the last offset of each log.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::topic_partition_list::TopicPartitionListElem;
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{Offset, TopicPartitionList};
use tokio::sync::mpsc;

use super::input::Input;
use super::{Offsets, ask_offsets, count_partitions, fetcher, new_status};
use crate::QueueError;
use crate::kafka::admin::{Admin, Probe, failed};
use crate::kafka::token;
use crate::kafka::{BACKEND, KafkaConfig, blocking, native, poller};
use crate::message::Message;
use crate::service::{Destination, Gap, Place, Results, Role};

/// The reading thread notices within this time that nobody wants its results.
const POLL: Duration = Duration::from_millis(100);
/// That thread waits while so many results are not taken.
const RESULTS_MAX: usize = 4_096;
/// The first results in a new partition may seem later by so much.
const PARTITIONS_INTERVAL: Duration = Duration::from_millis(200);
const FINISH_WAIT: Duration = Duration::from_secs(5);

pub(super) struct Tail {
    topic: String,
    /// It closes when the reader has reached the ends.
    results: mpsc::Receiver<Result<(Message, Place), QueueError>>,
    /// `None` unless they are wanted.
    places: Option<Vec<Place>>,
    finish: std::sync::mpsc::Sender<()>,
    has_open_transaction: Arc<AtomicBool>,
    gap_of_input: Arc<Mutex<Option<Gap>>>,
}

struct Reader {
    admin: Admin,
    client: Arc<BaseConsumer<Probe>>,
    /// Where the partitions that have grown ended when `finish` was called.
    ends: OnceLock<Offsets>,
    /// Whether a transaction before one of those ends was open then.
    has_open_transaction: Arc<AtomicBool>,
    /// As of the last look at the topic that we send to. That look comes before the ends are set.
    gap_of_input: Arc<Mutex<Option<Gap>>>,
}

impl Tail {
    pub(super) fn open(config: KafkaConfig, from: &Destination) -> Result<Self, QueueError> {
        let admin = Admin::find(config, new_status())?;
        let topic = admin.config.topic.clone();
        let starts = admin.await_partitions()?;
        let client = read_from(&admin.config, &starts)
            .map_err(|error| failed(&format!("reading the topic `{topic}`"), &error))?;
        let starts = offsets_in(&starts);
        let input = from.input.as_deref().map(|to| Input::open(&admin.config, to)).transpose()?;
        let has_open_transaction = Arc::default();
        let gap_of_input = Arc::default();
        let reader = Arc::new(Reader {
            admin,
            client,
            ends: OnceLock::new(),
            has_open_transaction: Arc::clone(&has_open_transaction),
            gap_of_input: Arc::clone(&gap_of_input),
        });
        let follower = Arc::clone(&reader);
        let (sender, results) = mpsc::channel(RESULTS_MAX);
        let (finish, finished) = std::sync::mpsc::channel();
        blocking::spawn("results", Box::new(move || reader.forward(&sender)))
            .map_err(crate::kafka::failed)?;
        blocking::spawn("partitions", Box::new(move || follower.follow(starts, input, &finished)))
            .map_err(crate::kafka::failed)?;
        Ok(Self {
            topic,
            results,
            places: (from.role == Role::Stage).then(Vec::new),
            finish,
            has_open_transaction,
            gap_of_input,
        })
    }

    fn take(&mut self, (result, place): (Message, Place), into: &mut Vec<Message>) {
        into.push(result);
        if let Some(places) = &mut self.places {
            places.push(place);
        }
    }
}

impl Results for Tail {
    fn receive<'a>(&'a mut self, into: &'a mut Vec<Message>) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            let first = self.results.recv().await.ok_or(QueueError::Closed(BACKEND))??;
            self.take(first, into);
            for _ in 0..self.results.len() {
                let Ok(result) = self.results.try_recv() else { break };
                self.take(result?, into);
            }
            Ok(())
        })
    }

    fn finish<'a>(&'a mut self, into: &'a mut Vec<Message>) -> BoxFuture<'a, Option<Gap>> {
        Box::pin(async move {
            let _ = self.finish.send(());
            let rest = async {
                while let Some(result) = self.results.recv().await {
                    self.take(result?, into);
                }
                Ok::<_, QueueError>(())
            };
            let reason = match tokio::time::timeout(FINISH_WAIT, rest).await {
                Ok(Ok(())) => return self.gap_of_input.lock().take(),
                Ok(Err(error)) => format!(": {error}"),
                Err(_) if self.has_open_transaction.load(Relaxed) => {
                    ", since a producer's open transaction hides all that follows it".to_owned()
                }
                Err(_) => format!(" within {FINISH_WAIT:?}"),
            };
            let cause = format!("queuebench could not read the topic `{}` to its end{reason}", self.topic);
            Some(Gap { cause, explains_missing: true })
        })
    }

    fn take_places(&mut self) -> Vec<Place> {
        self.places.as_mut().map(std::mem::take).unwrap_or_default()
    }
}

fn read_from(config: &KafkaConfig, starts: &TopicPartitionList) -> KafkaResult<Arc<BaseConsumer<Probe>>> {
    let client: Arc<BaseConsumer<Probe>> = token::create(&fetcher(config), Probe(new_status()))?;
    client.incremental_assign(starts)?;
    // A partition that has answered a fetch can be read. Nothing of ours is among these first results.
    let until = Instant::now() + config.connect_timeout();
    let mut silent: Vec<i32> = starts.elements().iter().map(TopicPartitionListElem::partition).collect();
    // One whose start lies behind an open transaction is silent until that ends.
    let starts = offsets_in(starts);
    for (partition, stable_end) in ask_offsets(&client, starts.keys(), Offset::End).unwrap_or_default() {
        if starts.get(&partition) > Some(&stable_end) {
            silent.retain(|number| *number != partition.1);
        }
    }
    while !silent.is_empty() && Instant::now() < until {
        let heard = match client.poll(POLL) {
            Some(Ok(result)) => native::convert_borrowed(&result).partition,
            Some(Err(KafkaError::PartitionEOF(partition))) => partition,
            Some(Err(error)) if is_lasting(&error) => return Err(error),
            Some(Err(_)) | None => continue,
        };
        silent.retain(|partition| *partition != heard);
    }
    Ok(client)
}

/// It leaves out the partitions without an offset.
fn offsets_in(list: &TopicPartitionList) -> Offsets {
    let entry = |element: &TopicPartitionListElem<'_>| match element.offset() {
        Offset::Offset(offset) => {
            Some(((element.topic().to_owned(), element.partition()), offset.cast_unsigned()))
        }
        _ => None,
    };
    list.elements().iter().filter_map(entry).collect()
}

/// librdkafka recovers from all other errors by itself, and misses no message.
pub(super) fn is_lasting(error: &KafkaError) -> bool {
    error.rdkafka_error_code().is_some_and(|code| {
        poller::is_unreadable(code)
            || matches!(code, RDKafkaErrorCode::TopicAuthorizationFailed | RDKafkaErrorCode::AutoOffsetReset)
    })
}

impl Reader {
    fn forward(&self, sender: &mpsc::Sender<Result<(Message, Place), QueueError>>) {
        while !sender.is_closed() && !self.has_reached_ends() {
            let result = match self.client.poll(POLL) {
                Some(Ok(result)) => {
                    let native::Fetched { partition, offset, record } = native::convert_borrowed(&result);
                    let place =
                        Place { partition: partition.cast_unsigned(), offset: offset.cast_unsigned().into() };
                    record
                        .map(|result| (with_id_as_header(result), place))
                        .map_err(KafkaError::MessageConsumption)
                }
                Some(Err(error)) if is_lasting(&error) => Err(error),
                Some(Err(_)) | None => continue,
            };
            let result = result.map_err(|error| failed("reading", &error));
            drop(sender.blocking_send(result));
        }
    }

    /// A position also moves over the markers of transactions.
    fn has_reached_ends(&self) -> bool {
        let Some(ends) = self.ends.get() else { return false };
        let Ok(positions) = self.client.position() else { return false };
        let positions = offsets_in(&positions);
        ends.iter().all(|(partition, end)| positions.get(partition) >= Some(end))
    }

    /// Adds new partitions and looks at the input until `finish` is called, and then sets the ends. It repeats a request that fails.
    fn follow(
        &self,
        mut starts: Offsets,
        mut input: Option<Input>,
        finished: &std::sync::mpsc::Receiver<()>,
    ) {
        let mut is_finishing = false;
        loop {
            match finished.recv_timeout(PARTITIONS_INTERVAL) {
                Ok(()) => is_finishing = true,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if let Some(input) = &mut input {
                input.look();
                *self.gap_of_input.lock() = input.gap();
            }
            if self.add_new_partitions(&mut starts).is_ok()
                && is_finishing
                && let Ok(mut ends) = ask_offsets(&self.admin.probe, starts.keys(), Offset::End)
            {
                // A partition has a position only when something was read from it.
                ends.retain(|partition, end| starts.get(partition) < Some(end));
                let ends = self.ends.get_or_init(|| ends);
                // For the fetching client, a log ends at its first open transaction.
                if let Ok(stable_ends) = ask_offsets(&self.client, ends.keys(), Offset::End) {
                    let is_open =
                        stable_ends.iter().any(|(partition, stable)| Some(stable) < ends.get(partition));
                    self.has_open_transaction.store(is_open, Relaxed);
                }
                return;
            }
            self.admin.serve_events();
        }
    }

    fn add_new_partitions(&self, starts: &mut Offsets) -> KafkaResult<()> {
        let topic = &self.admin.config.topic;
        let known = i32::try_from(starts.len()).unwrap_or(i32::MAX);
        if count_partitions(&self.admin.probe, topic)? <= known {
            return Ok(());
        }
        let mut new = TopicPartitionList::new();
        for number in known..count_partitions(&self.client, topic)? {
            // Unlike `Beginning`, this gives an error if results are deleted before we read them.
            new.add_partition_offset(topic, number, Offset::Offset(0))?;
        }
        self.client.incremental_assign(&new)?;
        starts.extend(offsets_in(&new));
        Ok(())
    }
}

/// To a service, the header of our ids is one like any other.
fn with_id_as_header(mut result: Message) -> Message {
    if !result.id.is_empty() {
        result.headers.push((native::MESSAGE_ID.into(), result.id.as_bytes().to_vec().into()));
    }
    result
}
