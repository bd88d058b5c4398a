//! Workloads that ran at the same time, and what the load of the others did to the latency of each.
//!
//! Each workload is a point of a sweep. A workload is compared with itself, between phases in which it has the same rate and
//! meets no fault.

use std::collections::BTreeMap;

use queuebench_model::{Metric, TRIALS_MIN, Verdict};

use super::{
    Concluded, Conclusion, Subject, SubjectConclusion,
    statistics::{measured_as, median},
    sweep::{Point, Sweep},
};
use crate::text::bounds;

/// A latency that changes by less than this factor stays level.
const LEVEL_FACTOR: f64 = 1.25;
/// With fewer messages in a phase, a p99 is only the slowest one.
const P99_MESSAGES_MIN: u64 = 100;

/// A workload's latency in a phase in which the others send more, beside the earlier phase in which they send least.
pub(crate) struct Interference<'s> {
    pub(crate) workload: &'s str,
    pub(crate) phase: String,
    pub(crate) metric: Metric,
    pub(crate) subjects: Vec<(&'s str, Effect)>,
}

/// The medians of the trials are in microseconds: first the calm phase's, and then the busy one's.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Effect {
    /// The percentile reaches the failed messages only in the busy phase.
    Fails,
    /// Every trial of the busy phase is slower than every trial of the calm one.
    Rises([f64; 2]),
    Falls([f64; 2]),
    /// The medians differ, but the trials are too few or overlap.
    Unproven([f64; 2]),
    Level,
}

impl Effect {
    /// `None` if a phase has no figure, or the calm one has failed already.
    fn between(calm: &[f64], busy: &[f64]) -> Option<Self> {
        let medians = [median(calm).filter(|us| us.is_finite())?, median(busy)?];
        let ratio = medians[1] / medians[0];
        let has_enough = calm.len().min(busy.len()) >= TRIALS_MIN;
        let is_above = |high: &[f64], low: &[f64]| {
            has_enough && high.iter().all(|high| low.iter().all(|low| high > low))
        };
        Some(if ratio.is_infinite() {
            Self::Fails
        } else if (1.0 / LEVEL_FACTOR..=LEVEL_FACTOR).contains(&ratio) {
            Self::Level
        } else if is_above(busy, calm) {
            Self::Rises(medians)
        } else if is_above(calm, busy) {
            Self::Falls(medians)
        } else {
            Self::Unproven(medians)
        })
    }

    /// By how much the latency grows, for the order of the sentences.
    pub(crate) fn growth(self) -> f64 {
        match self {
            Self::Fails => f64::INFINITY,
            Self::Rises([calm, busy]) | Self::Falls([calm, busy]) | Self::Unproven([calm, busy]) => {
                busy / calm
            }
            Self::Level => 1.0,
        }
    }
}

/// Returns the verdicts on the objective, one for each subject that `is_judged` and each swept value. A subject meets it only
/// if all of so many `workloads` do. `points` are in the order of the sweep.
pub(super) fn verdicts_of_all(
    points: &[Conclusion],
    workloads: usize,
    is_judged: &dyn Fn(&SubjectConclusion) -> bool,
) -> Vec<Verdict> {
    let swept_values = (points.len() / workloads.max(1)).max(1);
    let mut worst = BTreeMap::new();
    for (index, point) in points.iter().enumerate() {
        for subject in point.subjects.iter().filter(|subject| is_judged(subject)) {
            let Some(verdict) = subject.verdict else { continue };
            let known = worst.entry((index % swept_values, &subject.name)).or_insert(verdict);
            // A miss decides, whatever the other workloads leave open.
            *known = if [*known, verdict].contains(&Verdict::Missed) {
                Verdict::Missed
            } else {
                verdict.max(*known)
            };
        }
    }
    worst.into_values().collect()
}

impl Concluded {
    /// Whether its workload has a fault, and sends in no phase from then on.
    pub(crate) fn is_idle_from_first_fault(&self) -> bool {
        let phases = self.run.phases_of_workload();
        let first = phases.iter().position(|phase| phase.has_fault);
        first.is_some_and(|first| phases[first..].iter().all(|phase| !phase.sends))
    }
}

impl Sweep {
    /// Yields the points that ran at the same time as `point`, with itself.
    pub(crate) fn at_once_with<'s>(&'s self, point: &'s Point) -> impl Iterator<Item = &'s Point> {
        let swept = point.values.len() - usize::from(self.has_workloads());
        self.points.iter().filter(move |other| other.values[..swept] == point.values[..swept])
    }

    /// Whether its last axis is that of a profile's workloads.
    pub(crate) fn has_workloads(&self) -> bool {
        self.each().all(|run| run.profile.workload_name().is_some())
    }

