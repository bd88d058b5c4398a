//! The table below the charts of a sweep: a row for each point and subject.

use minijinja::{Value, context, value::Serde};
use queuebench_model::Metric;

use crate::{
    conclusion::{
        Subject,
        sweep::{Measure, Point, Sweep},
    },
    text::{Scale, capitalized},
    views::palette::Palette,
    words::summary_table::delivery,
};

pub(super) fn table(sweep: &Sweep, palette: &Palette) -> Value {
    let measures = sweep.tabled();
    let leading = sweep.leading();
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
    let scales = Vec::from_iter(measures.iter().map(scale));
    let column = |(measure, scale): (&Measure, &Scale)| {
        context! {
            title => match measure.metric {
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
        let cell =
            |(measure, scale): (&Measure, &Scale)| Some(scale.figure(&point.figure(&subject.name, measure)?));
        context! {
            subject => context! { name => &subject.name, place => Serde(palette.place(&subject.name)) },
            cells => Serde(Vec::from_iter(measures.iter().zip(&scales).map(cell))),
            survives => subject.kind.has_promise.then(|| subject.promise.brief()),
            verdict => Serde(delivery(&point.run, subject)),
        }
    };
    let group = |point: &Point| {
        let rows = point.run.subjects.iter().map(|subject| row(point, subject));
        context! { label => point.values.join(", "), rows => rows.collect::<Value>() }
    };
    context! {
        keys => Vec::from_iter(sweep.axes.iter().map(|axis| axis.key.as_str())).join(", "),
        columns => measures.iter().zip(&scales).map(column).collect::<Value>(),
        has_promises => sweep.each().any(|run| run.kind.has_promise),
        verdict => sweep.each().next().map(|run| capitalized(run.kind.terms.verdict_heading)),
        groups => sweep.points.iter().map(group).collect::<Value>(),
    }
}
