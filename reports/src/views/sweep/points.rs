//! The table below the charts of a sweep: a row for each point and subject.

use minijinja::{Value, context, value::Serde};
use queuebench_model::Metric;

use crate::{
    conclusion::{
        Mark, Origin, Subject,
        sweep::{Measure, Point, Sweep},
    },
    text::{Scale, capitalized},
    views::{
        palette::Palette,
        tables::{flag, target},
    },
    words::{marks::other_miss, summary_table::delivery},
};

/// The id of a point's fold.
pub(super) fn id(point: &Point) -> String {
    format!("point-{}", point.index + 1)
}

/// The table's measures, each with its unit.
pub(super) fn columns(sweep: &Sweep) -> Vec<(Measure, Scale)> {
    let measures = sweep.tabled();
    let scale = |measure: &Measure| {
        // The percentiles of a latency share a unit.
        let is_latency = |it: &Measure| it.metric.is_end_to_end() || it.metric.is_response_time();
        let alike =
            measures.iter().filter(|other| *other == measure || is_latency(other) && is_latency(measure));
        Scale::for_values(
            measure.metric.unit(),
            alike.flat_map(|other| sweep.figures(other)).map(|figure| figure.median),
        )
    };
    measures.iter().map(|measure| (measure.clone(), scale(measure))).collect()
}

pub(super) fn table(sweep: &Sweep, columns: &[(Measure, Scale)], palette: &Palette) -> Value {
    let leading = sweep.leading();
    let column = |(measure, scale): &(Measure, Scale)| {
        context! {
            title => match measure.metric {
                Metric::EndToEndP95 if sweep.has_workloads() => format!("p95 in {}", measure.phase),
                Metric::EndToEndP99 if sweep.has_workloads() => format!("p99 in {}", measure.phase),
                _ if sweep.has_workloads() => capitalized(&sweep.title(measure)),
                // They stand on both sides of the p95, whose heading says the rest.
                Metric::EndToEndP50 | Metric::ResponseP50 => "p50".to_owned(),
                Metric::EndToEndP99 | Metric::ResponseP99 => "p99".to_owned(),
                _ => capitalized(&sweep.title(measure)),
            },
            unit => scale.word.replace("/s", "per s"),
            leads => leading.contains(measure),
        }
    };
    let row = |point: &Point, subject: &Subject| {
        context! {
            subject => context! { name => &subject.name, place => Serde(palette.place(&subject.name)) },
            cells => columns.iter().map(|column| cell(point, subject, column)).collect::<Value>(),
            survives => subject.kind.has_promise.then(|| subject.promise.brief()),
            verdict => Serde(delivery(&point.run, subject)),
        }
    };
    let group = |point: &Point| {
        let rows = point.run.subjects.iter().map(|subject| row(point, subject));
        context! { id => id(point), label => point.values.join(", "), rows => rows.collect::<Value>() }
    };
    context! {
        keys => Vec::from_iter(sweep.axes.iter().map(|axis| axis.key.as_str())).join(", "),
        columns => columns.iter().map(column).collect::<Value>(),
        has_promises => sweep.each().any(|run| run.kind.has_promise),
        verdict => sweep.each().next().map(|run| capitalized(run.kind.terms.verdict_heading)),
        groups => sweep.points.iter().map(group).collect::<Value>(),
    }
}

fn cell(point: &Point, subject: &Subject, (measure, scale): &(Measure, Scale)) -> Value {
    let (run, phase, metric) = (&point.run, &measure.phase, measure.metric);
    context! {
        figure => Serde(point.figure(&subject.name, measure).map(|figure| scale.figure(&figure))),
        has_failed => subject.has_failed(phase, metric),
        href => format!("{}-{}", id(point), target(run, subject, &Origin::Phase(phase.clone()))),
        is_missed => run.mark(subject, phase, metric) == Mark::Missed,
        other_miss => other_miss(run, subject, phase, metric),
        flag => if metric.is_cost() { None } else { flag(run, subject, phase, metric) },
    }
}
