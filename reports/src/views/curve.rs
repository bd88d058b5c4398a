//! The chart of p95 against throughput, and the rows of `curve.csv`.

use queuebench_model::{Metric, Unit};
use queuebench_outputs::{
    chart::{Chart, Limit, LoadCurve, LoadLine, LoadPoint, Plot, Width},
    export::csv::CurveRow,
};

use super::palette::Palette;
use crate::{
    conclusion::{CurvePoint, Curves, SubjectCurve},
    run::Counted,
    text::{Scale, millis, or_dash, rate, span},
    views::chart::estimate,
    words::curve::limit_label,
};

pub(super) const TITLE: &str = "p95 against throughput";

/// What the axis of latency measures, for a caption. `own_end` says where the latency of a service ends.
pub(super) fn explanation(counted: Counted, own_end: Option<&str>, has_work: bool) -> String {
    let end = own_end.unwrap_or(match counted {
        Counted::Messages if has_work => "it was done",
        Counted::Messages => "a consumer had it",
        Counted::Operations => "its response",
    });
    format!("From when {} was due until {end}. Lower is better. A band spans the trials.", counted.a())
}

/// The latency that a curve has.
pub(super) fn metric(counted: Counted) -> Metric {
    match counted {
        Counted::Messages => Metric::EndToEndP95,
        Counted::Operations => Metric::ResponseP95,
    }
}

pub(super) fn chart(id: &str, title: &str, curves: &Curves, limits: Vec<Limit>, palette: &Palette) -> Chart {
    let line = |subject: &SubjectCurve| LoadLine {
        name: subject.name.clone(),
        ink: palette.ink(&subject.name),
        points: subject.curve.points.iter().filter_map(|point| mark(&subject.name, point)).collect(),
    };
    let plot = LoadCurve {
        lines: curves.subjects.iter().map(line).collect(),
        own_delay_us: curves.own_delay_us(),
        limits,
        rate_title: format!("{} offered per second", curves.counted.many()),
        legend: ["kept up", "fell behind"],
    };
    let head = [
        "System",
        "Offered/s",
        "Delivered/s",
        "p50 ms",
        "p95 ms",
        "p95, range",
        "p99 ms",
        "Kept up",
        "Remark",
    ];
    let rows = curves
        .subjects
        .iter()
        .flat_map(|subject| subject.curve.points.iter().map(|point| row(&subject.name, point)));
    let description = "One line per system through the rates that it got. A ring marks where it fell behind.";
    Chart::new(id, title, description, Plot::LoadCurve(plot)).with_widths(Width::BOTH).with_data(&head, rows)
}

fn mark(name: &str, point: &CurvePoint) -> Option<LoadPoint> {
    // A ring would blame the subject.
    let p95 = point.p95_us().filter(|_| !point.is_beyond_harness())?;
    let scale = Scale::for_values(Unit::Microseconds, [p95.median]);
    let range = scale.figure(&p95).interval.map(|range| format!(" ({range})")).unwrap_or_default();
    let mut hint = vec![
        format!("{name} at {}/s", rate(point.offered_per_s)),
        format!("p95 {}{range}", scale.labelled(&p95)),
        format!("delivered {}/s", rate(point.median(|step| step.delivered_per_s))),
        format!("kept up in {} of {} trials", point.kept_trials(), point.judged().len()),
    ];
    hint.extend(remark(point));
    Some(LoadPoint {
        rate_per_s: point.offered_per_s,
        latency_us: estimate(p95),
        is_kept: point.kept_up(),
        is_limited: point.limited_by().is_some(),
        hint,
    })
}

fn remark(point: &CurvePoint) -> Option<String> {
    let disturbed = point.is_disturbed().then_some("disturbed");
    let length = point.check.map(|check| format!("trial of {}", span(check.length_s)));
    let others = point.limited_by().map(limit_label).into_iter().chain(disturbed);
    let remarks: Vec<&str> = length.as_deref().into_iter().chain(others).collect();
    (!remarks.is_empty()).then(|| remarks.join(", "))
}

fn row(name: &str, point: &CurvePoint) -> Vec<String> {
    let range = point.p95_us().and_then(|p95| p95.ci95).map(|range| range.map(millis).join("–"));
    vec![
        name.to_owned(),
        rate(point.offered_per_s),
        rate(point.median(|step| step.delivered_per_s)),
        percentile_ms(point.median(|step| step.p50_us)),
        percentile_ms(point.median(|step| step.p95_us)),
        or_dash(range),
        percentile_ms(point.median(|step| step.p99_us)),
        format!("{} of {}", point.kept_trials(), point.judged().len()),
        remark(point).unwrap_or_default(),
    ]
}

fn percentile_ms(us: f64) -> String {
    if us.is_finite() { millis(us) } else { "failed".to_owned() }
}

pub(crate) fn csv_rows(curves: &Curves) -> impl Iterator<Item = CurveRow<'_>> {
    curves.subjects.iter().flat_map(|subject| {
        subject.curve.points.iter().map(|point| CurveRow {
            subject: &subject.name,
            offered_per_s: point.offered_per_s,
            delivered_per_s: point.median(|step| step.delivered_per_s),
            latencies_us: [
                point.median(|step| step.p50_us),
                point.median(|step| step.p95_us),
                point.median(|step| step.p99_us),
            ],
            kept_up: point.kept_up(),
        })
    })
}
