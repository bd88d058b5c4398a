//! What happened over time: small multiples of latency, cores and backlog.

use queuebench_model::{Fault, Metric, Phase, UnplannedOutage, Window};
use queuebench_outputs::{
    axis::{Axis, Tick, count_tick, latency_tick, trimmed},
    chart::{Band, Chart, Ink, Limit, Line, Panel, Plot},
};

use super::Sections;
use crate::{
    conclusion::{Subject, TrialSeries},
    text::{or_dash, plural, significant},
    views::{
        chart::{Section, section, window_line},
        limits,
    },
};

/// A figure of a window.
type Figure = fn(&Window) -> Option<f64>;

/// What the small multiples of one section have in common.
struct Theme<'a> {
    /// Part of the charts' ids.
    id: &'a str,
    /// The chart's title, after the subject's name.
    what: &'a str,
    /// Builds the shared axis from all values.
    axis: fn(&[f64]) -> Axis,
    tick: Tick,
    /// Columns of the data tables.
    columns: &'a [(&'a str, Figure)],
    /// Divisor for the figures in the tables.
    factor: f64,
    /// Those of its lines that can have a limit.
    metrics: &'a [Metric],
}

const LATENCIES: [(&str, Figure); 3] = [
    ("p50 ms", |window| window.response_p50_us),
    ("p95 ms", |window| window.response_p95_us),
    ("p99 ms", |window| window.response_p99_us),
];
const END_TO_END: [(&str, Figure); 2] = [
    ("publish p95 ms", |window| window.response_p95_us),
    ("end-to-end p95 ms", |window| window.end_to_end_p95_us),
];
const BEHIND_URL: [(&str, Figure); 2] = [("response p95 ms", END_TO_END[0].1), END_TO_END[1]];
const CORES: [(&str, Figure); 2] = [
    ("system, cores", |window| window.subject_cpu_cores),
    ("queuebench, cores", |window| window.harness_cpu_cores),
];
/// Id, heading, figure and explanation of each section on a queue's table.
const STORAGE: [(&str, &str, (&str, Figure), &str); 2] = [
    (
        "stored",
        "Table size",
        ("MB", |window| Some(window.stored_bytes? as f64 / 1e6)),
        "Megabytes of the queue's table with its indexes.",
    ),
    (
        "dead-rows",
        "Dead rows",
        ("rows", |window| Some(window.dead_rows? as f64)),
        "Deleted and replaced rows. Consumers pass over them until a vacuum removes them.",
    ),
];
const WAITING: (&str, Figure) = ("waiting", |window| Some(window.backlog? as f64));

/// From zero to a little above the highest value, and at least to `least`.
fn from_zero(values: &[f64], least: f64) -> Axis {
    Axis::linear(0.0, values.iter().copied().fold(least, f64::max) * 1.05)
}

