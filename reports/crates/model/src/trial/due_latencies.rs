//! The latencies of a trial's messages by due time, finely enough for the percentiles within a fault.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A latency keeps so many leading bits. A percentile is then off by at most 1.6 %.
const LEADING_BITS: u32 = 6;

/// Those of the messages that were due within some time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DueLatencies {
    pub responses: LatencyCounts,
    pub deliveries: LatencyCounts,
}

/// How often each latency occurred, by its rounded microseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LatencyCounts(BTreeMap<u64, u64>);

impl DueLatencies {
    #[inline]
    pub(super) fn absorb(&mut self, other: &Self) {
        self.responses.absorb(&other.responses);
        self.deliveries.absorb(&other.deliveries);
    }
}

impl LatencyCounts {
    #[inline]
    pub(super) fn add(&mut self, latency_ns: u64) {
        let latency_us = (latency_ns / 1_000).max(1);
        let step_us = 1 << (latency_us.ilog2() + 1).saturating_sub(LEADING_BITS);
        *self.0.entry((latency_us & !(step_us - 1)) + step_us / 2).or_default() += 1;
    }

    #[inline]
    fn absorb(&mut self, other: &Self) {
        for (latency_us, count) in &other.0 {
            *self.0.entry(*latency_us).or_default() += count;
        }
    }

    /// `None` without any latency.
    pub fn percentile_us(&self, percent: u64) -> Option<f64> {
        let rank = (self.0.values().sum::<u64>() * percent).div_ceil(100);
        let mut seen = 0;
        for (latency_us, count) in &self.0 {
            seen += count;
            if seen >= rank {
                return Some(*latency_us as f64);
            }
        }
        None
    }
}
