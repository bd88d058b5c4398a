//! The charts of several runs side by side.

use indexmap::IndexSet;
use queuebench_model::Metric;
use queuebench_outputs::chart::{Chart, Curve, Dot, Dots, Ink, Limit, LoadCurve, Plot, Width};

use super::{LabelledRun, Pair};
use crate::{
    conclusion::Concluded,
    histograms::Kind,
    text::{Scale, count, distinct},
    views::{
        chart::{Section, estimate, section, tick_of},
        curve, limits,
        palette::Palette,
        sections::{percentile_points, rarest},
    },
    words::marks::marked_median,
};

/// Opacity of the first run's curves; that of the last is 1.
const PALEST: f64 = 0.45;
/// A chart has room for the labels of so many limits.
const LIMITS_MAX: usize = 8;

/// `None` if no run has a curve.
pub(super) fn curves(runs: &[LabelledRun<'_>], palette: &Palette) -> Option<Section> {
    let mut joined: Option<Chart> = None;
    for LabelledRun { letter, run, .. } in runs.iter().rev() {
        let Some(curves) = run.curves() else { continue };
        let limits = limits_of_all(runs, |run| limits::lines(run, None, curve::metric(run.counted)));
        let mut chart = curve::chart("chart-curve", curve::TITLE, curves, limits, palette).with_caption("");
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

pub(super) fn sections(
    runs: &[LabelledRun<'_>],
    pairs: &[Pair<'_>],
    phases: &[&str],
    palette: &Palette,
) -> Vec<Section> {
    let by_phase = |id, metric| {
        let mut charts = Vec::new();
        for (index, phase) in phases.iter().enumerate() {
            let mut figures = pairs.iter().flat_map(Pair::figures);
            if figures.any(|figure| figure.phase == *phase && figure.metric == metric) {
                charts.extend(dots_of(&format!("chart-{id}-{index}"), phase, metric, runs, palette));
            }
        }
        charts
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
    let text = "Each system in every run, against the limits. Lower is better.";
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

/// The limits of the runs, the latest first. A label names the runs that have it, unless all do.
fn limits_of_all(runs: &[LabelledRun<'_>], limits_of: impl Fn(&Concluded) -> Vec<Limit>) -> Vec<Limit> {
    let mut all: Vec<(Limit, Vec<&str>)> = Vec::new();
    for one in runs.iter().rev() {
        for limit in limits_of(one.run) {
            match all.iter_mut().find(|(known, _)| *known == limit) {
                Some((_, letters)) => letters.insert(0, one.letter),
                None => all.push((limit, vec![one.letter])),
            }
        }
    }
    all.truncate(LIMITS_MAX);
    for (limit, letters) in &mut all {
        if letters.len() < runs.len() {
            limit.label += &format!(" ({})", letters.join(", "));
        }
    }
    all.into_iter().map(|(limit, _)| limit).collect()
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
    for name in distinct(runs.iter().flat_map(|one| &one.run.subjects).map(|subject| &subject.name)) {
        for one in runs {
            let Some(subject) = one.run.subject(name) else { continue };
            figures.extend(subject.figure(phase, metric).map(|interval| (one, subject, interval)));
        }
    }
    if figures.is_empty() {
        return None;
    }
    let scale = Scale::for_values(metric.unit(), figures.iter().map(|(.., interval)| interval.median));
    let mut rows = Vec::new();
    let mut cells = Vec::new();
    for (one, subject, interval) in figures {
        let name = format!("{} {}", subject.name, one.letter);
        let text = scale.labelled(&interval);
        cells.push(vec![name.clone(), marked_median(text.clone(), one.run, subject, phase, metric)]);
        rows.push(Dot { name, ink: palette.ink(&subject.name), text, interval: Some(estimate(interval)) });
    }
    let title = format!("{}, {phase}, run by run", metric.title());
    let description = "A dot for each system and run, with its interval.";
    let limits = limits_of_all(runs, |run| limits::lines(run, Some(phase), metric));
    let dots = Dots::new(rows, limits, tick_of(metric.unit()));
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
        |run: &Concluded| run.kind.is_service || run.latency_metric(phase) == Metric::EndToEndP95;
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
    let limits = limits_of_all(runs, |run| limits::lines_of_percentiles(run, Some(phase), metric));
    let chart = Chart::new(&id, &title, description, Plot::Percentiles { curves, highest, limits });
    Some(
        chart
            .with_caption(&format!("{latency}, {phase}"))
            .with_widths(Width::BOTH)
            .with_data(&["System and run", "Samples"], rows),
    )
}
