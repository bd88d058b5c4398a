//! The thread of one member of a share group. It fetches a batch, hands it to the subscriber, and sends the answers.
//!
//! librdkafka fetches the next batch only when every message of the last one has an answer. So a message that is held,
//! or waits out a backoff, stops its member. That lasts at most until the broker's lock on the batch ends.
//!
//! librdkafka also asks one broker at a time, so a message can wait `fetch_wait_ms` for each idle broker.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::membership::{Membership, Phase, Record};
use super::native::{Answer, Failure, Fetched, ShareConsumer};
use super::poller::{EndOnDrop, HEARTBEATS};
use super::{BACKEND, KafkaConfig, blocking, failed};
use crate::{Position, QueueError, SubscribeError};

mod accepted;

pub(super) use accepted::Accepted;

/// The longest wait for a batch or an answer. A poll cannot be interrupted.
const WAIT: Duration = Duration::from_millis(50);

/// What a subscriber and its thread share beside their [`Membership`].
#[derive(Debug)]
pub(super) struct ShareState {
    /// The answers that librdkafka does not have yet, each with the end of its backoff if it has one.
    pub(super) answers: Mutex<Vec<(Position, Answer, Option<Instant>)>>,
    /// False from the end of a lock until the subscriber asks for a message. Otherwise a paused consumer would use up
    /// its messages' deliveries.
    pub(super) is_receiving: AtomicBool,
    /// How long the member may hold a batch.
    pub(super) lock: Duration,
    accepted: Arc<Mutex<Accepted>>,
}

impl ShareState {
    pub(super) fn new(lock: Duration, accepted: Arc<Mutex<Accepted>>) -> Self {
        Self { answers: Mutex::default(), is_receiving: AtomicBool::new(true), lock, accepted }
    }
}

/// Starts the thread. `joined` receives the result of joining the group.
pub(super) fn start(
    config: &KafkaConfig,
    prefetch: usize,
    shared: Arc<Membership>,
    joined: oneshot::Sender<Result<(), QueueError>>,
) -> Result<(), QueueError> {
    let config = config.clone();
    blocking::spawn("share", Box::new(move || run_member(&config, prefetch, &shared, joined)))
        .map(drop)
        .map_err(failed)
}

/// The member's thread.
fn run_member(
    config: &KafkaConfig,
    prefetch: usize,
    shared: &Arc<Membership>,
    joined: oneshot::Sender<Result<(), QueueError>>,
) {
    let _end = EndOnDrop(Arc::clone(shared));
    shared.register_poller();
    // The caller may have stopped waiting; dropping the subscriber stops this thread.
    match Member::join(config, prefetch, shared) {
        Ok(member) => {
            drop(joined.send(Ok(())));
            member.run();
        }
        Err(error) => drop(joined.send(Err(error))),
    }
}

fn cannot_join(group: &str, why: &str) -> String {
    format!("cannot join share group `{group}`: {why}")
}

struct Member<'a> {
    consumer: ShareConsumer,
    shared: &'a Membership,
    state: &'a ShareState,
    fetched: Vec<(Fetched, u32)>,
    /// The partition and offset of each message of the batch that has no answer.
    open: HashSet<(u32, u64)>,
    fetched_at: Instant,
    committed_at: Instant,
    commit_interval: Duration,
}

impl<'a> Member<'a> {
    /// Returns when the member has a partition. In a share group every member gets one.
    fn join(config: &KafkaConfig, prefetch: usize, shared: &'a Membership) -> Result<Self, QueueError> {
        let status = &shared.status;
        let started = Instant::now();
        let properties = config.share_consumer(&shared.group, prefetch);
        let mut member = Self {
            consumer: ShareConsumer::new(&properties, Arc::clone(status)).map_err(failed)?,
            shared,
            state: shared.share.as_ref().expect("a member of a share group has this state"),
            fetched: Vec::new(),
            open: HashSet::new(),
            fetched_at: started,
            committed_at: started,
            commit_interval: Duration::from_millis(config.commit_interval_ms.into()),
        };
        member
            .consumer
            .subscribe(&shared.topic)
            .map_err(|error| failed(cannot_join(&shared.group, &error.to_string())))?;
        while !status.has_partitions() && member.open.is_empty() {
            member.fetch().map_err(|why| failed(cannot_join(&shared.group, &why)))?;
            if shared.phase() != Phase::Running {
                return Err(QueueError::Closed(BACKEND));
            }
            if let Some(refusal) = status.refusal() {
                return Err(failed(format!("{refusal}: {}", status.recent_errors())));
            }
            let waited = config.connect_timeout() + HEARTBEATS;
            if started.elapsed() >= waited {
                let reason = cannot_join(
                    &shared.group,
                    &format!(
                        "no partition was assigned, as happens with fewer brokers than \
                     share.coordinator.state.topic.replication.factor; {}",
                        status.recent_errors()
                    ),
                );
                return Err(QueueError::Unreachable {
                    backend: BACKEND,
                    address: config.brokers.clone(),
                    waited,
                    reason,
                });
            }
        }
        Ok(member)
    }

