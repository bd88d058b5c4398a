//! Rate, latency, memory and disk over a hold or a long phase.

use queuebench_model::{Metric, Quantity, Unit};
use queuebench_outputs::{
    axis::{Tick, latency_tick, rate_tick, trimmed},
    chart::{Chart, Limit, Line, Timeline},
};

use super::{Sections, outages};
use crate::{
    conclusion::{Subject, Trends},
    text::{Scale, bounds, capitalized, distinct, significant},
    views::{
        chart::{Section, section},
        limits,
    },
    words::answer::{drift::quantity_title, drifts},
};

impl Sections<'_> {
    /// The charts of each phase begin with the figure that its load tests, and with those that drifted.
    pub(super) fn drift(&self) -> Option<Section> {
        let (all, mut charts) = (self.run.trends(), Vec::new());
        for (index, trends) in all.iter().enumerate() {
            let is_saturated = self.run.throughput_phase().as_ref() == Some(&trends.subjects[0].1.phase);
            let tested = if is_saturated { Quantity::Rate } else { Quantity::Latency };
            let drifts = || trends.subjects.iter().flat_map(|(_, trend)| trend.drifts());
            let mut quantities = Quantity::ALL;
            quantities.sort_by_key(|it| {
                (*it != tested, !drifts().any(|drift| drift.quantity == *it), *it != Quantity::Memory)
            });
            charts.extend(quantities.into_iter().filter_map(|it| self.trend(index, trends, it)));
        }
        let text = "One long trial of each system. Drift is a change under a constant load that noise does not explain; it is judged from 30 s on. Size on disk is shown only for a database: the log of a broker grows with every message.";
        let findings = drifts(self.run);
        Some(Section { findings, ..section("drift", "Under a lasting load", text, "pair", charts)? })
    }

    fn trend(&self, index: usize, trends: &Trends<&Subject>, quantity: Quantity) -> Option<Chart> {
        let steps = trends.subjects.iter().flat_map(|(_, trend)| &trend.steps);
        let scale = Scale::for_values(quantity.unit(), steps.filter_map(|step| quantity.in_step(step)));
        // Plot bytes in the displayed unit, so that the ticks are round numbers.
        let (tick, factor, unit): (Tick, _, _) = match quantity {
            Quantity::Rate => (rate_tick, 1.0, String::new()),
            Quantity::Latency => (latency_tick, 1.0, String::new()),
            Quantity::DiskWrites => (trimmed, scale.factor, format!(" ({}/s)", scale.word)),
            Quantity::Memory | Quantity::Stored => (trimmed, scale.factor, format!(" ({})", scale.word)),
        };
        let lines = trends.subjects.iter().map(|(subject, trend)| {
            let points = trend.steps.iter().map(|step| Some((step.at_s, quantity.in_step(step)? / factor)));
            (subject.name.clone(), Line::through(points, self.ink(subject), 2.0, 1.0))
        });
        let end_s = bounds(trends.subjects.iter().map(|(_, trend)| trend.length_s)).1;
        let first = &trends.subjects[0].1;
        let limits = match quantity {
            Quantity::Rate => {
                limits::lines(self.run, Some(&first.phase), super::rate_metric(first.end_to_end))
            }
            Quantity::Latency => {
                limits::lines(self.run, Some(&first.phase), super::p95_metric(first.end_to_end))
            }
            Quantity::Memory => limits::lines(self.run, Some(&first.phase), Metric::RssPeak),
            Quantity::DiskWrites | Quantity::Stored => Vec::new(),
        };
        let mut timeline = Timeline::new(lines.collect(), Limit::in_unit(&limits, factor), end_s, tick);
        timeline.bands =
            outages::bands(trends.subjects.iter().map(|(subject, trend)| (&*subject.name, &*trend.outages)));
        let mut title =
            format!("{}{unit} {}", capitalized(quantity_title(quantity, first.end_to_end)), trends.place());
        let rates: Vec<_> = trends.subjects.iter().map(|(subject, _)| trends.at_rate(subject)).collect();
        let load = match distinct(&rates)[..] {
            [""] => self.run.load_of(&first.phase),
            [rate] => rate.trim_start().to_owned(),
            _ => "each at its own rate".to_owned(),
        };
        if quantity.is_speed() && !load.ends_with(&first.phase) {
            title += &format!(", {load}{}", self.with_work());
        }
        let is_bytes = quantity.unit() == Unit::Bytes;
        if is_bytes {
            timeline.scale_to(timeline.peak());
        }
        let written =
            |value| if is_bytes { significant(value, 3) } else { Scale::alone(quantity.unit(), value) };
        timeline.chart(&format!("chart-drift-{index}-{}", quantity as u8), &title, &written)
    }
}
