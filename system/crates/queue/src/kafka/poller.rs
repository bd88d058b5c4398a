//! The poller thread of one subscriber. It fetches batches from librdkafka, hands them to the subscriber, stores
//! processed offsets and serves the group's events.
//!
//! This thread stores and commits all offsets, so a rebalance can never race an acknowledgement. At the prefetch limit
//! it stops fetching but still serves events. On shutdown it stores the processed offsets and leaves the group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{Offset, TopicPartitionList};
use tokio::sync::oneshot;

use super::config::Assignors;
use super::membership::{GroupEvents, Membership, Phase, Record};
use super::native::{self, FetchQueue, Fetched, Route};
use super::token;
use super::tracker::Tracker;
use super::{BACKEND, KafkaConfig, blocking, failed};
use crate::{QueueError, SubscribeError};

/// Messages taken at a time.
const BATCH: usize = 1_000;

/// The longest wait for a message, and so the longest delay for a group event or an ack.
const WAIT: Duration = Duration::from_millis(20);

/// The longest wait at the prefetch limit.
const WAIT_FOR_ROOM: Duration = Duration::from_millis(5);

/// The least time between two stores of offsets that carry the topic's id. The id costs two copies for each partition,
/// which thus do not grow with the rate.
const MARKED_STORE_INTERVAL: Duration = Duration::from_millis(20);

/// Where the broker assigns the partitions, a member learns them from a later heartbeat. This allows for three at the
/// broker's default interval.
pub(super) const HEARTBEATS: Duration = Duration::from_secs(15);

/// What a member offers to its group at first.
const FIRST_ASSIGNORS: Assignors = Assignors::Cooperative;

/// Starts the thread. `joined` receives the result of joining the group.
pub(super) fn start(
    config: &KafkaConfig,
    shared: Arc<Membership>,
    joined: oneshot::Sender<Result<(), QueueError>>,
) -> Result<(), QueueError> {
    let consumer = member(config, &shared, FIRST_ASSIGNORS).map_err(|error| failed(error.to_string()))?;
    let config = config.clone();
    blocking::spawn("poll", Box::new(move || run_member(config, &shared, consumer, joined)))
        .map(drop)
        .map_err(failed)
}

/// The member's thread: joins the group, fetches until the subscriber stops, and leaves.
fn run_member(
    config: KafkaConfig,
    shared: &Arc<Membership>,
    consumer: Arc<BaseConsumer<GroupEvents>>,
    joined: oneshot::Sender<Result<(), QueueError>>,
) {
    // Ends the subscription even if this thread panics, so that the subscriber does not wait for ever.
    let _end = EndOnDrop(Arc::clone(shared));
    shared.register_poller();
    let Some(route) = Route::new(&consumer).map(Arc::new) else { return };
    *shared.route.lock() = Some(Arc::clone(&route));
    let mut poller = Poller {
        unroute: RouteGuard(Arc::clone(shared)),
        queue: FetchQueue::new(route, BATCH),
        shared: Arc::clone(shared),
        consumer,
        fetched: Vec::with_capacity(BATCH),
        joining: Some(PendingJoin { joined, started: Instant::now() }),
        config,
        assignors: FIRST_ASSIGNORS,
    };
    if let Err(error) = poller.consumer.subscribe(&[shared.topic.as_str()]) {
        shared.end(SubscribeError::Client { backend: BACKEND, reason: error.to_string() });
        return;
    }
    poller.run();
    poller.leave();
}

/// Whether librdkafka skips a batch after this error. Its messages would then look lost.
pub(super) fn is_unreadable(error: RDKafkaErrorCode) -> bool {
    use RDKafkaErrorCode::{BadCompression, NotImplemented, UnsupportedCompressionType};
    matches!(error, BadCompression | NotImplemented | UnsupportedCompressionType)
}

/// Creates a consumer for the group, without joining it.
fn member(
    config: &KafkaConfig,
    shared: &Arc<Membership>,
    assignors: Assignors,
) -> KafkaResult<Arc<BaseConsumer<GroupEvents>>> {
    token::create(&config.consumer(&shared.group, assignors), GroupEvents(Arc::clone(shared)))
}

/// Takes the route out of the shared state when dropped, also after an error or a panic. The route must not outlive
/// the consumer.
struct RouteGuard(Arc<Membership>);

