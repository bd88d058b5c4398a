//! Subjects in pairs, paired by round.

use queuebench_model::Metric;
use serde::Serialize;

use super::{Heading, Name, State, name, short_load};
use crate::{
    conclusion::{Concluded, Rule, Subject, is_fair},
    record::ComparisonVerdict,
    text::{and, capitalized, ratio},
    views::palette::Palette,
    words::columns::{answer_columns, heading_in},
};

/// Pairs of subjects against each other.
#[derive(Debug, Serialize)]
pub(crate) struct Pairs {
    columns: Vec<Heading>,
    rows: Vec<PairRow>,
    /// Whether a verdict needs an interval beyond the noise threshold, and not only beyond equality.
    has_threshold: bool,
}

#[derive(Debug, Serialize)]
struct PairRow {
    a: Name,
    b: Name,
    cells: Vec<Option<PairCell>>,
}

#[derive(Debug, Serialize)]
struct PairCell {
    ratio: String,
    interval: Option<String>,
    state: State,
}

pub(crate) fn pairs(run: &Concluded, palette: &Palette) -> Pairs {
    let columns: Vec<(Metric, String)> = answer_columns(run)
        .into_iter()
        .filter(|(metric, _)| !matches!(metric, Metric::ResponseP99 | Metric::EndToEndP99 | Metric::RssPeak))
        .collect();
    let mut rows = Vec::new();
    for (index, a) in run.subjects.iter().enumerate() {
        for b in &run.subjects[index + 1..] {
            let cells: Vec<_> =
                columns.iter().map(|(metric, phase)| pair_cell(run, a, b, *metric, phase)).collect();
            if cells.iter().any(Option::is_some) {
                rows.push(PairRow { a: name(a, palette), b: name(b, palette), cells });
            }
        }
    }
    let heads = columns
        .iter()
        .map(|(metric, phase)| Heading {
            title: capitalized(&heading_in(run, *metric)),
            unit: match metric {
                Metric::CpuPerMessage => "whole trial".to_owned(),
                _ => short_load(run, phase),
            },
            brief: String::new(),
            leads: false,
        })
        .collect();
    Pairs { has_threshold: run.rule == Rule::Fixed, columns: heads, rows }
}

fn pair_cell(run: &Concluded, a: &Subject, b: &Subject, metric: Metric, phase: &str) -> Option<PairCell> {
    let found = run
        .comparisons
        .iter()
        .find(|c| c.a == a.name && c.b == b.name && c.metric == metric.key() && c.phase == phase)?;
    let behind = [a, b].into_iter().filter(|subject| subject.row(phase).grows_with_load(metric));
    let behind: Vec<&str> = behind.map(|subject| subject.name.as_str()).collect();
    is_fair(found, a, b).then(|| PairCell {
        ratio: if behind.is_empty() {
            ratio::against(found.ratio)
        } else {
            format!("{} fell behind", and(&behind))
        },
        interval: found.ci95.filter(|_| behind.is_empty()).map(ratio::between),
        state: comparison_state(found.verdict, found.ci95),
    })
}

pub(crate) fn comparison_state(verdict: ComparisonVerdict, ci95: Option<[f64; 2]>) -> State {
    match verdict {
        ComparisonVerdict::Better => State::plain("▲", "better"),
        ComparisonVerdict::Worse => State::plain("▼", "worse"),
        ComparisonVerdict::Same => State::plain("≈", "no difference shown"),
        ComparisonVerdict::NotEnoughData if ci95.is_some() => State::plain("?", "only a bound"),
        ComparisonVerdict::NotEnoughData => State::plain("?", "too few trials"),
    }
}