impl Sections<'_> {
    /// The layout of the small multiples; with one or two subjects they are drawn larger.
    fn multiples(&self) -> &'static str {
        if self.run.subjects.len() > 2 { "four" } else { "two" }
    }

    /// Whether the latency that leads is that of the consumers.
    fn is_end_to_end(&self) -> bool {
        self.run.latency_phase().is_some_and(|phase| self.run.latency_metric(&phase) == Metric::EndToEndP95)
    }

    pub(super) fn over_time(&self) -> Option<Section> {
        let shown = self.shown_trials();
        let (columns, what, lines): (&[(&str, Figure)], _, _) =
            if self.is_end_to_end() && self.run.kind.has_url {
                (&BEHIND_URL, "latency over time", "End-to-end p95, and lighter the p95 of the response time")
            } else if self.is_end_to_end() {
                (&END_TO_END, "latency over time", "End-to-end p95, and lighter the p95 of publish latency")
            } else {
                (&LATENCIES, "response time over time", "Response time p50, p95 and p99, light to strong")
            };
        let theme = Theme {
            id: "time",
            what,
            axis: |values| Axis::decades(values.iter().copied()),
            tick: latency_tick,
            columns,
            factor: 1e3,
            metrics: if self.is_end_to_end() {
                &[Metric::ResponseP95, Metric::EndToEndP95]
            } else {
                &[Metric::ResponseP50, Metric::ResponseP95, Metric::ResponseP99]
            },
        };
        let strokes = if columns.len() == 2 {
            vec![(1.2, 0.5), (1.9, 1.0)]
        } else {
            vec![(1.2, 0.5), (1.5, 0.75), (1.9, 1.0)]
        };
        let charts = self.panels(&theme, &shown, |subject, trial| {
            let line = |((_, figure), (width, opacity)): (&(&str, Figure), _)| {
                window_line(trial, figure, self.ink(subject), width, opacity)
            };
            columns.iter().zip(strokes.iter().copied()).map(line).collect()
        });
        let window = shown.iter().map(|(_, trial)| trial.series.window_s).fold(0.0, f64::max);
        let which = match shown.iter().map(|(subject, _)| subject.trials.len()).max() {
            Some(trials) if trials > 1 => " Each system's trial with the median p95 is shown.",
            _ => "",
        };
        let gaps = note_on_failed_p95(&shown).map_or(String::new(), |note| format!(" {note}"));
        section(
            "time",
            "Latency",
            &format!(
                "{lines}, in windows of {} s, all on one scale. Grey bands do not count.{which}{gaps}",
                trimmed(window)
            ),
            self.multiples(),
            charts,
        )
    }

    pub(super) fn cores(&self) -> Option<Section> {
        let theme = Theme {
            id: "cores",
            what: "cores in use over time",
            axis: |values| from_zero(values, 0.5),
            tick: trimmed,
            columns: &CORES,
            factor: 1.0,
            metrics: &[],
        };
        let charts = self.panels(&theme, &self.shown_trials(), |subject, trial| {
            vec![
                window_line(trial, |window| window.harness_cpu_cores, Ink::Neutral, 1.5, 1.0),
                window_line(trial, |window| window.subject_cpu_cores, self.ink(subject), 1.8, 1.0),
            ]
        });
        section(
            "cores",
            "Cores in use",
            &format!(
                "Of {}. Solid: the system; grey and dashed: queuebench (with the system, where that is \
                 embedded). When both together reach the machine's cores, they slow each other down.",
                plural(self.run.environment.cores as usize, "core")
            ),
            self.multiples(),
            charts,
        )
    }

    pub(super) fn backlog(&self) -> Option<Section> {
        if !self.run.trials().any(|trial| trial.backlog.is_some()) {
            return None;
        }
        let charts = self.count_panels(
            "backlog",
            "messages waiting over time",
            WAITING,
            &[Metric::Lag],
            &self.shown_trials(),
        );
        section(
            "backlog",
            "Consumer lag",
            "Messages sent and not yet received, while the consumers stand still and after they start.",
            self.multiples(),
            charts,
        )
    }

    pub(super) fn storage(&self) -> Vec<Section> {
        let mut shown = self.shown_trials();
        shown.retain(|(_, trial)| trial.series.windows.iter().any(|window| window.stored_bytes.is_some()));
        let mut sections = Vec::new();
        for (id, heading, column, text) in STORAGE {
            let what = format!("{} over time", heading.to_lowercase());
            let charts = self.count_panels(id, &what, column, &[], &shown);
            sections.extend(section(id, heading, text, self.multiples(), charts));
        }
        sections
    }

    /// Each subject's trial with the median p95 in the phase whose p95 is ranked.
    pub(super) fn shown_trials(&self) -> Vec<(&Subject, &TrialSeries)> {
        let phase =
            self.run.replay.as_ref().map(|replay| replay.peak.clone()).or_else(|| self.run.latency_phase());
        let is_end_to_end = self.is_end_to_end();
        let p95 = |trial: &TrialSeries| {
            let found = phase.as_ref().and_then(|name| trial.phase(name));
            found.map_or(
                0.0,
                |phase| if is_end_to_end { phase.end_to_end_us.p95 } else { phase.response_us.p95 },
            )
        };
        self.run
            .subjects
            .iter()
            .filter_map(|subject| {
                let mut trials: Vec<&TrialSeries> =
                    subject.trials.iter().filter(|trial| !trial.series.windows.is_empty()).collect();
                let is_calm = |trial: &&TrialSeries| !trial.phases.iter().any(|phase| phase.is_left_out);
                if trials.iter().any(is_calm) {
                    trials.retain(is_calm);
                }
                trials.sort_by(|a, b| p95(a).total_cmp(&p95(b)));
                let last = trials.len().checked_sub(1)?;
                Some((subject, trials[last / 2]))
            })
            .collect()
    }

    /// Small multiples of one count, on an axis from zero.
    fn count_panels(
        &self,
        id: &str,
        what: &str,
        column: (&str, Figure),
        metrics: &[Metric],
        shown: &[(&Subject, &TrialSeries)],
    ) -> Vec<Chart> {
        let axis: fn(&[f64]) -> Axis = |values| from_zero(values, 1.0);
        let theme = Theme { id, what, axis, tick: count_tick, columns: &[column], factor: 1.0, metrics };
        self.panels(&theme, shown, |subject, trial| {
            vec![window_line(trial, column.1, self.ink(subject), 1.8, 1.0)]
        })
    }

    /// Small multiples over time on one scale; none when no window has the figure.
    fn panels(
        &self,
        theme: &Theme<'_>,
        shown: &[(&Subject, &TrialSeries)],
        lines: impl Fn(&Subject, &TrialSeries) -> Vec<Line>,
    ) -> Vec<Chart> {
        let lines: Vec<_> = shown.iter().map(|(subject, trial)| lines(subject, trial)).collect();
        let mut values: Vec<f64> = lines.iter().flatten().flat_map(Line::values).collect();
        if values.is_empty() {
            return Vec::new();
        }
        let limits_of = |subject| limits::lines_of_subject(self.run, subject, None, theme.metrics);
        for (subject, _) in shown {
            values.extend(Limit::values(&limits_of(subject)));
        }
        let end_s = shown.iter().map(|(_, trial)| end_of(trial)).fold(0.0, f64::max);
        let phase = |phase: &Phase| {
            Band::new(
                phase.start_s,
                phase.end_s,
                &phase.name,
                if phase.measured { Ink::Grid } else { Ink::Phase },
            )
        };
        let fault = |fault: &Fault| Band::new(fault.start_s, fault.until_s(), fault.name(), Ink::Fault);
        let outage =
            |outage: &UnplannedOutage| Band::new(outage.start_s, outage.end_s(), "outage", Ink::Fault);
        let head: Vec<_> =
            ["From s"].into_iter().chain(theme.columns.iter().map(|(name, _)| *name)).collect();
        let mut charts = Vec::new();
        for ((subject, trial), lines) in shown.iter().zip(lines) {
            let panel = Panel {
                name: subject.name.clone(),
                ink: self.ink(subject),
                lines,
                phases: trial.phases.iter().map(phase).collect(),
                faults: trial.faults.iter().map(fault).chain(trial.outages.iter().map(outage)).collect(),
                limits: limits_of(subject),
                end_s,
                axis: (theme.axis)(&values),
                tick: theme.tick,
            };
            let id = format!("chart-{}-{}", theme.id, charts.len());
            let title = format!("{}: {}", subject.name, theme.what);
            let chart = Chart::new(&id, &title, &band_words(trial), Plot::Panel(panel)).with_caption("");
            charts.push(chart.with_data(&head, trial.series.windows.iter().map(|window| theme.row(window))));
        }
        charts
    }
}

