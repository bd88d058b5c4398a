//! Judges a *limit*, which is a condition like `p95 < 500ms`. Gates, objectives, searches and load tests all ask
//! [`Judge::rule`]. It compares the limit with the [figures](super::figures), and has three rules:
//!
//! 1. Every trial must meet the limit. So must a soak test, and a group or a topic that stands out ([`samples`]).
//! 2. A trial that missed is set aside if something that we measured explains the miss ([`excuse`]). Another must take
//!    its place, and until then the limit is inconclusive.
//! 3. If a figure is known only as a range, the whole range must pass. If only a part of it does, the limit is inconclusive.

use queuebench_model::{
    Metric, NOISE_THRESHOLD, Phase, Subject, Trial, Unit, condition::Operator, recovery::phase_of,
};

use crate::{
    conclusion::{
        figures::{Figures, Reading},
        shrunken::ShrunkenBacklog,
        statistics::measured_as,
        table::VerdictTable,
    },
    run::Run,
};

pub(super) mod baseline;
mod every_trial;
mod excuse;
mod hidden_outages;
mod measure;
mod of_run;
mod samples;

pub(crate) use baseline::FEW_TRIALS_FACTOR;
pub(super) use hidden_outages::TOO_SHORT;
pub(crate) use measure::Measure;

/// How a limit ends. A worse outcome is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LimitOutcome {
    Passed,
    /// Inconclusive because the run is too coarse for the limit. A gate lets the run pass all the same, unless it is strict.
    ///
    /// Either the comparison with a baseline is too uncertain, or outages may hide between two messages or commits.
    Tolerated,
    Inconclusive,
    Failed,
}

/// One limit on one subject in one phase.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LimitVerdict {
    pub(crate) outcome: LimitOutcome,
    /// The figure that decided. If the outcome is inconclusive, its `doubt` says why and what to do.
    pub(crate) reading: Reading,
    /// Names the trials that were set aside, if others took their place.
    pub(crate) set_aside: Option<String>,
    /// Whether a trial was set aside, and another in its place may decide the limit.
    pub(crate) wants_repeat: bool,
}

impl LimitVerdict {
    fn new(outcome: LimitOutcome, reading: Reading) -> Self {
        Self { outcome, reading, set_aside: None, wants_repeat: false }
    }

    fn from_reading(reading: Reading, operator: Operator, limit: f64) -> Self {
        let outcome = if reading.is_known() && operator.must_hold(reading.range, limit) {
            LimitOutcome::Passed
        } else if !reading.is_known() || operator.may_hold(reading.range, limit) {
            LimitOutcome::Inconclusive
        } else {
            LimitOutcome::Failed
        };
        Self::new(outcome, reading)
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
    pub(super) figures: Figures<'r>,
    /// The trial of its hold.
    held: Option<Trial>,
    /// The rate that keeps all workers busy, if consumers work.
    pub(super) worker_limit_per_s: Option<f64>,
    /// An objective judges each hold by itself, as a run of that one trial.
    pub(super) counts_hold: bool,
}

impl<'r> Judge<'r> {
    /// `limits` are those of the user's that the run does not have.
    pub(super) fn new(
        run: &'r Run,
        table: &'r VerdictTable,
        subject: &'r Subject,
        limits: &[String],
    ) -> Self {
        Self {
            run,
            table,
            subject,
            figures: Figures::with_limits(run, subject, limits),
            held: subject.hold.as_ref().and_then(|hold| hold.trial.clone()).map(Trial::from),
            worker_limit_per_s: worker_limit_per_s(subject),
            counts_hold: true,
        }
    }

