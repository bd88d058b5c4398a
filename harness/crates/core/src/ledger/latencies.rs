//! The latencies of one client, in a load with several topics or groups.
//!
//! A thread's histograms take hundreds of kilobytes. These keep only the values that occurred, within 1 %.

use std::collections::BTreeMap;
use std::sync::Arc;

use queuebench_model::Latency;
use serde::{Deserialize, Serialize};

use crate::clock::{self, Nanos};
use crate::profile::Profile;
use crate::recorder::WindowClock;

/// A phase is cut into so many slices of time.
pub(super) const SLICES: u64 = 16;
/// A bucket has the values that agree in so many bits after their first.
const BUCKET_BITS: u32 = 6;

/// Tells the slice of a due time.
#[derive(Clone, Debug)]
pub(crate) struct Slicer {
    clock: WindowClock,
    /// By phase; 0 for one that is not measured.
    slice_ns: Arc<[Nanos]>,
}

impl Slicer {
    /// `None` for a load with one topic and one group.
    pub(crate) fn for_profile(profile: &Profile, clock: &WindowClock) -> Option<Self> {
        let has_parts = profile.workload.topics > 1 || profile.workload.groups > 1;
        if !has_parts {
            return None;
        }
        let slice_ns = profile
            .phases
            .iter()
            .map(|phase| if phase.measured { clock::nanos(phase.duration.0) / SLICES } else { 0 });
        Some(Self { clock: clock.clone(), slice_ns: slice_ns.collect() })
    }
}

/// One client's latencies in each measured phase. It stays empty without a slicer.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Latencies {
    /// By phase.
    pub(super) phases: Vec<PhaseLatencies>,
    #[serde(skip)]
    slicer: Option<Slicer>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct PhaseLatencies {
    pub(super) slice_ns: Nanos,
    /// How many latencies each bucket has.
    buckets: BTreeMap<u16, u64>,
    /// By the slice in which they were due: how many there were, and their sum in microseconds.
    pub(super) slices: BTreeMap<u64, (u64, u64)>,
}

impl Latencies {
    pub(super) fn new(slicer: Option<Slicer>) -> Self {
        Self { phases: Vec::new(), slicer }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.phases.is_empty()
    }

    /// A message of `phase` that was due at `due` is served at `now`.
    #[inline]
    pub(crate) fn note(&mut self, phase: u16, due: Nanos, now: Nanos) {
        if self.slicer.is_some() {
            self.record(phase.into(), due, now);
        }
    }

    /// The work of [`note`](Self::note), out of line so that a load without parts has small loops.
    #[inline(never)]
    fn record(&mut self, phase: usize, due: Nanos, now: Nanos) {
        let Some(slicer) = &self.slicer else { return };
        let slice_ns = slicer.slice_ns.get(phase).copied().unwrap_or(0);
        if slice_ns == 0 {
            return;
        }
        let due_in_trial = slicer.clock.since_origin(due);
        self.of_phase(phase).note(slice_ns, due_in_trial, now.saturating_sub(due) / 1_000);
    }

    /// Those of a phase, which begin empty.
    fn of_phase(&mut self, phase: usize) -> &mut PhaseLatencies {
        if self.phases.len() <= phase {
            self.phases.resize_with(phase + 1, PhaseLatencies::default);
        }
        &mut self.phases[phase]
    }

    pub(super) fn absorb(&mut self, other: &Self) {
        for (phase, theirs) in other.phases.iter().enumerate() {
            self.of_phase(phase).absorb(theirs);
        }
    }
}

impl PhaseLatencies {
    /// Adds one latency to its bucket and to its slice. `due` counts from the trial's start.
    pub(super) fn note(&mut self, slice_ns: Nanos, due: Nanos, latency_us: u64) {
        self.slice_ns = slice_ns;
        *self.buckets.entry(bucket_of(latency_us.max(1))).or_default() += 1;
        let (count, total_us) = self.slices.entry(due / slice_ns).or_default();
        *count += 1;
        *total_us = total_us.saturating_add(latency_us);
    }

    pub(super) fn absorb(&mut self, other: &Self) {
        self.slice_ns = self.slice_ns.max(other.slice_ns);
        for (bucket, count) in &other.buckets {
            *self.buckets.entry(*bucket).or_default() += count;
        }
        for (slice, (more, more_us)) in &other.slices {
            let (count, total_us) = self.slices.entry(*slice).or_default();
            *count += more;
            *total_us = total_us.saturating_add(*more_us);
        }
    }

    /// The mean latency in each slice, in microseconds.
    pub(super) fn means_us(&self) -> impl Iterator<Item = (u64, f64)> {
        self.slices.iter().map(|(slice, (count, total_us))| (*slice, *total_us as f64 / *count as f64))
    }

    /// The count, the mean and the percentiles, in microseconds.
    pub(super) fn summary(&self) -> Latency {
        let count: u64 = self.buckets.values().sum();
        let total_us: f64 = self.slices.values().map(|(_, total_us)| *total_us as f64).sum();
        Latency {
            count,
            min: self.quantile_us(0.0, count),
            mean: (total_us / count.max(1) as f64).round(),
            p50: self.quantile_us(0.5, count),
            p90: self.quantile_us(0.9, count),
            p95: self.quantile_us(0.95, count),
            p99: self.quantile_us(0.99, count),
            p999: self.quantile_us(0.999, count),
            p9999: self.quantile_us(0.9999, count),
            max: self.quantile_us(1.0, count),
        }
    }

    /// The middle of the first bucket up to which there is that share of all `count` latencies; 0 without any.
    fn quantile_us(&self, quantile: f64, count: u64) -> f64 {
        let mut so_far = 0;
        for (&bucket, in_bucket) in &self.buckets {
            so_far += in_bucket;
            if so_far as f64 >= quantile * count as f64 {
                return middle_of(bucket);
            }
        }
        0.0
    }
}

/// The bucket of a value above 0. Like a floating-point number, it has an exponent and the leading bits of the value.
#[expect(clippy::cast_possible_truncation, reason = "at most 64 times 64 buckets")]
fn bucket_of(value: u64) -> u16 {
    let shift = value.ilog2().saturating_sub(BUCKET_BITS);
    ((u64::from(shift) << BUCKET_BITS) + (value >> shift)) as u16
}

/// The value in the middle of those that [`bucket_of`] puts into `bucket`.
fn middle_of(bucket: u16) -> f64 {
    let shift = (bucket >> BUCKET_BITS).saturating_sub(1);
    let width = 2_f64.powi(shift.into());
    let leading_bits = bucket - (shift << BUCKET_BITS);
    (f64::from(leading_bits) * width + width / 2.0).floor()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_is_right_within_one_percent() {
        for scale in [1, 7, 1_000, 3_000_000] {
            let mut latencies = PhaseLatencies::default();
            (1..=1_000).for_each(|number| latencies.note(1, 0, number * scale));
            let Latency { count, min, p50, p95, max, .. } = latencies.summary();
            assert_eq!(count, 1_000);
            for (found, wanted) in [(min, 1), (p50, 500), (p95, 950), (max, 1_000)] {
                assert!((found / (wanted * scale) as f64 - 1.0).abs() < 0.01, "{found} at {scale}");
            }
        }
    }
}
