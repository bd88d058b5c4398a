//! The page of several runs side by side, each later run compared with the first.

use queuebench_model::{Interval, Metric};
use queuebench_outputs::chart::{Chart, Curve, Dot, Dots, Ink, LoadCurve, Plot, Width};
use serde::Serialize;

use super::{
    page::when,
    sections::{percentile_points, rarest},
    tables,
};
use crate::{
    conclusion::{Concluded, MainChange, RunComparison},
    histograms::{Histograms, Kind},
    record::ComparisonVerdict,
    run::Counted,
    text::{Figure, Scale, and, count, distinct, ratio},
    views::{
        chart::{Section, estimate, section, tick_of},
        curve,
        palette::Palette,
    },
    words::{
        answer::{joined, sentences, short_noun},
        summary_table::State,
    },
};
use differences::{differences, unmatched};

mod differences;

/// Labels of the runs, in page order; more than four are hard to tell apart in a chart.
const LETTERS: [&str; 4] = ["A", "B", "C", "D"];
/// Opacity of the first run's curves; that of the last is 1.
const PALEST: f64 = 0.45;

const DIRECTIONS: [(ComparisonVerdict, &str); 2] =
    [(ComparisonVerdict::Worse, "worse"), (ComparisonVerdict::Better, "better")];

/// The most runs that a page holds.
pub const RUNS_MAX: usize = LETTERS.len();

