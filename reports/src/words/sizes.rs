//! The table of a load with mixed sizes: the bytes a second and the latency of each size.

use queuebench_outputs::{chart::CaptionedTable, summary::SummaryTable};

use super::load::FAILED;
use crate::{
    conclusion::{Concluded, OfSize, Subject},
    text::{count, millis, or_dash, significant},
};

/// With more rows, a summary has only the smallest and the largest size. The page has all.
const SUMMARY_ROWS_MAX: usize = 12;
const HEAD: [&str; 9] =
    ["system", "size", "sent", "failed", "MB/s", "p50 ms", "p95 ms", "p99 ms", "longest ms"];
const FAILED_COLUMN: usize = 3;

/// Like `200 KiB`, or `1,500 B`.
pub(crate) fn size_words(bytes: u64) -> String {
    for (unit, scale) in [("MiB", 1 << 20), ("KiB", 1 << 10), ("MB", 1_000_000), ("kB", 1_000)] {
        if bytes.is_multiple_of(scale) {
            return format!("{} {unit}", count(bytes / scale));
        }
    }
    format!("{} B", count(bytes))
}

/// The table of the phase whose latency leads, or else of the first with mixed sizes, with its heading.
pub(super) fn for_summary(run: &Concluded) -> Option<(String, SummaryTable)> {
    let mut phases = run.latency_phase().into_iter().chain(run.measured_phases());
    let (phase, mut all) = phases.find_map(|phase| sizes_in(run, &phase).map(|all| (phase, all)))?;
    let is_long = all.iter().map(|(_, sizes)| sizes.len()).sum::<usize>() > SUMMARY_ROWS_MAX;
    let mut which = "each size";
    for (_, sizes) in all.iter_mut().filter(|(_, sizes)| is_long && sizes.len() > 2) {
        sizes.drain(1..sizes.len() - 1);
        which = "the smallest and the largest size";
    }
    let CaptionedTable { caption, head, rows } = table(run, &phase, which, &all);
    let without_smaller_text = |row: Vec<String>| row.into_iter().map(|cell| (cell, String::new())).collect();
    let table = SummaryTable {
        right_aligned: (0..head.len()).map(|column| column > 0).collect(),
        head,
        secondary: Vec::new(),
        rows: rows.into_iter().map(without_smaller_text).collect(),
        intervals_from: 1,
    };
    Some((caption, table))
}

/// A table for each measured phase with mixed sizes.
pub(crate) fn for_page(run: &Concluded) -> Vec<CaptionedTable> {
    let of_phase = |phase: &String| Some(table(run, phase, "each size", &sizes_in(run, phase)?));
    run.measured_phases().iter().filter_map(of_phase).collect()
}

/// Each subject with its sizes. `None` if the phase's messages have one size.
fn sizes_in<'r>(run: &'r Concluded, phase: &str) -> Option<Vec<(&'r Subject, Vec<OfSize>)>> {
    let all = Vec::from_iter(run.subjects.iter().map(|subject| (subject, run.sizes(subject, phase))));
    all.iter().any(|(_, sizes)| !sizes.is_empty()).then_some(all)
}

/// It marks no figure, since a limit applies to all sizes together.
fn table(run: &Concluded, phase: &str, which: &str, all: &[(&Subject, Vec<OfSize>)]) -> CaptionedTable {
    let mut head = HEAD.to_vec();
    let mut rows = Vec::new();
    for (subject, sizes) in all {
        rows.extend(sizes.iter().map(|size| row(subject, size)));
    }
    if all.iter().flat_map(|(_, sizes)| sizes).all(|size| size.failed == 0) {
        head.remove(FAILED_COLUMN);
        for row in &mut rows {
            row.remove(FAILED_COLUMN);
        }
    }
    let latency =
        if run.latency_metric(phase).is_end_to_end() { "End-to-end latency" } else { "Response time" };
    CaptionedTable::new(&format!("{latency} of {which} in {phase}"), &head, rows)
}

/// One cell for each column of the [`HEAD`].
fn row(subject: &Subject, size: &OfSize) -> Vec<String> {
    let megabytes = or_dash(size.bytes_per_s.map(|per_s| significant(per_s / 1e6, 3)));
    let mut cells =
        vec![subject.name.clone(), size_words(size.bytes), count(size.sent), count(size.failed), megabytes];
    for figure in size.percentiles.into_iter().chain([size.longest_us]) {
        cells.push(or_dash(figure.map(|us| if us.is_finite() { millis(us) } else { FAILED.to_owned() })));
    }
    cells
}
