//! The timeline of a run with faults, outages, consumer events or a backlog.

use queuebench_model::{Fate, Metric, Phase, Quantity, Unit, Window};
use queuebench_outputs::{
    axis::{count_tick, latency_tick, rate_tick},
    chart::{Band, Ink, Line, Marks, Timeline},
};

use super::{Sections, outages};
use crate::{
    conclusion::{Subject, TrialSeries},
    run::Counted,
    text::{Scale, and, bounds, capitalized, count, whole},
    views::{
        chart::{Section, section, window_line},
        limits,
        smoothing::smoothed,
    },
    words::answer::{describe_fault, drift::quantity_title, where_messages_lie},
};

/// The burst after an outage would flatten the rest, so the axis ends at this multiple of the highest mean rate.
const RATE_AXIS: f64 = 3.0;
/// A moving average reaches over at most this share of the time between two events, to each side.
const SMOOTHED_SHARE: f64 = 0.1;
/// Faults that begin within this time share a band.
const SAME_WITHIN_S: f64 = 1.0;

impl Sections<'_> {
    /// Each subject's trial with the gravest fate of a message, or else with the longest outage, or else with the median p95.
    pub(super) fn eventful_trials(&self) -> Vec<(&Subject, &TrialSeries)> {
        let mut shown = self.shown_trials();
        for (subject, trial) in &mut shown {
            // On a tie, the first stays.
            *trial = [*trial]
                .into_iter()
                .chain(&subject.trials)
                .min_by(|a, b| {
                    gravity(a).cmp(&gravity(b)).then(longest_outage_s(b).total_cmp(&longest_outage_s(a)))
                })
                .unwrap_or(trial);
        }
        shown
    }

    pub(super) fn marks(&self, shown: &[(&Subject, &TrialSeries)]) -> Vec<Marks> {
        shown.iter().flat_map(|(subject, trial)| marks_of(&subject.name, trial, self.ink(subject))).collect()
    }

    pub(super) fn events(&self) -> Option<Section> {
        let shown = self.eventful_trials();
        let marks = self.marks(&shown);
        let bands = self.bands(&shown);
        bands.iter().find(|band| band.ink == Ink::Fault)?;
        let phases = || shown.iter().flat_map(|(_, trial)| &trial.phases);
        let end_to_end =
            self.run.counted == Counted::Messages && phases().any(|phase| phase.end_to_end_us.count > 0);
        let timeline = |tick, metric, figure: &dyn Fn(&Window, f64) -> Option<f64>| {
            let lines = shown.iter().map(|(subject, trial)| {
                let (window_s, end_s) = (trial.series.window_s, end_of(trial));
                let value =
                    |window: &Window| figure(window, window_s).filter(|_| window.start_s + window_s <= end_s);
                (subject.name.clone(), window_line(trial, value, self.ink(subject), 1.8, 0.9))
            });
            let end_s = bounds(shown.iter().map(|(_, trial)| end_of(trial))).1;
            Timeline {
                bands: bands.clone(),
                marks: marks.clone(),
                ..Timeline::new(lines.collect(), limits::lines(self.run, None, metric), end_s, tick)
            }
        };
        let has_backlog = shown.iter().any(|(_, trial)| trial.backlog.is_some());
        let mut rate = timeline(rate_tick, super::rate_metric(end_to_end), &|window, window_s| {
            Some(if end_to_end { window.received } else { window.acknowledged } as f64 / window_s)
        });
        for (_, line) in &mut rate.lines {
            smooth_between(line, &bands);
        }
        let rates =
            |phase: &Phase| [phase.achieved_per_s, phase.received_per_s, phase.offered_per_s.unwrap_or(0.0)];
        let usual = bounds(phases().flat_map(rates)).1;
        let is_cut = !has_backlog && rate.peak() > RATE_AXIS * usual;
        rate.scale_to(if is_cut { RATE_AXIS * usual } else { rate.peak() });
        let title = capitalized(quantity_title(Quantity::Rate, end_to_end))
            + if is_cut { ", peaks cut off" } else { "" };
        let first = rate.chart("chart-events-rate", &title, &|per_s| Scale::alone(Unit::PerSecond, per_s));
        let second = if has_backlog {
            let mut waiting = timeline(count_tick, Metric::Lag, &|window, _| Some(window.backlog? as f64));
            waiting.scale_to(waiting.peak());
            waiting.chart("chart-events-backlog", "Messages waiting", &whole)
        } else {
            let p95 = timeline(latency_tick, super::p95_metric(end_to_end), &|window, _| {
                if end_to_end { window.end_to_end_p95_us } else { window.response_p95_us }
            });
            let title = capitalized(quantity_title(Quantity::Latency, end_to_end)) + &self.with_work();
            p95.chart("chart-events-p95", &title, &|us| Scale::alone(Unit::Microseconds, us))
        };
        let text = "Each system's trial with the median p95. Rates are moving averages. A grey band is an event, until it was over for the first system. A pale blue one is before or after the measured load.";
        let on_marks = " Where messages went wrong, a trial with such messages is shown instead. Bars below the axis show when lost and still queued messages were acknowledged, and when repeated and altered ones were sent.";
        let has_outage = shown.iter().any(|(_, trial)| !trial.outages.is_empty());
        let on_outages =
            if has_outage { " Of a system with outages, the trial with the longest is shown." } else { "" };
        let text = [text, on_outages, if marks.is_empty() { "" } else { on_marks }].concat();
        let findings = self.run.subjects.iter().filter_map(where_messages_lie).collect();
        let charts = first.into_iter().chain(second).collect();
        Some(Section { findings, ..section("events", "The timeline", &text, "pair", charts)? })
    }

    /// A profile's clock stands still while the load waits between two phases.
    fn time_in_trial_s(&self, phases: &[Phase], planned_s: f64) -> f64 {
        let mut within_s = planned_s;
        for phase in phases {
            if within_s < self.run.length_s(phase) {
                return phase.start_s + within_s;
            }
            within_s -= self.run.length_s(phase);
        }
        planned_s
    }

    pub(super) fn bands(&self, shown: &[(&Subject, &TrialSeries)]) -> Vec<Band> {
        let mut faults: Vec<(Band, &str, Vec<&str>)> = Vec::new();
        for (subject, trial) in shown {
            for fault in &trial.faults {
                let end_s = fault.until_s();
                let same = faults.iter_mut().find(|(known, kind, _)| {
                    *kind == fault.name() && (known.start_s - fault.start_s).abs() < SAME_WITHIN_S
                });
                if let Some((known, _, names)) = same {
                    known.end_s = known.end_s.min(end_s);
                    names.push(&subject.name);
                    names.dedup();
                } else {
                    faults.push((
                        Band::new(fault.start_s, end_s, &describe_fault(subject, fault), Ink::Fault),
                        fault.name(),
                        vec![&subject.name],
                    ));
                }
            }
        }
        let mut all = outages::bands(shown.iter().map(|(subject, trial)| (&*subject.name, &*trial.outages)));
        for (mut band, _, names) in faults {
            if names.len() < shown.len() {
                band.label = format!("{}: {}", and(&names), band.label);
            }
            all.push(band);
        }
        let phases = shown.first().map_or(&[][..], |(_, trial)| &trial.phases);
        for event in &self.run.profile.work.events {
            if let Some((start_s, end_s)) = event.period_s() {
                let [start_s, end_s] =
                    [start_s, end_s].map(|planned_s| self.time_in_trial_s(phases, planned_s));
                all.push(Band::new(start_s, end_s, &event.label(), Ink::Fault));
            }
        }
        for (_, trial) in shown.iter().take(1) {
            for phase in &trial.phases {
                let could_consume = trial.backlog.is_some() && !self.run.profile.only_publishes;
                if could_consume && !self.run.consumes_in(&phase.name) {
                    all.push(Band::new(phase.start_s, phase.end_s, "no consumers", Ink::Fault));
                } else if !phase.measured {
                    all.push(Band::new(phase.start_s, phase.end_s, "", Ink::Phase));
                }
            }
        }
        // Without this, the end of the load would look like another outage.
        let load_end_s = |trial: &TrialSeries| {
            let last = trial.phases.last()?;
            // A rolling fault prolongs the load.
            Some(if trial.is_extended { last.end_s } else { last.start_s + self.run.length_s(last) })
        };
        let load_s = bounds(shown.iter().filter_map(|(_, trial)| load_end_s(trial))).1;
        let end_s = bounds(shown.iter().map(|(_, trial)| end_of(trial))).1;
        all.extend((end_s > load_s + SAME_WITHIN_S).then(|| Band::new(load_s, end_s, "no load", Ink::Phase)));
        all.sort_by(|a, b| a.start_s.total_cmp(&b.start_s));
        all
    }
}

