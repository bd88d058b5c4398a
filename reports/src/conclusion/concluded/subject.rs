//! A subject as the words and the views get it: its description, its figures and its series.

use std::sync::Arc;

use hdrhistogram::Histogram;
use indexmap::IndexMap;
use queuebench_model::{
    self as model, CapacityLimit, ConsumerFigures, ConsumerPeriod, Deployment, Durability, Failover, Fate,
    Fault, Hold, HoldResult, Interval, Metric, PhaseSummary, Provisioner, Settings, Setup, Usage, Verdict,
};

use super::TrialSeries;
use crate::{
    conclusion::{
        consumers,
        figures::Figures,
        statistics::{self, FailoverFigure, median},
        table::{Figure, Lapse, Row, VerdictTable},
    },
    histograms::{HIGHEST_NS, Histograms, Kind},
    run::{AckPromise, Run, SubjectKind, Tuning},
};

/// A field without a comment is that of [`model::Subject`], or what its method of that name returns.
#[derive(Debug)]
pub(crate) struct Subject {
    pub(crate) name: String,
    pub(crate) backend: String,
    pub(crate) kind: SubjectKind,
    pub(crate) version: String,
    pub(crate) provisioner: Provisioner,
    pub(crate) durability: Durability,
    /// All that the record lists.
    pub(crate) settings: Settings,
    pub(crate) setup: Setup,
    pub(crate) deployment: Deployment,
    pub(crate) promise: AckPromise,
    pub(crate) tuning: Tuning,
    pub(crate) is_durability_stated: bool,
    pub(crate) flush_time_us: Option<f64>,
    pub(crate) ignored_keys: Vec<String>,
    pub(crate) summary: IndexMap<String, PhaseSummary>,
    pub(crate) headroom: Option<(Option<f64>, CapacityLimit)>,
    pub(crate) hold: Option<Hold>,
    pub(crate) holds: Vec<HoldResult>,
    pub(crate) open_search: Option<(Verdict, String)>,
    /// The gravest fate of a message outside the rounds, and a file of evidence that has it.
    pub(crate) evidence_of_stages: Option<(Fate, String)>,
    pub(crate) trials: Vec<TrialSeries>,
    run: Arc<Run>,
    table: Arc<VerdictTable>,
    index: usize,
}

impl Subject {
    pub(super) fn in_run(run: &Arc<Run>, table: &Arc<VerdictTable>, index: usize) -> Self {
        let subject = &run.subjects[index];
        Self {
            name: subject.name.clone(),
            backend: subject.backend.clone(),
            kind: SubjectKind::from_subject(subject),
            version: subject.version.clone(),
            provisioner: subject.provisioner,
            durability: subject.durability,
            settings: subject.recorded.settings.clone(),
            setup: subject.setup.clone(),
            deployment: subject.deployment.clone(),
            promise: AckPromise::from_subject(subject),
            tuning: Tuning::from_subject(subject),
            is_durability_stated: subject.is_durability_stated,
            flush_time_us: subject.flush_time_us,
            ignored_keys: subject.ignored_keys.clone(),
            summary: subject.summary.clone(),
            headroom: subject.headroom,
            hold: subject.hold.clone(),
            holds: subject.stages.holds.clone(),
            open_search: subject.stages.open_search.clone(),
            evidence_of_stages: subject.stages.evidence.clone(),
            trials: subject.trials.iter().map(|trial| TrialSeries::from_trial(run, subject, trial)).collect(),
            run: Arc::clone(run),
            table: Arc::clone(table),
            index,
        }
    }

    pub(in crate::conclusion) fn measured(&self) -> &model::Subject {
        &self.run.subjects[self.index]
    }

    pub(crate) fn is_embedded(&self) -> bool {
        self.measured().is_embedded()
    }

