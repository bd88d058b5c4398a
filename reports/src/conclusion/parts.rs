//! The groups and topics that stand out. The answer names them, and each must meet a limit by itself.

use queuebench_model::{Breakdown, Metric, PartFigures, Phase, Until};

use super::{Concluded, Subject, statistics::measured_as};
use crate::text::count;

/// A percentile shows the difference if the part's is so many times that of the others.
const CLEAR_FACTOR: f64 = 2.0;

/// With fewer messages, no part can stand out.
const MESSAGES_MIN: u64 = 3;

/// The worst part of one subject, in the trial in which it was worst.
pub(crate) struct Outlier<'r> {
    pub(crate) phase: &'r Phase,
    pub(crate) breakdown: &'r Breakdown,
    pub(crate) part: &'r PartFigures,
    /// In how many trials a part stood out in that phase, and how many there were.
    pub(crate) trials: [usize; 2],
}

impl Outlier<'_> {
    /// A percentile that shows the difference, or else `None` for the longest latency. With it come the part's figure and that of the others.
    pub(crate) fn clearest_figure(&self) -> (Option<u8>, [f64; 2]) {
        let (own, others) = (self.part.latency_us, self.breakdown.others_us);
        let percentiles =
            [(95, [own.p95, others.p95]), (99, [own.p99, others.p99]), (50, [own.p50, others.p50])];
        let clear = percentiles.into_iter().find(|(_, [own, others])| *own >= CLEAR_FACTOR * others);
        clear.map_or((None, [own.max, others.max]), |(percentile, figures)| (Some(percentile), figures))
    }
}

/// The part with the highest figure, of those that stand out.
pub(super) fn worst(phase: &Phase, metric: Metric) -> Option<(&Breakdown, &PartFigures)> {
    let figure = |part: &PartFigures| Until::lowest_figure(metric, &part.latency_us);
    phase.outliers(Until::for_metric(metric)?).max_by(|a, b| figure(a.1).total_cmp(&figure(b.1)))
}

/// The topic with the largest share of failed messages, of those that fail more than the others.
pub(super) fn most_failing(phase: &Phase) -> Option<(&Breakdown, &PartFigures)> {
    let all = phase
        .breakdowns
        .iter()
        .flat_map(|breakdown| breakdown.slowest.iter().map(move |part| (breakdown, part)));
    all.filter(|(_, part)| part.failed > 0).max_by(|a, b| a.1.failed_share().total_cmp(&b.1.failed_share()))
}

/// Like `group 1 of 32`, or `group 2 of topic 7`.
pub(crate) fn name(breakdown: &Breakdown, part: &PartFigures) -> String {
    let all = count(breakdown.parts as u64);
    match (part.group, part.topic) {
        (Some(group), Some(topic)) => format!("group {group} of topic {topic}"),
        (Some(group), None) => format!("group {group} of {all}"),
        (None, topic) => format!("topic {} of {all}", topic.unwrap_or(1)),
    }
}

impl Concluded {
    pub(crate) fn outlier<'r>(&'r self, subject: &'r Subject) -> Option<Outlier<'r>> {
        let of_phase = |name: String| {
            let metric = self.latency_metric(&name);
            let phases = Vec::from_iter(measured_as(subject.measured(), &name).map(|(_, phase)| phase));
            let found =
                Vec::from_iter(phases.iter().filter_map(|phase| Some((*phase, worst(phase, metric)?))));
            let trials = [found.len(), phases.len()];
            found.into_iter().map(move |(phase, (breakdown, part))| Outlier {
                phase,
                breakdown,
                part,
                trials,
            })
        };
        let all = self.measured_phases().into_iter().flat_map(of_phase);
        all.max_by(|a, b| a.part.latency_us.p95.total_cmp(&b.part.latency_us.p95))
    }

    /// Whether some phase gave its average group or topic too few messages to tell a slow one from bad luck.
    pub(crate) fn has_too_few_for_parts(&self) -> bool {
        let phases = self.subjects.iter().flat_map(|subject| subject.measured().phases());
        let mut all =
            phases.flat_map(|phase| &phase.breakdowns).filter(|breakdown| breakdown.standing_out == 0);
        all.any(|breakdown| breakdown.others_us.count < MESSAGES_MIN * breakdown.parts as u64)
    }

    /// Those of each trial of a subject, with the trial's index.
    pub(crate) fn breakdowns<'r>(&self, subject: &'r Subject, phase: &str) -> Vec<(u32, &'r Breakdown)> {
        let until = Until::for_metric(self.latency_metric(phase));
        let mut all = Vec::new();
        for (trial, phase) in measured_as(subject.measured(), phase) {
            let judged = phase.breakdowns.iter().filter(|breakdown| Some(breakdown.until) == until);
            all.extend(judged.map(|breakdown| (trial.index, breakdown)));
        }
        all
    }
}
