//! The page of several runs side by side, each later run compared with the first.

use queuebench_model::{Interval, Metric};
use queuebench_outputs::chart::{Chart, Curve, Dot, Dots, Plot, Width};
use serde::Serialize;

use super::{
    page::when,
    sections::{percentile_points, rarest},
    tables,
};
use crate::{
    conclusion::{Concluded, RunComparison},
    histograms::{Histograms, Kind},
    record::ComparisonVerdict,
    text::{Figure, Scale, and, count, distinct, ratio},
    views::{
        chart::{Section, estimate, section, tick_of},
        palette::Palette,
    },
    words::summary_table::State,
};
use differences::{differences, unmatched};

mod differences;

/// Labels of the runs, in page order; more than four are hard to tell apart in a chart.
const LETTERS: [&str; 4] = ["A", "B", "C", "D"];
/// Opacity of the first run's curves; that of the last is 1.
const PALEST: f64 = 0.45;

/// The most runs that a page holds.
pub const RUNS_MAX: usize = LETTERS.len();

/// The page.
#[derive(Debug, Serialize)]
pub(crate) struct Page {
    title: String,
    headline: String,
    runs: Vec<RunHead>,
    differences: Vec<Vec<String>>,
    unmatched: Vec<String>,
    tables: Vec<PhaseTable>,
    sections: Vec<Section>,
    records: Vec<String>,
}

#[derive(Debug, Serialize)]
struct RunHead {
    letter: &'static str,
    id: String,
    when: String,
    command: String,
    partial: bool,
}

/// A later run against the first in one phase.
#[derive(Debug, Serialize)]
struct PhaseTable {
    phase: String,
    letter: &'static str,
    rows: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    subject: String,
    place: u8,
    metric: &'static str,
    unit: &'static str,
    first: Figure,
    second: Figure,
    ratio: String,
    interval: Option<String>,
    state: State,
}

/// A run under its letter.
#[derive(Clone, Copy)]
struct LabelledRun<'r> {
    letter: &'static str,
    run: &'r Concluded,
    histograms: &'r Histograms,
}

