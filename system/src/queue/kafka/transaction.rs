//! The exactly-once mode of a publisher: messages become visible in groups, all of a group or none.
//!
//! A group is committed at a number of messages or an age, whichever comes first, on a thread of its own;
//! while it commits, publishers wait. A message's outcome is known with its group's: acknowledged when the
//! commit was, rejected when it was aborted, unknown when neither got an answer in time. The call is repeated
//! all the same until it has one (another could contradict it), and publishers wait. Bounds: one group open
//! at a time, at most the window's messages in it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, RwLock};
use rdkafka::error::KafkaError;
use rdkafka::producer::{Producer, PurgeConfig, ThreadedProducer};
use rdkafka::types::RDKafkaErrorCode;
use tokio::sync::Notify;

use super::config::Transactions;
use super::publisher::Core;
use super::reports::Reports;
use crate::{Outcome, RejectReason, Token, UnknownReason};

/// How long reports of purged messages may take.
const REPORTS: Duration = Duration::from_secs(10);

/// The longest that librdkafka has us wait before we look whether anybody still does.
const STEP: Duration = Duration::from_millis(500);

/// Between two calls of which the first may have been refused at once.
const PAUSE: Duration = Duration::from_millis(20);

/// The open group and who commits it.
#[derive(Debug)]
pub(super) struct Transaction {
    settings: Transactions,
    /// Held shared to put a message into the group, exclusively to end it.
    gate: RwLock<()>,
    ending: AtomicBool,
    reopened: Notify,
    sent: AtomicUsize,
    delivered: Mutex<Vec<Token>>,
    state: Mutex<State>,
    wake: Condvar,
    thread: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Debug, Default)]
struct State {
    first: Option<Instant>,
    demand: bool,
    give_up: bool,
    stop: bool,
}

impl Transaction {
    pub(super) fn new(settings: Transactions) -> Self {
        Self {
            settings,
            gate: RwLock::new(()),
            ending: AtomicBool::new(false),
            reopened: Notify::new(),
            sent: AtomicUsize::new(0),
            delivered: Mutex::default(),
            state: Mutex::default(),
            wake: Condvar::new(),
            thread: Mutex::new(None),
        }
    }