    pub(crate) fn memory_note(&self) -> Option<&'static str> {
        self.measured().memory_note()
    }

    /// The faults of all its trials.
    pub(crate) fn faults(&self) -> impl Iterator<Item = &Fault> {
        self.measured().faults()
    }

    /// Its hold, if it did worse there than in its short trials.
    pub(crate) fn lapse_in_hold(&self) -> Option<(&Hold, Lapse)> {
        let hold = self.hold.as_ref()?;
        Some((hold, self.row(&hold.trend.phase).lapse_in_hold?))
    }

    /// Its last hold, if only that ended early or never began.
    pub(crate) fn cut_hold(&self) -> Option<&HoldResult> {
        self.measured().cut_hold().filter(|_| self.measured().cut_round().is_none())
    }
}

/// Its figures in one phase. The statistics explain each.
impl Subject {
    pub(crate) fn figure(&self, phase: &str, metric: Metric) -> Option<Interval> {
        self.measured().figure(phase, metric)
    }

    pub(crate) fn median(&self, phase: &str, metric: Metric) -> Option<f64> {
        self.measured().median(phase, metric)
    }

    /// The figure of each trial that has this measured phase, also of those that the median leaves out. A percentile that
    /// has failed is infinite.
    pub(crate) fn in_trials(&self, phase: &str, metric: Metric) -> Vec<Option<f64>> {
        let figures = Figures::new(&self.run, self.measured());
        let trials = statistics::measured_as(self.measured(), phase);
        trials.map(|(trial, phase)| figures.value(trial, phase, metric)).collect()
    }

    /// The same of the trials that the median counts, without those that have no figure.
    pub(crate) fn in_counted_trials(&self, phase: &str, metric: Metric) -> Vec<f64> {
        let figures = Figures::new(&self.run, self.measured());
        self.measured()
            .counted(phase)
            .filter_map(|(trial, phase)| figures.value(trial, phase, metric))
            .collect()
    }

    pub(crate) fn has_failed(&self, phase: &str, metric: Metric) -> bool {
        self.measured().has_failed(phase, metric)
    }

    pub(crate) fn has_failed_trials(&self, phase: &str, metric: Metric) -> bool {
        self.measured().has_failed_trials(phase, metric)
    }

    pub(crate) fn row(&self, phase: &str) -> &Row {
        self.table.row(self.measured(), phase)
    }

    pub(in crate::conclusion) fn judged(&self, phase: &str, metric: Metric) -> Figure {
        self.table.figure(&self.run, self.measured(), phase, metric)
    }

    pub(crate) fn consumer_limit_in(&self, phase: &str) -> Option<String> {
        consumers::consumer_limit_in(&self.run, &self.table, self.measured(), phase)
    }

    /// The messages that the histograms of these rounds lack, because they failed. `metric` names the kind of latency.
    pub(crate) fn failed_count(&self, phase: &str, metric: Metric, is_wanted: impl Fn(u32) -> bool) -> u64 {
        let figures = Figures::new(&self.run, self.measured());
        let rounds =
            statistics::measured_as(self.measured(), phase).filter(|(trial, _)| is_wanted(trial.index));
        rounds.map(|(trial, phase)| figures.failed_count(trial, phase, metric)).sum()
    }

    /// The share of the messages that [`pooled`](Self::pooled) has, among those that were due.
    pub(crate) fn served_share(&self, phase: &str, metric: Metric, served: u64) -> f64 {
        let counts = |round| self.measured().counted(phase).any(|(trial, _)| trial.index == round);
        served as f64 / (served + self.failed_count(phase, metric, counts)).max(1) as f64
    }

    /// Adds to the histogram of these rounds the messages that failed. Other tools have only numbers, so each gets the
    /// highest latency that we can record.
    pub(crate) fn add_failures(
        &self,
        histogram: &mut Histogram<u64>,
        phase: &str,
        kind: Kind,
        is_wanted: impl Fn(u32) -> bool,
    ) {
        let metric = match kind {
            Kind::Response => Metric::ResponseP95,
            Kind::Service => Metric::ServiceP95,
            Kind::EndToEnd => Metric::EndToEndP95,
            _ => return,
        };
        let mut failed = self.failed_count(phase, metric, &is_wanted);
        if kind == Kind::Response {
            // A request that timed out is there already, with the time that it waited.
            let rounds =
                statistics::measured_as(self.measured(), phase).filter(|(trial, _)| is_wanted(trial.index));
            failed = failed.saturating_sub(rounds.map(|(_, phase)| phase.timed_out).sum());
        }
        if failed > 0 {
            histogram.saturating_record_n(HIGHEST_NS, failed);
        }
    }

