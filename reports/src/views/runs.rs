//! The page of several runs side by side, each system compared with the first run that has it.

use indexmap::IndexSet;
use queuebench_model::{Interval, Metric};
use queuebench_outputs::chart::{Chart, Curve, Dot, Dots, Ink, LoadCurve, Plot, Width};
use queuebench_outputs::summary::Summary;
use serde::Serialize;

use super::{
    change_table::{ColouredTable, OnPage, coloured, compared_metrics},
    page::{Notes, notes},
    sections::{percentile_points, rarest},
    tables,
};
use crate::{
    conclusion::{Concluded, DrawnLimit, RunComparison},
    histograms::{Histograms, Kind},
    text::{Figure, Scale, count, distinct, ratio},
    views::{
        chart::{Section, estimate, section, tick_of},
        curve,
        palette::Palette,
    },
    words::{
        answer::short_noun,
        marks::limit_label,
        run_comparison::{Comparison, LETTERS},
        summary_table::State,
    },
};
use differences::differences;

mod differences;

/// Opacity of the first run's curves; that of the last is 1.
const PALEST: f64 = 0.45;

/// The most runs that a page holds.
pub const RUNS_MAX: usize = LETTERS.len();

/// The page.
#[derive(Debug, Serialize)]
pub(crate) struct Page {
    title: String,
    summary: Summary,
    notes: Vec<Notes>,
    /// The curves of all runs in one chart.
    curves: Option<Section>,
    /// The table of the answer: one for each pair of runs.
    change_tables: Vec<ColouredTable>,
    differences: Vec<Vec<String>>,
    tables: Vec<PhaseTable>,
    sections: Vec<Section>,
    /// Those of each run.
    trials: Vec<Vec<tables::Trials>>,
    records: Vec<String>,
}

/// A later run against an earlier one in one phase.
#[derive(Debug, Serialize)]
struct PhaseTable {
    phase: String,
    letters: [&'static str; 2],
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

/// An earlier and a later run, and the figures of the systems that the earlier one is the first to have.
type Compared<'r> = ([LabelledRun<'r>; 2], Vec<RunComparison>);

fn compared<'r>(runs: &[LabelledRun<'r>]) -> Vec<Compared<'r>> {
    let mut all = Vec::new();
    for (index, later) in runs.iter().enumerate() {
        for (earlier_index, earlier) in runs[..index].iter().enumerate() {
            let mut found = earlier.run.compared_with(later.run);
            found.retain(|one| {
                runs[..earlier_index].iter().all(|other| other.run.subject(&one.subject).is_none())
            });
            all.push(([*earlier, *later], found));
        }
    }
    all
}

