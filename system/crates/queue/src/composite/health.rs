//! Tracks which children are up. A child that failed or timed out is skipped for a while, then probed with single
//! messages until it responds.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::strategy::ChildSet;

/// The value of a child that is up.
const UP: u64 = 0;

#[derive(Debug)]
pub(super) struct Health {
    started: Instant,
    retry_after_ms: u64,
    /// For each child: [`UP`], or the time from which it may be tried again, in milliseconds since the start.
    next_try_ms: Box<[AtomicU64]>,
    /// The number of recoveries of all children so far.
    recoveries: AtomicU64,
    /// For each child: the number of its latest recovery, or 0 if it has had none.
    last_recovery: Box<[AtomicU64]>,
}

/// The children that one message goes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) tried: ChildSet,
    /// The tried children that are marked down.
    pub(super) probes: ChildSet,
}

impl Health {
    pub(super) fn new(children: usize, retry_after: Duration) -> Self {
        Self {
            started: Instant::now(),
            retry_after_ms: u64::try_from(retry_after.as_millis()).unwrap_or(u64::MAX),
            next_try_ms: (0..children).map(|_| AtomicU64::new(UP)).collect(),
            recoveries: AtomicU64::new(0),
            last_recovery: (0..children).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Whether a child is down, and its next probe is not due yet.
    fn is_left_out(&self, next_try_ms: &AtomicU64) -> bool {
        let next_try = next_try_ms.load(Ordering::Relaxed);
        next_try != UP && self.now_ms() < next_try
    }

    /// Chooses the children for the next message. With `all_needed`, a child is probed only if no other is skipped.
    /// Otherwise the probe would be wasted, and children that went down at different times would never be due together.
    pub(super) fn plan(&self, all_needed: bool) -> Plan {
        let mut may_probe = !(all_needed && self.next_try_ms.iter().any(|next| self.is_left_out(next)));
        let mut plan = Plan { tried: ChildSet::default(), probes: ChildSet::default() };
        for (child, next) in self.next_try_ms.iter().enumerate() {
            let next_try = next.load(Ordering::Relaxed);
            if next_try == UP {
                plan.tried = plan.tried.with(child);
                continue;
            }
            let now = self.now_ms();
            let later = now.saturating_add(self.retry_after_ms).max(1);
            // Only one of several concurrent publishers sends the probe.
            if may_probe
                && now >= next_try
                && next.compare_exchange(next_try, later, Ordering::Relaxed, Ordering::Relaxed).is_ok()
            {
                plan.tried = plan.tried.with(child);
                plan.probes = plan.probes.with(child);
            } else {
                may_probe &= !all_needed;
            }
        }
        plan
    }

    pub(super) fn up(&self, child: usize) {
        if self.next_try_ms[child].load(Ordering::Relaxed) != UP {
            let number = self.recoveries.fetch_add(1, Ordering::Relaxed) + 1;
            self.last_recovery[child].store(number, Ordering::Relaxed);
            self.next_try_ms[child].store(UP, Ordering::Relaxed);
        }
    }

    /// The number of recoveries so far. Read it when a message is sent, and pass it to [`timed_out`](Self::timed_out).
    pub(super) fn recoveries(&self) -> u64 {
        self.recoveries.load(Ordering::Relaxed)
    }

    /// Marks `child` down after a missing response, unless the child has recovered since the message was sent.
    /// `recoveries` is the count at the time of sending.
    pub(super) fn timed_out(&self, child: usize, recoveries: u64) {
        if recoveries >= self.last_recovery[child].load(Ordering::Relaxed) {
            self.down(child);
        }
    }

    /// Marks `child` down. If it is down already, its probe time stays, or a series of failures would keep postponing
    /// the probe.
    pub(super) fn down(&self, child: usize) {
        let later = self.now_ms().saturating_add(self.retry_after_ms).max(1);
        let _ = self.next_try_ms[child].compare_exchange(UP, later, Ordering::Relaxed, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_child_that_is_down_is_tried_once_in_a_while_until_it_is_up() {
        let health = Health::new(2, Duration::from_secs(1));
        let both = ChildSet::all(2);
        let second = ChildSet::default().with(1);
        assert_eq!(health.plan(false), Plan { tried: both, probes: ChildSet::default() });
        health.down(1);
        assert_eq!(health.plan(false).tried, both.without(second));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(health.plan(false), Plan { tried: both, probes: second });
        assert_eq!(health.plan(false).tried, both.without(second), "one message tries, not all");
        health.up(1);
        assert_eq!(health.plan(false), Plan { tried: both, probes: ChildSet::default() });
    }

    #[tokio::test(start_paused = true)]
    async fn a_child_is_not_probed_alone_when_all_are_required() {
        let health = Health::new(2, Duration::from_secs(1));
        let both = ChildSet::all(2);
        health.down(0);
        tokio::time::advance(Duration::from_millis(500)).await;
        health.down(1);
        tokio::time::advance(Duration::from_millis(500)).await;
        assert!(health.plan(true).tried.is_empty(), "the second is not due");
        tokio::time::advance(Duration::from_millis(500)).await;
        assert_eq!(health.plan(true), Plan { tried: both, probes: both });
        assert!(health.plan(true).tried.is_empty(), "one message tries, not all");
    }
}
