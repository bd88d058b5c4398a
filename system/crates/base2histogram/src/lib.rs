//! Stands in for the crate of this name, in which openraft counts batches and stages of entries.
//!
//! The original makes tables for every resolution it has, 27 MB in each process that runs a node, while its counts
//! are shown only with openraft's feature `runtime-stats`, which is off here. This one records nothing and has just
//! what openraft needs without that feature: with it, openraft does not compile until the original is back
//! (`[patch.crates-io]` in the workspace's `Cargo.toml`).

use std::{fmt, marker::PhantomData};

/// Would count values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// An empty one, which it stays.
    #[must_use]
    pub fn new() -> Self {
        Self(PhantomData)
    }

    /// Forgets the value.
    pub fn record(&mut self, _value: u64) {}

    /// Forgets the values.
    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    /// All zero.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// What a histogram would tell.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "percentiles by their names")]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not recorded")
    }
}

/// Would draw histograms.
#[derive(Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// An empty one, which it stays.
    #[must_use]
    pub fn new() -> Self {
        Self
    }

    /// Forgets the histogram.
    #[must_use]
    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }
}