impl Drop for RouteGuard {
    fn drop(&mut self) {
        *self.0.route.lock() = None;
    }
}

/// Ends the subscription when its thread ends, also by a panic.
pub(super) struct EndOnDrop(pub(super) Arc<Membership>);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.poller_ended();
    }
}

/// A pending join whose result the caller awaits.
struct PendingJoin {
    joined: oneshot::Sender<Result<(), QueueError>>,
    started: Instant,
}

struct Poller {
    // These two are declared before the consumer, so that they are dropped first.
    unroute: RouteGuard,
    queue: FetchQueue,
    shared: Arc<Membership>,
    consumer: Arc<BaseConsumer<GroupEvents>>,
    fetched: Vec<Fetched>,
    joining: Option<PendingJoin>,
    config: KafkaConfig,
    /// The assignors that this member offers to the group.
    assignors: Assignors,
}

impl Poller {
    fn run(&mut self) {
        let mut stored_at = Instant::now();
        loop {
            self.serve_events(Duration::ZERO);
            self.report_joined();
            match self.shared.phase() {
                Phase::Running => {}
                Phase::Draining => {
                    self.store_processed();
                    std::thread::park_timeout(WAIT_FOR_ROOM);
                    continue;
                }
                Phase::Stopping => return,
            }
            if self.shared.topic_id.is_none() {
                self.store_processed();
            } else if stored_at.elapsed() >= MARKED_STORE_INTERVAL {
                stored_at = Instant::now();
                self.store_processed();
            }
            let wait = match self.shared.redeliver_due() {
                Some(next) => next.saturating_duration_since(Instant::now()).min(WAIT),
                None => WAIT,
            };
            let room = self.shared.tracker.lock().room();
            if room == 0 {
                self.shared.await_room(WAIT_FOR_ROOM.min(wait));
                continue;
            }
            // No messages arrive while joining, so check for events more often.
            let wait = if self.joining.is_some() { wait.min(Duration::from_millis(2)) } else { wait };
            self.queue.fetch(wait, room.min(BATCH), &mut self.fetched);
            if self.fetched.is_empty() && self.shared.transactional && !self.shared.on_receive {
                self.skip_markers();
            }
            self.hand_over();
        }
    }

    /// Serves rebalances, errors, logs and statistics until no event arrives for `wait`. Messages come this way only
    /// just before their partition is routed.
    fn serve_events(&mut self, wait: Duration) {
        let mut has_no_common_assignor = false;
        while let Some(event) = self.consumer.poll(wait) {
            match event {
                Ok(message) => self.fetched.push(native::convert_borrowed(&message)),
                Err(error @ KafkaError::MessageConsumptionFatal(_)) => {
                    let reason = format!("{error}; {}", self.shared.status.recent_errors());
                    self.shared.end(SubscribeError::Client { backend: BACKEND, reason });
                    self.shared.advance(Phase::Stopping);
                }
                Err(error)
                    if error.rdkafka_error_code() == Some(RDKafkaErrorCode::InconsistentGroupProtocol) =>
                {
                    has_no_common_assignor = true;
                    break;
                }
                Err(KafkaError::MessageConsumption(error)) if is_unreadable(error) => {
                    self.fail_to_read(error)
                }
                // librdkafka recovers by itself.
                Err(error) => self.shared.counters.errors.note("receiving", &error),
            }
        }
        if has_no_common_assignor && let Err(reason) = self.offer_other_assignors() {
            self.shared.end(SubscribeError::Client { backend: BACKEND, reason });
            self.shared.advance(Phase::Stopping);
        }
    }

    /// Rejoins with the other kind of assignors, because the group's members support none that this member offered.
    fn offer_other_assignors(&mut self) -> Result<(), String> {
        let shared = Arc::clone(&self.shared);
        self.assignors = self.assignors.other();
        tracing::info!(group = shared.group, assignors = ?self.assignors, "rejoining with other assignors");
        let consumer = member(&self.config, &shared, self.assignors).map_err(|error| error.to_string())?;
        let route = Route::new(&consumer).map(Arc::new).ok_or("librdkafka returned no queue")?;
        // Drop the old queue before its consumer. Dropping the consumer releases its partitions.
        *shared.route.lock() = None;
        self.queue = FetchQueue::new(Arc::clone(&route), BATCH);
        drop(std::mem::replace(&mut self.consumer, consumer));
        *shared.route.lock() = Some(route);
        self.consumer.subscribe(&[shared.topic.as_str()]).map_err(|error| error.to_string())
    }

