//! Chooses the columns of the answer's tables, and names them.

use queuebench_model::{Metric, Unit};

use super::hold;
use crate::{
    conclusion::{Concluded, Mark, PhaseMetric, Subject},
    run::{Counted, WorkTime},
    text::with_unit,
    words::load::is_leading,
};

mod capacity;
mod curve;
mod program;
mod replay;
mod service;

pub(crate) use capacity::CapacityCell;
pub(crate) use curve::{CurveCell, CurveColumn, curve_scale};
pub(crate) use program::ProgramColumn;
pub(crate) use replay::{BacklogColumn, behind_note, phase_heading};
pub(crate) use service::LagColumn;

/// The columns of the answer: what a user gets, with the acknowledgement beside it, then CPU and memory.
pub(crate) fn answer_columns(run: &Concluded) -> Vec<PhaseMetric> {
    let (mut columns, _) = run.ranking_metrics();
    if let Some(replay) = run.replay.as_ref().filter(|replay| replay.shown.len() > 1) {
        columns.extend(replay.shown.iter().map(|phase| (run.latency_metric(phase), phase.clone())));
    } else if let Some(phase) = run.latency_phase() {
        let metrics: &[Metric] = match run.latency_metric(&phase) {
            // A service is judged from end to end. A sentence has the time until an HTTP response.
            Metric::EndToEndP95 if run.kind.is_service => {
                &[Metric::EndToEndP50, Metric::EndToEndP95, Metric::EndToEndP99]
            }
            Metric::EndToEndP95 => {
                &[Metric::EndToEndP50, Metric::EndToEndP95, Metric::EndToEndP99, Metric::ResponseP95]
            }
            _ => &[Metric::ResponseP50, Metric::ResponseP95, Metric::ResponseP99],
        };
        columns.extend(metrics.iter().map(|metric| (*metric, phase.clone())));
    }
    if let Some(phase) =
        run.throughput_phase().or_else(|| run.headline_phase()).filter(|_| run.replay.is_none())
    {
        columns.push((run.rate_metric(&phase), phase.clone()));
        if run.acknowledged_rate_differs(&phase) {
            columns.push((Metric::Throughput, phase));
        }
    }
    let is_bytes = |metric: &Metric| matches!(metric, Metric::DiskPerMessage | Metric::NetworkPerMessage);
    columns.extend(run.cost_columns().into_iter().filter(|(metric, _)| !is_bytes(metric)));
    columns
}

/// A metric's name above a column of this run.
pub(crate) fn heading_in(run: &Concluded, metric: Metric) -> String {
    match metric {
        Metric::Received => run.kind.terms.delivered.to_owned(),
        // A request is not published.
        _ if run.kind.has_url && metric.is_response_time() => metric.title().into_owned(),
        _ => run.counted.heading(metric),
    }
}

/// The same for a narrow column, with its unit.
pub(crate) fn short_heading_in(run: &Concluded, metric: Metric, unit: &str) -> String {
    match metric {
        _ if metric == Metric::Received || metric.is_response_time() => {
            with_unit(&heading_in(run, metric), unit)
        }
        _ => run.counted.short_heading(metric, unit),
    }
}