    /// Registers the transactional id, fencing an earlier producer of the same name, and opens the first
    /// group. Blocks.
    pub(super) fn init(&self, producer: &ThreadedProducer<Reports>, limit: Duration) -> Result<(), String> {
        let until = Instant::now() + limit;
        loop {
            match producer.init_transactions(until.saturating_duration_since(Instant::now())) {
                Ok(()) => break,
                Err(KafkaError::Transaction(error)) if error.is_retriable() && Instant::now() < until => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        producer.begin_transaction().map_err(|error| error.to_string())
    }

    /// Starts the thread that commits.
    pub(super) fn start(self: &Arc<Self>, core: &Arc<Core>) -> Result<(), String> {
        let (this, core) = (Arc::clone(self), Arc::downgrade(core));
        let thread = std::thread::Builder::new()
            .name("kafka-commit".to_owned())
            .spawn(move || {
                while this.wait() {
                    let Some(core) = core.upgrade() else { return };
                    this.end_group(&core);
                }
            })
            .map_err(|error| format!("cannot start a thread: {error}"))?;
        *self.thread.lock() = Some(thread);
        Ok(())
    }

    /// Puts a message into the open group; `None` while a group is being ended.
    pub(super) fn within(
        &self,
        produce: impl FnOnce() -> Result<(), RDKafkaErrorCode>,
    ) -> Option<Result<(), RDKafkaErrorCode>> {
        let _open = self.gate.try_read()?;
        let result = produce();
        if result.is_ok() {
            let sent = self.sent.fetch_add(1, SeqCst) + 1;
            if sent == 1 || sent == self.settings.max_messages {
                let mut state = self.state.lock();
                state.first.get_or_insert_with(Instant::now);
                drop(state);
                self.wake.notify_all();
            }
        }
        Some(result)
    }

    /// A message of the open group has its delivery report; its outcome is the group's.
    pub(super) fn delivered(&self, token: Token, outcome: Outcome) {
        if outcome != Outcome::Acknowledged {
            // librdkafka now refuses to commit, so the group ends as one.
            tracing::debug!(?token, ?outcome, "a message failed within a transaction");
        }
        self.delivered.lock().push(token);
    }

    /// Ends the group soon.
    pub(super) fn demand(&self) {
        self.state.lock().demand = true;
        self.wake.notify_all();
    }

    /// Ends the group by abort: its messages were purged.
    pub(super) fn give_up(&self) {
        let mut state = self.state.lock();
        state.give_up = true;
        state.demand = true;
        drop(state);
        self.wake.notify_all();
    }

    /// Whether a group is being ended.
    pub(super) fn is_closed_for_now(&self) -> bool {
        self.ending.load(SeqCst)
    }

    /// Waits until the next group is open.
    pub(super) async fn reopened(&self) {
        let mut reopened = std::pin::pin!(self.reopened.notified());
        reopened.as_mut().enable();
        if self.is_closed_for_now() {
            reopened.await;
        }
    }

    /// Ends the thread after what it is doing, and waits for it. Blocks.
    pub(super) fn stop(&self) {
        self.state.lock().stop = true;
        self.wake.notify_all();
        let thread = self.thread.lock().take();
        // The thread itself may be the one that drops the last handle.
        if let Some(thread) = thread.filter(|thread| thread.thread().id() != std::thread::current().id())
            && thread.join().is_err()
        {
            tracing::error!("the committing thread panicked");
        }
    }

    /// Blocks until a group is to be ended; `false` at the end.
    fn wait(&self) -> bool {
        let interval = Duration::from_millis(self.settings.interval_ms.into());
        let mut state = self.state.lock();
        loop {
            let sent = self.sent.load(SeqCst);
            let due = state.first.map(|first| first + interval);
            let now = Instant::now();
            if sent > 0
                && (state.demand || sent >= self.settings.max_messages || due.is_some_and(|due| due <= now))
            {
                return true;
            }
            if state.stop {
                return false;
            }
            state.demand = false;
            match due {
                Some(due) => drop(self.wake.wait_until(&mut state, due)),
                None => self.wake.wait(&mut state),
            }
        }
    }

    fn end_group(&self, core: &Core) {
        self.ending.store(true, SeqCst);
        let gate = self.gate.write();
        let outcome = self.end(core);
        self.await_reports(core, outcome);
        self.tell(core, outcome);
        self.sent.store(0, SeqCst);
        let mut state = self.state.lock();
        state.first = None;
        state.demand = false;
        drop(state);
        if let Err(error) = core.producer().begin_transaction()
            && !self.is_over()
        {
            // From here on librdkafka refuses every message, and publishers say why.
            tracing::error!(%error, "no further transaction can begin");
        }
        // The gate first: a publisher that finds it shut must find a group being ended, or it would wait for the next.
        drop(gate);
        self.ending.store(false, SeqCst);
        self.reopened.notify_waiters();
    }

    /// Commits the group or aborts it. A call without an answer goes on within librdkafka, which takes no
    /// other before that one was repeated to its end. So it is, however long the broker is away; but the
    /// group's messages wait no longer than the time-out for their outcome.
    fn end(&self, core: &Core) -> Outcome {
        let limit = Duration::from_millis(self.settings.timeout_ms.into());
        let mut until = Instant::now() + limit;
        let mut aborting = self.state.lock().give_up;
        loop {
            let late = Instant::now() >= until;
            let answer = if aborting { abort(core.producer()) } else { commit(core.producer(), !late) };
            match answer {
                Answer::Ended(outcome) => return outcome,
                Answer::MustAbort => {
                    aborting = true;
                    until = Instant::now() + limit;
                    continue;
                }
                Answer::Pending => {}
            }
            let unknown = Outcome::Unknown(UnknownReason::TimedOut);
            if late && self.tell(core, unknown) > 0 {
                tracing::error!(aborting, "the end of a transaction got no answer in time; it is awaited");
            }
            if self.is_over_after(PAUSE) {
                return unknown;
            }
        }
    }

    /// Whether nobody wants the open group or the next one any more.
    fn is_over(&self) -> bool {
        let state = self.state.lock();
        state.give_up || state.stop
    }

    /// The same after a pause, which ends with it.
    fn is_over_after(&self, pause: Duration) -> bool {
        let mut state = self.state.lock();
        if !state.give_up && !state.stop {
            self.wake.wait_for(&mut state, pause);
        }
        state.give_up || state.stop
    }

    /// Tells the outcome of the messages that have their report, and returns how many those were.
    fn tell(&self, core: &Core, outcome: Outcome) -> usize {
        let tokens = std::mem::take(&mut *self.delivered.lock());
        self.sent.fetch_sub(tokens.len(), SeqCst);
        for token in &tokens {
            core.reports().complete(*token, outcome);
        }
        tokens.len()
    }

    /// Every message of the group gets a report, purged ones too; waits for the last of them.
    fn await_reports(&self, core: &Core, outcome: Outcome) {
        if outcome != Outcome::Acknowledged {
            core.producer().purge(PurgeConfig::default().queue().inflight());
        }
        let until = Instant::now() + REPORTS;
        while self.delivered.lock().len() < self.sent.load(SeqCst) && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

/// What librdkafka said when it was to end a group.
enum Answer {
    Ended(Outcome),
    MustAbort,
    /// Nothing yet: the same call must follow.
    Pending,
}

/// `may_wait`: messages of the group may still be on their way.
fn commit(producer: &ThreadedProducer<Reports>, may_wait: bool) -> Answer {
    match producer.commit_transaction(STEP) {
        Ok(()) => Answer::Ended(Outcome::Acknowledged),
        Err(KafkaError::Flush(_)) if may_wait => Answer::Pending,
        Err(KafkaError::Transaction(error)) if error.is_fatal() => lost(&error),
        Err(KafkaError::Transaction(error)) if error.is_retriable() => {
            tracing::debug!(%error, "a commit is repeated");
            Answer::Pending
        }
        Err(KafkaError::Transaction(error)) if !error.txn_requires_abort() => lost(&error),
        // Also when not all messages were delivered, so the commit was not begun.
        Err(error) => {
            tracing::warn!(%error, "a transaction is aborted");
            Answer::MustAbort
        }
    }
}

fn abort(producer: &ThreadedProducer<Reports>) -> Answer {
    match producer.abort_transaction(STEP) {
        Ok(()) => Answer::Ended(Outcome::Rejected(RejectReason::NotSent)),
        Err(KafkaError::Transaction(error))
            if !error.is_fatal() && (error.is_retriable() || error.txn_requires_abort()) =>
        {
            tracing::debug!(%error, "an abort is repeated");
            Answer::Pending
        }
        Err(error) => lost(&error),
    }
}

fn lost(error: &dyn std::fmt::Display) -> Answer {
    tracing::error!(%error, "the transactional producer is lost");
    Answer::Ended(Outcome::Unknown(UnknownReason::Disconnected))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Publisher as _;
    use crate::kafka::KafkaPublisher;
    use crate::kafka::mock::{self, Broker, PATIENCE};
    use crate::message::Message;

    /// A publisher whose first message is in the log, and a broker that then is slow to commit it.
    async fn slow_commit(
        timeout_ms: u32,
        delay: Duration,
    ) -> (Broker, Arc<Core>, KafkaPublisher, mock::Told) {
        let broker = Broker::start(1);
        let mut config = broker.config();
        config.linger_ms = 0;
        config.transactions =
            Some(Transactions { interval_ms: 60_000, timeout_ms, ..Transactions::new("name") });
        let (core, told) = mock::core(&config);
        let publisher = KafkaPublisher::new(Arc::clone(&core), Arc::default());
        let _ = publisher.publish(Message::new("0"), Token(0)).await.unwrap();
        let transaction = core.reports().transaction.as_ref().unwrap();
        let until = Instant::now() + PATIENCE;
        while transaction.delivered.lock().is_empty() {
            assert!(Instant::now() < until, "not delivered");
            std::thread::yield_now();
        }
        broker.delay(delay);
        transaction.demand();
        (broker, core, publisher, told)
    }

    #[tokio::test]
    async fn a_commit_that_is_answered_too_late_does_not_end_the_publisher() {
        let (broker, core, publisher, told) = slow_commit(1_000, Duration::from_millis(1_500)).await;
        let unknown = Outcome::Unknown(UnknownReason::TimedOut);
        assert_eq!(told.recv_timeout(PATIENCE).unwrap(), (Token(0), unknown));
        broker.delay(Duration::ZERO);
        // Waits until the commit is answered.
        let _ = publisher.publish(Message::new("1"), Token(1)).await.unwrap();
        core.reports().transaction.as_ref().unwrap().demand();
        assert_eq!(told.recv_timeout(PATIENCE).unwrap(), (Token(1), Outcome::Acknowledged));
    }

    #[tokio::test]
    async fn closing_does_not_wait_for_the_answer_to_a_commit() {
        let (_broker, core, _publisher, told) = slow_commit(30_000, Duration::from_secs(20)).await;
        let started = Instant::now();
        core.stop_intake();
        assert_eq!(core.finish(started + Duration::from_millis(100)), 1);
        assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
        assert!(matches!(told.try_recv().unwrap(), (Token(0), Outcome::Unknown(_))));
    }
}
