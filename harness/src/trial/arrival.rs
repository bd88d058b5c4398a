//! When to stop waiting, after the load, for messages that were acknowledged and have not arrived.

use std::time::Duration;

/// So long without any receipt, when all is there: a second copy may come right behind the first.
const COPIES: Duration = Duration::from_millis(300);
/// So long without any receipt, when all seems to be there.
const SETTLED: Duration = Duration::from_secs(1);
/// So long without any receipt, when something is missing.
const QUIET: Duration = Duration::from_secs(3);
/// A server that recovers from a fault may call its queue empty. RabbitMQ does until the queue has a leader.
const RECOVERY: Duration = Duration::from_secs(10);

/// Where a trial stands after its load.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival {
    /// Acknowledged and not yet received.
    pub(crate) outstanding: u64,
    /// Whether messages may have arrived twice, or without an acknowledgement: their receipts then stand in for
    /// others' in the count, and only silence tells.
    pub(crate) troubled: bool,
    /// Time since the last receipt.
    pub(crate) quiet: Duration,
}

impl Arrival {
    /// Whether everything has arrived beyond doubt, and no copies of it any more.
    pub(crate) fn is_complete(&self) -> bool {
        self.outstanding == 0 && !self.troubled && self.quiet >= COPIES
    }

    /// Whether nothing more will come if the queue, too, says that it has nothing left. A server that was
    /// killed may deliver again only after half a minute, so silence alone proves nothing.
    pub(crate) fn is_silent(&self) -> bool {
        self.quiet >= if self.outstanding == 0 { SETTLED } else { QUIET }
    }

    /// How long the queue must keep saying that it is empty before the missing messages count as lost.
    pub(crate) fn empty_for(&self) -> Duration {
        if self.troubled && self.outstanding > 0 { RECOVERY } else { Duration::ZERO }
    }
}
