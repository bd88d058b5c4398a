//! Latency in depth: by percentile, by part, by rate.

use hdrhistogram::Histogram;

use super::Sections;
use crate::{
    facts::Counted,
    histograms::Kind,
    outputs::render::{
        axis::{Axis, percent_tick},
        curves::{self, Curve, Width},
        page::{Chart, Section, Table, Variant},
        parts::{self, Part},
        sections::section,
        sheet::Caption,
    },
    record::Subject,
    statistics::{
        load::{headline_phase, latency_phase, load_of},
        measured_phases, pooled,
    },
    text::{
        and,
        figures::{millis, significant},
        or_dash,
    },
};

/// Highest quantile that the percentile curve shows, given enough samples.
const RAREST: f64 = 0.999_99;
/// Steps of the percentile curve between two powers of ten.
const STEPS_PER_DECADE: i32 = 24;

impl Sections<'_> {
    pub(super) fn by_percentile(&self) -> Vec<Section> {
        let phases = measured_phases(self.run);
        let first = headline_phase(self.run).or_else(|| phases.first().cloned());
        let first = first.and_then(|first| phases.iter().position(|phase| *phase == first)).unwrap_or(0);
        let mut large = Vec::new();
        let mut small = Vec::new();
        for (index, phase) in phases.iter().enumerate() {
            // With two phases draw both large; a single small chart would look out of place.
            if index == first || phases.len() == 2 {
                large.extend(self.percentiles_of(index, phase, &Width::BOTH));
            } else {
                small.extend(self.percentiles_of(index, phase, &[Width::Narrow]));
            }
        }
        let large = section(
            "percentiles",
            "By percentile",
            &format!(
                "Response time of all counted trials together: the share of {} on the horizontal axis was answered within the \
                 time on the vertical axis. Each step to the right is ten times rarer. Lower is better.",
                self.counted.many()
            ),
            "one",
            large,
        );
        let small = section("percentiles-others", "By percentile, other phases", "", "three", small);
        large.into_iter().chain(small).collect()
    }

    fn percentiles_of(&self, index: usize, phase: &str, widths: &[Width]) -> Option<Chart> {
        let merged: Vec<(&Subject, Histogram<u64>)> = self
            .run
            .subjects
            .iter()
            .filter_map(|subject| Some((subject, pooled(self.histograms, subject, phase, Kind::Response)?)))
            .collect();
        let highest = rarest(merged.iter().map(|(_, histogram)| histogram.len()).max()?);
        let curves: Vec<Curve> = merged
            .iter()
            .map(|(subject, histogram)| {
                Curve::new(subject.name.clone(), self.ink(subject), percentile_points(histogram, highest))
            })
            .collect();
        let caption = self.phase_caption(phase);
        let title = format!("Response time by percentile, {caption}");
        let id = format!("chart-percentiles-{index}");
        let description = "One curve per subject on an axis where each step to the right is ten times rarer.";
        let variants = Variant::for_widths(
            &Caption { id: &id, title: &title, description },
            widths,
            &|caption, width| curves::percentiles(caption, &curves, highest, width),
        );
        let levels = [0.5, 0.75, 0.9, 0.95, 0.99, 0.999, 0.9999, 0.99999];
        let mut head = vec!["Subject".to_owned(), self.counted.title().to_owned()];
        head.extend(levels.iter().map(|level| format!("{} ms", percent_tick(*level))));
        head.push("max ms".to_owned());
        let rows = merged
            .iter()
            .map(|(subject, histogram)| {
                let mut row = vec![subject.name.clone(), crate::text::figures::count(histogram.len())];
                row.extend(levels.iter().map(|level| {
                    // Omit percentiles that there are too few samples for.
                    let is_resolved = *level <= rarest(histogram.len());
                    or_dash(is_resolved.then(|| ms(histogram.value_at_quantile(*level))))
                }));
                row.push(ms(histogram.max()));
                row
            })
            .collect();
        Some(Chart { caption, variants, table: Table { caption: title.clone(), head, rows } })
    }

    pub(super) fn parts(&self) -> Option<Section> {
        let phase = latency_phase(self.run)?;
        let mut kinds =
            vec![("response", Kind::Response), ("service", Kind::Service), ("lag", Kind::ScheduleLag)];
        let explained = if self.counted == Counted::Messages {
            kinds.push(("end to end", Kind::EndToEnd));
            "Response = due to acknowledged; service = sent to acknowledged; lag = due to sent, the harness's own \
             share; end to end = due to received by the consumer."
        } else {
            "Response = due to answered; service = sent to answered; lag = due to sent, the harness's own share."
        };
        let all: Vec<(&Subject, Vec<Part>)> = self
            .run
            .subjects
            .iter()
            .map(|subject| {
                let part = |(name, kind)| {
                    let merged = pooled(self.histograms, subject, &phase, kind);
                    Part { name, us: merged.map(|h| [0.5, 0.95, 0.99].map(|level| us_at(&h, level))) }
                };
                (subject, kinds.iter().copied().map(part).collect::<Vec<_>>())
            })
            .filter(|(_, parts)| parts.iter().any(|part| part.us.is_some()))
            .collect();
        let axis =
            Axis::decades(all.iter().flat_map(|(_, parts)| parts).filter_map(|part| part.us).flatten());
        let mut charts = Vec::new();
        for (index, (subject, parts)) in all.iter().enumerate() {
            let id = format!("chart-parts-{index}");
            let names: Vec<_> = kinds.iter().map(|(name, _)| *name).collect();
            let title = format!("{}: {}", subject.name, and(&names));
            let caption = Caption {
                id: &id,
                title: &title,
                description: "One bar per kind of latency from p50 to p99 with a dot at p95.",
            };
            let svg = parts::draw(&caption, &subject.name, self.ink(subject), parts, axis.clone());
            let rows = parts.iter().map(|part| {
                let figures = [0, 1, 2].map(|index| or_dash(part.us.map(|us| millis(us[index])))).to_vec();
                [vec![part.name.to_owned()], figures].concat()
            });
            let table = Table::new(&title, &["Latency", "p50 ms", "p95 ms", "p99 ms"], rows.collect());
            charts.push(Chart { caption: String::new(), variants: Variant::only(id, svg), table });
        }
        section(
            "parts",
            "Where the time goes",
            &format!("p50 to p99 with a dot at p95, {}. {explained}", load_of(self.run, &phase)),
            "four",
            charts,
        )
    }
}

/// The highest quantile that `count` samples can resolve.
pub(in crate::outputs::render) fn rarest(count: u64) -> f64 {
    (1.0 - 1.0 / count.max(2) as f64).min(RAREST)
}

pub(in crate::outputs::render) fn percentile_points(
    histogram: &Histogram<u64>,
    highest: f64,
) -> Vec<(f64, f64)> {
    let end = rarest(histogram.len()).min(highest);
    let mut points: Vec<(f64, f64)> = (0..)
        .map(|step| 1.0 - 10_f64.powf(-f64::from(step) / f64::from(STEPS_PER_DECADE)))
        .take_while(|quantile| *quantile < end)
        .map(|quantile| (quantile, us_at(histogram, quantile)))
        .collect();
    points.push((end, us_at(histogram, end)));
    points
}

fn us_at(histogram: &Histogram<u64>, quantile: f64) -> f64 {
    histogram.value_at_quantile(quantile) as f64 / 1_000.0
}

fn ms(ns: u64) -> String {
    significant(ns as f64 / 1e6, 3)
}
