//! A growing count of bytes that remembers its recent past. Windows take their size from it.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;

use crate::timing::Timing;

/// With the longest span, this bounds the samples to 80.
const SAMPLES_PER_TIMEOUT: u32 = 64;

/// How long a window's bytes may be on their way: a round trip, and a quarter of an election timeout in a queue.
pub(super) fn span(timing: Timing, round_trip: Duration) -> Duration {
    round_trip.min(timing.election) + timing.election / 4
}

#[derive(Debug)]
pub(super) struct ByteCount {
    total: u64,
    /// The total before each of these times, oldest first.
    samples: VecDeque<(Instant, u64)>,
    step: Duration,
    longest_span: Duration,
}

impl ByteCount {
    pub(super) fn new(timing: Timing) -> Self {
        Self {
            total: 0,
            samples: VecDeque::new(),
            step: timing.election / SAMPLES_PER_TIMEOUT,
            longest_span: span(timing, Duration::MAX),
        }
    }

    pub(super) fn total(&self) -> u64 {
        self.total
    }

    /// Returns how many bytes are new. A lower total changes nothing.
    pub(super) fn raise_to(&mut self, total: u64, now: Instant) -> u64 {
        if self.samples.back().is_none_or(|(at, _)| now - *at > self.step) {
            while self.samples.front().is_some_and(|(at, _)| now - *at > self.longest_span) {
                self.samples.pop_front();
            }
            self.samples.push_back((now, self.total));
        }
        let new = total.saturating_sub(self.total);
        self.total += new;
        new
    }

    /// The bytes of the last `span`.
    pub(super) fn within(&self, span: Duration, now: Instant) -> u64 {
        let first = self.samples.partition_point(|(at, _)| now - *at > span);
        self.samples.get(first).map_or(0, |(_, before)| self.total - before)
    }
}