    pub(crate) fn pooled(&self, histograms: &Histograms, phase: &str, kind: Kind) -> Option<Histogram<u64>> {
        statistics::pooled(histograms, self.measured(), phase, kind)
    }

    /// The cores of the process that runs producers, consumers and the load generator, with those of a user's program.
    pub(crate) fn client_cores(&self, phase: &str) -> Option<f64> {
        let trials = self.measured().counted(phase).filter_map(|(trial, phase)| {
            let cores: Vec<f64> =
                trial.windows_within(phase).filter_map(|window| trial.harness_cores(phase, window)).collect();
            let of_program = match trial.program {
                Some(program) => program.usage.cpu_us_per_message? * phase.achieved_per_s / 1e6,
                None => 0.0,
            };
            (!cores.is_empty()).then(|| cores.iter().sum::<f64>() / cores.len() as f64 + of_program)
        });
        median(&trials.collect::<Vec<_>>())
    }
}

/// Its figures over whole trials. Each is a median, unless it says otherwise.
impl Subject {
    fn median_of(&self, figure: impl Fn(&model::Trial) -> Option<f64>) -> Option<f64> {
        median(&self.measured().trials.iter().filter_map(figure).collect::<Vec<_>>())
    }

    /// What held its consumers back in the first phase where something did.
    pub(crate) fn consumer_limit(&self) -> Option<String> {
        consumers::consumer_limit(&self.run, &self.table, self.measured())
    }

    /// The CPU time of the harness and its client for one message.
    pub(crate) fn client_cpu_us(&self) -> Option<f64> {
        self.median_of(|trial| trial.resources.harness.cpu_us_per_message)
    }

    /// `None` unless it is a program.
    pub(crate) fn program_usage(&self, figure: fn(Usage) -> Option<f64>) -> Option<f64> {
        self.median_of(|trial| figure(trial.program?.usage))
    }

    /// How much longer than planned its load went on.
    pub(crate) fn extension_s(&self) -> Option<f64> {
        self.median_of(|trial| trial.extension_s)
    }

    /// The errors that its client went on after in all trials, and the most frequent one of the trial that had most.
    /// `None` unless they repeated within a trial.
    pub(crate) fn repeated_client_errors(&self) -> Option<(u64, &str)> {
        /// A client meets an error or two whenever a connection ends.
        const REPEATED: u64 = 3;
        let errors = || self.measured().trials.iter().flat_map(|trial| &trial.client_errors);
        let (_, text) = errors().max().filter(|(most, _)| *most >= REPEATED)?;
        Some((errors().map(|(count, _)| count).sum(), text))
    }

    /// Those of all phases of all trials.
    pub(crate) fn consumer_figures(&self) -> Vec<&ConsumerFigures> {
        self.measured().consumer_figures()
    }

    pub(crate) fn work_overrun(&self) -> Option<f64> {
        consumers::work_overrun(self.measured())
    }

    /// A figure of each period of the consumers' timeline that had messages.
    pub(crate) fn by_period(&self, figure: fn(&ConsumerPeriod) -> f64) -> Vec<(String, f64)> {
        let trials = &self.measured().trials;
        let of_period = |(index, period): (usize, &ConsumerPeriod)| {
            let of_trial = |trial: &model::Trial| {
                trial.consumer_periods.get(index).filter(|period| period.end_to_end_us.count > 0).map(figure)
            };
            Some((period.what.clone(), self.median_of(of_trial)?))
        };
        trials
            .iter()
            .take(1)
            .flat_map(|trial| &trial.consumer_periods)
            .enumerate()
            .filter_map(of_period)
            .collect()
    }

    /// Every death of its nodes with its round, in order.
    pub(crate) fn failovers(&self) -> impl Iterator<Item = (u32, &Failover)> {
        statistics::failovers(self.measured())
    }

    pub(crate) fn failover_median(&self, figure: FailoverFigure) -> Option<Interval> {
        statistics::failover_median(&self.run, self.measured(), figure)
    }
}
