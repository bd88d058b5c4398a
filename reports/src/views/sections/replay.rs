//! The timeline of a replay: the load as it was offered and delivered, and the p95 by due time.

use queuebench_model::{Moment, Phase};
use queuebench_outputs::{
    axis::Axis,
    chart::{Backlog, Band, Chart, Ink, Limit, Line, Plot, ReplayLine, ReplayPlot, Width},
};

use super::Sections;
use crate::{
    conclusion::{CatchUp, LoadOutcome, Subject, TrialSeries},
    run::Counted,
    text::{bounds, capitalized, count, millis, or_dash, rate},
    views::{
        chart::{Section, section},
        limits,
        smoothing::smoothed_moments,
    },
    words::answer::where_messages_lie,
};

/// The burst after an outage would flatten the rest, so the axis ends at this multiple of the highest offered rate.
const RATE_AXIS: f64 = 2.0;
/// The load waits after a warm-up, and before 0.1.6 it did so after each phase. No line bridges a wait of this length.
const PAUSE_MIN_S: f64 = 0.6;
/// A moving average reaches over at most this share of a constant rate to each side, and over less of a changing one.
const SMOOTHED_SHARES: [f64; 2] = [0.25, 0.05];
const TITLE: &str = "The load over time";

impl Sections<'_> {
    pub(super) fn replay(&self) -> Option<Section> {
        self.run.replay.as_ref()?;
        let mut shown = self.eventful_trials();
        shown.retain(|(_, trial)| !trial.moments.is_empty());
        let (_, longest) = shown.iter().max_by(|a, b| end_s(a.1).total_cmp(&end_s(b.1)))?;
        let offered = self.offered(longest);
        let highest_offered = bounds(offered.values()).1;
        let lines: Vec<ReplayLine> =
            shown.iter().map(|(subject, trial)| self.replay_line(subject, trial, highest_offered)).collect();
        let highest = bounds(lines.iter().flat_map(|line| line.rate_per_s.values())).1.max(highest_offered);
        let phase = |phase: &Phase| {
            let ink = if phase.measured { Ink::Grid } else { Ink::Dim };
            Band::new(phase.start_s, phase.start_s + self.load_s(longest, phase), &phase.name, ink)
        };
        let counted = self.run.counted;
        let done = if counted == Counted::Messages { "delivered" } else { "completed" };
        let is_by_due_time = longest.phases.iter().any(|phase| phase.timeline.is_some());
        let is_end_to_end = counted == Counted::Messages;
        let rate_limits = limits::lines_for_one_group(self.run, super::rate_metric(is_end_to_end));
        let top = Limit::values(&rate_limits).fold(highest.min(RATE_AXIS * highest_offered), f64::max);
        let plot = ReplayPlot {
            offered,
            lines,
            phases: longest.phases.iter().map(phase).collect(),
            events: self.bands(&shown).into_iter().filter(|band| band.ink == Ink::Fault).collect(),
            marks: self.marks(&shown),
            end_s: end_s(longest),
            rate_axis: Axis::linear(0.0, 1.05 * top),
            rate_limits,
            latency_limits: limits::lines(self.run, None, super::p95_metric(is_end_to_end)),
            rate_title: format!("{} offered and {done}", capitalized(counted.many())),
            latency_title: format!(
                "p95, at the time when {} {}",
                counted.a(),
                if is_by_due_time { "was due" } else { "arrived" }
            ),
        };

        let mut text = vec!["Rates are moving averages.".to_owned()];
        if shown.iter().any(|(subject, _)| subject.trials.len() > 1) {
            let choice = if !plot.marks.is_empty() {
                ", or one in which messages went wrong"
            } else if shown.iter().any(|(_, trial)| !trial.outages.is_empty()) {
                ", or the one with its longest outage"
            } else {
                ""
            };
            text.push(format!("Each system's trial with the median p95{choice}."));
        }
        text.extend(super::over_time::note_on_failed_p95(&shown).map(str::to_owned));
        if plot.lines.iter().any(|line| line.backlog.is_some()) {
            text.push("A coloured area is the load that had to wait.".to_owned());
        }
        if highest > RATE_AXIS * highest_offered {
            text.push("The highest rates are cut off.".to_owned());
        }
        if !plot.marks.is_empty() {
            text.push(
                "Bars below the axis show when the messages that went wrong were sent or acknowledged."
                    .to_owned(),
            );
        }
        let bands = plot
            .phases
            .iter()
            .chain(&plot.events)
            .map(|band| format!("{} at {:.1} s", band.label, band.start_s));
        let description = format!("One line per system over time; {}.", bands.collect::<Vec<_>>().join("; "));
        let head =
            ["System", "From s", "Offered/s", &format!("{}/s", capitalized(done)), "p95 ms", "Backlog"];
        let rows =
            shown.iter().flat_map(|(subject, trial)| trial.moments.iter().map(|moment| row(subject, moment)));
        let chart = Chart::new("chart-replay", TITLE, &description, Plot::Replay(plot));
        let chart = chart.with_caption("").with_widths(Width::BOTH).with_data(&head, rows);
        let findings = self.run.subjects.iter().filter_map(where_messages_lie).collect();
        Some(Section { findings, ..section("replay", TITLE, &text.join(" "), "one", vec![chart])? })
    }

    /// How long a phase offered its load. A rolling fault prolongs it.
    pub(super) fn load_s(&self, trial: &TrialSeries, phase: &Phase) -> f64 {
        if trial.is_extended { phase.length_s() } else { self.run.length_s(phase) }
    }

    /// No average reaches into another phase.
    pub(super) fn smooth_moments(&self, trial: &TrialSeries, moments: &[Moment]) -> Vec<Moment> {
        let phase_of =
            |moment: &Moment| trial.phases.iter().rposition(|phase| phase.start_s <= middle_s(moment));
        let smooth = |moments: &[Moment]| {
            let varies = phase_of(&moments[0]).is_some_and(|at| self.run.rate_varies(&trial.phases[at].name));
            smoothed_moments(moments, SMOOTHED_SHARES[usize::from(varies)])
        };
        moments.chunk_by(|a, b| phase_of(a) == phase_of(b)).flat_map(smooth).collect()
    }

    /// A constant rate is drawn as it was asked for, and a changing one as it was due.
    pub(super) fn offered(&self, trial: &TrialSeries) -> Line {
        let moments = self.smooth_moments(trial, &trial.moments);
        let mut points = Vec::new();
        let mut last_end_s = 0.0;
        for phase in &trial.phases {
            if phase.start_s > last_end_s + PAUSE_MIN_S {
                points.extend([(last_end_s, 0.0), (phase.start_s, 0.0)]);
            }
            let end_s = phase.start_s + self.load_s(trial, phase);
            match self.run.asked_per_s(&phase.name) {
                Some(per_s) => points.extend([(phase.start_s, per_s), (end_s, per_s)]),
                None => {
                    let own =
                        moments.iter().filter(|moment| (phase.start_s..end_s).contains(&middle_s(moment)));
                    points.extend(own.map(|moment| (middle_s(moment), moment.offered_per_s)));
                }
            }
            last_end_s = end_s;
        }
        Line::through(points.into_iter().map(Some), Ink::Neutral, 1.5, 1.0)
    }

    fn replay_line(&self, subject: &Subject, trial: &TrialSeries, highest_per_s: f64) -> ReplayLine {
        let moments = self.smooth_moments(trial, &trial.moments);
        let line = |figure: fn(&Moment) -> Option<f64>| {
            let mut points = Vec::new();
            for unbroken in moments.chunk_by(|before, after| after.start_s <= before.end_s + PAUSE_MIN_S) {
                points.extend(unbroken.iter().map(|moment| Some((middle_s(moment), figure(moment)?))));
                points.push(None);
            }
            Line::through(points.into_iter(), self.ink(subject), 1.8, 0.9)
        };
        let behind_by = self.run.carried().iter().find_map(|carried| {
            let backlog = match carried.outcome {
                LoadOutcome::FellBehind { .. } => carried.behind_by,
                LoadOutcome::NotDecided => {
                    carried.backlog.filter(|backlog| backlog.catch_up == CatchUp::NotYet)
                }
                LoadOutcome::KeptUp | LoadOutcome::Failed { .. } | LoadOutcome::DidNotLast => None,
            };
            backlog.filter(|_| carried.subject.name == subject.name)
        });
        ReplayLine {
            name: subject.name.clone(),
            backlog: behind_by.and_then(|behind_by| backlog(&moments, highest_per_s, behind_by.messages)),
            rate_per_s: line(|moment| Some(moment.delivered_per_s)),
            latency_us: line(|moment| moment.p95_us),
        }
    }
}

