//! The bounds of a client that can limit it while its server idles.
//!
//! A client that may have only so much under way carries that much in a round trip, however fast the server is. For example,
//! a pool of 4 connections sends 16 messages a second to a server that is 250 ms away. The harness does this arithmetic, so
//! that it does not blame the server.

use std::time::Duration;

/// What can limit a client while its server idles, for [`Queue::bounds`](crate::Queue::bounds).
///
/// For example, `Bound::messages(Holder::Publisher, 4, "pool_size")` states a pool of 4 connections that each wait for a
/// response. It sends 16 messages a second to a server that is 250 ms away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bound {
    /// Each `holder` carries at most so much in a round trip.
    RoundTrip {
        /// Who has the bound to itself.
        holder: Holder,
        /// What it may have under way.
        most: Amount,
        /// The key of a profile that raises it.
        setting: &'static str,
    },
    /// A consumer's prefetch is refilled only from the server.
    Prefetch,
    /// Each request has one partition, so the partitions take turns.
    Requests {
        /// How many requests a publisher may have under way.
        in_flight: u32,
        /// How many partitions take turns.
        partitions: u32,
    },
    /// Kafka waits so long for a consumer that is gone, and nobody reads that consumer's partitions meanwhile.
    SessionTimeout(Duration),
}

/// Who has a bound to itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// Each publisher.
    Publisher,
    /// The publishers of a queue together.
    AllPublishers,
    /// Each consumer.
    Consumer,
    /// The consumers of a group together.
    Group,
}

/// How much a [`Holder`] may have under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Amount {
    /// So many messages.
    Messages(usize),
    /// So many bytes of messages.
    Bytes(usize),
}

impl Bound {
    /// A [`RoundTrip`](Self::RoundTrip) of so many messages.
    pub fn messages(holder: Holder, most: usize, setting: &'static str) -> Self {
        Self::RoundTrip { holder, most: Amount::Messages(most), setting }
    }

    /// A [`RoundTrip`](Self::RoundTrip) of so many bytes.
    pub fn bytes(holder: Holder, most: usize, setting: &'static str) -> Self {
        Self::RoundTrip { holder, most: Amount::Bytes(most), setting }
    }
}
