//! The chart sections of the page, in reading order.

use queuebench_model::{Interval, Metric, Model, NOISE_THRESHOLD, Unit};
use queuebench_outputs::{
    axis::Axis,
    chart::{Chart, Dot, Dots, Ink, Limit, Plot},
};

use crate::{
    conclusion::{Concluded, Group, Subject},
    histograms::Histograms,
    run::Counted,
    text::{self, and, bounds, capitalized, count, or_dash, plural},
    views::{
        chart::{Section, estimate, extent, section, tick_of},
        curve, limits,
        palette::Palette,
    },
    words::{columns::work_words, load::column_scale, marks::marked_median},
};

mod capacity;
mod drift;
mod events;
mod failover;
mod first_screen;
mod lag;
mod latency;
mod outages;
mod over_time;
mod rate;
mod replay;
mod scaling;
mod violation;
mod workload;

pub(super) use capacity::table_of_search;
pub(super) use latency::{percentile_points, rarest};

/// All charts of a run.
pub(super) struct Charts {
    /// Those of the first screen.
    pub(super) first: Option<Section>,
    pub(super) sections: Vec<Section>,
}

pub(super) fn all(run: &Concluded, histograms: &Histograms, palette: &Palette) -> Charts {
    let sections = Sections { run, histograms, palette, groups: run.groups() };
    let mut drawn: Vec<Section> = Vec::new();
    drawn.extend(sections.violation());
    drawn.extend(sections.capacity());
    drawn.extend(sections.replay().or_else(|| sections.events()));
    drawn.extend(sections.curve());
    drawn.extend(sections.drift());
    drawn.extend(sections.end_to_end());
    drawn.extend(sections.response());
    drawn.extend(sections.throughput());
    drawn.extend(sections.failovers());
    drawn.extend(sections.scaling());
    drawn.extend(sections.over_time());
    drawn.extend(sections.by_percentile());
    drawn.extend(sections.parts());
    // A curve or a search has a better chart by rate. In a changing load, a phase's p95 depends on the backlog that it
    // inherits, so it is no point of a curve.
    if run.curves().is_none() && run.replay.is_none() && run.capacity.is_none() {
        drawn.extend(sections.by_rate());
    }
    drawn.extend(sections.cost());
    drawn.extend(sections.cores());
    drawn.extend(sections.backlog());
    drawn.extend(sections.storage());
    for section in
        drawn.iter_mut().filter(|section| ["capacity", "percentiles", "rate"].contains(&section.id))
    {
        section.text += &sections.promise_note();
    }
    let mut first = sections.first_screen(&mut drawn);
    if let Some(lag) = sections.lag() {
        // A curve answers another question, and follows below the table.
        if let Some(replaced) = first.replace(lag)
            && replaced.id == "curve"
        {
            drawn.push(replaced);
        }
        // Beside an objective, the timeline of a changing load is still among the others.
        drawn.retain(|section| section.id != "replay");
    }
    Charts { first, sections: drawn }
}

/// The charts of a search, or else those over time, for a run within a run. They need no histograms.
pub(super) fn of_stage(run: &Concluded, palette: &Palette) -> Option<Section> {
    let histograms = &Histograms::default();
    let sections = Sections { run, histograms, palette, groups: run.groups() };
    let over_time = || sections.lag().or_else(|| sections.events()).or_else(|| sections.over_time());
    sections.capacity().or_else(over_time)
}

/// Two charts for each of the workloads that ran at the same time. All have one time axis.
pub(super) fn of_workloads(runs: &[&Concluded], palette: &Palette) -> Vec<Chart> {
    let histograms = &Histograms::default();
    let each =
        Vec::from_iter(runs.iter().map(|run| Sections { run, histograms, palette, groups: run.groups() }));
    let end_s = each.iter().map(Sections::end_of_workload_s).fold(0.0, f64::max);
    let mut charts = Vec::new();
    for (number, sections) in (1..).zip(&each) {
        let name = sections.run.profile.workload_name().unwrap_or_default();
        charts.extend(sections.workload(name, &format!("chart-workload-{number}"), end_s));
    }
    charts
}