/// Random arrivals exceed the rate that was asked for, which is drawn. So no area rises above `highest_per_s`.
/// The label has the answer's count of `messages`.
fn backlog(moments: &[Moment], highest_per_s: f64, messages: u64) -> Option<Backlog> {
    let peak = moments.iter().rev().max_by_key(|moment| moment.backlog).filter(|peak| peak.backlog > 0)?;
    let is_short = |moment: &Moment| moment.delivered_per_s < moment.offered_per_s.min(highest_per_s);
    let area = |stretch: &[Moment]| {
        let above = stretch.iter().map(|moment| (middle_s(moment), moment.offered_per_s.min(highest_per_s)));
        let below = stretch.iter().rev().map(|moment| (middle_s(moment), moment.delivered_per_s));
        above.chain(below).collect()
    };
    Some(Backlog {
        areas: moments
            .split(|moment| !is_short(moment))
            .filter(|stretch| stretch.len() > 1)
            .map(area)
            .collect(),
        peak: (middle_s(peak), peak.delivered_per_s.min(highest_per_s)),
        label: format!("{} behind", count(messages)),
    })
}

pub(super) fn middle_s(moment: &Moment) -> f64 {
    (moment.start_s + moment.end_s) / 2.0
}

fn end_s(trial: &TrialSeries) -> f64 {
    trial.moments.last().map_or(0.0, |moment| moment.end_s)
}

fn row(subject: &Subject, moment: &Moment) -> Vec<String> {
    vec![
        subject.name.clone(),
        format!("{:.2}", moment.start_s),
        rate(moment.offered_per_s),
        rate(moment.delivered_per_s),
        or_dash(moment.p95_us.map(millis)),
        count(moment.backlog),
    ]
}
