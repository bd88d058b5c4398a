//! The table of groups and topics.

use queuebench_model::{Breakdown, Latency, Metric};
use queuebench_outputs::chart::CaptionedTable;

use crate::{
    conclusion::{Concluded, parts::name},
    text::{count, in_millis},
    words::marks::marked,
};

/// So many of the slowest get a row. The record has more.
const ROWS_MAX: usize = 5;

/// `None` for a load with one topic and one group.
pub(crate) fn parts(run: &Concluded) -> Option<CaptionedTable> {
    let mut rows = Vec::new();
    for subject in &run.subjects {
        for phase in run.measured_phases() {
            let misses_limit = |metric, figure| run.misses_limit(subject, &phase, metric, figure);
            for (trial, breakdown) in run.breakdowns(subject, &phase) {
                let place = [subject.name.clone(), phase.clone(), (trial + 1).to_string()];
                rows.extend(
                    rows_of(breakdown, &misses_limit).into_iter().map(|row| [&place[..], &row].concat()),
                );
            }
        }
    }
    let head = ["System", "Phase", "Trial", "Part", "Messages", "p50", "p95", "p99", "Largest backlog"];
    (!rows.is_empty())
        .then(|| CaptionedTable::new("The slowest groups and topics of each trial", &head, rows))
}

fn rows_of(breakdown: &Breakdown, misses_limit: &dyn Fn(Metric, f64) -> bool) -> Vec<Vec<String>> {
    let row = |part: String, latency: Latency, backlog: String| {
        let times = [
            (Metric::EndToEndP50, latency.p50),
            (Metric::EndToEndP95, latency.p95),
            (Metric::EndToEndP99, latency.p99),
        ]
        .map(|(metric, us)| marked(in_millis(us), misses_limit(metric, us)));
        [part, count(latency.count)].into_iter().chain(times).chain([backlog]).collect()
    };
    let mut rows = Vec::from_iter(breakdown.slowest.iter().take(ROWS_MAX).map(|part| {
        let mark = if part.stands_out { ", stands out" } else { "" };
        let backlog =
            marked(count(part.largest_backlog), misses_limit(Metric::Lag, part.largest_backlog as f64));
        row(format!("{}{mark}", name(breakdown, part)), part.latency_us, backlog)
    }));
    if breakdown.parts > ROWS_MAX {
        let alike = count(breakdown.parts.saturating_sub(breakdown.standing_out) as u64);
        rows.push(row(format!("the {alike} that are alike"), breakdown.others_us, "–".to_owned()));
    }
    rows
}
