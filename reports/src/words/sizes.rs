//! The table of a load with mixed sizes: the bytes a second and the latency of each size.

use queuebench_outputs::{chart::CaptionedTable, summary::SummaryTable};

use super::{load::FAILED, marks::marked};
use crate::{
    conclusion::{Concluded, OfSize, Subject},
    text::{count, millis, or_dash, significant},
};

/// With more rows, a summary has only the smallest and the largest size. The page has all.
const SUMMARY_ROWS_MAX: usize = 12;
const FIGURES: [&str; 8] = ["size", "messages", "failed", "MB/s", "p50 ms", "p95 ms", "p99 ms", "longest ms"];
const FAILED_COLUMN: usize = 2;

/// Like `200 KiB`, or `1,500 B`.
pub(crate) fn size_words(bytes: u64) -> String {
    for (unit, scale) in [("MiB", 1 << 20), ("KiB", 1 << 10), ("MB", 1_000_000), ("kB", 1_000)] {
        if bytes.is_multiple_of(scale) {
            return format!("{} {unit}", count(bytes / scale));
        }
    }
    format!("{} B", count(bytes))
}

/// The table of the phase whose latency leads, with its heading. `None` if its messages have one size.
pub(super) fn for_summary(run: &Concluded) -> Option<(String, SummaryTable)> {
    let phase = run.latency_phase()?;
    let mut all = Vec::from_iter(run.subjects.iter().map(|subject| (subject, run.sizes(subject, &phase))));
    let is_long = all.iter().map(|(_, sizes)| sizes.len()).sum::<usize>() > SUMMARY_ROWS_MAX;
    let mut which = "each size";
    for (_, sizes) in all.iter_mut().filter(|(_, sizes)| is_long && sizes.len() > 2) {
        sizes.drain(1..sizes.len() - 1);
        which = "the smallest and the largest size";
    }
    let mut head = Vec::from_iter(["system"].into_iter().chain(FIGURES).map(str::to_owned));
    let mut rows = Vec::new();
    for (subject, sizes) in &all {
        for size in sizes {
            rows.push([vec![subject.name.clone()], cells(run, subject, &phase, size)].concat());
        }
    }
    if rows.is_empty() {
        return None;
    }
    if all.iter().flat_map(|(_, sizes)| sizes).all(|size| size.failed == 0) {
        for row in rows.iter_mut().chain([&mut head]) {
            row.remove(1 + FAILED_COLUMN);
        }
    }
    let table = SummaryTable {
        right_aligned: (0..head.len()).map(|column| column > 0).collect(),
        head,
        secondary: Vec::new(),
        rows: rows
            .into_iter()
            .map(|row| row.into_iter().map(|cell| (cell, String::new())).collect())
            .collect(),
        intervals_from: 1,
    };
    Some((format!("{} of {which} in {phase}", latency_name(run, &phase)), table))
}

/// A table for each measured phase with mixed sizes.
pub(crate) fn for_page(run: &Concluded) -> Vec<CaptionedTable> {
    let head = Vec::from_iter(["system"].into_iter().chain(FIGURES));
    let mut tables = Vec::new();
    for phase in run.measured_phases() {
        let mut rows = Vec::new();
        for subject in &run.subjects {
            for size in run.sizes(subject, &phase) {
                rows.push([vec![subject.name.clone()], cells(run, subject, &phase, &size)].concat());
            }
        }
        if !rows.is_empty() {
            let caption = format!("{} of each size in {phase}", latency_name(run, &phase));
            tables.push(CaptionedTable::new(&caption, &head, rows));
        }
    }
    tables
}

fn latency_name(run: &Concluded, phase: &str) -> &'static str {
    if run.latency_metric(phase).is_end_to_end() { "End-to-end latency" } else { "Response time" }
}

/// One cell for each of the [`FIGURES`].
fn cells(run: &Concluded, subject: &Subject, phase: &str, size: &OfSize) -> Vec<String> {
    let megabytes = size.bytes_per_s.map(|per_s| significant(per_s / 1e6, 3));
    let mut cells = vec![size_words(size.bytes), count(size.sent), count(size.failed), or_dash(megabytes)];
    for (metric, figure) in size.percentiles {
        cells.push(or_dash(figure.map(|us| {
            let text = if us.is_finite() { millis(us) } else { FAILED.to_owned() };
            marked(text, run.misses_limit(subject, phase, metric, us))
        })));
    }
    cells.push(or_dash(size.longest_us.map(millis)));
    cells
}
