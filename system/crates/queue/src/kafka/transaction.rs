//! The exactly-once mode of a publisher: the messages of a transaction become visible together or not at all.
//!
//! A dedicated thread commits the transaction at a message count or an age, whichever comes first. Publishers wait
//! during the commit. Messages share their transaction's outcome: acknowledged on commit, rejected on abort, unknown on
//! timeout. After a timeout the thread still repeats the same call until it gets a result, because a different call
//! could contradict it, and publishers keep waiting. Bounds: one open transaction, with at most `max_in_flight`
//! messages.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, RwLock};
use rdkafka::error::KafkaError;
use rdkafka::producer::{Producer, ThreadedProducer};
use rdkafka::types::RDKafkaErrorCode;
use tokio::sync::Notify;

use super::blocking;
use super::config::Transactions;
use super::publisher::Core;
use super::reports::Reports;
use crate::{Outcome, RejectReason, Token, UnknownReason};

/// How long reports of purged messages may take.
const REPORTS: Duration = Duration::from_secs(10);

/// The longest that one librdkafka call blocks before the thread checks for shutdown.
const STEP: Duration = Duration::from_millis(500);

/// The pause between retries, since a call may fail at once.
const PAUSE: Duration = Duration::from_millis(20);

/// The open transaction and the thread that commits it.
#[derive(Debug)]
pub(super) struct Transaction {
    settings: Transactions,
    /// Held shared to add a message to the transaction, and exclusively to end the transaction.
    gate: RwLock<()>,
    ending: AtomicBool,
    reopened: Notify,
    sent: AtomicUsize,
    delivered: Mutex<Vec<Token>>,
    /// Whether a message of the open transaction may be missing from the log.
    has_gap: AtomicBool,
    state: Mutex<State>,
    wake: Condvar,
    thread: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Debug, Default)]