/// The page.
#[derive(Debug, Serialize)]
pub(crate) struct Page {
    title: String,
    headline: String,
    /// The curves of all runs in one chart.
    curves: Option<Section>,
    /// p95 and throughput: one for each later run.
    main_tables: Vec<PhaseTable>,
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
    metric: String,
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
            for (later, (letter, found)) in runs.iter().skip(1).zip(&compared) {
                let of_phase = found.iter().filter(|c| c.phase == *phase);
                let rows: Vec<Row> = of_phase.map(|c| row([runs[0].run, later.run], c, &palette)).collect();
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
        let mut headlines = Vec::from_iter(runs.iter().filter_map(what_went_wrong));
        let mut main_tables = Vec::new();
        for (later, (letter, found)) in runs.iter().skip(1).zip(&compared) {
            let changes = runs[0].run.main_changes(later.run);
            let counted = later.run.counted;
            let pair = [runs[0].run, later.run];
            headlines.push(headline(letter, pair, &changes, found));
            let named = |change: &MainChange| Row {
                metric: figure_name(change, counted),
                ..row(pair, &change.comparison, &palette)
            };
            if !changes.is_empty() {
                let phase = format!("p95 and throughput, {letter} against A");
                main_tables.push(PhaseTable { phase, letter, rows: changes.iter().map(named).collect() });
            }
        }
        Self {
            title: format!("{} · queuebench", and(&ids)),
            headline: headlines.join(" "),
            curves: curves(&runs, &palette),
            main_tables,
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

/// A run that lost messages has not won by being faster.
fn what_went_wrong(one: &LabelledRun<'_>) -> Option<String> {
    let lines = sentences(one.run).first;
    (!lines.is_empty()).then(|| format!("{}: {}", one.letter, joined(&lines)))
}

/// Like `p95 at 500/s`.
fn figure_name(change: &MainChange, counted: Counted) -> String {
    format!("{} {}", short_noun(change.comparison.metric, counted), change.load.replace(" messages/s", "/s"))
}

/// What became of p95 and throughput in a later run. The other figures get words only if those two did not change.
fn headline(letter: &str, pair: [&Concluded; 2], changes: &[MainChange], all: &[RunComparison]) -> String {
    let counted = pair[1].counted;
    let mut sentences = Vec::new();
    for (verdict, word) in DIRECTIONS {
        let name = |change: &MainChange| {
            let RunComparison { subject, ratio, .. } = &change.comparison;
            let amount =
                backlog(pair, &change.comparison).map_or_else(|| ratio::against(*ratio), str::to_owned);
            format!("the {} of {subject} ({amount})", figure_name(change, counted))
        };
        let names: Vec<String> =
            changes.iter().filter(|change| change.comparison.verdict == verdict).map(name).collect();
        sentences.extend(changed_in(letter, word, &names));
    }
    if !sentences.is_empty() {
        return sentences.join(" ");
    }
    if let Some(change) = changes.iter().find(|change| is_bound(&change.comparison)) {
        return format!(
            "The {} of {} is not compared: in one run, a part of the load failed or the harness was the limit.",
            figure_name(change, counted),
            change.comparison.subject
        );
    }
    let is_judged = changes.iter().any(|change| change.comparison.verdict == ComparisonVerdict::Same);
    let has_other_changes =
        all.iter().any(|other| DIRECTIONS.iter().any(|(verdict, _)| other.verdict == *verdict));
    match (is_judged, has_other_changes) {
        (true, true) => format!(
            "From A to {letter}, neither p95 nor throughput clearly changed. {}",
            other_changes(letter, all)
        ),
        (true, false) => format!("No difference between A and {letter} could be shown."),
        (false, _) => other_changes(letter, all),
    }
}

/// Whether the trials are enough, but a figure is only a bound.
fn is_bound(comparison: &RunComparison) -> bool {
    comparison.verdict == ComparisonVerdict::NotEnoughData && comparison.ci95.is_some()
}

/// Like `B is worse in a, b and c, and in 2 more below.` `None` without names.
fn changed_in(letter: &str, word: &str, names: &[String]) -> Option<String> {
    let found = distinct(names);
    let (shown, rest) = found.split_at(found.len().min(3));
    let more = match rest.len() {
        0 => String::new(),
        more => format!(", and in {more} more below"),
    };
    (!found.is_empty()).then(|| format!("{letter} is {word} in {}{more}.", and(shown)))
}

/// What changed among all figures, in one sentence per direction.
fn other_changes(letter: &str, compared: &[RunComparison]) -> String {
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
    let sentences: Vec<String> =
        DIRECTIONS.into_iter().filter_map(|(verdict, word)| changed_in(letter, word, &of(verdict))).collect();
    if sentences.is_empty() {
        format!("No difference between A and {letter} could be shown.")
    } else {
        sentences.join(" ")
    }
}

/// The words that stand in place of a ratio, if the subject fell behind in either run.
fn backlog(pair: [&Concluded; 2], comparison: &RunComparison) -> Option<&'static str> {
    let RunComparison { subject, phase, metric, .. } = comparison;
    let is_behind =
        |run: &Concluded| run.subject(subject).is_some_and(|found| found.row(phase).grows_with_load(*metric));
    match pair.map(is_behind) {
        [false, false] => None,
        [true, false] => Some("no longer falls behind"),
        [false, true] => Some("now falls behind"),
        [true, true] => Some("falls behind in both"),
    }
}

fn row(pair: [&Concluded; 2], comparison: &RunComparison, palette: &Palette) -> Row {
    let backlog = backlog(pair, comparison);
    let medians = [comparison.first.median, comparison.second.median];
    let scale = Scale::of(comparison.metric.unit(), medians);
    Row {
        subject: comparison.subject.clone(),
        place: palette.place(&comparison.subject),
        metric: match comparison.metric {
            Metric::Throughput => short_noun(Metric::Throughput, pair[1].counted).to_owned(),
            metric => metric.title().to_owned(),
        },
        unit: scale.word,
        first: scale.figure(&comparison.first),
        second: scale.figure(&comparison.second),
        ratio: backlog.map_or_else(|| ratio::against(comparison.ratio), str::to_owned),
        interval: comparison.ci95.filter(|_| backlog.is_none()).map(ratio::between),
        state: tables::comparison_state(comparison.verdict, comparison.ci95),
    }
}

/// `None` if no run has a curve.
fn curves(runs: &[LabelledRun<'_>], palette: &Palette) -> Option<Section> {
    let mut joined: Option<Chart> = None;
    for LabelledRun { letter, run, .. } in runs.iter().rev() {
        let Some(curves) = run.curves() else { continue };
        let mut chart = curve::chart("chart-curve", curve::TITLE, curves, palette).with_caption("");
        let Plot::LoadCurve(LoadCurve { lines, .. }) = &mut chart.plot else { continue };
        for line in lines.iter_mut() {
            if joined.is_some() {
                line.ink = Ink::Earlier(palette.place(&line.name));
            }
            line.name = format!("{} {letter}", line.name);
            for heading in line.points.iter_mut().filter_map(|point| point.hint.first_mut()) {
                *heading = format!("{letter}: {heading}");
            }
        }
        for row in &mut chart.table.rows {
            row[0] = format!("{} {letter}", row[0]);
        }
        if let Some(Chart { plot: Plot::LoadCurve(later), table, .. }) = &mut joined {
            later.lines.splice(0..0, lines.drain(..));
            table.rows.splice(0..0, chart.table.rows);
        } else {
            joined = Some(chart);
        }
    }
    let text = "Earlier runs are pale. Further right and lower is better.";
    section("curve", curve::TITLE, text, "one", Vec::from_iter(joined))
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
