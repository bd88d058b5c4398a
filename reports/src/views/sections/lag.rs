//! The first screen of a service: what it finishes, its lag and its latency, on one time axis.

use queuebench_model::{Fate, Metric, Phase};
use queuebench_outputs::{
    axis::{Axis, count_tick, latency_tick, rate_tick},
    chart::{Area, Band, Chart, Ink, Limit, Line, Plot, Stack, StackPanel, Width},
};

use super::{Sections, outages, replay::middle_s};
use crate::{
    conclusion::{Progress, Service, Subject, TrialSeries},
    run::Proof,
    text::{bounds, millis, rate, whole},
    views::{
        chart::{Section, section},
        limits,
    },
    words::answer::where_messages_lie,
};

const TITLE: &str = "Lag and latency over time";
/// The burst after a standstill would flatten the rest, so the axis ends at this multiple of the highest offered rate.
const RATE_AXIS: f64 = 3.0;
/// The axis has room for at least so many seconds of the load. The few messages in work would look like a lag otherwise.
const LAG_AXIS_S: f64 = 1.0;
const SHADE: f64 = 0.13;

/// The trial that is drawn of one service.
struct Shown<'a> {
    subject: &'a Subject,
    trial: &'a TrialSeries,
    progress: &'a Progress,
    ink: Ink,
}

/// What the run has seen of a message that counts as done.
struct Titles {
    rate: &'static str,
    lag: &'static str,
    latency: &'static str,
}

impl Sections<'_> {
    pub(super) fn lag(&self) -> Option<Section> {
        if !self.run.kind.leads_with_lag || self.run.capacity.is_some() {
            return None;
        }
        let trials = self.eventful_trials();
        let shown = Vec::from_iter(trials.iter().filter_map(|(subject, trial)| {
            Some(Shown { subject, trial, progress: trial.progress.as_ref()?, ink: self.ink(subject) })
        }));
        let longest = shown.iter().max_by(|a, b| a.progress.load_end_s.total_cmp(&b.progress.load_end_s))?;
        let end_s = bounds(shown.iter().map(|one| one.progress.end_s)).1;
        let offered = self.offered(longest.trial);
        let highest_per_s = bounds(offered.values()).1;
        let titles = self.titles();
        let rates = shown.iter().map(|one| self.rate_line(one)).collect();
        let mut panels = vec![
            rate_panel(titles.rate, &shown, rates, offered, limits::lines(self.run, None, Metric::Received)),
            lag_panel(titles.lag, &shown, highest_per_s, limits::lines(self.run, None, Metric::Lag)),
        ];
        let mut parts = vec![titles.rate, titles.lag];
        // A p95 that has failed throughout leaves nothing to draw.
        if shown.iter().any(|one| one.progress.p95_us.iter().any(Option::is_some)) {
            panels.push(self.latency_panel(titles.latency, &shown));
            parts.push(titles.latency);
        }

        let mut text = vec!["Rates are moving averages. The lag counts only this run's messages."];
        if self.services().any(|service| !service.figures.open_ends().is_empty()) {
            text.push("The lines count a message as done once the group has committed or acknowledged it, and leave out any further stage.");
        } else if self.run.kind.proof == Proof::GroupOnly {
            text.push("The true p95 lies below its line.");
        }
        if self.services().any(|service| service.figures.has_gap || service.figures.may_be_done) {
            text.push("The run did not see all that was done, so the true lag may be lower.");
        }
        text.extend(super::over_time::note_on_failed_p95(&trials));
        if shown.iter().any(|one| one.subject.trials.len() > 1) {
            text.push("Each service's trial with the median p95, or one with an outage or in which messages went wrong.");
        }
        if panels[0].lines.iter().flat_map(Line::values).any(|per_s| per_s > panels[0].axis.high) {
            text.push("The highest rates are cut off.");
        }
        let band = |phase: &Phase| {
            let ink = if phase.measured { Ink::Grid } else { Ink::Dim };
            Band::new(phase.start_s, phase.start_s + self.load_s(longest.trial, phase), &phase.name, ink)
        };
        let mut phases: Vec<Band> = longest.trial.phases.iter().map(band).collect();
        let load_end_s = longest.progress.load_end_s;
        if end_s > load_end_s + longest.trial.series.window_s {
            phases.push(Band::new(load_end_s, end_s, "no load", Ink::Dim));
        }
        let events = outages::bands(shown.iter().map(|one| (&*one.subject.name, &*one.trial.outages)));
        parts.extend(events.iter().map(|band| band.label.as_str()));
        let description = format!("One line per service in each panel. {}.", parts.join("; "));
        let chart = Chart::new(
            "chart-lag",
            TITLE,
            &description,
            Plot::Stack(Stack { panels, phases, events, end_s }),
        );
        let head = ["Service", "Figure", "At s", "Value"];
        let chart =
            chart.with_caption("").with_widths(Width::BOTH).with_data(&head, shown.iter().flat_map(rows));
        let findings = self.run.subjects.iter().filter_map(where_messages_lie).collect();
        Some(Section { findings, ..section("lag", TITLE, &text.join(" "), "one", vec![chart])? })
    }

    /// No average reaches across the end of the load.
    fn rate_line(&self, one: &Shown<'_>) -> Line {
        let Progress { rates, load_end_s, .. } = one.progress;
        let (during, after) = rates.split_at(rates.partition_point(|moment| middle_s(moment) < *load_end_s));
        let smooth = [during, after].into_iter().flat_map(|moments| self.smooth_moments(one.trial, moments));
        one.line(smooth.map(|moment| Some((middle_s(&moment), moment.delivered_per_s))))
    }

    pub(super) fn services(&self) -> impl Iterator<Item = &Service> {
        self.run.each().filter_map(|(_, concluded)| concluded.service.as_ref())
    }

    fn titles(&self) -> Titles {
        if self.services().any(|service| service.hides_work) {
            Titles {
                rate: "Messages offered and handed out",
                lag: "Lag: messages not handed out yet",
                latency: "p95 until handed out, at most",
            }
        } else if self.run.kind.proof == Proof::Responses {
            Titles {
                rate: "Requests offered and accepted",
                lag: "Lag: requests without a response so far",
                latency: "p95, at each request's due time",
            }
        } else if self.run.kind.proof == Proof::GroupOnly {
            Titles {
                rate: "Messages offered, and consumed by the group",
                lag: "Lag: messages that the group has not consumed",
                latency: "Upper bound of the p95, at each message's due time",
            }
        } else {
            let mut results = self.services().filter_map(|service| service.figures.results.as_ref());
            let is_ambiguous = results.any(|results| results.is_ambiguous);
            let mut evidence = self.run.trials().filter_map(|trial| trial.evidence.as_ref());
            let lacks_results = evidence.any(|evidence| evidence.count(Fate::Lost) > 0);
            Titles {
                rate: "Messages offered and finished",
                lag: "Lag: messages without a result so far",
                latency: if is_ambiguous {
                    "p95 until a message's first result"
                } else if lacks_results && !self.run.trials().any(|trial| trial.has_failed_p95) {
                    "p95 of those with a result, at each message's due time"
                } else {
                    "p95, at each message's due time"
                },
            }
        }
    }

    fn latency_panel(&self, title: &str, shown: &[Shown<'_>]) -> StackPanel {
        let limits = limits::lines_of_percentiles(self.run, None, Metric::EndToEndP95);
        let lines: Vec<Line> =
            shown.iter().map(|one| one.line(one.progress.p95_us.iter().copied())).collect();
        let axis = Axis::for_values(lines.iter().flat_map(Line::values).chain(Limit::values(&limits)));
        let mut panel = StackPanel::new(title, axis, latency_tick, limits);
        for (one, line) in shown.iter().zip(lines) {
            if one.subject.kind.proof == Proof::GroupOnly {
                for piece in &line.pieces {
                    let floor: Vec<_> = piece.iter().map(|(at_s, _)| (*at_s, panel.axis.low)).collect();
                    panel.areas.push(Area::between(piece, &floor, one.ink, SHADE));
                }
            }
            if shown.len() > 1 {
                panel.label(&one.subject.name, &line);
            }
            panel.lines.push(line);
        }
        panel
    }
}

