//! The latencies of one client, in a load with several topics or groups.
//!
//! A thread's histograms take hundreds of kilobytes, too much for each client. So a client keeps only the buckets in
//! which it had a latency, which are precise to 1 %. It also keeps a mean for each *slice*, a sixteenth of a phase.

use std::collections::BTreeMap;
use std::sync::Arc;

use queuebench_model::Latency;
use serde::{Deserialize, Serialize};

use crate::clock::{self, Nanos};
use crate::profile::Profile;
use crate::recorder::WindowClock;

/// A phase is cut into so many slices of time.
pub(super) const SLICES: u64 = 16;
/// Two values share a bucket if they agree in their highest set bit and in this many bits after it.
const BUCKET_BITS: u32 = 6;

/// Has what is needed to find the slice of a due time: the trial's clock, and the length of each phase's slices.
#[derive(Clone, Debug)]
pub(crate) struct Slicer {
    clock: WindowClock,
    /// By phase; 0 for one that is not measured.
    slice_ns: Arc<[Nanos]>,
}

impl Slicer {
    /// Returns `None` for a load with one topic and one group, which has no parts to compare.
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
    /// The messages that were rejected or got no response.
    #[serde(default)]
    pub(super) failed: u64,
}

impl Latencies {
    pub(super) fn new(slicer: Option<Slicer>) -> Self {
        Self { phases: Vec::new(), slicer }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.phases.is_empty()
    }

    /// Records the latency of a message of `phase`, from `due` to `now`. Does nothing without a slicer.
    #[inline]
    pub(crate) fn note(&mut self, phase: u16, due: Nanos, now: Nanos) {
        if self.slicer.is_some() {
            self.record(phase.into(), due, now);
        }
    }

    /// Counts a message of `phase` that was rejected or got no response. Does nothing without a slicer.
    pub(crate) fn note_failure(&mut self, phase: u16) {
        let phase = usize::from(phase);
        let is_measured = self.slicer.as_ref().is_some_and(|slicer| slicer.slice_ns.get(phase) > Some(&0));
        if is_measured {
            self.of_phase(phase).failed += 1;
        }
    }

    /// Records a latency, unless its phase is not measured. It is kept out of line, so that the hot loops stay small in
    /// a load with one topic and one group.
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

    /// Returns the latencies of `phase`, and creates empty ones at first use.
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
        self.failed += other.failed;
        for (bucket, count) in &other.buckets {
            *self.buckets.entry(*bucket).or_default() += count;
        }
        for (slice, (more, more_us)) in &other.slices {
            let (count, total_us) = self.slices.entry(*slice).or_default();
            *count += more;
            *total_us = total_us.saturating_add(*more_us);
        }
    }

    /// Yields the number of each slice with its mean latency, in microseconds.
    pub(super) fn means_us(&self) -> impl Iterator<Item = (u64, f64)> {
        self.slices.iter().map(|(slice, (count, total_us))| (*slice, *total_us as f64 / *count as f64))
    }

    pub(super) fn count(&self) -> u64 {
        self.buckets.values().sum()
    }

    /// Returns the count, and the mean and the percentiles in microseconds.
    pub(super) fn summary(&self) -> Latency {
        let count = self.count();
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

    /// Estimates a quantile of the `count` latencies: the middle of the bucket in which it falls. Returns 0 if there
    /// are no latencies.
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

/// Returns the bucket of a value above 0. Like a floating-point number, a bucket's number consists of an exponent and
/// the leading bits of the value.
#[expect(clippy::cast_possible_truncation, reason = "at most 64 times 64 buckets")]
fn bucket_of(value: u64) -> u16 {
    let shift = value.ilog2().saturating_sub(BUCKET_BITS);
    ((u64::from(shift) << BUCKET_BITS) + (value >> shift)) as u16
}

/// Returns the middle of the range of values that [`bucket_of`] puts into `bucket`.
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
