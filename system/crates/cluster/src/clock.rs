//! The leader's clock. It timestamps commands, and so drives lease expiry and rebalance delays.
//!
//! A leader reads the wall clock once per term, for the command that announces it
//! ([`Operation::LeaderStarted`](crate::Operation::LeaderStarted)). That command resets every lease to its full TTL.
//! The leader then counts monotonic time. A lease therefore never expires early because the wall clock jumps or is
//! ahead of the previous leader's.
//!
//! Time in which the leader's machine was suspended or its process stopped hardly counts, because no client could renew
//! a lease then. A lease may therefore last longer than its TTL, but never shorter.

use std::time::Duration;

use jiff::Timestamp;

/// The most the clock advances between two reads. A running leader reads it more often.
pub(crate) const LONGEST_STEP: Duration = Duration::from_millis(500);

/// A leader's clock, reset in each term.
#[derive(Clone, Copy, Debug, Default)]
pub struct TermClock {
    term: u64,
    now: Timestamp,
    /// Monotonic time of the last read. `None` until the announcement is applied.
    seen: Option<Duration>,
}

impl TermClock {
    /// Returns the timestamp for a term's first command: the later of `wall` and `applied`, since a previous leader's
    /// clock may have been ahead. All entries of earlier terms must be applied first. A retry in the same term, after
    /// the command may have been lost, ignores `wall`.
    pub fn announce(&mut self, term: u64, wall: Timestamp, applied: Timestamp) -> Timestamp {
        if self.term != term {
            *self = Self { term, now: wall, seen: None };
        }
        self.now = self.now.max(applied);
        self.now
    }

    /// Starts the clock once the term's first command is applied. `at` is any monotonic time.
    pub fn begin(&mut self, term: u64, at: Duration) {
        if self.term == term {
            self.seen.get_or_insert(at);
        }
    }

    /// The current time. `None` until the term's first command is applied; nothing else may be proposed until then.
    pub fn now(&mut self, term: u64, at: Duration) -> Option<Timestamp> {
        self.tick(at);
        self.seen.filter(|_| self.term == term).map(|_| self.now)
    }

    /// Advances the clock if it has started.
    pub fn tick(&mut self, at: Duration) {
        if let Some(seen) = &mut self.seen {
            let passed = at.saturating_sub(*seen).min(LONGEST_STEP);
            self.now = self.now.saturating_add(passed).unwrap_or(Timestamp::MAX);
            *seen = at.max(*seen);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use jiff::Timestamp;

    use super::{LONGEST_STEP, TermClock};

    fn wall(ms: i64) -> Timestamp {
        Timestamp::from_millisecond(1_700_000_000_000 + ms).unwrap()
    }

    fn ms(at: u64) -> Duration {
        Duration::from_millis(at)
    }

    #[test]
    fn the_clock_is_monotonic_from_the_first_command_of_a_term() {
        let mut clock = TermClock::default();
        assert_eq!(clock.now(0, ms(1)), None);
        assert_eq!(clock.announce(3, wall(0), wall(-9)), wall(0));
        assert_eq!(clock.now(3, ms(5)), None, "nothing is proposed before it is applied");
        assert_eq!(clock.announce(3, wall(60_000), wall(2)), wall(2), "the wall counts once");
        clock.begin(3, ms(1_000));
        assert_eq!(clock.now(3, ms(1_100)), Some(wall(102)));
        assert_eq!(clock.now(3, ms(1_050)), Some(wall(102)), "it never goes back");
        assert_eq!(clock.now(4, ms(1_100)), None, "another term has another clock");
        assert_eq!(clock.announce(4, wall(-5_000), wall(102)), wall(102), "the last leader was ahead");
        clock.begin(3, ms(2_000));
        assert_eq!(clock.now(4, ms(2_000)), None);
    }

    #[test]
    fn time_in_which_the_leader_did_not_run_hardly_counts() {
        let mut clock = TermClock::default();
        clock.announce(1, wall(0), wall(0));
        clock.begin(1, ms(0));
        assert_eq!(clock.now(1, ms(3_600_000)), Some(wall(0) + LONGEST_STEP));
        assert_eq!(clock.now(1, ms(3_600_010)), Some(wall(10) + LONGEST_STEP));
    }
}