/// A later run and its figures against the first.
type Compared = (&'static str, Vec<RunComparison>);

impl Page {
    /// `records` are those of the runs, each ready for a script element.
    pub(crate) fn of(runs: &[(Concluded, &Histograms)], records: Vec<String>) -> Self {
        let letters = LETTERS.into_iter().zip(runs);
        let runs: Vec<LabelledRun<'_>> =
            letters.map(|(letter, (run, histograms))| LabelledRun { letter, run, histograms }).collect();
        let palette = Palette::of(runs.iter().map(|one| one.run));
        let compared: Vec<Compared> =
            runs.iter().skip(1).map(|one| (one.letter, runs[0].run.compared_with(one.run))).collect();
        let phases = distinct(compared.iter().flat_map(|(_, found)| found).map(|c| &c.phase));
        let mut tables = Vec::new();
        for phase in &phases {
            for (letter, found) in &compared {
                let of_phase = found.iter().filter(|c| c.phase == *phase);
                let rows: Vec<Row> = of_phase.map(|c| row(c, &palette)).collect();
                if !rows.is_empty() {
                    let mut phase = format!("{phase}: {}", runs[0].run.load_of(phase));
                    if compared.len() > 1 {
                        phase.push_str(&format!(", {letter} against A"));
                    }
                    tables.push(PhaseTable { phase, letter, rows });
                }
            }
        }
        let ids: Vec<&str> = runs.iter().map(|one| one.run.id.as_str()).collect();
        let headlines: Vec<String> = compared.iter().map(|(letter, found)| headline(letter, found)).collect();
        Self {
            title: format!("{} · queuebench", and(&ids)),
            headline: headlines.join(" "),
            runs: runs
                .iter()
                .map(|LabelledRun { letter, run, .. }| RunHead {
                    letter,
                    id: run.id.clone(),
                    when: when(&run.started_at),
                    command: run.command.clone(),
                    partial: run.partial,
                })
                .collect(),
            differences: differences(&runs),
            unmatched: unmatched(&runs),
            tables,
            sections: sections(&runs, &compared, &phases, &palette),
            records,
        }
    }
}

/// What changed from the first run to a later one, in one sentence per direction.
fn headline(letter: &str, compared: &[RunComparison]) -> String {
    if compared.is_empty() {
        return format!("A and {letter} have no subject and phase in common.");
    }
    if compared.iter().all(|c| c.verdict == ComparisonVerdict::NotEnoughData) {
        return format!("Too few trials to tell {letter} from A.");
    }
    let of = |verdict: ComparisonVerdict| -> Vec<String> {
        // List throughput and p95 first. Whole-trial metrics repeat in every phase, so name them once.
        let is_main = |c: &&RunComparison| {
            matches!(c.metric, Metric::Throughput | Metric::EndToEndP95 | Metric::ResponseP95)
        };
        let (main, others): (Vec<_>, Vec<_>) =
            compared.iter().filter(|c| c.verdict == verdict).partition(is_main);
        let name = |c: &RunComparison| match c.metric {
            Metric::CpuPerMessage | Metric::RssPeak => format!("{} of {}", c.metric.title(), c.subject),
            metric => format!("{} of {} in {}", metric.title(), c.subject, c.phase),
        };
        main.into_iter().chain(others).map(name).collect()
    };
    let sentences = [(ComparisonVerdict::Worse, "worse"), (ComparisonVerdict::Better, "better")]
        .into_iter()
        .filter_map(|(verdict, word)| {
            let names = of(verdict);
            let found = distinct(&names);
            let (shown, rest) = found.split_at(found.len().min(3));
            let more = match rest.len() {
                0 => String::new(),
                more => format!(" ({more} more below)"),
            };
            (!found.is_empty()).then(|| format!("{letter} is {word} in {}{more}.", and(shown)))
        })
        .collect::<Vec<_>>();
    if sentences.is_empty() {
        format!("No difference between A and {letter} could be shown.")
    } else {
        sentences.join(" ")
    }
}

fn row(comparison: &RunComparison, palette: &Palette) -> Row {
    let medians = [comparison.first.median, comparison.second.median];
    let scale = Scale::of(comparison.metric.unit(), medians);
    Row {
        subject: comparison.subject.clone(),
        place: palette.place(&comparison.subject),
        metric: comparison.metric.title(),
        unit: scale.word,
        first: scale.figure(&comparison.first),
        second: scale.figure(&comparison.second),
        ratio: ratio::against(comparison.ratio),
        interval: comparison.ci95.map(ratio::between),
        state: tables::comparison_state(comparison.verdict, comparison.ci95),
    }
}

fn sections(
    runs: &[LabelledRun<'_>],
    compared: &[Compared],
    phases: &[&str],
    palette: &Palette,
) -> Vec<Section> {
    let by_phase = |id, metric| {
        let of_phase = |(index, phase): (usize, &&str)| {
            let all = compared.iter().flat_map(|(letter, found)| found.iter().map(move |one| (*letter, one)));
            let found: Vec<_> = all.filter(|(_, one)| one.phase == *phase && one.metric == metric).collect();
            (!found.is_empty()).then(|| dots_of(&format!("chart-{id}-{index}"), phase, &found, palette))
        };
        phases.iter().enumerate().filter_map(of_phase).collect()
    };
    let text = "Each subject in every run, with intervals over trials. Lower is better.";
    let end_to_end =
        section("end-to-end", "End to end, p95", text, "three", by_phase("end-to-end", Metric::EndToEndP95));
    let response =
        section("response", "Response time, p95", text, "three", by_phase("response", Metric::ResponseP95));
    let text = "Acknowledged per second. Higher is better.";
    let throughput =
        section("throughput", "Throughput", text, "three", by_phase("throughput", Metric::Throughput));
    let charts =
        phases.iter().enumerate().filter_map(|(index, phase)| percentiles_of(index, phase, runs, palette));
    let text = "All trials of a run together; later runs have stronger colours. Lower is better.";
    let percentiles = section("percentiles", "By percentile", text, "one", charts.collect());
    [end_to_end, response, throughput, percentiles].into_iter().flatten().collect()
}

fn dots_of(id: &str, phase: &str, compared: &[(&str, &RunComparison)], palette: &Palette) -> Chart {
    let medians = compared.iter().flat_map(|(_, c)| [c.first.median, c.second.median]);
    let metric = compared[0].1.metric;
    let scale = Scale::of(metric.unit(), medians);
    let row = |letter: &str, interval: Interval, subject: &str| Dot {
        name: format!("{subject} {letter}"),
        ink: palette.ink(subject),
        text: scale.labelled(&interval),
        interval: Some(estimate(interval)),
    };
    let mut rows: Vec<Dot> = Vec::new();
    for subject in distinct(compared.iter().map(|(_, c)| &c.subject)) {
        let of_subject: Vec<_> = compared.iter().filter(|(_, c)| c.subject == subject).collect();
        rows.push(row("A", of_subject[0].1.first, subject));
        rows.extend(of_subject.iter().map(|(letter, c)| row(letter, c.second, subject)));
    }
    let title = format!("{}, {phase}, run by run", metric.title());
    let description = "A dot for each subject and run, with its interval.";
    let cells: Vec<_> = rows.iter().map(|row| vec![row.name.clone(), row.text.clone()]).collect();
    let chart = Chart::new(id, &title, description, Plot::Dots(Dots::new(rows, tick_of(metric.unit()))));
    chart.with_caption(phase).with_data(&["Subject and run", "Median"], cells)
}

fn percentiles_of(index: usize, phase: &str, runs: &[LabelledRun<'_>], palette: &Palette) -> Option<Chart> {
    let mut curves = Vec::new();
    let mut rows = Vec::new();
    let mut highest = 0.0_f64;
    let step = (1.0 - PALEST) / (runs.len() - 1).max(1) as f64;
    let mut opacity = PALEST;
    let (kind, latency) = match runs.iter().all(|one| one.run.latency_metric(phase) == Metric::EndToEndP95) {
        true => (Kind::EndToEnd, "End-to-end latency"),
        false => (Kind::Response, "Response time"),
    };
    for LabelledRun { letter, run, histograms } in runs {
        for subject in &run.subjects {
            let Some(merged) = histograms.merged(&subject.name, phase, kind) else { continue };
            let rarest = rarest(merged.len());
            highest = highest.max(rarest);
            let points = percentile_points(&merged, rarest);
            let name = format!("{} {letter}", subject.name);
            rows.push(vec![name.clone(), count(merged.len())]);
            let ink = palette.ink(&subject.name);
            curves.push(Curve { opacity, ..Curve::new(name, ink, points) });
        }
        opacity += step;
    }
    if curves.is_empty() {
        return None;
    }
    let title = format!("{latency} by percentile, {phase}, run by run");
    let id = format!("chart-percentiles-{index}");
    let description = "A curve for each subject and run.";
    let chart = Chart::new(&id, &title, description, Plot::Percentiles { curves, highest });
    Some(
        chart
            .with_caption(&format!("{latency}, {phase}"))
            .with_widths(Width::BOTH)
            .with_data(&["Subject and run", "Samples"], rows),
    )
}