    /// Whether nothing is swept, so that its points are the workloads of one load.
    pub(crate) fn is_of_workloads(&self) -> bool {
        self.axes.len() == 1 && self.has_workloads()
    }

    /// The gravest first.
    pub(crate) fn interferences(&self) -> Vec<Interference<'_>> {
        let mut all = Vec::new();
        for point in &self.points {
            let mut sending = sending_phases(&point.run);
            sending.retain(|phase| !self.had_fault_in(phase));
            for (index, busy) in sending.iter().enumerate() {
                let has_same_rate = |phase: &&String| rate_in(&point.run, phase) == rate_in(&point.run, busy);
                let of_others = |phase: &str| self.offered_by_others(point, phase);
                // A later phase may still have the backlog of the busy one.
                let calm = sending[..index]
                    .iter()
                    .filter(has_same_rate)
                    .min_by(|a, b| of_others(a).total_cmp(&of_others(b)));
                if let Some(calm) = calm
                    && of_others(busy) > LEVEL_FACTOR * of_others(calm)
                {
                    all.extend(interference(point, calm, busy));
                }
            }
        }
        let worst = |it: &Interference<'_>| it.subjects[0].1.growth();
        all.sort_by(|a, b| worst(b).total_cmp(&worst(a)));
        all
    }

    /// Whether any workload had a fault in a phase. That would explain a change, also of another on the same server.
    fn had_fault_in(&self, phase: &str) -> bool {
        self.each().flat_map(|run| &run.subjects).any(|subject| subject.row(phase).conditions.had_fault())
    }

    /// The messages a second that all workloads but that of `point` plan in a phase, or reach at top speed.
    fn offered_by_others(&self, point: &Point, phase: &str) -> f64 {
        let others = self.points.iter().filter(|other| other.index != point.index);
        let offered = |other: &Point| {
            let phases = other.run.subjects.iter().flat_map(|subject| measured_as(subject.measured(), phase));
            bounds(phases.map(|(_, phase)| phase.offered_per_s.unwrap_or(phase.achieved_per_s))).1.max(0.0)
        };
        others.map(offered).sum()
    }
}

/// The measured phases in which a workload has a planned rate.
fn sending_phases(run: &Concluded) -> Vec<String> {
    let mut phases = run.measured_phases();
    phases.retain(|phase| !run.run.only_consumes_in(phase) && rate_in(run, phase).is_some());
    phases
}

fn rate_in<'r>(run: &'r Concluded, phase: &str) -> Option<&'r serde_json::Value> {
    run.planned(phase)?.as_written.get("rate")
}

fn interference<'s>(point: &'s Point, calm: &str, busy: &str) -> Option<Interference<'s>> {
    let run = &point.run;
    let p95 = run.latency_metric(busy);
    if p95 != run.latency_metric(calm) {
        return None;
    }
    let has_p99 = |subject: &Subject| {
        let mut phases = [calm, busy].into_iter().flat_map(|phase| measured_as(subject.measured(), phase));
        phases.all(|(_, phase)| phase.response_us.count >= P99_MESSAGES_MIN)
    };
    let metric = if run.subjects.iter().all(has_p99) { p99_of(p95) } else { p95 };
    let mut subjects = Vec::new();
    for subject in &run.subjects {
        let in_trials = |phase| subject.in_counted_trials(phase, metric);
        if let Some(effect) = Effect::between(&in_trials(calm), &in_trials(busy)) {
            subjects.push((subject.name.as_str(), effect));
        }
    }
    subjects.sort_by(|a, b| b.1.growth().total_cmp(&a.1.growth()));
    subjects.first()?;
    Some(Interference { workload: run.profile.workload_name()?, phase: busy.to_owned(), metric, subjects })
}

pub(super) fn p99_of(p95: Metric) -> Metric {
    if p95.is_end_to_end() { Metric::EndToEndP99 } else { Metric::ResponseP99 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rise_needs_three_trials_that_all_show_it() {
        let calm = [6.0, 7.0, 9.0];
        assert_eq!(Effect::between(&calm, &[21.0, 15.0, 30.0]), Some(Effect::Rises([7.0, 21.0])));
        assert_eq!(Effect::between(&calm, &[21.0, 8.0, 30.0]), Some(Effect::Unproven([7.0, 21.0])));
        assert_eq!(Effect::between(&[7.0], &[21.0]), Some(Effect::Unproven([7.0, 21.0])));
        assert_eq!(Effect::between(&calm, &[8.0, 6.0, 30.0]), Some(Effect::Level));
        assert_eq!(Effect::between(&calm, &[2.0, 3.0, 4.0]), Some(Effect::Falls([7.0, 3.0])));
        assert_eq!(Effect::between(&calm, &[f64::INFINITY; 3]), Some(Effect::Fails));
        assert_eq!(Effect::between(&calm, &[]), None);
    }
}
