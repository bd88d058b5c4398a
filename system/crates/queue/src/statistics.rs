//! A queue's counters, depth and storage use.

use serde::Serialize;

/// Counters of one client since it was opened.
///
/// They add up: `accepted = acknowledged + rejected + unknown + in flight`, and
/// `delivered = acked + nacked + held by consumers` once the backend has counted every dropped delivery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Statistics {
    /// Messages the client accepted.
    pub accepted: u64,
    /// Of these, acknowledged by the backend.
    pub acknowledged: u64,
    /// Of these, certainly refused by the backend.
    pub rejected: u64,
    /// Of these, with an unknown outcome.
    pub unknown: u64,
    /// Messages that only some of a composite's children have.
    pub partial: u64,
    /// Messages the client itself refused (full, closed, too large); not part of `accepted`.
    pub refused: u64,
    /// Messages that the backend acknowledged as duplicates of an id it already had.
    pub deduplicated: u64,
    /// Messages handed to consumers, redeliveries included.
    pub delivered: u64,
    /// Of these, delivered for a second or later time.
    pub redelivered: u64,
    /// Deliveries acknowledged by consumers.
    pub acked: u64,
    /// Deliveries that consumers nacked or dropped.
    pub nacked: u64,
    /// Reconnects after a lost connection.
    pub reconnects: u64,
    /// The maximum number of messages in the queue, if it is bounded.
    pub capacity: Option<u64>,
    /// A composite's children, by name. The figures above then count logical messages, not copies.
    pub children: Vec<(String, Statistics)>,
}

/// The number of messages in a queue, as the backend counts them. An unknown count is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Depth {
    /// Messages waiting to be delivered.
    pub ready: Option<u64>,
    /// Messages delivered and not yet acknowledged.
    pub unacknowledged: Option<u64>,
}

impl Depth {
    /// Everything that is not yet processed, if both parts are known.
    pub fn total(self) -> Option<u64> {
        Some(self.ready? + self.unacknowledged?)
    }
}

/// The disk space that a queue uses on its server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Storage {
    /// Data and indexes.
    pub bytes: u64,
    /// Rows that were deleted or replaced and still use space.
    pub dead_rows: u64,
}

/// How a consumer group divides a topic's partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The number of partitions of the topic.
    pub partitions: usize,
    /// The number of partitions of each member. Empty while the server rebalances the group.
    pub members: Vec<usize>,
}