/// A column of figures in the table of the answer.
pub(crate) enum Column {
    /// The rate that a search found. It replaces the throughput.
    Capacity,
    Figure(Metric, String),
    /// A figure that has a column only because it missed a limit.
    Missed(Metric, String),
    /// The hold's figure, beside that of the rounds.
    Held(Metric, String),
    Program(&'static ProgramColumn),
    Curve(CurveColumn),
    Backlog(BacklogColumn),
    Lag(LagColumn),
}

impl Column {
    /// The columns of every output's table, with only those metrics that are shown.
    pub(crate) fn all(run: &Concluded, is_shown: &dyn Fn(Metric) -> bool) -> Vec<Self> {
        // The held figures, or those of a program or a service, take the place of the acknowledgements'.
        let is_crowded = hold::held(run).is_some()
            || !ProgramColumn::all_for_run(run).is_empty()
            || !LagColumn::all(run).is_empty();
        let mut columns = Vec::from_iter(run.capacity.as_ref().map(|_| Self::Capacity));
        columns.extend(run.own_rate().map(|(phase, _)| Self::Figure(run.latency_metric(&phase), phase)));
        columns.extend(
            run.curves().into_iter().flat_map(|curves| CurveColumn::all(run, curves)).map(Self::Curve),
        );
        for (metric, phase) in answer_columns(run) {
            // A curve has the latencies and the rates.
            if run.curves().is_some()
                && !metric.is_cost()
                && !run.ranking_metrics().0.contains(&(metric, phase.clone()))
            {
                continue;
            }
            let is_searched = run.capacity.is_some() && metric.unit() == Unit::PerSecond;
            let is_aside = matches!(metric, Metric::ResponseP95 | Metric::Throughput)
                && !is_leading(run, &phase, metric);
            // The table of the faults has these for each.
            let is_of_fault = matches!(metric, Metric::Recovery | Metric::FaultP95)
                && run.subjects.iter().any(Subject::has_fault_costs);
            if is_searched || is_of_fault || is_crowded && is_aside || !is_shown(metric) {
                continue;
            }
            columns.push(Self::Figure(metric, phase.clone()));
            if hold::has_column(run, &phase, metric) {
                columns.push(Self::Held(metric, phase));
            }
        }
        let missed = run.missed_metrics();
        for (metric, phase) in &missed {
            // These are the same in every phase, so one marked column is enough.
            let is_of_whole_trial = matches!(metric, Metric::CpuPerMessage | Metric::RssPeak);
            let shows_it = |column: &Self| match column {
                Self::Figure(of, at) | Self::Missed(of, at) if of == metric => {
                    at == phase || is_of_whole_trial && missed.contains(&(*of, at.clone()))
                }
                _ => false,
            };
            if !columns.iter().any(shows_it) {
                columns.push(Self::Missed(*metric, phase.clone()));
            }
        }
        let is_cost = |column: &Self| matches!(column, Self::Figure(metric, _) if metric.is_cost());
        let before_costs = columns.iter().position(is_cost).unwrap_or(columns.len());
        columns
            .splice(before_costs..before_costs, BacklogColumn::all(run).iter().copied().map(Self::Backlog));
        columns.extend(LagColumn::all(run).iter().copied().map(Self::Lag));
        columns.extend(ProgramColumn::all_for_run(run).iter().map(Self::Program));
        columns
    }

    /// Whether the subject's figure in this column missed a limit of the user's.
    pub(crate) fn is_missed(&self, run: &Concluded, subject: &Subject) -> bool {
        match self {
            Self::Figure(metric, phase) | Self::Missed(metric, phase) => {
                run.mark(subject, phase, *metric) == Mark::Missed
            }
            Self::Held(metric, _) => run.hold_misses_limit(subject, *metric),
            Self::Backlog(BacklogColumn::Largest) | Self::Lag(LagColumn::Largest) => {
                run.lag_misses_limit(subject)
            }
            _ => false,
        }
    }
}

impl Counted {
    /// A metric's name above a column.
    pub(crate) fn heading(self, metric: Metric) -> String {
        let heading = match (self, metric) {
            (Self::Messages, Metric::Throughput) => "acked",
            (Self::Messages, Metric::ResponseP50) => "publish latency p50",
            (Self::Messages, Metric::ResponseP95) => "publish latency p95",
            (Self::Messages, Metric::ResponseP99) => "publish latency p99",
            (_, Metric::Received) => "delivered",
            (_, Metric::CpuPerMessage | Metric::PhaseCpuPerMessage) => "CPU",
            (_, Metric::RssPeak) => "memory",
            _ => &metric.title(),
        };
        heading.to_owned()
    }

    /// A metric's heading for a narrow column, with its unit.
    pub(crate) fn short_heading(self, metric: Metric, unit: &str) -> String {
        match metric {
            Metric::Throughput if self == Self::Operations => "operations/s".to_owned(),
            Metric::CpuPerMessage | Metric::PhaseCpuPerMessage => format!("CPU {unit} per {}", self.one()),
            Metric::Recovery => format!("recovers in {unit}"),
            Metric::DrainTime => format!("drains in {unit}"),
            _ => with_unit(&self.heading(metric), unit),
        }
    }

    /// A metric in words.
    pub(crate) fn metric(self, metric: Metric) -> String {
        metric.title().replace(Self::Messages.one(), self.one())
    }
}

/// Describes what consumers do with a message, like `5ms of work` and `10% of attempts failing`.
pub(crate) fn work_words(run: &Concluded) -> Vec<String> {
    let work = run.profile.work.clone();
    let time = work.time.map(|time| match time {
        WorkTime::Fixed(time) => format!("{time} of work"),
        WorkTime::Spread { median, p99 } => format!("{median} of work (p99 {p99})"),
    });
    let facts = [
        time,
        work.delay.map(|delay| format!("{delay} of delay")),
        work.fail.map(|share| format!("{share} of attempts failing")),
        work.always_fail.map(|share| format!("{share} of messages always failing")),
    ];
    facts.into_iter().flatten().collect()
}
