//! Each measured phase of each trial, with the median and the soak test.

use queuebench_model::{Hold, KeptUp, LoadVerdict, Metric, Model, Phase, Unit};

use super::{Cell, Group, Row, Trials, target};
use crate::{
    conclusion::{Concluded, Mark, Origin, Subject},
    run::Counted,
    text::{Scale, count, or_dash, rate, significant, span},
    views::{palette::Palette, tables::name},
    words::{
        columns::{answer_columns, short_heading_in},
        load::{FAILED, column_scale, range_cell},
    },
};

const OF_MESSAGES: [Metric; 8] = [
    Metric::Throughput,
    Metric::Received,
    Metric::EndToEndP50,
    Metric::EndToEndP95,
    Metric::EndToEndP99,
    Metric::EndToEndP999,
    Metric::EndToEndMax,
    Metric::ResponseP95,
];
const OF_OPERATIONS: [Metric; 6] = [
    Metric::Throughput,
    Metric::ResponseP50,
    Metric::ResponseP95,
    Metric::ResponseP99,
    Metric::ResponseP999,
    Metric::ResponseMax,
];

struct Table<'r> {
    run: &'r Concluded,
    columns: Vec<(Metric, Scale)>,
}

pub(super) fn table(run: &Concluded, palette: &Palette, further: &[(Metric, Scale)]) -> Trials {
    let table = Table { run, columns: columns(run, further) };
    let mut groups = Vec::new();
    for subject in &run.subjects {
        for phase in run.measured_phases() {
            let rows = table.rows(subject, &phase);
            if !rows.is_empty() {
                let id = target(run, subject, &Origin::Phase(phase.clone()));
                groups.push(Group { id, subject: name(subject, palette), label: phase, rows });
            }
        }
    }
    let mut head = vec!["offered/s".to_owned()];
    head.extend(table.columns.iter().map(|(metric, scale)| short_heading_in(run, *metric, scale.word)));
    head.extend(["failed", "load"].map(str::to_owned));
    Trials { title: "Phase by phase", head, groups }
}

/// The usual metrics, and all that a figure of the page may link to. Each is in the unit of that figure.
fn columns(run: &Concluded, further: &[(Metric, Scale)]) -> Vec<(Metric, Scale)> {
    let phases = run.measured_phases();
    let Some(usual_phase) = run.latency_phase().or_else(|| phases.first().cloned()) else {
        return Vec::new();
    };
    let usual: &[Metric] = match run.counted {
        // A service's response is its time from end to end.
        _ if run.kind.is_behind_broker() => &OF_MESSAGES[1..7],
        Counted::Messages if run.latency_metric(&usual_phase) == Metric::EndToEndP95 => &OF_MESSAGES,
        _ => &OF_OPERATIONS,
    };
    let linked = [answer_columns(run), run.limited_metrics()].concat();
    let mut metrics = usual.to_vec();
    metrics.extend(linked.iter().map(|(metric, _)| *metric).chain(further.iter().map(|(metric, _)| *metric)));
    metrics.push(Metric::ScheduleLagP99);

    let mut columns: Vec<(Metric, Scale)> = Vec::new();
    for metric in metrics {
        let has_figure = |subject: &Subject| {
            phases.iter().any(|phase| subject.in_trials(phase, metric).iter().any(Option::is_some))
        };
        if columns.iter().any(|(known, _)| *known == metric) || !run.subjects.iter().any(has_figure) {
            continue;
        }
        let scale = match linked.iter().find(|(known, _)| *known == metric) {
            _ if let Some((_, scale)) = further.iter().find(|(known, _)| *known == metric) => *scale,
            Some((_, phase)) => column_scale(run, phase, metric),
            None if metric.unit() == Unit::Microseconds => {
                column_scale(run, &usual_phase, run.latency_metric(&usual_phase))
            }
            None => column_scale(run, &usual_phase, metric),
        };
        columns.push((metric, scale));
    }
    columns
}

