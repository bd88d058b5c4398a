//! Holds every trial against a limit, and sets aside those whose miss says nothing about the subject.

use queuebench_model::{LoadVerdict, Metric, TRIALS_MIN, condition::Operator};

use super::{
    Judge, LimitOutcome, LimitVerdict, Measure,
    samples::{Sample, Source, is_worse},
};
use crate::{run::SubjectKind, text::plural};

const COLD_START: &str = "only its first trial missed, which may be a cold start; run it again";

/// How the samples of one limit did.
#[derive(Default)]
struct Tally {
    /// The verdict of the worst sample that counts.
    worst: Option<LimitVerdict>,
    /// The rounds that met the limit.
    passed: usize,
    /// The rounds that a disturbance explains, each with that as its doubt.
    disturbed: Vec<LimitVerdict>,
    cold_start: Option<LimitVerdict>,
}

impl Tally {
    fn count(&mut self, verdict: LimitVerdict, measure: Measure) {
        let is_worst = self.worst.as_ref().is_none_or(|worst| {
            verdict.outcome > worst.outcome
                || verdict.outcome == worst.outcome
                    && is_worse(&verdict.reading, &worst.reading, measure.better())
        });
        if is_worst {
            self.worst = Some(verdict);
        }
    }

    fn set_aside_in_words(&self) -> Option<String> {
        let disturbed = plural(self.disturbed.len(), "disturbed trial");
        Some(match (&self.cold_start, self.disturbed.is_empty()) {
            (None, true) => return None,
            (None, false) => format!("it sets aside {disturbed}"),
            (Some(_), true) => "it sets aside the first trial as a cold start".to_owned(),
            (Some(_), false) => format!("it sets aside the first trial as a cold start, and {disturbed}"),
        })
    }
}

impl Judge<'_> {
    pub(super) fn rule_on_every_trial(
        &self,
        samples: &[Sample<'_>],
        measure: Measure,
        operator: Operator,
        limit: f64,
    ) -> LimitVerdict {
        let mut tally = self.tally(samples, measure, operator, limit);
        let set_aside = tally.set_aside_in_words();
        let lacks_trials = tally.passed < self.wanted_trials(samples);
        let stands_open = tally.cold_start.take().or(tally.disturbed.pop());
        match (tally.worst, stands_open) {
            (Some(worst), _) if worst.outcome != LimitOutcome::Passed => worst,
            (_, Some(open)) if lacks_trials => {
                LimitVerdict { wants_repeat: self.may_repeat(samples), ..open }
            }
            (Some(mut worst), _) => {
                let rounds = samples.iter().filter(|sample| sample.is_round());
                worst.reading.left_out = rounds.map(|sample| sample.reading.left_out).sum();
                LimitVerdict { set_aside, ..worst }
            }
            (None, _) => unreachable!("a limit has a sample that counts, or lacks trials"),
        }
    }

    fn tally(&self, samples: &[Sample<'_>], measure: Measure, operator: Operator, limit: f64) -> Tally {
        let mut tally = Tally::default();
        let mut first_miss = None;
        for (index, sample) in samples.iter().enumerate().filter(|(_, sample)| sample.counts()) {
            let mut verdict = LimitVerdict::from_reading(sample.reading.clone(), operator, limit);
            if verdict.outcome == LimitOutcome::Failed
                && let Some(excuse) = self.excuse_for_miss(sample, measure, limit)
            {
                verdict = verdict.in_doubt(LimitOutcome::Inconclusive, excuse);
                if may_be_set_aside(sample, measure) {
                    tally.disturbed.push(verdict);
                    continue;
                }
            }
            if verdict.outcome == LimitOutcome::Failed && index == 0 && may_be_set_aside(sample, measure) {
                first_miss = Some(verdict);
                continue;
            }
            if verdict.outcome == LimitOutcome::Passed && sample.is_round() {
                tally.passed += 1;
            }
            tally.count(verdict, measure);
        }
        if let Some(first) = first_miss {
            let others_pass = tally.worst.as_ref().is_some_and(|worst| worst.outcome == LimitOutcome::Passed);
            if others_pass && tally.passed > 0 {
                tally.cold_start = Some(first.in_doubt(LimitOutcome::Inconclusive, COLD_START));
            } else {
                tally.count(first, measure);
            }
        }
        tally
    }

    /// How many rounds must meet a limit: as many as the user asked for. The table may leave out disturbed ones.
    pub(super) fn wanted_trials(&self, samples: &[Sample<'_>]) -> usize {
        let rounds = samples.iter().filter(|sample| sample.is_round()).count();
        self.run.profile.fixed_trials.unwrap_or(TRIALS_MIN).min(rounds)
    }

    /// A service acts on each message, so a single trial of it stays single. And if we were the bottleneck in each of
    /// several trials, we would be in the next.
    pub(super) fn may_repeat(&self, samples: &[Sample<'_>]) -> bool {
        if SubjectKind::from_subject(self.subject).acts_on_messages && self.subject.trials.len() == 1 {
            return false;
        }
        let mut phases = samples.iter().filter_map(Sample::trial).map(|(_, phase)| phase);
        phases.any(|phase| phase.is_disturbed() || phase.load_verdict != LoadVerdict::GeneratorLimited)
    }
}

/// Failed messages and outages count wherever they happen, and a soak test is too long to repeat.
pub(super) fn may_be_set_aside(sample: &Sample<'_>, measure: Measure) -> bool {
    matches!(sample.source, Source::Round(..))
        && sample.reading.harm.is_none()
        && !measure.is_count()
        && measure != Measure::Metric(Metric::Unavailable)
}