fn p95_metric(is_end_to_end: bool) -> Metric {
    if is_end_to_end { Metric::EndToEndP95 } else { Metric::ResponseP95 }
}

fn rate_metric(is_end_to_end: bool) -> Metric {
    if is_end_to_end { Metric::Received } else { Metric::Throughput }
}

struct Sections<'a> {
    run: &'a Concluded,
    histograms: &'a Histograms,
    palette: &'a Palette,
    groups: Vec<Group<'a>>,
}

impl Sections<'_> {
    fn ink(&self, subject: &Subject) -> Ink {
        self.palette.ink(&subject.name)
    }

    /// Says who compares with whom, for a chart whose curves cannot be grouped.
    fn promise_note(&self) -> String {
        let members = |group: &Group<'_>| {
            let names: Vec<&str> = group.subjects.iter().map(|subject| subject.name.as_str()).collect();
            format!("{} ({})", and(&names), group.label)
        };
        match &self.groups.iter().map(members).collect::<Vec<_>>()[..] {
            [] | [_] => String::new(),
            groups => format!(" Compare within one durability class: {}.", groups.join("; ")),
        }
    }

    /// Whether the names leave room for four charts in a row.
    fn has_short_names(&self) -> bool {
        self.run.subjects.iter().all(|subject| subject.name.len() <= 12)
    }

    /// The subjects group by group, and each group's label with the index of its first subject.
    fn grouped(&self) -> (Vec<&Subject>, Vec<(usize, String)>) {
        let (mut subjects, mut headings) = (Vec::new(), Vec::new());
        for group in &self.groups {
            if self.groups.len() > 1 {
                headings.push((subjects.len(), group.label.clone()));
            }
            subjects.extend(&group.subjects);
        }
        (subjects, headings)
    }

    /// The end of a caption whose figures include the consumers' work.
    fn with_work(&self) -> String {
        work_words(self.run).iter().map(|fact| format!(", {fact}")).collect()
    }

    /// One chart with a dot per subject; `None` when no subject has the figure.
    fn dots(
        &self,
        id: &str,
        caption: &str,
        phase: &str,
        metric: Metric,
        axis: Option<Axis>,
    ) -> Option<Chart> {
        let scale = column_scale(self.run, phase, metric);
        let (subjects, headings) = self.grouped();
        subjects.iter().find_map(|subject| subject.figure(phase, metric))?;
        // Plot bytes in the displayed unit, so that the ticks are round numbers.
        let factor = if metric.unit() == Unit::Bytes { scale.factor } else { 1.0 };
        let mut rows = Vec::new();
        let mut cells = Vec::new();
        for subject in subjects {
            let interval = subject.figure(phase, metric);
            let is_capped = metric.unit() == Unit::PerSecond && self.run.is_rate_capped(subject, phase);
            let bound = if is_capped { "at least " } else { "" };
            let absent =
                if subject.has_failed(phase, metric) { crate::words::load::FAILED } else { "not measured" };
            let text = interval.map_or_else(
                || absent.to_owned(),
                |interval| format!("{bound}{}", scale.labelled(&interval)),
            );
            let bounds = or_dash(interval.and_then(|interval| scale.figure(&interval).interval));
            let trials = interval.map_or(0, |interval| interval.trials).to_string();
            let median = marked_median(text.clone(), self.run, subject, phase, metric);
            cells.push(vec![subject.name.clone(), median, bounds, trials]);
            rows.push(self.dot(subject, interval, factor, text));
        }
        let limits = Limit::in_unit(&limits::lines(self.run, Some(phase), metric), factor);
        let mut dots = Dots { headings, ..Dots::new(rows, limits, tick_of(metric.unit())) };
        dots.axis = axis.unwrap_or(dots.axis);
        if metric.is_cost() && self.has_short_names() {
            dots.in_a_row = 4;
        }
        let title = format!("{}, {caption}", self.run.counted.metric(metric));
        let chart = Chart::new(id, &title, "One dot per system with its interval.", Plot::Dots(dots));
        Some(chart.with_caption(caption).with_data(&["System", "Median", "Interval", "Trials"], cells))
    }

    /// Plots the figure in a unit that is `factor` times its own.
    fn dot(&self, subject: &Subject, figure: Option<Interval>, factor: f64, text: String) -> Dot {
        let interval = figure.map(|figure| estimate(figure).in_unit(factor));
        Dot { name: subject.name.clone(), ink: self.ink(subject), interval, text }
    }

    /// The axis that some phases and metrics share.
    fn shared_axis(&self, phases: &[String], metrics: &[Metric]) -> Axis {
        let intervals = self.run.subjects.iter().flat_map(|subject| {
            phases.iter().flat_map(move |phase| {
                metrics.iter().filter_map(move |metric| subject.figure(phase, *metric))
            })
        });
        let limits = phases
            .iter()
            .flat_map(|phase| metrics.iter().flat_map(|metric| self.run.drawn_limits(Some(phase), *metric)));
        Axis::for_values(intervals.flat_map(extent).chain(limits.map(|limit| limit.value)))
    }

    /// One chart for each phase, all on one axis.
    fn by_phase(&self, id: &str, phases: &[String], metric: Metric) -> Vec<Chart> {
        let axis = self.shared_axis(phases, &[metric]);
        let chart = |(index, phase): (usize, &String)| {
            self.dots(
                &format!("chart-{id}-{index}"),
                &self.phase_caption(phase),
                phase,
                metric,
                Some(axis.clone()),
            )
        };
        phases.iter().enumerate().filter_map(chart).collect()
    }

    fn curve(&self) -> Option<Section> {
        let curves = self.run.curves()?;
        let explanation = curve::explanation(
            self.run.counted,
            self.run.kind.terms.latency_ends,
            !self.with_work().is_empty(),
        );
        let limits = limits::lines(self.run, None, curve::metric(self.run.counted));
        let chart = curve::chart("chart-curve", curve::TITLE, curves, limits, self.palette).with_caption("");
        section("curve", curve::TITLE, &explanation, "one", vec![chart])
    }

    fn end_to_end(&self) -> Option<Section> {
        let mut phases = self.run.measured_phases();
        phases.retain(|phase| self.run.latency_metric(phase) == Metric::EndToEndP95);
        section(
            "end-to-end",
            "End to end, p95",
            &format!(
                "From the moment a message was due until {}. Lower is better. All charts share one scale.",
                self.run.kind.terms.latency_ends.unwrap_or(if self.with_work().is_empty() {
                    "a consumer had it"
                } else {
                    "it was done, with work and retries"
                })
            ),
            "three",
            self.by_phase("end-to-end", &phases, Metric::EndToEndP95),
        )
    }

    fn response(&self) -> Option<Section> {
        let charts = self.by_phase("response", &self.run.measured_phases(), Metric::ResponseP95);
        section(
            "response",
            if self.run.counted == Counted::Messages && !self.run.kind.has_url {
                "Publish latency (response time), p95"
            } else {
                "Response time, p95"
            },
            &format!(
                "From the moment {} was due until its {}, including queueing time. Lower is better. Bars are \
                 confidence intervals; all charts share one scale.",
                self.run.counted.a(),
                self.run.counted.answer()
            ),
            "three",
            charts,
        )
    }

    /// Leaves out a chart that would look like the one beside it.
    fn throughput(&self) -> Option<Section> {
        let measured = self.run.measured_phases();
        let saturated: Vec<String> = measured
            .iter()
            .filter(|name| {
                self.run.phases_named(name).any(|phase| phase.model == Model::Closed)
                    || self.run.subjects.iter().any(|subject| {
                        subject.row(name).keeping_up.is_some_and(|found| found.shortfall.is_some())
                    })
            })
            .cloned()
            .collect();
        let mut text = match self.run.counted {
            Counted::Messages => {
                "Messages per second that consumers got. The acknowledged rate stands beside it where it differs. Higher is better."
            }
            Counted::Operations => "Completed operations per second. Higher is better.",
        }
        .to_owned();
        let shown = if saturated.is_empty() { measured.clone() } else { saturated };
        if shown.len() < measured.len() {
            text.push_str(" Every system carried the offered rate in the other phases.");
        }
        let mut charts = Vec::new();
        for (index, phase) in shown.iter().enumerate() {
            let caption = self.phase_caption(phase);
            if self.run.counted == Counted::Operations {
                let id = format!("chart-throughput-{index}");
                charts.extend(self.dots(&id, &caption, phase, Metric::Throughput, None));
                continue;
            }
            let metrics = [(Metric::Received, "delivered"), (Metric::Throughput, "acknowledged")];
            let axis = self.shared_axis(std::slice::from_ref(phase), &metrics.map(|(metric, _)| metric));
            let is_shown = |metric: Metric| {
                metric == self.run.rate_metric(phase)
                    || self.run.acknowledged_rate_differs(phase)
                    || !self.run.drawn_limits(Some(phase), metric).is_empty()
            };
            for (metric, word) in metrics {
                if !is_shown(metric) {
                    continue;
                }
                let id = format!(
                    "chart-throughput-{index}-{}",
                    if metric == Metric::Received { "received" } else { word }
                );
                let caption = format!("{caption}, {word}");
                charts.extend(self.dots(&id, &caption, phase, metric, Some(axis.clone())));
            }
        }
        // Put the acknowledged and received charts of a phase side by side.
        let layout = if self.run.counted == Counted::Messages { "two" } else { "three" };
        section("throughput", "Throughput", &text, layout, charts)
    }

    fn phase_caption(&self, phase: &str) -> String {
        if self.run.counted == Counted::Operations {
            let first = self.run.phases_named(phase).next();
            let load =
                first.and_then(|first| match (first.model, self.run.asked_per_s(phase), first.in_flight) {
                    (Model::Open, Some(offered), _) => Some(format!("{}/s", text::rate(offered))),
                    (Model::Closed, _, Some(clients)) => {
                        Some(plural(usize::try_from(clients).unwrap_or(usize::MAX), "client"))
                    }
                    _ => None,
                });
            return load.map_or_else(|| phase.to_owned(), |load| format!("{phase}: {load}"));
        }
        let load = self.run.load_of(phase);
        let caption = if load.ends_with(phase) { phase.to_owned() } else { format!("{phase}: {load}") };
        caption + &self.with_work()
    }

    fn cost(&self) -> Option<Section> {
        let columns = self.run.cost_columns();
        let (cpu, phase) = columns.first()?;
        let mut charts = Vec::new();
        for ((metric, _), id) in
            columns.iter().zip(["chart-cpu", "chart-disk", "chart-network", "chart-memory"])
        {
            charts.extend(self.dots(
                id,
                &capitalized(&self.run.counted.metric(*metric)),
                phase,
                *metric,
                None,
            ));
        }
        let load = if *cpu == Metric::CpuPerMessage {
            "over a whole trial".to_owned()
        } else {
            self.run.load_of(phase)
        };
        let mut text = format!("What each system's processes used {load}.");
        let rates = self.run.subjects.iter().filter_map(|subject| subject.figure(phase, Metric::Throughput));
        let (lowest, highest) = bounds(rates.map(|rate| rate.median));
        if highest > lowest * (1.0 + NOISE_THRESHOLD) {
            text.push_str(
                " The systems carried different rates here, and a higher rate usually costs less for each.",
            );
        }
        text.push_str(" Memory is the peak of a whole trial.");
        let heap = |subject: &Subject| {
            Some(format!("{} ({} MiB)", subject.name, count(subject.setup.fixed_heap_bytes? >> 20)))
        };
        let heaps: Vec<String> = self.run.subjects.iter().filter_map(heap).collect();
        if !heaps.is_empty() {
            text += &format!(" It reflects a fixed heap, not a need, for {}.", and(&heaps));
        }
        section("cost", "What it costs", &text, if self.has_short_names() { "four" } else { "three" }, charts)
    }
}