    fn report_joined(&mut self) {
        let Some(joining) = &self.joining else { return };
        let status = &self.shared.status;
        let waited = self.config.connect_timeout()
            + if self.config.has_classic_groups() { Duration::ZERO } else { HEARTBEATS };
        // With the newer protocol, librdkafka shows no join of a member for which no partition is left.
        let is_spare = !self.config.has_classic_groups()
            && joining.started.elapsed() >= HEARTBEATS
            && status.has_coordinator();
        let result = if is_spare || self.shared.assigned.load(SeqCst) || status.group_joined() {
            Ok(())
        } else if let Some(refusal) = status.refusal() {
            Err(failed(format!("{refusal}: {}", status.recent_errors())))
        } else if joining.started.elapsed() >= waited {
            Err(QueueError::Unreachable {
                backend: BACKEND,
                address: self.config.brokers.clone(),
                waited,
                reason: format!("cannot join group `{}`: {}", self.shared.group, status.recent_errors()),
            })
        } else {
            return;
        };
        if let Some(joining) = self.joining.take() {
            // The caller may have stopped waiting; dropping the subscriber stops this thread.
            let _ = joining.joined.send(result);
        }
    }

    fn hand_over(&mut self) {
        if self.fetched.is_empty() {
            return;
        }
        if self.shared.on_receive && !self.commit_before_delivery() {
            self.fetched.clear();
            return;
        }
        let mut tracker = self.shared.tracker.lock();
        let mut records = Vec::with_capacity(self.fetched.len());
        let mut unreadable = None;
        for fetched in self.fetched.drain(..) {
            match (fetched.record, u32::try_from(fetched.partition)) {
                (Ok(message), Ok(partition)) => {
                    if let Some(handle) = tracker.arrived(partition, fetched.offset) {
                        let position = crate::Position { partition, offset: fetched.offset.cast_unsigned() };
                        records.push(Record { message, handle, position, attempts: 0 });
                    }
                }
                (Err(error), _) if is_unreadable(error) => unreadable = Some(error),
                (Err(error), _) => self.shared.counters.errors.note("receiving", &error),
                (Ok(_), Err(_)) => {}
            }
        }
        drop(tracker);
        if !records.is_empty() {
            self.shared.hand_over(records);
        }
        if let Some(error) = unreadable {
            self.fail_to_read(error);
        }
    }

    fn fail_to_read(&self, error: RDKafkaErrorCode) {
        let reason = format!("this client cannot decode a batch, or lacks its compression codec: {error}");
        self.shared.end(SubscribeError::Client { backend: BACKEND, reason });
        self.shared.advance(Phase::Stopping);
    }

    /// For at-most-once delivery, commits the offsets after the fetched messages before they are delivered. Returns
    /// `false` if that failed and the messages must be dropped.
    fn commit_before_delivery(&mut self) -> bool {
        while self.shared.phase() == Phase::Running {
            let Some(positions) = self.positions_after_fetched() else { return false };
            if positions.count() == 0 {
                return true;
            }
            match self.consumer.commit(&positions, CommitMode::Sync) {
                Ok(()) => return true,
                Err(error) => self.shared.counters.errors.note("acknowledging", &error),
            }
            self.serve_rebalance();
        }
        false
    }

    /// The offset after the last fetched message of each partition; `None` if librdkafka rejects one.
    fn positions_after_fetched(&self) -> Option<TopicPartitionList> {
        let mut last = BTreeMap::new();
        for fetched in self.fetched.iter().filter(|fetched| fetched.record.is_ok()) {
            let position = last.entry(fetched.partition).or_insert(0);
            *position = (fetched.offset + 1).max(*position);
        }
        let mut positions = TopicPartitionList::new();
        for (partition, offset) in last {
            positions.add_partition_offset(&self.shared.topic, partition, Offset::Offset(offset)).ok()?;
        }
        Some(positions)
    }

    /// Serves events while holding fetched messages, and drops those of revoked partitions. The next owner of such a
    /// partition reads it from the committed offset.
    fn serve_rebalance(&mut self) {
        let shared = Arc::clone(&self.shared);
        let tracker = shared.tracker.lock();
        let before: Vec<_> = self.fetched.iter().map(|fetched| assignment(&tracker, fetched)).collect();
        drop(tracker);
        self.serve_events(Duration::from_millis(10));
        let tracker = shared.tracker.lock();
        let mut before = before.into_iter();
        self.fetched.retain(|fetched| match before.next() {
            Some(before) => before.is_some() && before == assignment(&tracker, fetched),
            None => true,
        });
    }

