//! Makes the shards of one trial begin each segment together and end together, on the order of the runner's
//! coordinator.
//!
//! A shard without a shard coordinator never waits here, and decides by its own counts.
//!
//! A *shard* is one process of a trial. A *segment* is a run of phases that follow each other without a pause.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, interval, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::clock::Nanos;
use crate::event::{Event, Order, Snapshot};

/// How often a waiting shard reports its totals.
const TICK: Duration = Duration::from_millis(25);
/// How long stopped shards may take to end after their drain.
const OTHER_SHARDS_END: Duration = Duration::from_secs(5);
/// If no order arrives for this long, the coordinator counts as gone.
const ORDER_TIMEOUT: Duration = Duration::from_secs(300);

/// Receives the shard coordinator's orders, if there is one.
pub(crate) struct Barrier {
    orders: Option<mpsc::Receiver<Order>>,
}

impl Barrier {
    pub(crate) fn new(orders: Option<mpsc::Receiver<Order>>) -> Self {
        Self { orders }
    }

    pub(super) fn is_coordinated(&self) -> bool {
        self.orders.is_some()
    }

    /// Waits for the order to begin `phase`, and returns the start time that it names. Returns `None` at once if there
    /// is no coordinator. If there is one and its order does not come, this cancels `stop` and returns `None`: nobody
    /// would collect the results of further load.
    pub(super) async fn wait_for_start(
        &mut self,
        phase: usize,
        totals: impl Fn() -> Snapshot,
        stop: &CancellationToken,
        events: &mut dyn FnMut(Event),
    ) -> Option<Nanos> {
        if !self.is_coordinated() {
            return None;
        }
        while let Some(Order::Begin { phase: begun, at_ns }) =
            self.next_order(phase, &totals, stop, events).await
        {
            if begun == phase {
                return Some(at_ns);
            }
        }
        stop.cancel();
        None
    }

    /// Waits for the order to end the trial, and returns whether the drain deadline passed with messages outstanding.
    /// Returns `None` if no such order comes. `phases` is the number of phases: a shard that waits for that index has
    /// finished them all.
    pub(super) async fn wait_for_end(
        &mut self,
        phases: usize,
        totals: impl Fn() -> Snapshot,
        stop: &CancellationToken,
        events: &mut dyn FnMut(Event),
    ) -> Option<bool> {
        loop {
            if let Order::End { deadline_passed } = self.next_order(phases, &totals, stop, events).await? {
                return Some(deadline_passed);
            }
        }
    }

    /// After a stop signal, lets the consumers receive for `drain`, or until the order to end. Returns at once without
    /// a coordinator.
    ///
    /// The first shard removes the queues when it ends. So it `outlasts_others`: it waits longer for that order,
    /// which comes when the other shards have ended.
    pub(super) async fn wait_briefly_for_end(&mut self, drain: Duration, outlasts_others: bool) {
        let Some(orders) = &mut self.orders else { return };
        let ended = async { while let Some(Order::Begin { .. }) = orders.recv().await {} };
        let limit = if outlasts_others { drain + OTHER_SHARDS_END } else { drain };
        let _ = tokio::time::timeout(limit, ended).await;
    }

    /// Returns the coordinator's next order. Until it comes, reports regularly that this shard waits for `phase`.
    /// Returns `None` after `stop`, and if there is no coordinator or it is gone.
    async fn next_order(
        &mut self,
        phase: usize,
        totals: &impl Fn() -> Snapshot,
        stop: &CancellationToken,
        events: &mut dyn FnMut(Event),
    ) -> Option<Order> {
        let orders = self.orders.as_mut()?;
        let mut tick = interval(TICK);
        let deadline = Instant::now() + ORDER_TIMEOUT;
        loop {
            tokio::select! {
                order = orders.recv() => return order,
                () = stop.cancelled() => return None,
                () = sleep_until(deadline) => return None,
                _ = tick.tick() => events(Event::Waiting { phase, totals: totals() }),
            }
        }
    }
}
