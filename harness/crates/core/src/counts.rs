//! What a trial has counted in each phase, for a dashboard.
//!
//! No message costs anything here. A thread adds a window of its time series when it finishes that anyway, and the trial sends
//! the sums with its progress. So they lag, and never exceed the trial's record, from which the runner takes the rest.

use std::sync::atomic::{AtomicU64, Ordering};

use queuebench_model::Phase;
use queuebench_model::histograms::{Histograms, Key, Kind};
use serde::{Deserialize, Serialize};

/// The upper bounds of the buckets, from 10 µs to 100 s. One more bucket takes all above.
pub const BOUNDS_NS: [u64; 43] = {
    let steps = [10_000, 15_000, 20_000, 30_000, 50_000, 70_000];
    let mut bounds = [0; 43];
    let mut index = 0;
    while index < bounds.len() {
        bounds[index] = if index < steps.len() { steps[index] } else { 10 * bounds[index - steps.len()] };
        index += 1;
    }
    bounds
};
const BUCKETS: usize = BOUNDS_NS.len() + 1;

/// Latencies in buckets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Buckets {
    /// By bucket: the latencies up to its bound. The list ends with the highest bucket that adds one.
    up_to: Vec<u64>,
    sum_us: u64,
}

impl Buckets {
    /// Takes ascending values in nanoseconds, each with its count.
    fn from_values(values: impl IntoIterator<Item = (u64, u64)>) -> Self {
        let mut up_to = Vec::new();
        let mut total = 0;
        let mut sum_ns = 0_u128;
        for (value, count) in values {
            let bucket = BOUNDS_NS.partition_point(|bound| *bound < value);
            up_to.resize(bucket + 1, total);
            total += count;
            up_to[bucket] = total;
            sum_ns += u128::from(value) * u128::from(count);
        }
        Self { up_to, sum_us: u64::try_from(sum_ns / 1_000).unwrap_or(u64::MAX) }
    }

    /// Those of the histogram with this `key`; empty if there is none.
    fn from_record(histograms: &Histograms, key: &Key) -> Self {
        let Some(histogram) = histograms.unpacked(key) else { return Self::default() };
        Self::from_values(
            histogram.iter_recorded().map(|step| (step.value_iterated_to(), step.count_at_value())),
        )
    }

    /// How many are in this bucket or a lower one.
    pub fn up_to(&self, bucket: usize) -> u64 {
        self.up_to.get(bucket).copied().unwrap_or_else(|| self.count())
    }

    pub fn count(&self) -> u64 {
        self.up_to.last().copied().unwrap_or(0)
    }

    pub fn sum_us(&self) -> u64 {
        self.sum_us
    }

    fn combine(&mut self, other: &Self, with: fn(u64, u64) -> u64) {
        let length = self.up_to.len().max(other.up_to.len());
        self.up_to = (0..length).map(|bucket| with(self.up_to(bucket), other.up_to(bucket))).collect();
        self.sum_us = with(self.sum_us, other.sum_us);
    }
}

/// The messages of one phase. A message belongs to the phase in which it was due.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Counts {
    pub offered: u64,
    pub acknowledged: u64,
    /// Summed over the groups.
    pub delivered: u64,
    pub rejected: u64,
    pub unknown: u64,
    pub response: Buckets,
    pub end_to_end: Buckets,
}

impl Counts {
    /// Those of a phase in the record of a subject's trial.
    pub fn of_record(subject: &str, trial: u32, phase: &Phase, histograms: &Histograms) -> Self {
        Self {
            offered: phase.schedule_lag_us.count + phase.unsent,
            acknowledged: phase.response_us.count.saturating_sub(phase.timed_out),
            delivered: phase.end_to_end_us.count,
            rejected: phase.errors,
            unknown: phase.unknown,
            response: Buckets::from_record(
                histograms,
                &Key::new(subject, trial, &phase.name, Kind::Response),
            ),
            end_to_end: Buckets::from_record(
                histograms,
                &Key::new(subject, trial, &phase.name, Kind::EndToEnd),
            ),
        }
    }

    pub fn add(&mut self, other: &Self) {
        self.combine(other, u64::saturating_add);
    }

    /// Raises each count to that of `other`, and lowers none.
    pub fn raise_to(&mut self, other: &Self) {
        self.combine(other, u64::max);
    }

