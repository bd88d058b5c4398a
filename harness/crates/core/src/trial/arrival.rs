//! When to stop waiting, after the load, for messages that were acknowledged and have not arrived.

use std::time::Duration;

/// The quiet time to wait when all messages have arrived: a duplicate may follow right behind the original.
const QUIET_COMPLETE: Duration = Duration::from_millis(300);
/// The quiet time to wait when the counts say that all messages have arrived, but may be wrong.
const QUIET_UNCERTAIN: Duration = Duration::from_secs(1);
/// The quiet time to wait when messages are missing.
const QUIET_MISSING: Duration = Duration::from_secs(3);
/// How long a server that recovers from a fault may wrongly report an empty queue. RabbitMQ does so until the queue has
/// a leader.
pub(super) const RECOVERY: Duration = Duration::from_secs(10);

/// The state of delivery after the load.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    /// Acknowledged and not yet received.
    pub outstanding: u64,
    /// Whether messages may have arrived twice or without an acknowledgement. Such receipts can hide missing messages
    /// in the count, so only a quiet period shows that delivery is over.
    pub counts_uncertain: bool,
    /// Time since the last receipt.
    pub quiet: Duration,
}

impl Arrival {
    /// Whether every message has certainly arrived, and no more duplicates are expected.
    pub fn is_complete(&self) -> bool {
        self.outstanding == 0 && !self.counts_uncertain && self.quiet >= QUIET_COMPLETE
    }

    /// Whether consumers have been idle long enough to stop, provided that the queue also reports itself empty.
    /// Idleness alone proves nothing: a killed server may redeliver only after half a minute.
    pub fn is_silent(&self) -> bool {
        let needed = if self.outstanding == 0 { QUIET_UNCERTAIN } else { QUIET_MISSING };
        self.quiet >= needed
    }

    /// Returns how long the queue must keep saying that it is empty before the missing messages count as lost.
    /// Uncertain counts point to a fault, after which a server may wrongly report an empty queue for a while.
    pub(crate) fn required_empty_time(&self) -> Duration {
        if self.counts_uncertain && self.outstanding > 0 { RECOVERY } else { Duration::ZERO }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_message_is_followed_by_a_wait_for_its_duplicate() {
        let is_complete = |quiet_ms| {
            Arrival { outstanding: 0, counts_uncertain: false, quiet: Duration::from_millis(quiet_ms) }
                .is_complete()
        };
        assert_eq!([0, 299, 300].map(is_complete), [false, false, true]);
    }
}
