//! Judges a *limit*, which is a condition like `p95 < 500ms`. Gates, objectives, searches and load tests all ask
//! [`Judge::rule`], so the same four rules hold for all of them:
//!
//! 1. Every message that was due counts. One that failed is slower than any limit, unless the user planned or allowed its
//!    failure ([`failures`], [`grants`]).
//! 2. The median of the trials must meet the limit, so that one noisy trial does not fail it. But a median must not hide
//!    real trouble. So some trials must also meet it alone, such as one with failed messages or an outage ([`evidence`]).
//! 3. A group or a topic that stands out must meet a limit by itself ([`parts`](super::parts)).
//! 4. Some figures are known only as a range, and the whole range must pass. If only a part of it does, the limit is
//!    inconclusive ([`reading`]).

use queuebench_model::{
    Metric, NOISE_THRESHOLD, Phase, Subject, Trial, Unit, condition::Operator, recovery::phase_of,
};

use crate::{
    conclusion::{
        statistics::{is_skipped, measured_as},
        table::{Doubt, VerdictTable},
    },
    run::{Run, SubjectKind},
};

mod baseline;
mod evidence;
mod excuse;
mod failures;
pub(super) mod grants;
mod measure;
mod not_measured;
mod of_run;
mod of_trial;
mod outages;
mod reading;

pub(crate) use baseline::FEW_TRIALS_FACTOR;
use grants::Grants;
pub(crate) use measure::Measure;
pub(super) use not_measured::{out_of_sight, why_not_measured};
pub(super) use outages::TOO_SHORT;
pub(crate) use reading::{Reading, number};

/// How a limit ends. A worse outcome is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LimitOutcome {
    Passed,
    /// Inconclusive because of noise. A gate lets the run pass all the same, unless it is strict.
    ///
    /// These are the cases:
    ///
    /// - The comparison with a baseline is too uncertain.
    /// - The median passes, and the machine may explain the miss of a single trial or of the hold.
    /// - The short trials keep up, and the hold shows no clear trend in its backlog.
    /// - Outages may hide between two messages, or between two commits.
    Tolerated,
    Inconclusive,
    Failed,
}

/// One limit on one subject in one phase.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Ruling {
    pub(crate) outcome: LimitOutcome,
    /// The figure that decided. If the outcome is inconclusive, its `doubt` says why and what to do.
    pub(crate) reading: Reading,
}

impl Ruling {
    fn from_reading(reading: Reading, operator: Operator, limit: f64) -> Self {
        let outcome = if reading.is_known() && operator.must_hold(reading.range, limit) {
            LimitOutcome::Passed
        } else if !reading.is_known() || operator.may_hold(reading.range, limit) {
            LimitOutcome::Inconclusive
        } else {
            LimitOutcome::Failed
        };
        Self { outcome, reading }
    }

    fn in_doubt(mut self, outcome: LimitOutcome, doubt: &str) -> Self {
        self.reading.doubt = Some(doubt.to_owned());
        Self { outcome, ..self }
    }

    /// Like `3.01 s in trial 2`. A range that decides the limit and is no wider than noise shows as its value.
    pub(crate) fn figure(&self, unit: Option<Unit>) -> String {
        let Reading { value, range: [lowest, highest], .. } = self.reading;
        let is_decided = matches!(self.outcome, LimitOutcome::Passed | LimitOutcome::Failed);
        match value {
            Some(value) if is_decided && highest - lowest <= 2.0 * NOISE_THRESHOLD * value => {
                Reading { range: [value; 2], ..self.reading.clone() }.words(unit)
            }
            _ => self.reading.words(unit),
        }
    }

    /// What made it fail, or why it is inconclusive and what to do.
    pub(crate) fn reason(&self) -> Option<&str> {
        match self.outcome {
            LimitOutcome::Passed => None,
            LimitOutcome::Failed => self.reading.harm.as_deref(),
            LimitOutcome::Tolerated | LimitOutcome::Inconclusive => self.reading.doubt.as_deref(),
        }
    }
}

/// Judges the limits on one subject.
pub(crate) struct Judge<'r> {
    run: &'r Run,
    table: &'r VerdictTable,
    subject: &'r Subject,
    grants: Grants,
    /// The trial of its hold.
    held: Option<Trial>,
    /// The rate that keeps all workers busy, if consumers work.
    pub(super) worker_limit_per_s: Option<f64>,
    /// An objective judges each hold by itself, as a run of that one trial.
    pub(super) counts_hold: bool,
}

