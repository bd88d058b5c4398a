//! What the reference server does wrong, and when. Times count from the first message that it gets.

use std::ops::Range;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mishap {
    /// It answers nothing until the end.
    Stall,
    /// It rejects each message at once.
    Refusal,
    /// It acknowledges as usual, and delivers one message only at the end.
    HeldBack,
    /// It acknowledges as usual, and delivers the messages of its first partition only at the end.
    PartitionAway,
    /// A stall that is no fault, as while a server warms up. It must not change the figures of the next step.
    SlowStart,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    pub(crate) mishap: Mishap,
    start_ms: u64,
    length_ms: u64,
}

/// Each fault has more than a second of calm after it, so that its recovery shows.
pub(crate) const SCRIPT: [Step; 8] = [
    Step { mishap: Mishap::Stall, start_ms: 2_001, length_ms: 120 },
    Step { mishap: Mishap::Stall, start_ms: 4_501, length_ms: 380 },
    Step { mishap: Mishap::Stall, start_ms: 7_001, length_ms: 1_270 },
    Step { mishap: Mishap::Refusal, start_ms: 10_501, length_ms: 500 },
    Step { mishap: Mishap::HeldBack, start_ms: 13_001, length_ms: 800 },
    Step { mishap: Mishap::PartitionAway, start_ms: 16_001, length_ms: 2_000 },
    Step { mishap: Mishap::SlowStart, start_ms: 21_001, length_ms: 2_500 },
    Step { mishap: Mishap::Stall, start_ms: 24_001, length_ms: 4_000 },
];
/// How long a load must be for the whole script.
pub(crate) const LENGTH: Duration = Duration::from_secs(30);
/// The messages take the partitions in turn.
pub(crate) const PARTITIONS: u8 = 4;

impl Step {
    pub(crate) fn period(self) -> Range<Duration> {
        Duration::from_millis(self.start_ms)..Duration::from_millis(self.start_ms + self.length_ms)
    }
}
