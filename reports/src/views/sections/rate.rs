//! Latency against rate: over phases that differ in their load alone, and within a phase whose rate changes.

use queuebench_model::{Metric, Model};
use queuebench_outputs::chart::{Chart, Curve, Plot, Width};

use super::Sections;
use crate::{
    conclusion::Subject,
    text::{millis, rate},
    views::{
        chart::{Section, section},
        curve::TITLE,
        limits,
    },
};

impl Sections<'_> {
    pub(super) fn by_rate(&self) -> Option<Section> {
        let phases = self.run.measured_phases();
        let (varying, steady): (Vec<&String>, Vec<&String>) =
            phases.iter().partition(|phase| self.run.rate_varies(phase));
        let kinds = self.kinds(&steady);
        let mut charts = Vec::new();
        for phase in &varying {
            charts.extend(self.rate_chart(charts.len(), phase, Width::BOTH, self.within(phase)));
        }
        let windows = !charts.is_empty();
        let widths = if kinds.len() > 1 { &[Width::Narrow][..] } else { Width::BOTH };
        let before = charts.len();
        for (kind, phases) in &kinds {
            charts.extend(self.rate_chart(charts.len(), kind, widths, self.through(phases)));
        }
        let mut text =
            "The p95 at the rate that was carried at the same time. Further right and lower is better."
                .to_owned();
        if charts.len() > before {
            text.push_str(
                " Each point is a phase, and only phases with the same workload are joined. A ring marks a system at its limit: it fell behind, or the phase is a closed loop, whose latency depends on the number in flight.",
            );
        }
        if windows {
            text.push_str(
                " Where the offered rate changed, each point is an interval of the trial with the median p95, joined \
                 in the order of time.",
            );
        }
        let layout = if kinds.len() > 1 && !windows { "three" } else { "one" };
        section("rate", TITLE, &text, layout, charts)
    }

    /// Groups phases that differ only in their load. Each group is named after its operation; a sole group has no name.
    fn kinds<'p>(&self, phases: &[&'p String]) -> Vec<(String, Vec<&'p String>)> {
        let mut kinds: Vec<([Option<&serde_json::Value>; 4], Vec<&'p String>)> = Vec::new();
        for phase in phases {
            let planned = self.run.planned(phase);
            let kind = ["operation", "payload", "keys", "consumers"]
                .map(|key| planned.and_then(|planned| planned.as_written.get(key)));
            match kinds.iter_mut().find(|(known, _)| *known == kind) {
                Some((_, phases)) => phases.push(*phase),
                None => kinds.push((kind, vec![*phase])),
            }
        }
        let only = kinds.len() == 1;
        kinds.retain(|(_, phases)| phases.len() > 1);
        let name = |operation: Option<&serde_json::Value>, phases: &[&String]| {
            let operation = operation.and_then(serde_json::Value::as_str);
            operation.map_or_else(|| phases[0].clone(), str::to_owned)
        };
        let named = kinds.into_iter().map(|([operation, ..], phases)| {
            (if only { String::new() } else { name(operation, &phases) }, phases)
        });
        named.collect()
    }

    /// One point per phase, from the lowest rate to the highest.
    fn through(&self, phases: &[&String]) -> Vec<Curve> {
        let curve = |subject: &Subject| {
            let mut points: Vec<(f64, f64, bool)> = phases
                .iter()
                .filter_map(|name| {
                    let per_s = subject.median(name, self.run.rate_metric(name))?;
                    let us = subject.median(name, self.run.latency_metric(name))?;
                    let closed = self.run.phases_named(name).any(|phase| phase.model == Model::Closed);
                    Some((per_s, us, closed || subject.row(name).fell_behind()))
                })
                .filter(|(per_s, us, _)| *per_s > 0.0 && *us > 0.0)
                .collect();
            points.sort_by(|a, b| a.0.total_cmp(&b.0));
            Curve::with_hollow(subject.name.clone(), self.ink(subject), &points)
        };
        self.run.subjects.iter().map(curve).collect()
    }

    /// One point per window of the time series, in time order.
    fn within(&self, phase: &str) -> Vec<Curve> {
        let shown = self.shown_trials().into_iter();
        let curves = shown.filter_map(|(subject, trial)| {
            let is_end_to_end = self.run.latency_metric(phase) == Metric::EndToEndP95;
            let points: Vec<(f64, f64)> = trial
                .windows_within(trial.phase(phase)?)
                .filter_map(|window| {
                    let (count, p95_us) = match is_end_to_end {
                        true => (window.received, window.end_to_end_p95_us?),
                        false => (window.acknowledged, window.response_p95_us?),
                    };
                    (count > 0 && p95_us > 0.0).then(|| (count as f64 / trial.series.window_s, p95_us))
                })
                .collect();
            Some(Curve::new(subject.name.clone(), self.ink(subject), points))
        });
        curves.collect()
    }

    fn rate_chart(
        &self,
        index: usize,
        caption: &str,
        widths: &'static [Width],
        mut curves: Vec<Curve>,
    ) -> Option<Chart> {
        curves.retain(|curve| curve.points.len() > 1);
        if curves.is_empty() {
            return None;
        }
        let title = if caption.is_empty() { TITLE.to_owned() } else { format!("{TITLE}, {caption}") };
        let limits = match self.run.latency_phase() {
            Some(phase) => limits::lines(self.run, None, self.run.latency_metric(&phase)),
            None => Vec::new(),
        };
        let id = format!("chart-rate-{index}");
        let description = "One line per system; a ring marks a system at its limit.";
        let row = |name: &String, (per_s, us): &(f64, f64)| vec![name.clone(), rate(*per_s), millis(*us)];
        let rows: Vec<_> = curves
            .iter()
            .flat_map(|curve| curve.points.iter().map(move |point| row(&curve.name, point)))
            .collect();
        let chart = Chart::new(&id, &title, description, Plot::Rates { curves, limits }).with_widths(widths);
        Some(
            chart
                .with_caption(caption)
                .with_data(&["System", &format!("{}/s", self.run.counted.title()), "p95 ms"], rows),
        )
    }
}
