//! The one table of a run. Each subject and phase has a row, with its verdict and with what each of its figures proves.
//!
//! Rankings, gates, baselines, objectives, warnings, findings and words only read it, so they cannot disagree. A step of a
//! curve has a [`CurvePoint`](super::CurvePoint) as its row.

use std::collections::HashMap;

use queuebench_model::{KeepingUp, KeptUp, Metric, NOISE_THRESHOLD, OwnWait, Shortfall, Subject};

use super::{
    Conditions,
    figures::{Figures, Reading},
    statistics::{Vote, median},
};
use crate::{run::Run, text::distinct};

mod clocks;
mod doubt;
mod failed_requests;
mod figure;
mod hold;
mod keeping_up;
mod leading;
pub(super) mod own_wait;

pub(crate) use clocks::ClockDoubt;
pub(crate) use doubt::Doubt;
pub(super) use failed_requests::unanswered;
pub(crate) use figure::{Compared, Figure, Omission, Pairing, Proves};
pub(crate) use hold::Lapse;
pub(super) use keeping_up::{held_consumers_back, keeping_up_in_trial};
pub(crate) use leading::{Leading, PhaseMetric};

#[derive(Debug)]
pub struct VerdictTable {
    /// By the subject's name.
    subjects: HashMap<String, Rows>,
    pub(crate) leading: Leading,
}

#[derive(Debug)]
struct Rows {
    by_phase: HashMap<String, Row>,
    /// For a phase that the run does not have.
    unmeasured: Row,
}

/// What the trials of a subject show of one phase. Disturbed trials that the figures leave out have no vote.
#[derive(Debug)]
pub(crate) struct Row {
    /// `None` for a closed phase. A backlog that may be our fault leaves it undecided.
    pub(crate) keeping_up: Option<KeepingUp>,
    /// Whether the backlog grew after the acknowledgement, which it also can in a closed phase.
    pub(crate) consumers_fell_behind: bool,
    /// Where a backlog still grew when the phase ended, whoever is to blame.
    pub(crate) lasting_backlog: Option<Shortfall>,
    /// `None` if the short trials already show that it does not keep up.
    pub(crate) lapse_in_hold: Option<Lapse>,
    /// Whom it may be ranked against.
    pub(crate) conditions: Conditions,
    pub(crate) doubt: Doubt,
    pub(crate) has_many_failures: bool,
    /// The share of the messages that were never sent, if there are any. They would have been the slowest.
    pub(crate) unsent_share: Option<f64>,
    /// Whether half of the trials ended early.
    pub(crate) is_cut_short: bool,
    /// Whether half of them never got all their messages.
    lacks_messages: bool,
    /// The times that were not over when the load ended, in half of them.
    outlasting: Vec<Metric>,
    /// The lowest and the highest value of each latency that is known only so far.
    ranges: Vec<(Metric, [f64; 2])>,
    /// The latencies that several clocks timed.
    clock_doubts: Vec<(Metric, ClockDoubt)>,
    /// The figures that contain waiting of our own.
    own_waits: Vec<(Metric, OwnWait)>,
}

impl VerdictTable {
    /// Only [`summarize`](super::summarize) calls it, once the subjects have their summaries.
    pub(super) fn from_run(run: &Run) -> Self {
        let phases = distinct(run.phases().map(|phase| &phase.name));
        let mut table = Self { subjects: HashMap::new(), leading: Leading::default() };
        for subject in &run.subjects {
            let by_phase =
                phases.iter().map(|&phase| (phase.to_owned(), Row::for_phase(run, subject, phase))).collect();
            table.subjects.insert(
                subject.name.clone(),
                Rows { by_phase, unmeasured: Row::for_phase(run, subject, "") },
            );
        }
        table.leading = Leading::from_run(run, &table);
        table
    }

    /// `subject` is one of the table's run.
    pub(crate) fn row(&self, subject: &Subject, phase: &str) -> &Row {
        let rows = &self.subjects[&subject.name];
        rows.by_phase.get(phase).unwrap_or(&rows.unmeasured)
    }
}