impl Table<'_> {
    fn rows(&self, subject: &Subject, name: &str) -> Vec<Row> {
        let by_column =
            Vec::from_iter(self.columns.iter().map(|(metric, _)| subject.in_trials(name, *metric)));
        let measured = subject.trials.iter().filter_map(|trial| {
            Some((trial.index, trial.phases.iter().find(|phase| phase.name == name && phase.measured)?))
        });
        let mut rows = Vec::new();
        for (at, (index, phase)) in measured.enumerate() {
            let figures = by_column.iter().map(|of_trials| of_trials[at]);
            let mut cells = vec![or_dash(phase.offered_per_s.map(rate)).into()];
            cells.extend(self.cells(subject, name, figures));
            cells.extend([count(phase.errors + phase.unknown).into(), load_in_words(phase).into()]);
            rows.push(Row { title: format!("trial {}", index + 1), cells, is_shown_above: false });
        }
        let has_range = |(metric, _): &(Metric, Scale)| subject.row(name).range(*metric).is_some();
        if rows.len() > 1 || !rows.is_empty() && self.columns.iter().any(has_range) {
            rows.push(self.medians(subject, name));
        }
        let hold = subject.hold.as_ref().filter(|hold| hold.trend.phase == name && !hold.figures.is_empty());
        rows.extend(hold.map(|hold| self.soak_test(subject, hold)));
        rows
    }

    /// `figures` has one for each column.
    fn cells(&self, subject: &Subject, phase: &str, figures: impl Iterator<Item = Option<f64>>) -> Vec<Cell> {
        let cell = |((metric, scale), figure): (&(Metric, Scale), Option<f64>)| {
            let Some(figure) = figure else { return Cell::from(or_dash(None)) };
            let text = match metric.unit() {
                _ if figure.is_infinite() => FAILED.to_owned(),
                Unit::PerSecond => rate(figure),
                _ => significant(figure / scale.factor, 3),
            };
            Cell { text, is_missed: self.run.misses_limit(subject, phase, *metric, figure) }
        };
        self.columns.iter().zip(figures).map(cell).collect()
    }

    fn medians(&self, subject: &Subject, phase: &str) -> Row {
        let median = |(metric, scale): &(Metric, Scale)| {
            let range = range_cell(self.run, subject, phase, *metric);
            let range =
                range.filter(|text| text == FAILED || *scale == column_scale(self.run, phase, *metric));
            Cell {
                text: or_dash(range.or_else(|| Some(scale.figure(&subject.figure(phase, *metric)?).value))),
                is_missed: self.run.mark(subject, phase, *metric) == Mark::Missed,
            }
        };
        let mut cells = vec![Cell::default()];
        cells.extend(self.columns.iter().map(median));
        cells.extend([Cell::default(), Cell::default()]);
        Row { title: "median".to_owned(), cells, is_shown_above: true }
    }

    fn soak_test(&self, subject: &Subject, hold: &Hold) -> Row {
        let figure = |(metric, _): &(Metric, Scale)| {
            if hold.has_failed(*metric) { Some(f64::INFINITY) } else { hold.figure(*metric) }
        };
        let mut cells = vec![or_dash(hold.offered_per_s.map(rate)).into()];
        cells.extend(self.cells(subject, &hold.trend.phase, self.columns.iter().map(figure)));
        let load = if hold.kept_up == Some(KeptUp::No) { ", fell behind" } else { "" };
        cells.extend([Cell::default(), format!("for {}{load}", span(hold.trend.length_s)).into()]);
        Row { title: "soak test".to_owned(), cells, is_shown_above: false }
    }
}

fn load_in_words(phase: &Phase) -> String {
    let load = match (phase.model, phase.load_verdict) {
        (_, LoadVerdict::GeneratorLimited) => "limited by queuebench",
        (_, LoadVerdict::OfferedRateNotReached) if phase.is_short_by_failures() => "requests failed",
        (_, LoadVerdict::OfferedRateNotReached) => "fell behind",
        (Model::Closed, _) => "closed loop",
        (Model::Open, _) => "sent as planned",
    };
    let machine = match (phase.is_left_out, phase.is_disturbed()) {
        (true, _) => ", disturbed, left out",
        (false, true) => ", disturbed",
        (false, false) => "",
    };
    format!("{load}{machine}")
}
