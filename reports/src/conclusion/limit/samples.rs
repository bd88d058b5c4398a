//! Gathers the *samples* of a limit: the figures that must each meet it.

use queuebench_model::{Direction, Metric, Phase, Stage, Trial, recovery::phase_of};

use super::{Judge, Measure};
use crate::{
    conclusion::{
        figures::{FROM_BROKER, LACKS_TRIALS, Reading},
        statistics::{is_skipped, measured_as},
    },
    text::span,
};

pub(super) struct Sample<'j> {
    pub(super) reading: Reading,
    pub(super) source: Source<'j>,
}

#[derive(Clone, Copy)]
pub(super) enum Source<'j> {
    /// A trial that counts for the table's figure.
    Round(&'j Trial, &'j Phase),
    /// A disturbed trial that the table leaves out, since enough calm ones remain.
    LeftOut(&'j Trial, &'j Phase),
    /// The soak test. A record before 0.1.9 lacks its trial.
    Hold(Option<(&'j Trial, &'j Phase)>),
    /// A trial that gave no result.
    Missing,
    /// A sum over all stages, or the warm-up before the trials.
    Run,
}

impl<'j> Sample<'j> {
    pub(super) fn trial(&self) -> Option<(&'j Trial, &'j Phase)> {
        match self.source {
            Source::Round(trial, phase) | Source::LeftOut(trial, phase) => Some((trial, phase)),
            Source::Hold(held) => held,
            Source::Missing | Source::Run => None,
        }
    }

    pub(super) fn is_round(&self) -> bool {
        matches!(self.source, Source::Round(..))
    }

    /// Whether the sample counts at all. A disturbance explains no failed message and no outage.
    pub(super) fn counts(&self) -> bool {
        !matches!(self.source, Source::LeftOut(..)) || self.reading.harm.is_some()
    }
}

/// Whether the first figure is worse than the second.
pub(super) fn is_worse(first: &Reading, second: &Reading, better: Direction) -> bool {
    match better {
        Direction::Lower => first.range[0] > second.range[0],
        Direction::Higher => first.range[1] < second.range[1],
    }
}

