//! The timeline of a run with faults, consumer events or a backlog.

use super::{Sections, section};
use crate::{
    facts::{Counted, Fate, Quantity},
    outputs::render::{
        axis::{Axis, count_tick, latency_tick, rate_tick},
        canvas::Ink,
        marks::Marks,
        page::Section,
        time::Line,
        timeline::{Band, Timeline},
    },
    record::{Subject, Trial, Window},
    sort::sort_by,
    statistics::{Unit, scale::Scale},
    text::{
        and, capitalized,
        figures::{bounds, whole},
    },
    words::answer::{describe_fault, where_messages_lie},
};

/// The burst after an outage would flatten the rest, so the axis ends at this multiple of the highest mean rate.
const RATE_AXIS: f64 = 3.0;
/// Faults that begin within this time share a band.
const SAME_WITHIN_S: f64 = 1.0;

impl Sections<'_> {
    pub(super) fn events(&self) -> Option<Section> {
        let mut shown = self.shown_trials();
        for (subject, trial) in &mut shown {
            // On a tie, the first stays.
            *trial =
                [*trial].into_iter().chain(&subject.trials).min_by_key(|it| gravity(it)).unwrap_or(trial);
        }
        let marks: Vec<_> = shown
            .iter()
            .flat_map(|(subject, trial)| Marks::of(&subject.name, trial, self.ink(subject)))
            .collect();
        let bands = self.bands(&shown);
        bands.iter().find(|band| band.ink == Ink::Fault)?;
        let phases = || shown.iter().flat_map(|(_, trial)| &trial.phases);
        let end_to_end =
            self.counted == Counted::Messages && phases().any(|phase| phase.end_to_end_us.count > 0);
        let timeline = |tick, figure: &dyn Fn(&Window, f64) -> Option<f64>| {
            let lines = shown.iter().map(|(subject, trial)| {
                let (window_s, end_s) = (trial.series.window_s, end_of(trial));
                let value =
                    |window: &Window| figure(window, window_s).filter(|_| window.start_s + window_s <= end_s);
                (subject.name.as_str(), Line::of(trial, value, self.ink(subject), 1.8, 0.9))
            });
            let end_s = bounds(shown.iter().map(|(_, trial)| end_of(trial))).1;
            Timeline { lines: lines.collect(), bands: &bands, marks: &marks, end_s, tick }
        };
        let has_backlog = shown.iter().any(|(_, trial)| trial.backlog.is_some());
        let rate = timeline(rate_tick, &|it, window_s| {
            Some(if end_to_end { it.received } else { it.acknowledged } as f64 / window_s)
        });
        let usual = bounds(
            phases().flat_map(|it| [it.achieved_per_s, it.received_per_s, it.offered_per_s.unwrap_or(0.0)]),
        )
        .1;
        let peak = bounds(rate.values()).1;
        let is_cut = !has_backlog && peak > RATE_AXIS * usual;
        let first = rate.chart(
            "chart-events-rate",
            capitalized(Quantity::Rate.title(end_to_end)) + if is_cut { ", peaks cut off" } else { "" },
            &Axis::linear(0.0, 1.05 * if is_cut { RATE_AXIS * usual } else { peak }),
            &|per_s| Scale::alone(Unit::PerSecond, per_s),
        );
        let second = if has_backlog {
            let waiting = timeline(count_tick, &|it, _| Some(it.backlog? as f64));
            waiting.chart(
                "chart-events-backlog",
                "Messages waiting".to_owned(),
                &Axis::linear(0.0, 1.05 * bounds(waiting.values()).1),
                &whole,
            )
        } else {
            let p95 = timeline(latency_tick, &|it, _| {
                if end_to_end { it.end_to_end_p95_us } else { it.response_p95_us }
            });
            let title = capitalized(Quantity::Latency.title(end_to_end)) + &self.with_work();
            p95.chart("chart-events-p95", title, &Axis::of(p95.values()), &|us| {
                Scale::alone(Unit::Microseconds, us)
            })
        };
        let text = "Each subject's trial with the median p95. A coloured band is an event, until it was over for the first subject. Grey is before or after the measured load.";
        let on_marks = " Where messages went wrong, a trial with such messages is shown instead. Bars below the axis show when lost and held messages were acknowledged, and when repeated and altered ones were sent.";
        let text = [text, if marks.is_empty() { "" } else { on_marks }].concat();
        let findings = self.run.subjects.iter().filter_map(where_messages_lie).collect();
        let charts = first.into_iter().chain(second).collect();
        Some(Section { findings, ..section("events", "The timeline", &text, "pair", charts)? })
    }

    fn bands(&self, shown: &[(&Subject, &Trial)]) -> Vec<Band> {
        let band = |start_s, end_s, label: &str, ink| Band { start_s, end_s, label: label.to_owned(), ink };
        let mut faults: Vec<(Band, &str, Vec<&str>)> = Vec::new();
        for (subject, trial) in shown {
            for fault in &trial.faults {
                let end_s = fault.end_s.unwrap_or(fault.start_s);
                let same = faults.iter_mut().find(|(known, kind, _)| {
                    *kind == fault.kind && (known.start_s - fault.start_s).abs() < SAME_WITHIN_S
                });
                if let Some((known, _, names)) = same {
                    known.end_s = known.end_s.min(end_s);
                    names.push(&subject.name);
                    names.dedup();
                } else {
                    faults.push((
                        band(fault.start_s, end_s, &describe_fault(subject, fault), Ink::Fault),
                        &fault.kind,
                        vec![&subject.name],
                    ));
                }
            }
        }
        let mut all = Vec::new();
        for (mut band, _, names) in faults {
            if names.len() < shown.len() {
                band.label = format!("{}: {}", and(&names), band.label);
            }
            all.push(band);
        }
        for event in self.run.work().events {
            all.extend(
                event.period_s().map(|(start_s, end_s)| band(start_s, end_s, &event.label(), Ink::Fault)),
            );
        }
        for (_, trial) in shown.iter().take(1) {
            for phase in &trial.phases {
                if trial.backlog.is_some() && !self.run.consumes_in(&phase.name) {
                    all.push(band(phase.start_s, phase.end_s, "no consumers", Ink::Fault));
                } else if !phase.measured {
                    all.push(band(phase.start_s, phase.end_s, "", Ink::Phase));
                }
            }
        }
        // Without this, the end of the load would look like another outage.
        let last_phases = shown.iter().filter_map(|(_, trial)| trial.phases.last());
        let load_s = bounds(last_phases.map(|phase| phase.start_s + self.run.length_s(phase))).1;
        let end_s = bounds(shown.iter().map(|(_, trial)| end_of(trial))).1;
        all.extend((end_s > load_s + SAME_WITHIN_S).then(|| band(load_s, end_s, "no load", Ink::Phase)));
        sort_by(&mut all, |a, b| a.start_s.total_cmp(&b.start_s));
        all
    }
}

/// Orders trials by the gravest fate of their messages. A trial without any comes last.
fn gravity(trial: &Trial) -> (bool, Option<Fate>) {
    let gravest = trial.evidence().and_then(|it| it.gravest());
    (gravest.is_none(), gravest)
}

/// The end of the load, or of the deliveries that came well after it. The window in which the load ends is only partly
/// filled, and would look like an outage.
fn end_of(trial: &Trial) -> f64 {
    let load_s = bounds(trial.phases.iter().map(|phase| phase.end_s)).1;
    let late = trial
        .series
        .windows
        .iter()
        .rfind(|window| window.start_s > load_s + trial.series.window_s && window.received > 0);
    late.map_or(load_s, |window| window.start_s + trial.series.window_s)
}
