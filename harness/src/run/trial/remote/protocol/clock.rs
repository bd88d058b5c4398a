//! What runner and agent say about clocks. The agent answers at once, whatever else it does.

use std::net::IpAddr;

use queuebench_harness::clock::Nanos;
use serde::{Deserialize, Serialize};

/// Random, and known only to the agents of one trial.
pub(crate) type Token = [u8; 16];

#[derive(Serialize, Deserialize)]
pub(crate) enum Question {
    Ping,
    /// For the first shard's agent: answer the pings that carry this token.
    OpenPort(Token),
    /// For the other agents.
    PingPeer(Port),
    /// Gets no answer.
    ClosePort,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Answer {
    Pong(Nanos),
    Opened(Port),
    /// The peer's clock minus the agent's.
    Peer(Offset),
    /// The port cannot be opened, or was not reached.
    NoPort,
}

/// A UDP port on which an agent answers pings.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Port {
    /// Those of its machine, sorted.
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) number: u16,
    pub(crate) token: Token,
}

/// Bounds on another clock's reading minus ours.
///
/// The other machine reads its clock after a ping has left and before the answer arrives. So each ping bounds the
/// offset on both sides, however unequal the two ways are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offset {
    pub(crate) low_ns: i64,
    pub(crate) high_ns: i64,
}

impl Offset {
    /// Returns the bounds that one ping gives. `sent` and `answered` are our clock when the ping left and when its
    /// answer came. `theirs` is the other clock's reading in between.
    pub(crate) fn of_ping(sent: Nanos, theirs: Nanos, answered: Nanos) -> Self {
        Self {
            low_ns: theirs.wrapping_sub(answered).cast_signed(),
            high_ns: theirs.wrapping_sub(sent).cast_signed(),
        }
    }

    /// Returns the intersection of two bounds on the same offset. If they do not overlap, a clock has moved, and
    /// `later` alone is returned.
    pub(crate) fn narrowed(self, later: Self) -> Self {
        let both = Self { low_ns: self.low_ns.max(later.low_ns), high_ns: self.high_ns.min(later.high_ns) };
        if both.low_ns <= both.high_ns { both } else { later }
    }

    /// Returns bounds that cover both `self` and `other`, and so hold for an offset that drifts from one to the other.
    pub(crate) fn spanning(self, other: Self) -> Self {
        Self { low_ns: self.low_ns.min(other.low_ns), high_ns: self.high_ns.max(other.high_ns) }
    }

    /// Returns the bounds on this offset minus the `other`.
    pub(crate) fn minus(self, other: Self) -> Self {
        Self {
            low_ns: self.low_ns.saturating_sub(other.high_ns),
            high_ns: self.high_ns.saturating_sub(other.low_ns),
        }
    }

    pub(crate) fn estimate_ns(self) -> i64 {
        self.low_ns.midpoint(self.high_ns)
    }

    /// Returns the width of the bounds, which for a single ping is its round trip.
    pub(crate) fn round_trip_ns(self) -> u64 {
        self.high_ns.abs_diff(self.low_ns)
    }

    /// Returns how far `estimate_ns` may be from the true offset: its distance to the farther bound.
    pub(crate) fn error_ns(self, estimate_ns: i64) -> u64 {
        estimate_ns.abs_diff(self.low_ns).max(estimate_ns.abs_diff(self.high_ns))
    }
}