impl Row {
    fn for_phase(run: &Run, subject: &Subject, phase: &str) -> Self {
        let trials = keeping_up::Trials::with_phase(run, subject, phase);
        let keeping_up = trials.verdict();
        let unsent_shares = subject
            .counted(phase)
            .map(|(_, phase)| phase.unsent as f64 / (phase.unsent + phase.ended()).max(1) as f64);
        let outlasts_load = |metric: &Metric| {
            Vote::in_phase(subject, phase, |trial, phase| metric.outlasts_load(trial, phase)).is_half()
        };
        let lapse_in_hold = match keeping_up {
            Some(KeepingUp { kept_up: KeptUp::No, .. }) => None,
            _ => Lapse::in_hold(run, subject, phase),
        };
        let mut conditions = Conditions::in_phase(subject, phase);
        // The figures of its short trials do not last, so they beat nobody.
        conditions.is_excluded |= lapse_in_hold.is_some();
        let figures = Figures::new(run, subject);
        let (mut ranges, mut clock_doubts) = (Vec::new(), Vec::new());
        for metric in run.metrics(subject).into_iter().filter(|metric| metric.is_latency()) {
            let figure = figures.median(phase, metric);
            if is_shown_as_range(&figure) {
                ranges.push((metric, figure.range));
            }
            if let Some(doubt) = ClockDoubt::in_figure(subject, phase, metric, &figure) {
                clock_doubts.push((metric, doubt));
            }
        }
        Self {
            keeping_up,
            lapse_in_hold,
            consumers_fell_behind: keeping_up
                .is_some_and(|found| found.shortfall == Some(Shortfall::Consumers))
                || keeping_up::consumers_fell_behind_closed_loop(run, subject, phase),
            lasting_backlog: trials.lasting_backlog(),
            conditions,
            doubt: Doubt::in_trials(subject, phase, &trials),
            has_many_failures: failed_requests::has_many_failures(subject, phase),
            unsent_share: median(&Vec::from_iter(unsent_shares)).filter(|share| *share > 0.0),
            is_cut_short: Vote::in_phase(subject, phase, |trial, _| trial.cut_short.is_some()).is_half(),
            lacks_messages: Vote::in_phase(subject, phase, |trial, _| trial.lacks_messages()).is_half(),
            outlasting: Metric::all().filter(outlasts_load).collect(),
            ranges,
            own_waits: Metric::all()
                .filter_map(|metric| Some((metric, own_wait::in_median_trial(run, subject, phase, metric)?)))
                .collect(),
            clock_doubts,
        }
    }

    /// Where the true value lies, if that is shown in place of the figure. The end is infinite if nothing bounds it.
    pub(crate) fn range(&self, metric: Metric) -> Option<[f64; 2]> {
        self.ranges.iter().find(|(known, _)| *known == metric).map(|(_, range)| *range)
    }

    pub(crate) fn own_wait(&self, metric: Metric) -> Option<OwnWait> {
        self.own_waits.iter().find(|(known, _)| *known == metric).map(|(_, wait)| *wait)
    }

    pub(crate) fn clock_doubt(&self, metric: Metric) -> Option<ClockDoubt> {
        self.clock_doubts.iter().find(|(known, _)| *known == metric).map(|(_, doubt)| *doubt)
    }

    /// Whether a backlog grew in an open phase.
    pub(crate) fn fell_behind(&self) -> bool {
        self.keeping_up.is_some_and(|found| found.fell_behind())
    }

    /// Whether it grew before the acknowledgement.
    pub(crate) fn producers_fell_behind(&self) -> bool {
        self.keeping_up.is_some_and(|found| found.shortfall == Some(Shortfall::Producers))
    }
}

/// A range that is no wider than the noise of any figure shows as its value, unless only a service's broker tells it.
fn is_shown_as_range(figure: &Reading) -> bool {
    let Some(value) = figure.value else { return false };
    !figure.has_failed() && (figure.is_coarse || figure.range[1] - value > NOISE_THRESHOLD * value)
}