/// No average reaches across the edge of a band, or into a time without any message that follows an event.
fn smooth_between(line: &mut Line, bands: &[Band]) {
    let edges_before = |at_s: f64| {
        bands.iter().flat_map(|band| [band.start_s, band.end_s]).filter(|edge_s| *edge_s <= at_s).count()
    };
    for piece in &mut line.pieces {
        for stretch in piece.chunk_by_mut(|a, b| edges_before(a.0) == edges_before(b.0)) {
            let outage = stretch.iter().take_while(|(_, per_s)| *per_s <= 0.0).count();
            let stretch = &mut stretch[outage..];
            let [(first_s, _), (second_s, _), ..] = *stretch else { continue };
            let rates_per_s: Vec<f64> = stretch.iter().map(|(_, per_s)| *per_s).collect();
            for (point, per_s) in
                stretch.iter_mut().zip(smoothed(&rates_per_s, second_s - first_s, SMOOTHED_SHARE))
            {
                point.1 = per_s;
            }
        }
    }
}

fn longest_outage_s(trial: &TrialSeries) -> f64 {
    trial.outages.iter().map(|outage| outage.length_s).fold(0.0, f64::max)
}

/// Orders trials by the gravest fate of their messages. A trial without any comes last.
fn gravity(trial: &TrialSeries) -> (bool, Option<Fate>) {
    let gravest = trial.evidence.as_ref().and_then(|it| it.gravest());
    (gravest.is_none(), gravest)
}

/// The end of the load, or of the deliveries that came well after it. The window in which the load ends is only partly
/// filled, and would look like an outage.
pub(super) fn end_of(trial: &TrialSeries) -> f64 {
    let load_s = bounds(trial.phases.iter().map(|phase| phase.end_s)).1;
    let late = trial
        .series
        .windows
        .iter()
        .rfind(|window| window.start_s > load_s + trial.series.window_s && window.received > 0);
    late.map_or(load_s, |window| window.start_s + trial.series.window_s)
}

/// A row for each fate of the trial's messages whose times are known.
fn marks_of(name: &str, trial: &TrialSeries, ink: Ink) -> Vec<Marks> {
    let Some(evidence) = &trial.evidence else { return Vec::new() };
    let row = |fate: Fate| Marks {
        label: format!("{name}: {} {}", count(evidence.count(fate)), fate.word()),
        times_s: evidence.stretches_with(fate).filter_map(|stretch| stretch.time_s).collect(),
        ink,
    };
    Fate::ALL.into_iter().map(row).filter(|row| !row.times_s.is_empty()).collect()
}
