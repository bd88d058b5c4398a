//! The figures that belong to a whole trial and to no phase: its backlog, and what a user's program cost.

use super::{Group, Row, Trials, target};
use crate::{
    conclusion::{Concluded, Origin, Subject, TrialSeries},
    text::{count, or_dash, span},
    views::{palette::Palette, tables::name},
    words::columns::{BacklogColumn, Column, LagColumn},
};

pub(super) fn table(run: &Concluded, palette: &Palette) -> Trials {
    let mut columns = Column::all(run, &|_| false);
    columns.retain(|column| matches!(column, Column::Backlog(_) | Column::Lag(_) | Column::Program(_)));
    let mut groups = Vec::new();
    for subject in run.subjects.iter().filter(|_| !columns.is_empty()) {
        let row = |trial: &TrialSeries| {
            let texts = columns.iter().map(|column| or_dash(in_trial(column, trial)));
            Row::plain(format!("trial {}", trial.index + 1), texts)
        };
        let mut rows = Vec::from_iter(subject.trials.iter().map(row));
        let texts = columns.iter().map(|column| or_dash(in_all_trials(run, subject, column)));
        rows.push(Row::plain("all trials".to_owned(), texts).shown_above());
        let id = target(run, subject, &Origin::WholeTrials);
        groups.push(Group { id, subject: name(subject, palette), label: String::new(), rows });
    }
    Trials { title: "As a whole", head: columns.iter().filter_map(heading).collect(), groups }
}

fn heading(column: &Column) -> Option<String> {
    match column {
        Column::Backlog(column) => Some(column.heading().to_owned()),
        Column::Lag(column) => Some(column.heading().to_owned()),
        Column::Program(column) => Some(column.heading()),
        _ => None,
    }
}

fn in_trial(column: &Column, trial: &TrialSeries) -> Option<String> {
    let backlog = trial.largest_backlog.as_ref();
    match column {
        Column::Backlog(BacklogColumn::Largest) => Some(count(backlog?.largest_backlog)),
        Column::Backlog(BacklogColumn::CaughtUp) => {
            Some(backlog?.catch_up_s.map_or("not yet".to_owned(), span))
        }
        Column::Lag(LagColumn::Largest) => match &trial.service.as_ref()?.group {
            Some(group) => Some(count(group.largest_lag)),
            None => Some(count(backlog?.largest_backlog)),
        },
        Column::Lag(LagColumn::CaughtUp) => trial.service.as_ref()?.catch_up_s.map(span),
        Column::Program(column) => column.in_trial(trial.program_usage?),
        _ => None,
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
