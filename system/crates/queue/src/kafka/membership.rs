//! State shared by a subscriber, its poller thread and librdkafka's group callbacks.
//!
//! The poller hands records over in batches, and the subscriber swaps out the whole batch, so a record costs no lock of
//! its own. Bounds: the tracker's prefetch limit covers every received and unacknowledged record.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::SeqCst};
use std::thread::Thread;
use std::time::{Duration, Instant};

use futures_util::task::AtomicWaker;
use parking_lot::{Condvar, Mutex};
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext, Rebalance};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{ClientContext, Offset, TopicPartitionList};

use super::BACKEND;
use super::counters::Counters;
use super::identity::TopicId;
use super::native::{Answer, Route};
use super::share::ShareState;
use super::stats::ClientStatus;
use super::tracker::{RecordHandle, Tracker};
use crate::message::Message;
use crate::{Position, SubscribeError};

/// A received message on its way to the consumer.
#[derive(Debug)]
pub(super) struct Record {
    pub(super) message: Message,
    pub(super) handle: RecordHandle,
    pub(super) position: Position,
    /// Deliveries so far by this subscriber, or by its share group.
    pub(super) attempts: u32,
}

/// The shutdown phase of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// Receives and delivers messages.
    Running = 0,
    /// Delivers no more messages, but still accepts acks.
    Draining = 1,
    /// Leaves the group.
    Stopping = 2,
}

/// The shared state of one subscription.
#[derive(Debug)]
pub(super) struct Membership {
    pub(super) topic: String,
    /// `Some` if the topic's identity is pinned.
    pub(super) topic_id: Option<TopicId>,
    pub(super) group: String,
    pub(super) counters: Arc<Counters>,
    pub(super) status: Arc<ClientStatus>,
    pub(super) tracker: Mutex<Tracker>,
    pub(super) on_receive: bool,
    /// Whether the consumer reads only committed messages. The log then also holds markers and aborted messages.
    pub(super) transactional: bool,
    /// `Some` in a share group.
    pub(super) share: Option<ShareState>,
    pub(super) waker: AtomicWaker,
    pub(super) revocations: AtomicU64,
    pub(super) assigned: AtomicBool,
    ready: Mutex<Ready>,
    later: Mutex<Vec<(Instant, Record)>>,
    phase: AtomicU8,
    starved: AtomicBool,
    poller: OnceLock<Thread>,
    pub(super) route: Mutex<Option<Arc<Route>>>,
    ended: Mutex<bool>,
    ended_signal: Condvar,
}

#[derive(Debug, Default)]
struct Ready {
    records: VecDeque<Record>,
    end: Option<SubscribeError>,
}

impl Membership {
    pub(super) fn new(
        topic: String,
        group: String,
        prefetch: usize,
        on_receive: bool,
        transactional: bool,
        counters: Arc<Counters>,
    ) -> Self {
        Self {
            topic,
            topic_id: None,
            group,
            status: Arc::new(ClientStatus::new(Arc::clone(&counters))),
            counters,
            tracker: Mutex::new(Tracker::new(prefetch)),
            on_receive,
            transactional,
            share: None,
            waker: AtomicWaker::new(),
            revocations: AtomicU64::new(0),
            assigned: AtomicBool::new(false),
            ready: Mutex::default(),
            later: Mutex::default(),
            phase: AtomicU8::new(Phase::Running as u8),
            starved: AtomicBool::new(false),
            poller: OnceLock::new(),
            route: Mutex::new(None),
            ended: Mutex::new(false),
            ended_signal: Condvar::new(),
        }
    }

    pub(super) fn phase(&self) -> Phase {
        match self.phase.load(SeqCst) {
            0 => Phase::Running,
            1 => Phase::Draining,
            _ => Phase::Stopping,
        }
    }

    /// Advances to `phase`. The phase never goes back.
    pub(super) fn advance(&self, phase: Phase) {
        self.phase.fetch_max(phase as u8, SeqCst);
        if phase >= Phase::Draining {
            self.end(SubscribeError::Closed);
        }
        if let Some(route) = &*self.route.lock() {
            route.interrupt();
        }
        self.wake_poller();
    }

    /// Ends the subscription and drops the buffered records, which the group's next member receives.
    pub(super) fn end(&self, reason: SubscribeError) {
        let mut ready = self.ready.lock();
        ready.records.clear();
        ready.end.get_or_insert(reason);
        drop(ready);
        self.later.lock().clear();
        self.waker.wake();
    }

    /// Gives records to the subscriber.
    pub(super) fn hand_over(&self, records: impl IntoIterator<Item = Record>) {
        let mut ready = self.ready.lock();
        if ready.end.is_some() {
            return;
        }
        ready.records.extend(records);
        drop(ready);
        self.waker.wake();
    }