impl<'r> Judge<'r> {
    /// `limits` are those of the user's that the run does not have yet.
    pub(super) fn new(
        run: &'r Run,
        table: &'r VerdictTable,
        subject: &'r Subject,
        limits: &[String],
    ) -> Self {
        let of_objective = subject.objective.as_ref().and_then(|objective| objective.worker_limit_per_s);
        Self {
            run,
            table,
            subject,
            grants: Grants::for_subject(run, subject, limits),
            held: subject.hold.as_ref().and_then(|hold| hold.trial.clone()).map(Trial::from),
            worker_limit_per_s: subject.worker_limit_per_s.or(of_objective),
            counts_hold: true,
        }
    }

    /// What a metric means for this subject.
    pub(super) fn meaning(&self, metric: Metric) -> Metric {
        let kind = SubjectKind::from_subject(self.subject);
        match metric {
            _ if !kind.has_consumers || self.run.profile.only_publishes => metric.for_operations(),
            // Its broker acknowledges whatever the service does.
            Metric::Throughput if kind.is_behind_broker => Metric::Received,
            _ => metric,
        }
    }

    /// Whether a limit on all phases means this one. A closed phase has no rate to keep up with, and a time to recover
    /// exists only in the phase of its fault.
    pub(super) fn applies(&self, phase: &str, measure: Measure) -> bool {
        let has_event = |(trial, phase): (&Trial, &Phase)| match measure {
            Measure::Metric(Metric::Unavailable | Metric::Recovery) => {
                trial.faults.iter().any(|fault| phase_of(trial, fault) == Some(phase))
            }
            Measure::Metric(metric @ (Metric::FaultP95 | Metric::DrainTime)) => {
                metric.read(self.subject.provisioner, trial, phase).is_some()
            }
            _ => false,
        };
        let is_of_event = |phase: &str| measured_as(self.subject, phase).any(has_event);
        if self.run.only_consumes_in(phase) {
            return is_of_event(phase) || matches!(measure, Measure::Count(_));
        }
        if matches!(measure, Measure::KeptUp | Measure::Metric(Metric::Lag)) {
            return self.run.phases_named(phase).all(|phase| phase.offered_per_s.is_some());
        }
        is_of_event(phase) || !self.run.measured_phases().iter().any(|other| is_of_event(other))
    }

    pub(super) fn rule(&self, phase: &str, measure: Measure, operator: Operator, limit: f64) -> Ruling {
        let evidence = self.evidence(phase, measure);
        let of = |reading: Reading| Ruling::from_reading(reading, operator, limit);
        if !measure.is_limited_by(operator, limit) {
            return of(evidence.largest_or(&evidence.figure));
        }
        let doubt = || self.table.row(self.subject, phase).doubt;
        let mut ruling = self.excused(of(evidence.figure.clone()), phase, measure, limit, doubt);
        for sample in &evidence.alone {
            let mut alone = of(sample.reading.clone());
            let is_noise = alone.reading.harm.is_none()
                && (alone.outcome == LimitOutcome::Failed || measure == Measure::KeptUp);
            if let Some((trial, _)) = sample.source {
                let doubt = || Doubt::of_trial(self.run, self.subject, trial, phase);
                alone = self.excused(alone, phase, measure, limit, doubt);
            }
            if alone.outcome == LimitOutcome::Inconclusive && is_noise {
                alone.outcome = LimitOutcome::Tolerated;
            }
            if alone.outcome > ruling.outcome {
                ruling = alone;
            }
        }
        // Where the largest figure is the one that counts, it is also the one to show.
        let largest = of(evidence.largest_or(&ruling.reading));
        if largest.outcome == ruling.outcome {
            ruling = largest;
        }
        if ruling.outcome == LimitOutcome::Passed
            && measure == Measure::Metric(Metric::Unavailable)
            && let Some(doubt) = self.why_outages_may_hide(phase, &evidence, limit)
        {
            ruling.reading.value = None;
            return ruling.in_doubt(LimitOutcome::Tolerated, doubt);
        }
        ruling
    }

    /// The readings of the trials that count for a phase, by their round.
    pub(super) fn rounds(&self, phase: &str, metric: Metric) -> Vec<(u32, Reading)> {
        let counted =
            measured_as(self.subject, phase).filter(|(_, phase)| !is_skipped(self.subject, phase, metric));
        counted
            .map(|(trial, phase)| (trial.index, self.read(trial, phase, Measure::Metric(metric))))
            .collect()
    }
}

#[cfg(test)]
mod tests;
