//! The figures that belong to a whole trial and to no phase: its backlog, and what a user's program cost.

use queuebench_model::Metric;

use super::{Cell, Group, Row, Trials, target};
use crate::{
    conclusion::{Concluded, Origin, Subject, TrialSeries},
    text::{count, or_dash, span},
    views::{palette::Palette, tables::name},
    words::columns::{BacklogColumn, Column, LagColumn},
};

const TITLE: &str = "As a whole";

pub(super) fn table(run: &Concluded, palette: &Palette) -> Trials {
    let mut columns = Column::all(run, &|_| false);
    columns.retain(|column| matches!(column, Column::Backlog(_) | Column::Lag(_) | Column::Program(_)));
    let mut groups = Vec::new();
    if columns.is_empty() {
        return Trials { title: TITLE, head: Vec::new(), groups };
    }
    for subject in &run.subjects {
        let mut rows = Vec::new();
        for trial in &subject.trials {
            let cell = |column| Cell {
                text: or_dash(in_trial(column, trial)),
                is_missed: misses_limit(run, subject, column, trial),
            };
            let cells = columns.iter().map(cell).collect();
            rows.push(Row { title: format!("trial {}", trial.index + 1), cells, is_shown_above: false });
        }
        let cell = |column: &Column| Cell {
            text: or_dash(in_all_trials(run, subject, column)),
            is_missed: column.is_missed(run, subject),
        };
        rows.push(Row {
            title: "all trials".to_owned(),
            cells: columns.iter().map(cell).collect(),
            is_shown_above: true,
        });
        let id = target(run, subject, &Origin::WholeTrials);
        groups.push(Group { id, subject: name(subject, palette), label: String::new(), rows });
    }
    Trials { title: TITLE, head: columns.iter().filter_map(heading).collect(), groups }
}

fn heading(column: &Column) -> Option<String> {
    match column {
        Column::Backlog(column) => Some(column.heading().to_owned()),
        Column::Lag(column) => Some(column.heading().to_owned()),
        Column::Program(column) => Some(column.heading()),
        _ => None,
    }
}

/// `None` unless the column has the largest backlog or lag.
fn largest_in_trial(column: &Column, trial: &TrialSeries) -> Option<u64> {
    match column {
        Column::Lag(LagColumn::Largest) if let Some(group) = &trial.service.as_ref()?.group => {
            Some(group.largest_lag)
        }
        Column::Lag(LagColumn::Largest) | Column::Backlog(BacklogColumn::Largest) => {
            Some(trial.largest_backlog.as_ref()?.largest_backlog)
        }
        _ => None,
    }
}

fn misses_limit(run: &Concluded, subject: &Subject, column: &Column, trial: &TrialSeries) -> bool {
    let Some(largest) = largest_in_trial(column, trial) else { return false };
    run.measured_phases().iter().any(|phase| run.misses_limit(subject, phase, Metric::Lag, largest as f64))
}

fn in_trial(column: &Column, trial: &TrialSeries) -> Option<String> {
    match column {
        Column::Backlog(BacklogColumn::CaughtUp) => {
            Some(trial.largest_backlog.as_ref()?.catch_up_s.map_or("not yet".to_owned(), span))
        }
        Column::Lag(LagColumn::CaughtUp) => trial.service.as_ref()?.catch_up_s.map(span),
        Column::Program(column) => column.in_trial(trial.program_usage?),
        _ => largest_in_trial(column, trial).map(count),
    }
}

fn in_all_trials(run: &Concluded, subject: &Subject, column: &Column) -> Option<String> {
    match column {
        Column::Backlog(column) => column.cell(run, subject),
        Column::Lag(column) => column.cell(run, subject),
        Column::Program(column) => column.cell(subject),
        _ => None,
    }
}
