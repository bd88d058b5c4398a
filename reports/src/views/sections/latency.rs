//! Latency in depth: by percentile, by part, by rate.

use hdrhistogram::Histogram;
use queuebench_model::{Metric, Unit};
use queuebench_outputs::{
    axis::{Axis, percent_tick},
    chart::{Chart, Curve, Limit, Part, Parts, Plot, Width},
};

use super::Sections;
use crate::{
    conclusion::Subject,
    histograms::{Kind, value_at_quantile},
    run::{Counted, Proof},
    text::{Scale, and, count, millis, or_dash},
    views::{
        chart::{Section, section},
        limits,
    },
    words::marks::marked,
};

/// Highest quantile that the percentile curve shows, given enough samples.
const RAREST: f64 = 0.999_99;
/// Steps of the percentile curve between two powers of ten.
const STEPS_PER_DECADE: i32 = 24;
/// The quantiles of a bar in "Where the time goes".
const PART_LEVELS: [f64; 3] = [0.5, 0.95, 0.99];

impl Sections<'_> {
    pub(super) fn by_percentile(&self) -> Vec<Section> {
        let phases = self.run.measured_phases();
        let first = self.run.headline_phase().or_else(|| phases.first().cloned());
        let first = first.and_then(|first| phases.iter().position(|phase| *phase == first)).unwrap_or(0);
        let mut large = Vec::new();
        let mut small = Vec::new();
        for (index, phase) in phases.iter().enumerate() {
            // With two phases draw both large; a single small chart would look out of place.
            if index == first || phases.len() == 2 {
                large.extend(self.percentiles_of(index, phase, Width::BOTH));
            } else {
                small.extend(self.percentiles_of(index, phase, &[Width::Narrow]));
            }
        }
        let large = section(
            "percentiles",
            "Latency by percentile",
            &format!(
                "All counted trials together: the share of {} on the horizontal axis took at most the time on the \
                 vertical axis. Each step to the right is ten times rarer. Lower is better. Failed ones are beyond the end of a curve.{}",
                self.run.counted.many(),
                self.note_on_range()
            ),
            "one",
            large,
        );
        let small = section("percentiles-others", "Latency by percentile, other phases", "", "three", small);
        large.into_iter().chain(small).collect()
    }

    /// What a curve is, if it is not the latency itself.
    fn note_on_range(&self) -> &'static str {
        if self.services().any(|service| service.hides_work) {
            " The broker shows only when it has handed a message out, and the curve ends there."
        } else if self.run.kind.proof == Proof::GroupOnly {
            " The broker shows a latency only within a range, and the curve has its upper end."
        } else {
            ""
        }
    }

    fn percentiles_of(&self, index: usize, phase: &str, widths: &'static [Width]) -> Option<Chart> {
        let metric = self.run.latency_metric(phase);
        let (kind, latency) = match metric {
            Metric::EndToEndP95 => (Kind::EndToEnd, "End-to-end latency"),
            _ => (Kind::Response, "Response time"),
        };
        let merged: Vec<(&Subject, Histogram<u64>)> = self
            .run
            .subjects
            .iter()
            .filter_map(|subject| Some((subject, subject.pooled(self.histograms, phase, kind)?)))
            .collect();
        let highest = rarest(merged.iter().map(|(_, histogram)| histogram.len()).max()?);
        let curves: Vec<Curve> = merged
            .iter()
            .map(|(subject, histogram)| {
                let served_share = subject.served_share(phase, metric, histogram.len());
                let points = percentile_points(histogram, served_share, highest);
                Curve::new(subject.name.clone(), self.ink(subject), points)
            })
            .collect();
        let title = format!("{latency} by percentile, {}", self.phase_caption(phase));
        let caption = format!("{latency}, {}", self.phase_caption(phase));
        let id = format!("chart-percentiles-{index}");
        let description = "One curve per system on an axis where each step to the right is ten times rarer.";
        let levels = [0.5, 0.75, 0.9, 0.95, 0.99, 0.999, 0.9999, 0.99999];
        let mut head = vec!["System".to_owned(), self.run.counted.title().to_owned()];
        head.extend(levels.iter().map(|level| format!("{} ms", percent_tick(*level))));
        head.push("max ms".to_owned());
        let rows = merged.iter().map(|(subject, histogram)| {
            let served_share = subject.served_share(phase, metric, histogram.len());
            let at = |level: f64| {
                let us = us_among_all(histogram, served_share, level);
                marked(ms_or_failed(us), self.run.percentile_misses_limit(subject, phase, metric, level, us))
            };
            let mut row = vec![subject.name.clone(), count(histogram.len())];
            row.extend(levels.iter().map(|level| {
                // Omit percentiles that there are too few samples for.
                let is_resolved = *level <= rarest(histogram.len());
                or_dash(is_resolved.then(|| at(*level)))
            }));
            row.push(at(1.0));
            row
        });
        let limits = limits::lines_of_percentiles(self.run, Some(phase), metric);
        let chart = Chart::new(&id, &title, description, Plot::Percentiles { curves, highest, limits });
        Some(chart.with_caption(&caption).with_widths(widths).with_data(&head, rows))
    }

    pub(super) fn parts(&self) -> Option<Section> {
        let phase = self.run.latency_phase()?;
        // A service responds when it has finished a message, so its broker's answer needs another name.
        let (answer, title) =
            if self.run.kind.is_behind_broker() { ("broker", "Broker") } else { ("response", "Response") };
        let mut kinds = vec![
            (answer, Kind::Response, Metric::ResponseP95),
            ("service", Kind::Service, Metric::ServiceP95),
            ("lag", Kind::ScheduleLag, Metric::ScheduleLagP99),
        ];
        let explained = if self.run.counted == Counted::Messages {
            kinds.push(("end to end", Kind::EndToEnd, Metric::EndToEndP95));
            "= from the due time to the acknowledgement; service = from sending to the acknowledgement; lag = from the due time to sending, which is queuebench's own delay; end to end = from the due time until a consumer has it."
        } else {
            "= from the due time to the response; service = from sending to the response; lag = from the due time to sending, which is queuebench's own delay."
        };
        let all: Vec<(&Subject, Vec<Part>)> = self
            .run
            .subjects
            .iter()
            .map(|subject| {
                let part = |&(name, kind, metric)| self.part(subject, &phase, name, kind, metric);
                (subject, kinds.iter().map(part).collect::<Vec<_>>())
            })
            .filter(|(_, parts)| parts.iter().any(|part| part.us.is_some()))
            .collect();
        let parts = || all.iter().flat_map(|(_, parts)| parts);
        let limits_us = Vec::from_iter(parts().flat_map(|part| Limit::values(&part.limits)));
        let on_limits = if limits_us.is_empty() { "" } else { " An upright line marks a limit." };
        let axis = Axis::decades(parts().flat_map(|part| &part.us).flat_map(|(us, _)| *us).chain(limits_us));
        let mut charts = Vec::new();
        for (index, (subject, parts)) in all.iter().enumerate() {
            let id = format!("chart-parts-{index}");
            let names: Vec<_> = kinds.iter().map(|(name, ..)| *name).collect();
            let heading = format!("{}: {}", subject.name, and(&names));
            let rows = parts.iter().zip(&kinds).map(|(part, (.., metric))| {
                let figures = [0, 1, 2].map(|at| {
                    let Some((us, _)) = &part.us else { return or_dash(None) };
                    let is_missed =
                        self.run.percentile_misses_limit(subject, &phase, *metric, PART_LEVELS[at], us[at]);
                    marked(ms_or_failed(us[at]), is_missed)
                });
                [part.name.to_owned()].into_iter().chain(figures).collect()
            });
            let plot = Parts {
                subject: subject.name.clone(),
                ink: self.ink(subject),
                parts: parts.clone(),
                axis: axis.clone(),
            };
            let description = "One bar per kind of latency from p50 to p99 with a dot at p95.";
            let chart = Chart::new(&id, &heading, description, Plot::Parts(plot)).with_caption("");
            charts.push(chart.with_data(&["Latency", "p50 ms", "p95 ms", "p99 ms"], rows));
        }
        section(
            "parts",
            "Where the time goes",
            &format!(
                "p50 to p99 with a dot at p95, {}. {title} {explained}{on_limits}",
                self.run.load_of(&phase)
            ),
            "four",
            charts,
        )
    }

    fn part(&self, subject: &Subject, phase: &str, name: &'static str, kind: Kind, metric: Metric) -> Part {
        let Some(merged) = subject.pooled(self.histograms, phase, kind) else {
            return Part { name, us: None, limits: Vec::new() };
        };
        // A request that failed was still sent on time.
        let served_share =
            if kind == Kind::ScheduleLag { 1.0 } else { subject.served_share(phase, metric, merged.len()) };
        let us = PART_LEVELS.map(|level| us_among_all(&merged, served_share, level));
        let label = match us.map(f64::is_finite) {
            [_, _, true] => Scale::alone(Unit::Microseconds, us[1]),
            [_, true, false] => "p99 failed".to_owned(),
            _ => "p95 failed".to_owned(),
        };
        let drawn = match kind {
            Kind::Response => &[Metric::ResponseP50, Metric::ResponseP95, Metric::ResponseP99],
            Kind::EndToEnd => &[Metric::EndToEndP50, Metric::EndToEndP95, Metric::EndToEndP99],
            _ => std::slice::from_ref(&metric),
        };
        let limits = limits::lines_of_subject(self.run, subject, Some(phase), drawn);
        Part { name, us: Some((us, label)), limits }
    }
}

