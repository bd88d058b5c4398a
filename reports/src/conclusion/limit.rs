//! The one rule book for limits. Gates, objectives, searches and load tests all ask [`Judge::rule`].
//!
//! 1. Every message that was due counts, unless the user planned or allowed its failure ([`failures`], [`grants`]).
//! 2. Only noise may be outvoted. The median of the trials must meet a limit, and so must each trial that stands alone.
//! 3. A figure is a range, and the whole range must pass ([`reading`]).

use queuebench_model::{
    Direction, Metric, NOISE_THRESHOLD, Phase, Stage, Subject, Trial, Unit, condition::Operator,
    recovery::phase_of,
};

use crate::{
    conclusion::{
        statistics::{is_skipped, measured_as},
        table::{Doubt, Table},
    },
    run::{Run, SubjectKind},
};

mod baseline;
mod excuse;
mod failures;
pub(super) mod grants;
mod measure;
mod not_measured;
mod of_run;
mod of_trial;
mod reading;

pub(crate) use baseline::FEW_TRIALS_FACTOR;
use grants::Grants;
pub(crate) use measure::Measure;
pub(super) use not_measured::{out_of_sight, why_not_measured};
pub(crate) use reading::{Reading, number};

/// How a limit ends. A worse outcome is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LimitOutcome {
    Passed,
    /// Inconclusive because of noise. A gate lets the run pass all the same, unless it is strict.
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
    fn of(reading: Reading, operator: Operator, limit: f64) -> Self {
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

    /// The first of two equal outcomes stays.
    fn or_worse(self, other: Self) -> Self {
        if other.outcome > self.outcome { other } else { self }
    }
}

/// Judges the limits on one subject.
pub(crate) struct Judge<'r> {
    run: &'r Run,
    table: &'r Table,
    subject: &'r Subject,
    grants: Grants,
    /// The rate that keeps all workers busy, if consumers work.
    pub(super) worker_limit_per_s: Option<f64>,
    /// An objective judges each hold by itself, as a run of that one trial.
    pub(super) counts_hold: bool,
}

/// One trial of a phase. A trial that failed, and the hold of an earlier release, have only a reading.
struct Sample {
    reading: Reading,
    trial: Option<Trial>,
    /// Whether the median has it. One that the machine disturbed may not.
    is_counted: bool,
    is_hold: bool,
}

impl<'r> Judge<'r> {
    /// `limits` are those of the user's that the run does not have yet.
    pub(super) fn new(run: &'r Run, table: &'r Table, subject: &'r Subject, limits: &[String]) -> Self {
        let of_objective = subject.objective.as_ref().and_then(|objective| objective.worker_limit_per_s);
        Self {
            run,
            table,
            subject,
            grants: Grants::of(run, subject, limits),
            worker_limit_per_s: subject.worker_limit_per_s.or(of_objective),
            counts_hold: true,
        }
    }