    /// Takes everything that is ready; `into` must be empty.
    pub(super) fn take_ready(&self, into: &mut VecDeque<Record>) -> Result<(), SubscribeError> {
        let mut ready = self.ready.lock();
        std::mem::swap(&mut ready.records, into);
        match &ready.end {
            Some(reason) if into.is_empty() => Err(reason.clone()),
            _ => Ok(()),
        }
    }

    /// Puts a record back for redelivery.
    pub(super) fn give_back(&self, record: Record, delay: Duration) {
        if self.phase() != Phase::Running {
            return;
        }
        if delay.is_zero() {
            self.hand_over([record]);
        } else {
            self.later.lock().push((Instant::now() + delay, record));
        }
    }

    /// Queues a share group's answer, to be sent after `delay`. False if the message is no longer this member's.
    pub(super) fn answer(&self, handle: RecordHandle, at: Position, answer: Answer, delay: Duration) -> bool {
        // Under the tracker's lock, so that an answer cannot slip into the next batch.
        let mut tracker = self.tracker.lock();
        let (Some(share), Ok(())) = (&self.share, tracker.finish(handle)) else { return false };
        let due = (!delay.is_zero()).then(|| Instant::now() + delay.min(share.lock));
        share.answers.lock().push((at, answer, due));
        if tracker.is_idle() || answer == Answer::Release {
            self.wake_poller();
        }
        true
    }

    /// Hands over the nacked records whose delay has expired. Returns when the next one is due.
    pub(super) fn redeliver_due(&self) -> Option<Instant> {
        let mut later = self.later.lock();
        if later.is_empty() {
            return None;
        }
        let now = Instant::now();
        let due: Vec<Record> =
            later.extract_if(.., |(due, _)| *due <= now).map(|(_, record)| record).collect();
        let next = later.iter().map(|(due, _)| *due).min();
        drop(later);
        if !due.is_empty() {
            self.hand_over(due);
        }
        next
    }

    /// Registers the current thread as the poller.
    pub(super) fn register_poller(&self) {
        let _ = self.poller.set(std::thread::current());
    }

    /// Blocks the poller until acks free prefetch capacity, or for at most `limit`.
    pub(super) fn await_room(&self, limit: Duration) {
        self.starved.store(true, SeqCst);
        if self.tracker.lock().room() == 0 && self.phase() == Phase::Running {
            std::thread::park_timeout(limit);
        }
        self.starved.store(false, SeqCst);
    }

    /// Called after an ack. Wakes a blocked poller if the tracker says that a refill is due.
    pub(super) fn answered(&self, refill_due: bool) {
        if refill_due && self.starved.load(SeqCst) {
            self.wake_poller();
        }
    }

    fn wake_poller(&self) {
        if let Some(poller) = self.poller.get() {
            poller.unpark();
        }
    }

    /// Marks the poller as ended and wakes the threads that wait for it.
    pub(super) fn poller_ended(&self) {
        self.end(SubscribeError::Closed);
        *self.ended.lock() = true;
        self.ended_signal.notify_all();
    }

    /// Whether the poller has ended.
    pub(super) fn has_ended(&self) -> bool {
        *self.ended.lock()
    }

    /// Blocks until the poller has ended, or the deadline.
    pub(super) fn await_end(&self, until: Instant) -> bool {
        let mut ended = self.ended.lock();
        while !*ended {
            if self.ended_signal.wait_until(&mut ended, until).timed_out() {
                break;
            }
        }
        *ended
    }

    /// The offsets that advanced since the last call, as a librdkafka list.
    pub(super) fn moved_positions(&self) -> Option<TopicPartitionList> {
        self.take_moved(&mut self.tracker.lock())
    }

    /// Forgets the messages of revoked partitions and returns the offsets that advanced until then. Both happen under
    /// one lock, so that every ack either counts or fails as too late.
    fn revoke(&self, partitions: &TopicPartitionList) -> Option<TopicPartitionList> {
        let mut tracker = self.tracker.lock();
        let positions = if self.on_receive { None } else { self.take_moved(&mut tracker) };
        for element in partitions.elements() {
            if let Ok(partition) = u32::try_from(element.partition()) {
                tracker.revoke(partition);
            }
        }
        positions
    }

    fn take_moved(&self, tracker: &mut Tracker) -> Option<TopicPartitionList> {
        let mut positions = None;
        tracker.take_moved(|partition, offset| {
            let list = positions.get_or_insert_with(TopicPartitionList::new);
            let partition = i32::try_from(partition).unwrap_or(i32::MAX);
            if let Err(error) = list.add_partition_offset(&self.topic, partition, Offset::Offset(offset)) {
                tracing::error!(%error, "cannot store an offset");
            }
        });
        if let (Some(id), Some(positions)) = (&self.topic_id, &positions) {
            id.mark(positions);
        }
        positions
    }
}