impl Theme<'_> {
    fn row(&self, window: &Window) -> Vec<String> {
        let cell = |(_, figure): &(&str, Figure)| {
            or_dash(figure(window).map(|value| significant(value / self.factor, 3)))
        };
        [trimmed(window.start_s)].into_iter().chain(self.columns.iter().map(cell)).collect()
    }
}

/// Says why a line of the p95 has gaps, if it has failed somewhere in these trials.
pub(super) fn note_on_failed_p95(shown: &[(&Subject, &TrialSeries)]) -> Option<&'static str> {
    if shown.iter().any(|(_, trial)| trial.has_failed_p95) {
        Some("The line of the p95 has a gap wherever over 5 % of the load failed.")
    } else {
        None
    }
}

/// Seconds from a trial's start to its last phase or window.
fn end_of(trial: &TrialSeries) -> f64 {
    let windows = trial.series.windows.last().map_or(0.0, |w| w.start_s + trial.series.window_s);
    trial.phases.iter().map(|phase| phase.end_s).fold(windows, f64::max)
}

/// Describes phases and faults in text, for screen readers.
fn band_words(trial: &TrialSeries) -> String {
    let phase = |phase: &Phase| {
        format!("{} from {} to {} s", phase.name, trimmed(phase.start_s), trimmed(phase.end_s))
    };
    let fault = |fault: &Fault| {
        let victim = if fault.is_own() { String::new() } else { format!(" of {}", fault.victim) };
        format!("{}{victim} at {} s", fault.name(), trimmed(fault.start_s))
    };
    let all: Vec<_> = trial.phases.iter().map(phase).chain(trial.faults.iter().map(fault)).collect();
    format!("Phases: {}.", all.join("; "))
}