impl Judge<'_> {
    /// The rounds come first, in their order.
    pub(super) fn samples(&self, name: &str, measure: Measure) -> Vec<Sample<'_>> {
        let subject = self.subject;
        if let Measure::Count(count) = measure {
            return vec![Sample { reading: self.count(count), source: Source::Run }];
        }
        let mut samples = Vec::new();
        for (trial, phase) in measured_as(subject, name) {
            let mut reading = self.read(trial, phase, measure);
            if subject.trials.len() > 1 {
                reading.place = Some(format!("in trial {}", trial.index + 1));
            }
            let is_left_out = is_skipped(subject, phase, measure.metric());
            let source =
                if is_left_out { Source::LeftOut(trial, phase) } else { Source::Round(trial, phase) };
            samples.push(Sample { reading, source });
        }
        // A count misses what happened in any stage that gave no result.
        let lacks_stage = self.counts_hold && measure.is_count() && self.lacks_trials();
        if samples.is_empty() || subject.stages.failed_rounds > 0 || lacks_stage {
            samples.push(Sample { reading: Reading::unknown(LACKS_TRIALS), source: Source::Missing });
        }
        samples.extend(self.hold(name, measure));
        if measure == Measure::Metric(Metric::Unavailable) {
            samples.extend(self.outages_of_warm_up(name));
        }
        samples
    }

    /// The figure of the whole run: the largest one for a count or an extreme, and otherwise the median of the rounds.
    pub(super) fn typical(&self, phase: &str, measure: Measure, samples: &[Sample<'_>]) -> Reading {
        let mut rounds = Vec::new();
        for sample in samples {
            if matches!(sample.source, Source::Round(..) | Source::Missing) {
                rounds.push(sample.reading.clone());
            }
        }
        let mut typical = match measure {
            Measure::Count(_) => return samples[0].reading.clone(),
            Measure::KeptUp => self.kept_up(phase),
            Measure::Metric(metric) => Reading::median(&rounds, metric.better()),
        };
        if measure.is_largest() {
            for sample in samples.iter().filter(|sample| sample.counts()) {
                if is_worse(&sample.reading, &typical, Direction::Lower) {
                    typical = sample.reading.clone();
                }
            }
        }
        typical
    }

    /// The figure of each round that counts, by its index.
    pub(in crate::conclusion) fn rounds(&self, phase: &str, metric: Metric) -> Vec<(u32, Reading)> {
        let mut rounds = Vec::new();
        for sample in self.samples(phase, Measure::Metric(metric)) {
            if let Source::Round(trial, _) = sample.source {
                rounds.push((trial.index, sample.reading));
            }
        }
        rounds
    }

    /// The worst figure of one trial: that of the whole phase, or that of a group or topic that stands out.
    fn read(&self, trial: &Trial, phase: &Phase, measure: Measure) -> Reading {
        let observed = self.figures.observe(trial, phase, measure.metric());
        let has_fault = trial.faults.iter().any(|fault| phase_of(trial, fault) == Some(phase));
        let mut reading = match measure {
            Measure::Metric(Metric::Unavailable) if !has_fault => observed.unavailable(),
            Measure::Metric(metric) => {
                let mut reading = self.figures.read(trial, phase, metric);
                observed.raise_to_worst_part(&mut reading, metric);
                reading
            }
            _ => Reading::of_keeping_up(observed.kept_up()),
        };
        // In these cases, a longer load would not help.
        if measure == Measure::KeptUp && !reading.is_known() {
            if observed.hides_work() {
                reading = Reading::unknown(FROM_BROKER);
            } else if trial.is_broken() {
                reading = Reading::unknown("it has broken its guarantee; mend that first");
            }
        }
        if trial.cut_short.is_some() {
            // A part of the load can show that it fell behind or that the largest figure is too high, and nothing else.
            if measure == Measure::KeptUp && reading.value == Some(0.0) {
                return reading;
            }
            reading = if measure.is_largest() { reading } else { Reading::unknown(LACKS_TRIALS) };
            reading.widen(f64::INFINITY, LACKS_TRIALS);
        } else if let Some(failures) = observed.proven_failures() {
            reading.harm.get_or_insert(failures);
        } else if let Some(outage) = observed.outages().next() {
            reading.harm.get_or_insert(format!("the trial had an outage of {}", span(outage.length_s)));
        }
        reading
    }

    /// `None` also if the run chose the rate of the hold, and if the figure needs an event that no hold has.
    fn hold(&self, phase: &str, measure: Measure) -> Option<Sample<'_>> {
        let subject = self.subject;
        let hold = subject.hold.as_ref().filter(|hold| self.counts_hold && hold.trend.phase == phase)?;
        let held_per_s = subject.stages.holds.last().and_then(|hold| hold.rate_per_s);
        let own_per_s = subject.objective.as_ref().map(|objective| objective.rate_per_s);
        let is_tried = subject.stages.figures_from != Stage::Rounds
            || own_per_s.is_none() && !subject.curve.steps.is_empty()
            || subject.headroom.is_some() && held_per_s > own_per_s;
        let has_faults = subject.faults().next().is_some();
        if is_tried || matches!(measure, Measure::Metric(metric) if metric.needs_event(has_faults)) {
            return None;
        }
        let held = self.held.as_ref().and_then(|trial| Some((trial, trial.phase(phase)?)));
        let mut reading = match (held, measure) {
            (Some((trial, phase)), _) => self.read(trial, phase, measure),
            (None, Measure::Metric(metric)) => Reading::of_earlier_hold(hold, metric)?,
            (None, _) => Reading::of_keeping_up(Some(hold.kept_up?)),
        };
        reading.place = Some("in its soak test".to_owned());
        Some(Sample { reading, source: Source::Hold(held) })
    }

    /// No limit can name the warm-up before the trials, so its outages count for the first measured phase.
    fn outages_of_warm_up(&self, phase: &str) -> Option<Sample<'_>> {
        let mut length_s = 0.0;
        for found in &self.subject.stages.outages {
            if found.stage == Stage::WarmUp {
                length_s += found.outage.length_s;
            }
        }
        if length_s == 0.0 || self.run.measured_phases().first()? != phase {
            return None;
        }
        let reading = Reading { place: Some("in its warm-up".to_owned()), ..Reading::exact(length_s * 1e6) };
        Some(Sample { reading, source: Source::Run })
    }
}
