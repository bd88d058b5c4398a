//! The bounds of a client that can limit it while its server idles.
//!
//! A client that may have only so much under way carries that much in a round trip, however fast the server is. For example,
//! a pool of 4 connections sends 16 messages a second to a server that is 250 ms away. The harness does this arithmetic, so
//! that it does not blame the server.

use std::time::Duration;

/// What [`Queue::bounds`](crate::Queue::bounds) states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    /// Each `holder` carries at most so much in a round trip. `setting` is the key of a profile that raises it.
    RoundTrip { holder: Holder, most: Amount, setting: &'static str },
    /// A consumer's prefetch is refilled only from the server.
    Prefetch,
    /// Each request has one partition, so the partitions take turns.
    Requests { in_flight: u32, partitions: u32 },
    /// The server waits so long for a consumer that is gone, and nobody reads that consumer's partitions meanwhile.
    SessionTimeout(Duration),
}

/// Who has a bound to itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    Publisher,
    /// The publishers of a queue together.
    AllPublishers,
    Consumer,
    /// The consumers of a group together.
    Group,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Amount {
    Messages(usize),
    Bytes(usize),
}

impl Bound {
    pub fn messages(holder: Holder, most: usize, setting: &'static str) -> Self {
        Self::RoundTrip { holder, most: Amount::Messages(most), setting }
    }

    pub fn bytes(holder: Holder, most: usize, setting: &'static str) -> Self {
        Self::RoundTrip { holder, most: Amount::Bytes(most), setting }
    }
}
