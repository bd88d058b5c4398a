//! Group commit: delays a flush so that more writers can join it, as `PostgreSQL`'s `commit_delay` does.
//!
//! Closed-loop clients write again just after a flush. Without a delay they split into two halves that take turns, and
//! each flush carries half of what it could. The log backs off when a delay brings no more entries.

use std::time::{Duration, Instant};

use parking_lot::{Condvar, MutexGuard};

use super::State;

/// The longest delay is the last flush time divided by this. `PostgreSQL` also recommends half, which is as much as the
/// delay can gain.
const DELAY_DIVISOR: u32 = 2;
/// The most flushes skipped between two delays that brought too few entries.
const BACKOFF_MAX: u32 = 256;

/// Decides how long the next flush waits for more entries.
#[derive(Debug, Default)]
pub(super) struct CommitDelay {
    /// Estimated number of writers: the entries of the last flush plus those queued behind it.
    expected: usize,
    /// Deadline of the delay.
    until: Option<Instant>,
    /// Flushes left until the next delay, and the length of the current back-off.
    left: u32,
    backoff: u32,
}

impl CommitDelay {
    /// A flush has made `entries` durable.
    pub(super) fn flushed(&mut self, entries: usize, took: Duration) {
        self.expected = entries;
        self.until = Instant::now().checked_add(took / DELAY_DIVISOR);
    }

    /// Records how many entries queued up during the flush.
    pub(super) fn queued(&mut self, entries: usize) {
        self.expected += entries;
    }

    /// Lets more entries join the queue before it is flushed, if that is worth it.
    pub(super) fn wait(&mut self, wake: &Condvar, state: &mut MutexGuard<'_, State>) {
        let before = state.queue.entries.len();
        let Some((wanted, until)) = self.batch_target(before) else { return };
        state.wanted = wanted;
        while state.queue.entries.len() < state.wanted
            && !state.stop
            && !wake.wait_until(state, until).timed_out()
        {}
        state.wanted = 0;
        self.waited(before, state.queue.entries.len());
    }

    /// How many entries the next flush should wait for, and until when; `None` to flush at once.
    fn batch_target(&mut self, queued: usize) -> Option<(usize, Instant)> {
        let until = self.until.take().filter(|until| queued < self.expected && Instant::now() < *until)?;
        if self.left > 0 {
            self.left -= 1;
            return None;
        }
        Some((self.expected, until))
    }

    /// Updates the back-off. A delay paid off if at least half of the missing entries arrived.
    fn waited(&mut self, before: usize, after: usize) {
        self.backoff = if after - before >= (self.expected - before).div_ceil(2) {
            0
        } else {
            (self.backoff * 2).clamp(1, BACKOFF_MAX)
        };
        self.left = self.backoff;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLUSH: Duration = Duration::from_secs(60);

    #[test]
    fn a_flush_waits_for_the_last_batch_plus_the_queue() {
        let mut commit_delay = CommitDelay::default();
        assert_eq!(commit_delay.batch_target(1), None, "nothing is known yet");
        commit_delay.flushed(30, FLUSH);
        commit_delay.queued(34);
        assert_eq!(commit_delay.batch_target(34).map(|(wanted, _)| wanted), Some(64));
        commit_delay.waited(34, 64);
        commit_delay.flushed(64, FLUSH);
        commit_delay.queued(0);
        assert_eq!(commit_delay.batch_target(1).map(|(wanted, _)| wanted), Some(64));
        assert_eq!(commit_delay.batch_target(1), None, "once for each flush");
    }

    #[test]
    fn no_delay_for_a_single_writer_or_after_the_deadline() {
        let mut commit_delay = CommitDelay::default();
        commit_delay.flushed(1, FLUSH);
        commit_delay.queued(0);
        assert_eq!(commit_delay.batch_target(1), None);
        commit_delay.flushed(9, Duration::ZERO);
        commit_delay.queued(0);
        assert_eq!(commit_delay.batch_target(1), None);
    }

    #[test]
    fn useless_delays_back_off_until_one_pays_off() {
        let mut commit_delay = CommitDelay::default();
        let mut waits = |came: usize, flushes: u32| {
            (0..flushes)
                .filter(|_| {
                    commit_delay.flushed(10, FLUSH);
                    commit_delay.queued(0);
                    let waits = commit_delay.batch_target(2).is_some();
                    if waits {
                        commit_delay.waited(2, 2 + came);
                    }
                    waits
                })
                .count()
        };
        assert_eq!(waits(3, 2_048), 9 + 6, "after 0, 1, 2, 4 … 128 flushes, then after every 256");
        assert!(waits(4, 1_024) > 1_000, "with the first that pays the break is over");
    }
}
