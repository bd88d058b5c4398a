//! The tasks and counters that a queue's publishers and subscribers share, and their shutdown.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::counters::Counters;
use crate::error::close_result;
use crate::outbox::{Outbox, OutboxPublisher};
use crate::{Completions, QueueError};

/// How often `close` checks for outstanding messages.
const DRAIN_STEP: Duration = Duration::from_millis(2);
/// Tasks get this long to send their last acknowledgements, even past the deadline.
const LAST_WRITES: Duration = Duration::from_millis(500);

/// Boxes a task that lives as long as a connection. tokio compiles about 25 KB of code for each type of future that it
/// spawns, and boxed tasks share one type.
pub(crate) fn boxed_task(task: impl Future<Output = ()> + Send + 'static) -> BoxFuture<'static, ()> {
    Box::pin(task)
}

/// A timer for periodic work. After a late tick it waits a whole period, and does not catch up.
pub(crate) fn every(period: Duration) -> Interval {
    let mut timer = interval(period);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    timer
}

/// Owns a queue's connection tasks. Dropping it stops them.
#[derive(Debug)]
pub(crate) struct Connections {
    backend: &'static str,
    pub(crate) counters: Arc<Counters>,
    outboxes: Mutex<Vec<Weak<Outbox>>>,
    /// When cancelled, subscribers deliver no more messages, and new publishers and subscribers are refused.
    pub(crate) closed: CancellationToken,
    /// When cancelled, the tasks stop.
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
}

impl Drop for Connections {
    fn drop(&mut self) {
        self.closed.cancel();
        self.stop.cancel();
    }
}

impl Connections {
    pub(crate) fn new(backend: &'static str) -> Self {
        Self {
            backend,
            counters: Arc::default(),
            outboxes: Mutex::default(),
            closed: CancellationToken::new(),
            stop: CancellationToken::new(),
            tasks: TaskTracker::new(),
        }
    }

    pub(crate) fn check_open(&self) -> Result<(), QueueError> {
        if self.closed.is_cancelled() { Err(QueueError::Closed(self.backend)) } else { Ok(()) }
    }

    /// Spawns a task that `close` waits for.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(boxed_task(task));
    }

    /// Creates a publisher and spawns `send` to drain its outbox. Messages left there when the task ends are rejected.
    pub(crate) fn publisher<F: Future<Output = ()> + Send + 'static>(
        &self,
        max_in_flight: usize,
        longest_payload: usize,
        completions: Arc<dyn Completions>,
        send: impl FnOnce(Arc<Outbox>, CancellationToken) -> F,
    ) -> Result<OutboxPublisher, QueueError> {
        let outbox =
            Arc::new(Outbox::new(max_in_flight, longest_payload, completions, Arc::clone(&self.counters)));
        let publisher = OutboxPublisher::new(Arc::clone(&outbox));
        let mut outboxes = self.outboxes.lock();
        outboxes.retain(|outbox| outbox.strong_count() > 0);
        outboxes.push(Arc::downgrade(&outbox));
        drop(outboxes);
        let sending = send(Arc::clone(&outbox), self.stop.clone());
        self.spawn(async move {
            sending.await;
            outbox.close();
            outbox.give_up();
        });
        // If the queue was closed meanwhile, dropping the publisher ends its task.
        self.check_open()?;
        Ok(publisher)
    }

    /// See [`Queue::close`](crate::Queue::close).
    pub(crate) async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        let until = Instant::now() + deadline;
        self.closed.cancel();
        for outbox in self.outboxes.lock().drain(..).filter_map(|outbox| outbox.upgrade()) {
            outbox.close();
        }
        let outstanding = self.drain(until).await;
        self.stop.cancel();
        self.join_tasks(until).await;
        close_result(self.backend, outstanding)
    }

    /// Waits until every message has an outcome and every delivery an ack or nack. Returns how many have none at
    /// `until`.
    pub(crate) async fn drain(&self, until: Instant) -> u64 {
        while self.outstanding() > 0 && Instant::now() < until {
            sleep(DRAIN_STEP).await;
        }
        self.outstanding()
    }

    /// The messages without an outcome, and the deliveries without an ack or nack.
    fn outstanding(&self) -> u64 {
        self.counters.in_flight() + self.counters.in_hand()
    }

    /// Waits for the tasks to end. Returns the time that they were allowed.
    pub(crate) async fn join_tasks(&self, until: Instant) -> Duration {
        self.tasks.close();
        let left = until.saturating_duration_since(Instant::now()).max(LAST_WRITES);
        drop(timeout(left, self.tasks.wait()).await);
        left
    }
}