/// The latency at a quantile of all messages, of which `histogram` has the `served_share`. Infinite if it has failed.
fn us_among_all(histogram: &Histogram<u64>, served_share: f64, quantile: f64) -> f64 {
    if quantile > served_share { f64::INFINITY } else { us_at(histogram, quantile / served_share) }
}

fn ms_or_failed(us: f64) -> String {
    if us.is_finite() { millis(us) } else { "failed".to_owned() }
}

/// The highest quantile that `count` samples can resolve.
pub(crate) fn rarest(count: u64) -> f64 {
    (1.0 - 1.0 / count.max(2) as f64).min(RAREST)
}

/// `histogram` has only the `served_share` of the messages. The curve ends where the failed ones begin.
pub(crate) fn percentile_points(
    histogram: &Histogram<u64>,
    served_share: f64,
    highest: f64,
) -> Vec<(f64, f64)> {
    let end = rarest(histogram.len()).min(highest).min(served_share);
    let mut points: Vec<(f64, f64)> = (0..)
        .map(|step| 1.0 - 10_f64.powf(-f64::from(step) / f64::from(STEPS_PER_DECADE)))
        .take_while(|quantile| *quantile < end)
        .map(|quantile| (quantile, us_among_all(histogram, served_share, quantile)))
        .collect();
    points.push((end, us_among_all(histogram, served_share, end)));
    points
}

fn us_at(histogram: &Histogram<u64>, quantile: f64) -> f64 {
    value_at_quantile(histogram, quantile) as f64 / 1_000.0
}