    /// What a metric means for this subject.
    pub(super) fn meaning(&self, metric: Metric) -> Metric {
        let kind = SubjectKind::of(self.subject);
        match metric {
            _ if !kind.has_consumers => metric.for_operations(),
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
        if matches!(measure, Measure::KeptUp | Measure::Metric(Metric::Lag)) {
            return self.run.phases_named(phase).all(|phase| phase.offered_per_s.is_some());
        }
        is_of_event(phase) || !self.run.measured_phases().iter().any(|other| is_of_event(other))
    }

    pub(super) fn rule(&self, phase: &str, measure: Measure, operator: Operator, limit: f64) -> Ruling {
        let samples = self.samples(phase, measure);
        let figure = self.figure(phase, measure, &samples);
        if !measure.is_limited_by(operator, limit) {
            return Ruling::of(Self::largest(measure, figure, &samples), operator, limit);
        }
        let doubt = || self.table.row(self.subject, phase).doubt;
        let mut ruling = self.excused(Ruling::of(figure, operator, limit), phase, measure, limit, doubt);
        for sample in Self::standing_alone(measure, &samples) {
            let mut alone = Ruling::of(sample.reading.clone(), operator, limit);
            let is_missed = alone.outcome == LimitOutcome::Failed;
            if let Some(trial) = &sample.trial {
                let doubt = || Doubt::of_trial(self.run, self.subject, trial, phase);
                alone = self.excused(alone, phase, measure, limit, doubt);
            }
            let is_noise = alone.reading.harm.is_none() && (is_missed || measure == Measure::KeptUp);
            if alone.outcome == LimitOutcome::Inconclusive && is_noise {
                alone.outcome = LimitOutcome::Tolerated;
            }
            ruling = ruling.or_worse(alone);
        }
        // Where the largest figure is the one that counts, it is also the one to show.
        let largest = Self::largest(measure, ruling.reading.clone(), &samples);
        if Ruling::of(largest.clone(), operator, limit).outcome == ruling.outcome {
            ruling.reading = largest;
        }
        if ruling.outcome == LimitOutcome::Passed && self.may_hide_outage(phase, measure, limit) {
            ruling.reading.value = None;
            return ruling.in_doubt(
                LimitOutcome::Tolerated,
                "this load cannot show so short an outage; raise the rate or the limit",
            );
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

    fn samples(&self, name: &str, measure: Measure) -> Vec<Sample> {
        let subject = self.subject;
        let metric = match measure {
            Measure::Metric(metric) => metric,
            Measure::KeptUp => Metric::Lag,
            Measure::Count(_) => return Vec::new(),
        };
        let mut all = Vec::new();
        for (trial, phase) in measured_as(subject, name) {
            let mut reading = self.read(trial, phase, measure);
            reading.place = (subject.trials.len() > 1).then(|| format!("in trial {}", trial.index + 1));
            let is_counted = !is_skipped(subject, phase, metric);
            // Only a trial that may stand alone is looked at again.
            let trial = (reading.harm.is_some() || measure.is_largest()).then(|| trial.clone());
            all.push(Sample { reading, trial, is_counted, is_hold: false });
        }
        // A count misses what happened in any stage that gave no result.
        let lacks_stage = self.counts_hold && measure.is_count() && self.lacks_trials();
        for _ in 0..subject.stages.failed_rounds.max(usize::from(lacks_stage)) {
            let reading = Reading::unknown(of_trial::LACKS_TRIALS);
            all.push(Sample { reading, trial: None, is_counted: true, is_hold: false });
        }
        all.extend(self.hold(name, measure).filter(|_| self.counts_hold));
        all
    }

    /// `None` also if the run chose the rate of the hold, and if the figure needs an event that no hold has.
    fn hold(&self, phase: &str, measure: Measure) -> Option<Sample> {
        let subject = self.subject;
        let hold = subject.hold.as_ref().filter(|hold| hold.trend.phase == phase)?;
        let held_per_s = subject.stages.holds.last().and_then(|hold| hold.rate_per_s);
        let own_per_s = subject.objective.as_ref().map(|objective| objective.rate_per_s);
        let is_tried = subject.stages.figures_from != Stage::Rounds
            || own_per_s.is_none() && !subject.curve.steps.is_empty()
            || subject.headroom.is_some() && held_per_s > own_per_s;
        let has_faults = subject.faults().next().is_some();
        if is_tried || matches!(measure, Measure::Metric(metric) if metric.needs_event(has_faults)) {
            return None;
        }
        let trial = hold.trial.clone().map(Trial::from);
        let mut reading = match trial.as_ref().and_then(|trial| Some((trial, trial.phase(phase)?))) {
            Some((trial, phase)) => self.read(trial, phase, measure),
            None => Reading::of_earlier_hold(hold, measure)?,
        };
        reading.place = Some("in its hold".to_owned());
        Some(Sample { reading, trial, is_counted: false, is_hold: true })
    }

    /// The figure of all trials together.
    fn figure(&self, phase: &str, measure: Measure, samples: &[Sample]) -> Reading {
        let counted =
            Vec::from_iter(samples.iter().filter(|sample| sample.is_counted).map(|sample| &sample.reading));
        match measure {
            Measure::Count(count) => self.count(count),
            Measure::KeptUp => self.kept_up(phase),
            Measure::Metric(metric) => {
                let mut median = Reading::median(&counted, metric.better());
                // The table's figure is the same, unless somebody has edited the summary.
                if let Some(stored) = self.subject.median(phase, metric)
                    && counted.iter().all(|reading| reading.is_as_measured)
                {
                    median.value = Some(stored);
                    median.range = [stored; 2];
                }
                median
            }
        }
    }

    /// The trials that no median may hide: one with failed messages or an outage, the hold, and each one where the largest
    /// figure counts. The worst comes first.
    fn standing_alone(measure: Measure, samples: &[Sample]) -> Vec<&Sample> {
        let stands_alone = |sample: &&Sample| {
            sample.reading.harm.is_some() || sample.is_hold || sample.is_counted && measure.is_largest()
        };
        let mut alone = Vec::from_iter(samples.iter().filter(stands_alone));
        alone.sort_by(|a, b| b.reading.range[0].total_cmp(&a.reading.range[0]));
        if measure.better() == Direction::Higher {
            alone.reverse();
        }
        alone
    }

    fn largest(measure: Measure, figure: Reading, samples: &[Sample]) -> Reading {
        match Self::standing_alone(measure, samples).first() {
            Some(worst) if measure.is_largest() && worst.reading.range[0] > figure.range[0] => {
                worst.reading.clone()
            }
            _ => figure,
        }
    }
}

#[cfg(test)]
mod tests;