impl Page {
    /// `records` are those of the runs, each ready for a script element.
    pub(crate) fn from_runs(runs: &[(Concluded, &Histograms)], records: Vec<String>) -> Self {
        let letters = LETTERS.into_iter().zip(runs);
        let runs: Vec<LabelledRun<'_>> =
            letters.map(|(letter, (run, histograms))| LabelledRun { letter, run, histograms }).collect();
        let palette = Palette::for_runs(runs.iter().map(|one| one.run));
        let compared = compared(&runs);
        let phases = distinct(compared.iter().flat_map(|(_, found)| found).map(|c| &c.phase));
        let mut tables = Vec::new();
        for phase in &phases {
            for (pair, found) in &compared {
                let of_phase = found.iter().filter(|c| c.phase == *phase);
                let rows: Vec<Row> = of_phase.map(|c| row(pair.map(|one| one.run), c, &palette)).collect();
                if !rows.is_empty() {
                    let letters = pair.map(|one| one.letter);
                    let mut phase = format!("{phase}: {}", pair[0].run.load_of(phase));
                    if runs.len() > 2 {
                        phase.push_str(&format!(", {} against {}", letters[1], letters[0]));
                    }
                    tables.push(PhaseTable { phase, letters, rows });
                }
            }
        }
        let Comparison { summary, tables: change_tables } =
            Comparison::of_runs(&Vec::from_iter(runs.iter().map(|one| one.run)));
        let metrics = compared_metrics(&change_tables);
        let on_page = Vec::from_iter(runs.iter().map(|one| OnPage {
            letter: one.letter,
            run: one.run,
            prefix: format!("{}-", one.letter),
        }));
        Self {
            trials: runs.iter().map(|one| tables::trials(one.run, &palette, &metrics)).collect(),
            title: format!("{} · queuebench", summary.title),
            notes: notes(&summary.notes),
            summary,
            change_tables: coloured(change_tables, &on_page, &palette),
            curves: curves(&runs, &palette),
            differences: differences(&runs),
            tables,
            sections: sections(&runs, &compared, &phases, &palette),
            records,
        }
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
    let scale = Scale::for_values(comparison.metric.unit(), medians);
    Row {
        subject: comparison.subject.clone(),
        place: palette.place(&comparison.subject),
        metric: match comparison.metric {
            metric @ (Metric::Throughput | Metric::Received) => short_noun(metric, pair[1].counted),
            metric => metric.title().into_owned(),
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
        let limit_us = run.drawn_limit(None, curve::metric(run.counted)).map(|limit| limit.value);
        let mut chart = curve::chart("chart-curve", curve::TITLE, curves, limit_us, palette).with_caption("");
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
    compared: &[Compared<'_>],
    phases: &[&str],
    palette: &Palette,
) -> Vec<Section> {
    let by_phase = |id, metric| {
        let of_phase = |(index, phase): (usize, &&str)| {
            let mut all = compared.iter().flat_map(|(_, found)| found);
            let is_compared = all.any(|one| one.phase == *phase && one.metric == metric);
            dots_of(&format!("chart-{id}-{index}"), phase, metric, runs, palette).filter(|_| is_compared)
        };
        phases.iter().enumerate().filter_map(of_phase).collect()
    };
    let mut limited =
        Vec::from_iter(IndexSet::<_>::from_iter(runs.iter().flat_map(|one| one.run.limited_metrics())));
    limited.retain(|(metric, _)| {
        metric.is_latency() && ![Metric::EndToEndP95, Metric::ResponseP95].contains(metric)
    });
    let charts = limited.iter().enumerate().filter_map(|(index, (metric, phase))| {
        let chart = dots_of(&format!("chart-limited-{index}"), phase, *metric, runs, palette)?;
        Some(chart.with_caption(&format!("{}, {phase}", metric.title())))
    });
    let text = "Each system in every run, against the latest limit. Lower is better.";
    let limited = section("limited", "Latencies with a limit", text, "three", charts.collect());
    let text = "Each system in every run, with intervals over trials. Lower is better.";
    let end_to_end =
        section("end-to-end", "End to end, p95", text, "three", by_phase("end-to-end", Metric::EndToEndP95));
    let response =
        section("response", "Response time, p95", text, "three", by_phase("response", Metric::ResponseP95));
    let text = "Acknowledged per second. Higher is better.";
    let throughput =
        section("throughput", "Throughput", text, "three", by_phase("throughput", Metric::Throughput));
    let text = "What the service finished per second. Higher is better.";
    let finished = section("finished", "Throughput", text, "three", by_phase("finished", Metric::Received));
    let charts =
        phases.iter().enumerate().filter_map(|(index, phase)| percentiles_of(index, phase, runs, palette));
    let text = "All trials of a run together; later runs have stronger colours. Lower is better.";
    let percentiles = section("percentiles", "By percentile", text, "one", charts.collect());
    [limited, end_to_end, response, throughput, finished, percentiles].into_iter().flatten().collect()
}

/// That of the latest run that has one.
fn latest_limit(runs: &[LabelledRun<'_>], phase: &str, metric: Metric) -> Option<DrawnLimit> {
    runs.iter().rev().find_map(|one| one.run.drawn_limit(Some(phase), metric))
}

/// `None` if no run has the figure.
fn dots_of(
    id: &str,
    phase: &str,
    metric: Metric,
    runs: &[LabelledRun<'_>],
    palette: &Palette,
) -> Option<Chart> {
    let mut figures = Vec::new();
    for subject in distinct(runs.iter().flat_map(|one| &one.run.subjects).map(|subject| &subject.name)) {
        let in_run = |one: &LabelledRun<'_>| {
            Some((subject, one.letter, one.run.subject(subject)?.figure(phase, metric)?))
        };
        figures.extend(runs.iter().filter_map(in_run));
    }
    if figures.is_empty() {
        return None;
    }
    let scale = Scale::for_values(metric.unit(), figures.iter().map(|(.., interval)| interval.median));
    let row = |(subject, letter, interval): (&str, &str, Interval)| Dot {
        name: format!("{subject} {letter}"),
        ink: palette.ink(subject),
        text: scale.labelled(&interval),
        interval: Some(estimate(interval)),
    };
    let rows = Vec::from_iter(figures.into_iter().map(row));
    let title = format!("{}, {phase}, run by run", metric.title());
    let description = "A dot for each system and run, with its interval.";
    let cells: Vec<_> = rows.iter().map(|row| vec![row.name.clone(), row.text.clone()]).collect();
    let mut dots = Dots::new(rows, tick_of(metric.unit()));
    if let Some(limit) = latest_limit(runs, phase, metric) {
        dots.draw_limit(limit.value, limit_label(&limit, metric));
    }
    let chart = Chart::new(id, &title, description, Plot::Dots(dots));
    Some(chart.with_caption(phase).with_data(&["System and run", "Median"], cells))
}

fn percentiles_of(index: usize, phase: &str, runs: &[LabelledRun<'_>], palette: &Palette) -> Option<Chart> {
    let mut curves = Vec::new();
    let mut rows = Vec::new();
    let mut highest = 0.0_f64;
    let step = (1.0 - PALEST) / (runs.len() - 1).max(1) as f64;
    let mut opacity = PALEST;
    let is_end_to_end =
        |run: &Concluded| run.kind.is_behind_broker || run.latency_metric(phase) == Metric::EndToEndP95;
    let (kind, metric, latency) = match runs.iter().all(|one| is_end_to_end(one.run)) {
        true => (Kind::EndToEnd, Metric::EndToEndP95, "End-to-end latency"),
        false => (Kind::Response, Metric::ResponseP95, "Response time"),
    };
    for LabelledRun { letter, run, histograms } in runs {
        for subject in &run.subjects {
            let Some(merged) = histograms.merged(&subject.name, phase, kind) else { continue };
            let rarest = rarest(merged.len());
            highest = highest.max(rarest);
            let failed = subject.failed_count(phase, metric, |_| true);
            let served_share = merged.len() as f64 / (merged.len() + failed).max(1) as f64;
            let points = percentile_points(&merged, served_share, rarest);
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
    let description = "A curve for each system and run.";
    let mut limited = runs.iter().rev().flat_map(|one| one.run.limited_metrics());
    let limit = limited.find_map(|(limited, _)| {
        let is_shown = limited.quantile().is_some() && limited.is_end_to_end() == metric.is_end_to_end();
        let limit = latest_limit(runs, phase, limited).filter(|_| is_shown)?;
        Some((limit.value, format!("{}: {}", limited.title(), limit_label(&limit, limited))))
    });
    let chart = Chart::new(&id, &title, description, Plot::Percentiles { curves, highest }).with_limit(limit);
    Some(
        chart
            .with_caption(&format!("{latency}, {phase}"))
            .with_widths(Width::BOTH)
            .with_data(&["System and run", "Samples"], rows),
    )
}