    fn run(mut self) {
        while self.shared.phase() != Phase::Stopping {
            if let Err(reason) = self.step() {
                self.shared.end(SubscribeError::Client { backend: BACKEND, reason });
                self.shared.advance(Phase::Stopping);
            }
        }
        self.give_up_batch();
    }

    fn step(&mut self) -> Result<(), String> {
        let now = Instant::now();
        let has_released = self.pass_answers(now);
        if !self.open.is_empty() && now >= self.fetched_at + self.state.lock {
            self.shared
                .counters
                .errors
                .note("receiving", &"a batch was held beyond share.record.lock.duration.ms");
            self.give_up_batch();
            self.state.is_receiving.store(false, SeqCst);
            self.shared.waker.wake();
        }
        if self.open.is_empty()
            && self.shared.phase() == Phase::Running
            && self.state.is_receiving.load(SeqCst)
        {
            return self.fetch();
        }
        // Answers usually travel with the next fetch. A release goes at once, so that another member can retry.
        if has_released || self.open.is_empty() || now >= self.committed_at + self.commit_interval {
            self.committed_at = now;
            self.consumer.commit().or_else(|failure| self.survive("acknowledging", failure))?;
        }
        let next_due = self.state.answers.lock().iter().filter_map(|(.., due)| *due).min();
        std::thread::park_timeout(next_due.map_or(WAIT, |due| due.saturating_duration_since(now).min(WAIT)));
        Ok(())
    }

    fn fetch(&mut self) -> Result<(), String> {
        self.consumer.poll(WAIT, &mut self.fetched).or_else(|failure| self.survive("receiving", failure))?;
        if self.fetched.is_empty() {
            return Ok(());
        }
        self.fetched_at = Instant::now();
        self.committed_at = self.fetched_at;
        let mut records = Vec::with_capacity(self.fetched.len());
        let mut tracker = self.shared.tracker.lock();
        for (Fetched { partition, offset, record }, attempts) in self.fetched.drain(..) {
            // librdkafka releases or rejects such a record by itself, and it would look lost.
            let message = record.map_err(|error| format!("this client cannot decode a batch: {error}"))?;
            let position = Position { partition: partition.cast_unsigned(), offset: offset.cast_unsigned() };
            tracker.assign(position.partition);
            let handle = tracker.arrived(position.partition, offset).expect("it was just assigned");
            self.open.insert((position.partition, position.offset));
            records.push(Record { message, handle, position, attempts });
        }
        drop(tracker);
        self.shared.hand_over(records);
        Ok(())
    }

    /// Gives librdkafka the answers that are due. Returns whether one was a release.
    fn pass_answers(&mut self, now: Instant) -> bool {
        let mut answers = self.state.answers.lock();
        let due: Vec<_> = answers.extract_if(.., |(.., due)| due.is_none_or(|due| due <= now)).collect();
        drop(answers);
        for &(position, answer, _) in &due {
            self.open.remove(&(position.partition, position.offset));
            match self.consumer.answer(position, answer) {
                Ok(()) if answer == Answer::Accept => self.state.accepted.lock().insert(position),
                Ok(()) => {}
                Err(error) => self.shared.counters.errors.note("acknowledging", &error),
            }
        }
        due.iter().any(|(_, answer, _)| *answer == Answer::Release)
    }

    /// Releases what has no answer. Later answers to this batch fail.
    fn give_up_batch(&mut self) {
        let mut tracker = self.shared.tracker.lock();
        for (partition, _) in &self.open {
            tracker.revoke(*partition);
        }
        drop(tracker);
        self.shared.revocations.fetch_add(1, SeqCst);
        let now = Instant::now();
        self.pass_answers(now);
        let releases = self
            .open
            .iter()
            .map(|&(partition, offset)| (Position { partition, offset }, Answer::Release, None));
        *self.state.answers.lock() = releases.collect();
        self.pass_answers(now);
    }

    /// Counts an error that librdkafka recovers from, and returns any other.
    fn survive(&self, doing: &str, failure: Failure) -> Result<(), String> {
        if !failure.is_retriable {
            return Err(failure.reason);
        }
        self.shared.status.record_error(&failure.reason);
        self.shared.counters.errors.note(doing, &failure.reason);
        Ok(())
    }
}