    /// While idle, advances past the offsets that librdkafka skipped, such as transaction markers. They need no ack.
    fn skip_markers(&mut self) {
        let Ok(positions) = self.consumer.position() else { return };
        let mut tracker = self.shared.tracker.lock();
        for element in positions.elements() {
            if let (Ok(partition), Offset::Offset(offset)) =
                (u32::try_from(element.partition()), element.offset())
            {
                tracker.skip_to(partition, offset);
            }
        }
    }

    fn store_processed(&mut self) {
        if self.shared.on_receive {
            return;
        }
        if let Some(positions) = self.shared.moved_positions()
            && let Err(error) = self.consumer.store_offsets(&positions)
        {
            // A partition that is being revoked; its messages are delivered again elsewhere.
            tracing::debug!(%error, "positions not stored");
        }
    }

    /// Commits the processed offsets and leaves the group. Later acks fail.
    fn leave(mut self) {
        self.store_processed();
        let Self { unroute, queue, shared, consumer, config, .. } = self;
        if !shared.on_receive
            && let Err(error) = consumer.commit_consumer_state(CommitMode::Sync)
            && error.rdkafka_error_code() != Some(RDKafkaErrorCode::NoOffset)
        {
            tracing::warn!(%error, group = shared.group, "processed messages may be delivered again");
        }
        drop((unroute, queue));
        // librdkafka closes a cooperative member that has no partition without telling the broker. The group's next
        // rebalance would then wait out that member's session timeout.
        if config.has_classic_groups() && consumer.assignment().is_ok_and(|own| own.count() == 0) {
            consumer.unsubscribe();
        }
        // Revokes all partitions, so that late acks are refused, and leaves the group.
        drop(consumer);
    }
}

/// Which assignment of its partition is current for a fetched message; `None` if the member lacks the partition.
fn assignment(tracker: &Tracker, fetched: &Fetched) -> Option<u32> {
    tracker.assignment(u32::try_from(fetched.partition).ok()?)
}

#[cfg(test)]
mod tests {
    use queuebench_waiting::block_until;
    use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};

    use super::*;
    use crate::kafka::mock::{self, Broker, TOPIC};
    use crate::message::Message;

    #[test]
    fn messages_of_partitions_that_stay_are_delivered_once_their_commit_succeeds() {
        let broker = Broker::start(2);
        let config = broker.config();
        let shared =
            Arc::new(Membership::new(TOPIC.to_owned(), "g".to_owned(), 100, true, false, Arc::default()));
        let consumer = member(&config, &shared, Assignors::Cooperative).unwrap();
        let route = Arc::new(Route::new(&consumer).unwrap());
        let fetched =
            |partition| Fetched { partition, offset: 4, record: Ok(Message::new(format!("{partition}"))) };
        let mut poller = Poller {
            unroute: RouteGuard(Arc::clone(&shared)),
            queue: FetchQueue::new(route, BATCH),
            shared: Arc::clone(&shared),
            consumer,
            fetched: Vec::new(),
            joining: None,
            config: config.clone(),
            assignors: Assignors::Cooperative,
        };
        poller.consumer.subscribe(&[TOPIC]).unwrap();
        block_until("the partitions are assigned", || {
            poller.serve_events(Duration::from_millis(10));
            shared.assigned.load(SeqCst)
        });

        // Revoke partition 1 between the fetch and a commit that fails, as the rebalance callback would.
        poller.fetched = vec![fetched(0), fetched(1)];
        shared.tracker.lock().revoke(1);
        shared.revocations.fetch_add(1, SeqCst);
        let refusal = RDKafkaRespErr::RD_KAFKA_RESP_ERR_INVALID_COMMIT_OFFSET_SIZE;
        broker.refuse(RDKafkaApiKey::OffsetCommit, &[refusal; 40]);
        assert!(poller.commit_before_delivery());
        let kept: Vec<_> = poller.fetched.iter().map(|fetched| fetched.partition).collect();
        assert_eq!(kept, [0]);
        assert_eq!(mock::committed(&config, "g"), Some(5));
    }
}
