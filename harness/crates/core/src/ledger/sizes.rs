//! The latencies of each message size, in a phase whose payload has `sizes`.

use std::collections::BTreeMap;
use std::sync::Arc;

use queuebench_model::{SizeFigures, Trial};
use serde::{Deserialize, Serialize};

use super::Ledger;
use super::latencies::PhaseLatencies;
use crate::clock::Nanos;
use crate::profile::{Payload, Profile};

/// By phase: the sizes of its messages, in bytes. A phase has none if it is not measured, or its payload has one size.
#[derive(Clone, Debug)]
pub(crate) struct PlannedSizes(Arc<[Vec<u32>]>);

impl PlannedSizes {
    /// Returns `None` if no phase has any.
    pub(crate) fn for_profile(profile: &Profile) -> Option<Self> {
        let mut by_phase = Vec::new();
        for phase in &profile.phases {
            by_phase.push(match profile.payload_in(phase) {
                Payload::Mixed(mix) if phase.measured => {
                    mix.sizes().filter_map(|size| u32::try_from(size.0).ok()).collect()
                }
                _ => Vec::new(),
            });
        }
        by_phase.iter().any(|sizes| !sizes.is_empty()).then(|| Self(by_phase.into()))
    }
}

/// One client's latencies by size. It stays empty without planned sizes.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct SizeLatencies {
    /// By phase, and then by the bytes of the payload.
    phases: BTreeMap<u16, BTreeMap<u32, PhaseLatencies>>,
    #[serde(skip)]
    planned: Option<PlannedSizes>,
}

impl SizeLatencies {
    pub(super) fn new(planned: Option<PlannedSizes>) -> Self {
        Self { phases: BTreeMap::new(), planned }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.phases.is_empty()
    }

    /// Records the latency of a message of `phase` and `bytes`, from `due` to `now`.
    #[inline]
    pub(super) fn note(&mut self, phase: u16, bytes: u32, due: Nanos, now: Nanos) {
        if self.planned.is_some() {
            self.record(phase, bytes, now.saturating_sub(due));
        }
    }

    /// It is kept out of line, so that the hot loops stay small in a load with one size.
    #[inline(never)]
    fn record(&mut self, phase: u16, bytes: u32, latency: Nanos) {
        if let Some(latencies) = self.if_planned(phase, bytes) {
            // Sizes are not compared over time, so one slice has the whole phase.
            latencies.note(Nanos::MAX, 0, latency / 1_000);
        }
    }

    /// Counts a message that was rejected or got no response.
    pub(super) fn note_failure(&mut self, phase: u16, bytes: u32) {
        if let Some(latencies) = self.if_planned(phase, bytes) {
            latencies.failed += 1;
        }
    }

    /// Returns `None` for a size that the phase does not plan. A user's own messages may have any number of sizes.
    fn if_planned(&mut self, phase: u16, bytes: u32) -> Option<&mut PhaseLatencies> {
        let PlannedSizes(planned) = self.planned.as_ref()?;
        if !planned.get(usize::from(phase))?.contains(&bytes) {
            return None;
        }
        Some(self.phases.entry(phase).or_default().entry(bytes).or_default())
    }

    pub(super) fn absorb(&mut self, other: &Self) {
        for (phase, sizes) in &other.phases {
            let own = self.phases.entry(*phase).or_default();
            for (bytes, latencies) in sizes {
                own.entry(*bytes).or_default().absorb(latencies);
            }
        }
    }
}

impl Ledger {
    /// Gives each phase with mixed sizes the figures of every size that was sent.
    pub(super) fn add_sizes(&self, trial: &mut Trial) {
        let mut answered = SizeLatencies::default();
        for producer in self.producers.values() {
            answered.absorb(&producer.sizes);
        }
        let mut consumed = SizeLatencies::default();
        for consumer in &self.consumers {
            consumed.absorb(&consumer.sizes);
        }
        for (index, phase) in (0..=u16::MAX).zip(&mut trial.phases) {
            let delivered = consumed.phases.remove(&index).unwrap_or_default();
            phase.sizes.clear();
            for (bytes, response) in answered.phases.remove(&index).unwrap_or_default() {
                phase.sizes.push(SizeFigures {
                    bytes: bytes.into(),
                    failed: response.failed,
                    response_us: response.summary(),
                    end_to_end_us: delivered.get(&bytes).map(PhaseLatencies::summary).unwrap_or_default(),
                });
            }
        }
    }
}
