//! One of several workloads over time. The page sets those of all below each other, on one time axis.

use queuebench_model::{Phase, Unit, Window};
use queuebench_outputs::{
    axis::{latency_tick, rate_tick},
    chart::{Band, Chart, Ink, Timeline},
};

use super::{Sections, events::end_of};
use crate::{
    text::{Scale, bounds},
    views::{chart::window_line, limits},
};

impl Sections<'_> {
    /// When the last of the trials ends that its charts show.
    pub(super) fn end_of_workload_s(&self) -> f64 {
        bounds(self.eventful_trials().iter().map(|(_, trial)| end_of(trial))).1
    }

    /// Its p95 and its rate, up to `end_s`.
    pub(super) fn workload(&self, name: &str, id: &str, end_s: f64) -> Vec<Chart> {
        let shown = self.eventful_trials();
        if shown.is_empty() {
            return Vec::new();
        }
        let end_to_end = !self.run.profile.only_publishes;
        let mut bands = self.bands(&shown);
        bands.retain(|band| band.ink == Ink::Fault);
        // Every second phase is shaded, so that the reader sees where each begins. Faults need their own bands more.
        if bands.is_empty() {
            let measured = shown[0].1.phases.iter().filter(|phase| phase.measured);
            for Phase { name, start_s, end_s, .. } in measured.skip(1).step_by(2) {
                bands.push(Band { start_s: *start_s, end_s: *end_s, label: name.clone(), ink: Ink::Phase });
            }
        }
        let timeline = |tick, metric, figure: &dyn Fn(&Window, f64) -> Option<f64>| {
            let lines = shown.iter().map(|(subject, trial)| {
                let window_s = trial.series.window_s;
                let value = |window: &Window| {
                    figure(window, window_s).filter(|_| window.start_s + window_s <= end_of(trial))
                };
                (subject.name.clone(), window_line(trial, value, self.ink(subject), 1.8, 0.9))
            });
            Timeline {
                bands: bands.clone(),
                marks: self.marks(&shown),
                ..Timeline::new(lines.collect(), limits::lines(self.run, None, metric), end_s, tick)
            }
        };
        let latency = timeline(latency_tick, super::p95_metric(end_to_end), &|window, _| {
            if end_to_end { window.end_to_end_p95_us } else { window.response_p95_us }
        });
        let mut rate = timeline(rate_tick, super::rate_metric(end_to_end), &|window, window_s| {
            Some(if end_to_end { window.received } else { window.acknowledged } as f64 / window_s)
        });
        rate.scale_to(rate.peak());
        let [of_latency, of_rate] = if end_to_end {
            ["end-to-end p95", "delivered per second"]
        } else {
            ["response p95", "acknowledged per second"]
        };
        let charts = [
            latency.chart(&format!("{id}-latency"), &format!("{name}: {of_latency}"), &|us| {
                Scale::alone(Unit::Microseconds, us)
            }),
            rate.chart(&format!("{id}-rate"), &format!("{name}: {of_rate}"), &|per_s| {
                Scale::alone(Unit::PerSecond, per_s)
            }),
        ];
        charts.into_iter().flatten().collect()
    }
}