struct State {
    first: Option<Instant>,
    end_requested: bool,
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
            has_gap: AtomicBool::new(false),
            state: Mutex::default(),
            wake: Condvar::new(),
            thread: Mutex::new(None),
        }
    }

    /// Registers the transactional id, fencing an earlier producer of the same name, and begins the first transaction.
    /// Blocks.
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

    fn commit_until_stopped(&self, core: &std::sync::Weak<Core>) {
        while self.wait() {
            let Some(core) = core.upgrade() else { return };
            self.end_transaction(&core);
        }
    }

    /// Starts the thread that commits.
    pub(super) fn start(self: &Arc<Self>, core: &Arc<Core>) -> Result<(), String> {
        let this = Arc::clone(self);
        let core = Arc::downgrade(core);
        let thread = blocking::spawn("commit", Box::new(move || this.commit_until_stopped(&core)))?;
        *self.thread.lock() = Some(thread);
        Ok(())
    }

    /// Adds a message to the open transaction; `None` while a transaction is ending.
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

    /// Records a message's delivery report. Its outcome will be that of the transaction.
    pub(super) fn delivered(&self, token: Token, outcome: Outcome) {
        if outcome != Outcome::Acknowledged {
            self.has_gap.store(true, SeqCst);
            tracing::debug!(?token, ?outcome, "a message failed within a transaction");
        }
        self.delivered.lock().push(token);
    }

    /// Asks the thread to end the transaction soon.
    pub(super) fn request_end(&self) {
        self.state.lock().end_requested = true;
        self.wake.notify_all();
    }

    /// Asks the thread to abort the transaction, whose messages were purged.
    pub(super) fn give_up(&self) {
        let mut state = self.state.lock();
        state.give_up = true;
        state.end_requested = true;
        drop(state);
        self.wake.notify_all();
    }

    /// Whether a transaction is ending.
    pub(super) fn is_ending(&self) -> bool {
        self.ending.load(SeqCst)
    }

    /// Waits until the next transaction is open.
    pub(super) async fn reopened(&self) {
        let mut reopened = std::pin::pin!(self.reopened.notified());
        reopened.as_mut().enable();
        if self.is_ending() {
            reopened.await;
        }
    }

    /// Stops the thread after its current step, and joins it. Blocks.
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

    /// Blocks until the transaction is due to end. Returns `false` on shutdown.
    fn wait(&self) -> bool {
        let interval = Duration::from_millis(self.settings.interval_ms.into());
        let mut state = self.state.lock();
        loop {
            let sent = self.sent.load(SeqCst);
            let due = state.first.map(|first| first + interval);
            let now = Instant::now();
            if sent > 0
                && (state.end_requested
                    || sent >= self.settings.max_messages
                    || due.is_some_and(|due| due <= now))
            {
                return true;
            }
            if state.stop {
                return false;
            }
            state.end_requested = false;
            match due {
                Some(due) => drop(self.wake.wait_until(&mut state, due)),
                None => self.wake.wait(&mut state),
            }
        }
    }

    fn end_transaction(&self, core: &Core) {
        self.ending.store(true, SeqCst);
        let gate = self.gate.write();
        let outcome = self.end(core);
        self.await_reports(core, outcome);
        self.complete_delivered(core, outcome);
        self.sent.store(0, SeqCst);
        self.has_gap.store(false, SeqCst);
        let mut state = self.state.lock();
        state.first = None;
        state.end_requested = false;
        drop(state);
        if let Err(error) = core.producers().first().begin_transaction()
            && !self.is_shutting_down()
        {
            // From here on librdkafka refuses every message, and publishers return its error.
            tracing::error!(%error, "cannot begin another transaction");
        }
        // Release the gate before clearing `ending`. Otherwise a publisher could find the gate locked with no
        // transaction ending, and would wait for the next one.
        drop(gate);
        self.ending.store(false, SeqCst);
        self.reopened.notify_waiters();
    }

    /// Commits or aborts the transaction. A call that times out continues inside librdkafka, which accepts no other
    /// call until that one has been repeated to completion. So this repeats it for as long as the broker is down, but
    /// reports the messages' outcome as unknown after the transaction timeout.
    fn end(&self, core: &Core) -> Outcome {
        let limit = Duration::from_millis(self.settings.timeout_ms.into());
        let mut until = Instant::now() + limit;
        let mut aborting = self.state.lock().give_up;
        let producers = core.producers();
        let producer = producers.first();
        loop {
            let late = Instant::now() >= until;
            let answer = if aborting { abort(producer) } else { commit(producer, &self.has_gap, !late) };
            match answer {
                EndResult::Ended(outcome) => return outcome,
                EndResult::MustAbort => {
                    aborting = true;
                    until = Instant::now() + limit;
                    continue;
                }
                EndResult::Pending => {}
            }
            let unknown = Outcome::Unknown(UnknownReason::TimedOut);
            if late && self.complete_delivered(core, unknown) > 0 {
                tracing::error!(aborting, "the commit or abort of a transaction timed out; still waiting");
            }
            if self.is_shutting_down_after(PAUSE) {
                return unknown;
            }
        }
    }

    /// Whether the publisher is shutting down.
    fn is_shutting_down(&self) -> bool {
        let state = self.state.lock();
        state.give_up || state.stop
    }

    /// Waits up to `pause` for shutdown, then returns whether the publisher is shutting down.
    fn is_shutting_down_after(&self, pause: Duration) -> bool {
        let mut state = self.state.lock();
        if !state.give_up && !state.stop {
            self.wake.wait_for(&mut state, pause);
        }
        state.give_up || state.stop
    }

    /// Completes the messages that have a delivery report with `outcome`, and returns their number.
    fn complete_delivered(&self, core: &Core, outcome: Outcome) -> usize {
        let tokens = std::mem::take(&mut *self.delivered.lock());
        self.sent.fetch_sub(tokens.len(), SeqCst);
        for token in &tokens {
            core.reports().complete(*token, outcome);
        }
        tokens.len()
    }

    /// Waits until every message of the transaction has a delivery report. Purged messages get one too.
    fn await_reports(&self, core: &Core, outcome: Outcome) {
        if outcome != Outcome::Acknowledged {
            core.producers().purge();
        }
        let until = Instant::now() + REPORTS;
        while self.delivered.lock().len() < self.sent.load(SeqCst) && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

/// The result of a commit or abort call.
enum EndResult {
    Ended(Outcome),
    MustAbort,
    /// No result yet: the same call must be repeated.
    Pending,
}

/// Commits the transaction. `may_wait` allows a retry while its messages are still in flight.
fn commit(producer: &ThreadedProducer<Reports>, has_gap: &AtomicBool, may_wait: bool) -> EndResult {
    let flushed = producer.flush(STEP);
    // librdkafka does not know of every gap, and would commit the rest.
    if has_gap.load(SeqCst) {
        return EndResult::MustAbort;
    }
    match flushed.and_then(|()| producer.commit_transaction(STEP)) {
        Ok(()) => EndResult::Ended(Outcome::Acknowledged),
        Err(KafkaError::Flush(_)) if may_wait => EndResult::Pending,
        Err(KafkaError::Transaction(error)) if error.is_fatal() => lost(&error),
        Err(KafkaError::Transaction(error)) if error.is_retriable() => {
            tracing::debug!(%error, "retrying a commit");
            EndResult::Pending
        }
        Err(KafkaError::Transaction(error)) if !error.txn_requires_abort() => lost(&error),
        // This includes a flush timeout: not all messages were delivered, so the commit never began.
        Err(error) => {
            tracing::warn!(%error, "aborting a transaction");
            EndResult::MustAbort
        }
    }
}

fn abort(producer: &ThreadedProducer<Reports>) -> EndResult {
    match producer.abort_transaction(STEP) {
        Ok(()) => EndResult::Ended(Outcome::Rejected(RejectReason::NotSent)),
        Err(KafkaError::Transaction(error))
            if !error.is_fatal() && (error.is_retriable() || error.txn_requires_abort()) =>
        {
            tracing::debug!(%error, "retrying an abort");
            EndResult::Pending
        }
        Err(error) => lost(&error),
    }
}

/// The producer cannot be used again. This can happen when the brokers were away for longer than the transaction's
/// timeout, because they may then refuse to end it.
fn lost(error: &dyn std::fmt::Display) -> EndResult {
    tracing::error!(%error, "the transactional producer failed permanently");
    EndResult::Ended(Outcome::Unknown(UnknownReason::Disconnected))
}

#[cfg(test)]
mod tests {
    use queuebench_waiting::{DEADLINE, block_until};

    use super::*;
    use crate::Publisher as _;
    use crate::kafka::KafkaPublisher;
    use crate::kafka::mock::{self, Broker};
    use crate::message::Message;

    /// A publisher whose first message is in the log, and a broker that delays the commit.
    async fn slow_commit(
        timeout_ms: u32,
        delay: Duration,
    ) -> (Broker, Arc<Core>, KafkaPublisher, mock::OutcomeReceiver) {
        let broker = Broker::start(1);
        let mut config = broker.config();
        config.linger_ms = 0;
        config.transactions =
            Some(Transactions { interval_ms: 60_000, timeout_ms, ..Transactions::new("name") });
        let (core, outcomes) = mock::core(&config);
        let publisher = KafkaPublisher::new(Arc::clone(&core), Arc::default());
        let _ = publisher.publish(Message::new("0"), Token(0)).await.unwrap();
        let transaction = core.reports().transaction.as_ref().unwrap();
        block_until("the message is delivered", || !transaction.delivered.lock().is_empty());
        broker.delay(delay);
        transaction.request_end();
        (broker, core, publisher, outcomes)
    }

    #[tokio::test]
    async fn a_commit_that_is_answered_too_late_does_not_end_the_publisher() {
        // The timeout is noticed up to two steps late, and the response must not arrive before that.
        let (broker, core, publisher, outcomes) = slow_commit(1_000, Duration::from_secs(4)).await;
        let unknown = Outcome::Unknown(UnknownReason::TimedOut);
        assert_eq!(outcomes.recv_timeout(DEADLINE).unwrap(), (Token(0), unknown));
        broker.delay(Duration::ZERO);
        // Waits until the commit is answered.
        let _ = publisher.publish(Message::new("1"), Token(1)).await.unwrap();
        core.reports().transaction.as_ref().unwrap().request_end();
        assert_eq!(outcomes.recv_timeout(DEADLINE).unwrap(), (Token(1), Outcome::Acknowledged));
    }

    #[tokio::test]
    #[ignore = "needs a calm machine"]
    async fn timed_closing_does_not_wait_for_the_answer_to_a_commit() {
        let (_broker, core, _publisher, outcomes) = slow_commit(30_000, Duration::from_secs(20)).await;
        let started = Instant::now();
        core.stop_accepting();
        assert_eq!(core.finish(started + Duration::from_millis(100)), 1);
        assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
        assert!(matches!(outcomes.try_recv().unwrap(), (Token(0), Outcome::Unknown(_))));
    }
}