/// librdkafka's callbacks, on the poller thread.
pub(super) struct GroupEvents(pub(super) Arc<Membership>);

impl ClientContext for GroupEvents {
    fn log(&self, level: rdkafka::config::RDKafkaLogLevel, facility: &str, line: &str) {
        self.0.status.log(level, facility, line);
    }

    fn error(&self, error: KafkaError, reason: &str) {
        self.0.status.error(&error, reason);
    }

    fn stats_raw(&self, json: &[u8]) {
        self.0.status.report(json);
    }
}

impl ConsumerContext for GroupEvents {
    fn pre_rebalance(&self, consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        let shared = &self.0;
        match rebalance {
            Rebalance::Assign(partitions) => {
                if let Some(id) = &shared.topic_id
                    && let Err(error) = id.rewind(consumer, partitions)
                {
                    // Going on could skip messages, and starting at the beginning would repeat the whole topic.
                    let reason = format!("cannot read the group's offsets: {error}");
                    shared.end(SubscribeError::Client { backend: BACKEND, reason });
                    shared.advance(Phase::Stopping);
                    return;
                }
                for element in partitions.elements() {
                    // Route the partition before it is fetched, so that even its first message reaches our queue.
                    if let Some(route) = &*shared.route.lock() {
                        route.take(&shared.topic, element.partition());
                    }
                    if let Ok(partition) = u32::try_from(element.partition()) {
                        shared.tracker.lock().assign(partition);
                    }
                }
                tracing::info!(group = shared.group, partitions = partitions.count(), "partitions assigned");
            }
            Rebalance::Revoke(partitions) => {
                // Processed offsets are committed before the next owner starts, and that owner receives the unprocessed
                // messages. Only store the offsets here. librdkafka commits the stored offsets when it releases the
                // partitions, after this callback, and would overwrite a direct commit with an older offset.
                if let Some(positions) = shared.revoke(partitions)
                    && let Err(error) = consumer.store_offsets(&positions)
                {
                    tracing::warn!(%error, "processed messages of revoked partitions may be delivered again");
                }
                shared.revocations.fetch_add(1, SeqCst);
                tracing::info!(group = shared.group, partitions = partitions.count(), "partitions revoked");
            }
            Rebalance::Error(error) => tracing::warn!(%error, group = shared.group, "rebalance failed"),
        }
    }

    fn post_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        if matches!(rebalance, Rebalance::Assign(partitions) if partitions.count() > 0) {
            self.0.assigned.store(true, SeqCst);
        }
    }

    fn commit_callback(&self, result: KafkaResult<()>, _: &TopicPartitionList) {
        if let Err(error) = result
            && error.rdkafka_error_code() != Some(RDKafkaErrorCode::NoOffset)
        {
            tracing::warn!(%error, group = self.0.group, "processed messages may be delivered again");
        }
    }
}

#[cfg(test)]
mod tests {
    use queuebench_waiting::block_until;
    use rdkafka::Message as _;

    use super::*;
    use crate::kafka::config::Assignors;
    use crate::kafka::mock::{self, Broker, TOPIC};
    use crate::kafka::tracker::Revoked;

    #[tokio::test]
    async fn processed_offsets_are_committed_when_their_partition_is_revoked() {
        let broker = Broker::start(1);
        let mut config = broker.config();
        // Nothing but the revocation commits.
        config.commit_interval_ms = 3_600_000;
        mock::fill(&config, 10).await;
        let shared =
            Arc::new(Membership::new(TOPIC.to_owned(), "g".to_owned(), 100, false, false, Arc::default()));
        let consumer: BaseConsumer<GroupEvents> = config
            .consumer("g", Assignors::Cooperative)
            .create_with_context(GroupEvents(Arc::clone(&shared)))
            .unwrap();
        consumer.subscribe(&[TOPIC]).unwrap();
        let mut handles = Vec::new();
        block_until("all ten have arrived", || {
            while let Some(Ok(message)) = consumer.poll(Duration::ZERO) {
                handles.push(shared.tracker.lock().arrived(0, message.offset()).unwrap());
            }
            handles.len() == 10
        });
        let process = |handles: &[RecordHandle]| {
            for handle in handles {
                shared.tracker.lock().finish(*handle).unwrap();
            }
        };
        process(&handles[..3]);
        consumer.store_offsets(&shared.moved_positions().unwrap()).unwrap();
        process(&handles[3..7]);

        // Leaves the group, which revokes the partition and waits for all commits.
        drop(consumer);
        assert_eq!(shared.tracker.lock().finish(handles[7]), Err(Revoked), "an answer that cannot count");
        assert_eq!(mock::committed(&config, "g"), Some(7));
    }
}
