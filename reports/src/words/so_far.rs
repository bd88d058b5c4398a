//! The results that the table of a run shows while it is under way.

use super::{
    columns::CurveColumn,
    load::{FAILED, brief_load},
};
use crate::{
    conclusion::{Concluded, Subject},
    text::{Scale, rate},
};

/// One result of each subject that has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// Like `p95 at 5,000/s`.
    pub heading: String,
    /// Each subject's name, and its figure with the unit.
    pub cells: Vec<(String, String)>,
}

/// The p95 that leads the answer, and the highest rate of a curve or a search.
pub(crate) fn columns(run: &Concluded) -> Vec<Column> {
    let column = |heading: String, cell: &dyn Fn(&Subject) -> Option<String>| {
        let cells = run.subjects.iter().filter_map(|subject| Some((subject.name.clone(), cell(subject)?)));
        Column { heading, cells: cells.collect() }
    };
    let mut all = Vec::new();
    if let Some(search) = &run.capacity {
        all.push(column("met up to".to_owned(), &|subject| {
            let found = search.subjects.iter().find(|found| found.subject == subject.name)?;
            Some(format!("{}/s", rate(found.highest_per_s?)))
        }));
    } else if let Some(phase) = run.latency_phase() {
        let metric = run.latency_metric(&phase);
        all.push(column(format!("p95 {}", brief_load(run, &phase)), &|subject| {
            if subject.has_failed(&phase, metric) {
                return Some(FAILED.to_owned());
            }
            let (bound, value) = match subject.row(&phase).range(metric) {
                Some([_, f64::INFINITY]) => ("≥ ", subject.median(&phase, metric)?),
                Some([_, highest]) => ("≤ ", highest),
                None => ("", subject.median(&phase, metric)?),
            };
            Some(format!("{bound}{}", Scale::alone(metric.unit(), value)))
        }));
    }
    if run.curves().is_some() {
        let kept_up = CurveColumn::KeptUp;
        all.push(column(kept_up.heading(run), &|subject| Some(kept_up.cell(run, subject)?.value)));
    }
    all.retain(|column| !column.cells.is_empty());
    all
}