    fn combine(&mut self, other: &Self, with: fn(u64, u64) -> u64) {
        self.offered = with(self.offered, other.offered);
        self.acknowledged = with(self.acknowledged, other.acknowledged);
        self.delivered = with(self.delivered, other.delivered);
        self.rejected = with(self.rejected, other.rejected);
        self.unknown = with(self.unknown, other.unknown);
        self.response.combine(&other.response, with);
        self.end_to_end.combine(&other.end_to_end, with);
    }
}

/// Where the threads of a trial add their counts. It has no lock, so no thread ever waits for the reader.
#[derive(Debug, Default)]
pub struct Counters(Vec<PhaseCounters>);

/// All but `offered_in_all` start again at 0 when they are taken.
#[derive(Debug, Default)]
pub(crate) struct PhaseCounters {
    offered_in_all: AtomicU64,
    offered: AtomicU64,
    pub(crate) rejected: AtomicU64,
    pub(crate) unknown: AtomicU64,
    pub(crate) acknowledged: Arrivals,
    pub(crate) delivered: Arrivals,
}

/// The messages that have reached one point of their way, and how long they took.
#[derive(Debug)]
pub(crate) struct Arrivals {
    pub(crate) count: AtomicU64,
    buckets: [AtomicU64; BUCKETS],
    sum_us: AtomicU64,
}

impl Default for Arrivals {
    fn default() -> Self {
        let buckets = std::array::from_fn(|_| AtomicU64::new(0));
        Self { count: AtomicU64::new(0), buckets, sum_us: AtomicU64::new(0) }
    }
}

impl Arrivals {
    /// Takes ascending values in nanoseconds, each with its count.
    pub(crate) fn add_latencies(&self, values: &[(u64, u64)]) {
        let mut rest = values;
        let mut sum_ns = 0_u64;
        while let Some((lowest, _)) = rest.first() {
            let bucket = BOUNDS_NS.partition_point(|bound| bound < lowest);
            let bound = BOUNDS_NS.get(bucket).copied().unwrap_or(u64::MAX);
            let (within, above) = rest.split_at(rest.partition_point(|(value, _)| *value <= bound));
            self.buckets[bucket].fetch_add(within.iter().map(|(_, count)| count).sum(), Ordering::Relaxed);
            for (value, count) in within {
                // A window rounds its values up by less than a 128th, and the sum must stay below the record's.
                sum_ns = sum_ns.saturating_add((value - value / 128).saturating_mul(*count));
            }
            rest = above;
        }
        self.sum_us.fetch_add(sum_ns / 1_000, Ordering::Relaxed);
    }

    fn take_latencies(&self) -> Buckets {
        let bounds = BOUNDS_NS.into_iter().chain([u64::MAX]);
        let counts = bounds.zip(self.buckets.iter().map(take)).filter(|(_, count)| *count > 0);
        Buckets { sum_us: take(&self.sum_us), ..Buckets::from_values(counts) }
    }
}

fn take(counter: &AtomicU64) -> u64 {
    counter.swap(0, Ordering::Relaxed)
}

impl Counters {
    pub fn new(phases: usize) -> Self {
        Self((0..phases).map(|_| PhaseCounters::default()).collect())
    }

    pub(crate) fn of_phase(&self, phase: usize) -> Option<&PhaseCounters> {
        self.0.get(phase)
    }

    /// Notes that a phase has offered `in_all` messages so far.
    pub(crate) fn offer(&self, phase: usize, in_all: u64) {
        if let Some(counters) = self.of_phase(phase) {
            let before = counters.offered_in_all.fetch_max(in_all, Ordering::Relaxed);
            counters.offered.fetch_add(in_all.saturating_sub(before), Ordering::Relaxed);
        }
    }

    /// What was added since the last call, with the index of each phase that has any.
    pub fn take(&self) -> Vec<(usize, Counts)> {
        let counts = self.0.iter().map(|phase| Counts {
            offered: take(&phase.offered),
            acknowledged: take(&phase.acknowledged.count),
            delivered: take(&phase.delivered.count),
            rejected: take(&phase.rejected),
            unknown: take(&phase.unknown),
            response: phase.acknowledged.take_latencies(),
            end_to_end: phase.delivered.take_latencies(),
        });
        counts.enumerate().filter(|(_, counts)| *counts != Counts::default()).collect()
    }
}