impl Shown<'_> {
    fn line(&self, points: impl Iterator<Item = Option<(f64, f64)>>) -> Line {
        Line::through(points, self.ink, 1.8, 0.9)
    }
}

fn rate_panel(
    title: &str,
    shown: &[Shown<'_>],
    mut lines: Vec<Line>,
    offered: Line,
    limits: Vec<Limit>,
) -> StackPanel {
    let offered_per_s = bounds(offered.values()).1;
    let highest_per_s = lines.iter().flat_map(Line::values).fold(offered_per_s, f64::max);
    let top = Limit::values(&limits).fold(highest_per_s.min(RATE_AXIS * offered_per_s), f64::max);
    let mut panel = StackPanel::new(title, Axis::linear(0.0, 1.12 * top), rate_tick, limits);
    panel.label("offered", &offered);
    for (one, line) in shown.iter().zip(&lines) {
        panel.label(&one.subject.name, line);
    }
    // It lies on top, because a service that keeps up would cover it.
    lines.push(offered);
    StackPanel { lines, ..panel }
}

fn lag_panel(title: &str, shown: &[Shown<'_>], offered_per_s: f64, limits: Vec<Limit>) -> StackPanel {
    let lags = shown.iter().flat_map(|one| &one.progress.lag).map(|(_, lag)| *lag);
    // With fewer, a tick would stand for half a message.
    let least = (LAG_AXIS_S * offered_per_s).max(4.0);
    let top = lags.chain(Limit::values(&limits)).fold(least, f64::max);
    let mut panel = StackPanel::new(title, Axis::linear(0.0, 1.12 * top), count_tick, limits);
    for one in shown {
        let Progress { lag, missing, .. } = one.progress;
        let mut floor: Vec<_> = lag.iter().map(|(at_s, _)| (*at_s, 0.0)).collect();
        // A message whose result never comes waits for nothing, so it stays out of the shade.
        if let Some((_, last)) = missing.last() {
            floor.clone_from(missing);
            let line = Line::through(missing.iter().copied().map(Some), one.ink, 1.2, 0.5);
            panel.label(&format!("{} missing", whole(*last)), &line);
            panel.lines.push(line);
        }
        panel.areas.push(Area::between(lag, &floor, one.ink, SHADE));
        panel.lines.push(one.line(lag.iter().copied().map(Some)));
    }
    panel
}

fn rows(one: &Shown<'_>) -> Vec<Vec<String>> {
    let Progress { lag, rates, p95_us, .. } = one.progress;
    let row = |figure: &str, at_s: f64, value: String| {
        vec![one.subject.name.clone(), figure.to_owned(), format!("{at_s:.2}"), value]
    };
    let rates = rates.iter().map(|moment| row("messages/s", middle_s(moment), rate(moment.delivered_per_s)));
    let lags = lag.iter().map(|(at_s, lag)| row("lag", *at_s, whole(*lag)));
    let p95 = if one.subject.kind.proof == Proof::GroupOnly { "p95 at most, ms" } else { "p95, ms" };
    let latencies = p95_us.iter().flatten().map(|(at_s, us)| row(p95, *at_s, millis(*us)));
    rates.chain(lags).chain(latencies).collect()
}