    pub(super) fn rule(&self, phase: &str, measure: Measure, operator: Operator, limit: f64) -> LimitVerdict {
        let samples = self.samples(phase, measure);
        // A condition like `errors > 0` checks that something happened, so it is about the run as a whole.
        if !measure.is_limited_by(operator, limit) {
            return LimitVerdict::from_reading(self.typical(phase, measure, &samples), operator, limit);
        }
        let mut verdict = self.rule_on_every_trial(&samples, measure, operator, limit);
        if verdict.outcome == LimitOutcome::Passed
            && measure == Measure::Metric(Metric::Unavailable)
            && let Some(doubt) = self.why_outages_may_hide(phase, &samples, limit)
        {
            verdict.reading.value = None;
            return verdict.in_doubt(LimitOutcome::Tolerated, doubt);
        }
        if verdict.outcome == LimitOutcome::Passed
            && let Some(doubt) = self.why_cleared_messages_may_miss(phase, measure, limit)
        {
            return verdict.in_doubt(LimitOutcome::Inconclusive, &doubt);
        }
        self.for_real_time(verdict, phase, measure)
    }

    /// The backlog that a closed phase leaves is cleared without its work, and has no latency. Says so if the work would have
    /// outlasted the limit, for enough messages to reach its percentile.
    fn why_cleared_messages_may_miss(&self, phase: &str, measure: Measure, limit_us: f64) -> Option<String> {
        let Measure::Metric(metric) = measure else { return None };
        if !metric.is_end_to_end() {
            return None;
        }
        let finished_per_s = self.worker_limit_per_s? * self.run.profile.consumer_groups as f64;
        let share_beyond = 1.0 - metric.quantile().unwrap_or(1.0);
        measured_as(self.subject, phase).find_map(|(_, phase)| {
            let jobs = phase.consumers.as_ref()?;
            let too_late = jobs.cleared as f64 - finished_per_s * limit_us / 1e6;
            let work_s = jobs.cleared as f64 / finished_per_s;
            (too_late > share_beyond * jobs.deliveries as f64).then(|| {
                format!("the phase left {work_s:.0} s of work, which was cleared and has no latency; give it a rate")
            })
        })
    }

    /// Takes back a pass that may be due to a shrunken time.
    pub(super) fn for_real_time(&self, verdict: LimitVerdict, phase: &str, measure: Measure) -> LimitVerdict {
        let shrinks =
            matches!(measure, Measure::Metric(metric) if metric.is_latency() || metric == Metric::Lag);
        if !shrinks || verdict.outcome > LimitOutcome::Tolerated {
            return verdict;
        }
        if let Some(backlog) = ShrunkenBacklog::in_phase(self.run, self.table, self.subject, phase) {
            return verdict.in_doubt(LimitOutcome::Inconclusive, &backlog.doubt());
        }
        verdict
    }
}

/// The rate that keeps all workers busy, if consumers work.
pub(super) fn worker_limit_per_s(subject: &Subject) -> Option<f64> {
    let of_objective = subject.objective.as_ref().and_then(|objective| objective.worker_limit_per_s);
    subject.worker_limit_per_s.or(of_objective)
}

/// Whether a limit on all phases means this one. A closed phase has no rate to keep up with, and a time to recover exists
/// only in the phase of its fault.
pub(super) fn applies(run: &Run, subject: &Subject, phase: &str, measure: Measure) -> bool {
    let has_event = |(trial, phase): (&Trial, &Phase)| match measure {
        Measure::Metric(Metric::Unavailable | Metric::Recovery) => {
            trial.faults.iter().any(|fault| phase_of(trial, fault) == Some(phase))
        }
        Measure::Metric(metric @ (Metric::FaultP95 | Metric::DrainTime)) => {
            metric.read(subject.provisioner, trial, phase).is_some()
        }
        _ => false,
    };
    let is_of_event = |phase: &str| measured_as(subject, phase).any(has_event);
    if run.only_consumes_in(phase) {
        return is_of_event(phase) || matches!(measure, Measure::Count(_));
    }
    if matches!(measure, Measure::KeptUp | Measure::Metric(Metric::Lag)) {
        return run.phases_named(phase).all(|phase| phase.offered_per_s.is_some());
    }
    is_of_event(phase) || !run.measured_phases().iter().any(|other| is_of_event(other))
}

#[cfg(test)]
mod tests;
