//! What a chart or a list shows of one trial. It has no ledger.

use std::ops::Range;

use queuebench_model::{
    Backlog, Counterexample, Evidence, Fault, KeepingUp, Metric, Moment, Phase, Series, ServiceFigures,
    Subject, Trial, UnplannedOutage, Usage, Window, keeping_up, moments,
};

use super::Progress;
use crate::{
    conclusion::{figures::Figures, statistics::reading_groups},
    run::Run,
};

/// A field without a comment is that of [`Trial`].
#[derive(Debug)]
pub(crate) struct TrialSeries {
    pub(crate) index: u32,
    pub(crate) phases: Vec<Phase>,
    pub(crate) series: Series,
    /// All its open phases over time, in order.
    pub(crate) moments: Vec<Moment>,
    /// `None` unless it is a trial of a service.
    pub(crate) progress: Option<Progress>,
    pub(crate) faults: Vec<Fault>,
    pub(crate) outages: Vec<UnplannedOutage>,
    pub(crate) evidence: Option<Evidence>,
    pub(crate) counterexample: Option<Counterexample>,
    pub(crate) backlog: Option<Backlog>,
    pub(crate) service: Option<ServiceFigures>,
    /// How it carried the measured open phase that had the largest backlog.
    pub(crate) largest_backlog: Option<KeepingUp>,
    /// `None` unless it is a trial of a user's program.
    pub(crate) program_usage: Option<Usage>,
    /// Whether the load went on until a rolling fault was over.
    pub(crate) is_extended: bool,
    /// Whether the p95 over time has gaps, because it has failed there.
    pub(crate) has_failed_p95: bool,
}

impl TrialSeries {
    pub(crate) fn from_trial(run: &Run, subject: &Subject, trial: &Trial) -> Self {
        let of_phase = |phase: &Phase| moments(trial, phase, reading_groups(run, &phase.name));
        let measured = trial.phases.iter().filter(|phase| phase.measured);
        let carried = measured.filter_map(|phase| keeping_up(trial, phase, reading_groups(run, &phase.name)));
        let mut series = Self {
            index: trial.index,
            phases: trial.phases.clone(),
            series: trial.series.clone(),
            moments: trial.phases.iter().flat_map(of_phase).collect(),
            progress: trial.service.is_some().then(|| Progress::in_trial(trial)),
            faults: trial.faults.clone(),
            outages: trial.outages.clone(),
            evidence: trial.evidence.clone(),
            counterexample: trial.counterexample.clone(),
            backlog: trial.backlog,
            service: trial.service.clone(),
            largest_backlog: carried.max_by_key(|found| found.largest_backlog),
            program_usage: trial.program.map(|program| program.usage),
            is_extended: trial.extension_s.is_some(),
            has_failed_p95: false,
        };
        series.take_out_failed_p95(&Figures::new(run, subject), trial);
        series
    }

    /// A percentile that reaches the failed messages is no number, in a part of a trial as in the whole.
    fn take_out_failed_p95(&mut self, figures: &Figures<'_>, trial: &Trial) {
        let of_responses = figures.failed_periods(trial, Metric::ResponseP95);
        let of_deliveries = figures.failed_periods(trial, Metric::EndToEndP95);
        let is_in = |periods: &[Range<f64>], at_s: f64| {
            let next = periods.partition_point(|period| period.end <= at_s);
            periods.get(next).is_some_and(|period| period.contains(&at_s))
        };
        let window_s = self.series.window_s;
        for window in &mut self.series.windows {
            let middle_s = window.start_s + window_s / 2.0;
            if is_in(&of_responses, middle_s) {
                window.response_p95_us = None;
                window.response_p99_us = None;
            }
            if is_in(&of_deliveries, middle_s) {
                window.end_to_end_p95_us = None;
            }
        }
        for moment in &mut self.moments {
            if is_in(&of_deliveries, f64::midpoint(moment.start_s, moment.end_s)) {
                moment.p95_us = None;
            }
        }
        for point in self.progress.iter_mut().flat_map(|progress| &mut progress.p95_us) {
            point.take_if(|(at_s, _)| is_in(&of_deliveries, *at_s));
        }
        self.has_failed_p95 = !of_deliveries.is_empty() || !of_responses.is_empty();
    }

    pub(crate) fn phase(&self, name: &str) -> Option<&Phase> {
        self.phases.iter().find(|phase| phase.name == name)
    }

    /// The windows that lie within a phase.
    pub(crate) fn windows_within(&self, phase: &Phase) -> impl Iterator<Item = &Window> + use<'_> {
        self.series.within(phase.start_s, phase.end_s)
    }
}
