//! Chooses the charts of the first screen by what the run was asked.

use queuebench_model::{Interval, Metric, Unit};
use queuebench_outputs::{
    axis::Axis,
    chart::{Chart, Dots, Limit, Plot, Width},
};

use super::Sections;
use crate::{
    conclusion::{DrawnLimit, Mark, Objective, Subject},
    text::{Scale, at_rate, capitalized, or_dash},
    views::{
        chart::{Section, extent, section, tick_of, with_direction},
        limits,
    },
    words::{answer::noun, hold, load::column_scale, marks::marked},
};

/// One figure of each subject.
struct Figures {
    metric: Metric,
    scale: Scale,
    /// Like `at 500 messages/s`.
    load: String,
    /// In the order of the subjects.
    intervals: Vec<Option<Interval>>,
    /// Whether the rate of each is only a lower bound.
    are_limited: Vec<bool>,
    /// Whether each missed a limit.
    are_missed: Vec<bool>,
    limits: Vec<Limit>,
    /// Each subject may have been held at another rate.
    is_held: bool,
}

impl Sections<'_> {
    /// Takes what it shows out of `drawn`. `None` if nothing was measured.
    pub(super) fn first_screen(&self, drawn: &mut Vec<Section>) -> Option<Section> {
        if let Some(objective) = self.run.objective() {
            return self.objective(objective);
        }
        if let Some(at) =
            drawn.iter().position(|section| ["capacity", "replay", "events", "curve"].contains(&section.id))
        {
            return Some(drawn.remove(at));
        }
        // A single subject has nobody to be compared with but itself over time.
        let lasts = self.run.subjects.len() == 1
            && self.run.trends().first().is_some_and(|it| {
                it.is_hold || it.subjects.iter().any(|(_, trend)| !trend.drifts().is_empty())
            });
        if let Some(drift) = drawn.iter_mut().find(|section| lasts && section.id == "drift") {
            return section(
                "lasting",
                "Over time",
                "",
                "pair",
                drift.charts.drain(..drift.charts.len().min(2)).collect(),
            );
        }
        self.comparison()
    }

    fn figures(&self, subjects: &[&Subject], phase: &str, metric: Metric, limits: Vec<Limit>) -> Figures {
        let intervals = subjects.iter().map(|subject| subject.figure(phase, metric)).collect();
        Figures {
            metric,
            scale: column_scale(self.run, phase, metric),
            load: self.run.load_of(phase) + &self.with_work(),
            intervals,
            are_limited: subjects.iter().map(|subject| self.run.is_rate_capped(subject, phase)).collect(),
            are_missed: subjects
                .iter()
                .map(|subject| self.run.mark(subject, phase, metric) == Mark::Missed)
                .collect(),
            limits,
            is_held: false,
        }
    }

    fn objective(&self, objective: &Objective) -> Option<Section> {
        let subjects: Vec<&Subject> = self.run.judgements().into_iter().map(|(subject, _)| subject).collect();
        let mut all = Vec::new();
        for (index, condition) in objective.conditions.iter().enumerate() {
            let metric = condition.metric();
            let limit = limits::line(&DrawnLimit::for_all(metric, condition.limit()));
            all.extend(
                Objective::shown_phases(self.run, index)
                    .iter()
                    .map(|phase| self.figures(&subjects, phase, metric, vec![limit.clone()])),
            );
            let held = |subject: &&Subject| {
                Some(Interval { median: subject.hold.as_ref()?.figure(metric)?, ci95: None, trials: 1 })
            };
            all.extend(hold::held(self.run).map(|load| Figures {
                load: format!("when {load}"),
                is_held: true,
                intervals: subjects.iter().map(held).collect(),
                are_missed:
                    subjects.iter().map(|subject| self.run.hold_misses_limit(subject, metric)).collect(),
                ..self.figures(&subjects, &objective.phase, metric, vec![limit])
            }));
        }
        self.side_by_side("objective", "Each system against the limit", &subjects, &[], all)
    }

    /// p95 beside throughput.
    pub(super) fn comparison(&self) -> Option<Section> {
        let steady = self.run.latency_phase()?;
        let highest = self.run.throughput_phase().unwrap_or_else(|| steady.clone());
        let (subjects, headings) = self.grouped();
        let all = [(self.run.latency_metric(&steady), steady), (self.run.rate_metric(&highest), highest)]
            .map(|(metric, phase)| {
                self.figures(&subjects, &phase, metric, limits::lines(self.run, Some(&phase), metric))
            });
        self.side_by_side("latency", "p95 and throughput", &subjects, &headings, all.into())
    }

    fn side_by_side(
        &self,
        id: &'static str,
        title: &str,
        subjects: &[&Subject],
        headings: &[(usize, String)],
        mut all: Vec<Figures>,
    ) -> Option<Section> {
        all.retain(|figures| figures.intervals.iter().any(Option::is_some));
        let mut charts = Vec::new();
        for figures in &all {
            let Figures { metric, scale, ref limits, .. } = *figures;
            let factor =
                if matches!(metric.unit(), Unit::Bytes | Unit::Messages) { scale.factor } else { 1.0 };
            let tick = tick_of(metric.unit());
            let mut rows = Vec::new();
            let mut cells = Vec::new();
            for (at, (subject, interval)) in subjects.iter().zip(&figures.intervals).enumerate() {
                let text = figures.text(at, subject);
                let bounds = or_dash(interval.and_then(|interval| scale.figure(&interval).interval));
                cells.push(vec![subject.name.clone(), marked(text.clone(), figures.are_missed[at]), bounds]);
                rows.push(self.dot(subject, *interval, factor, text));
            }
            let alike =
                all.iter().filter(|other| other.limits == *limits && other.metric.unit() == metric.unit());
            let values =
                alike.flat_map(|other| other.intervals.iter().flatten()).flat_map(|figure| extent(*figure));
            let dots = Dots {
                rows,
                headings: headings.to_vec(),
                limits: Limit::in_unit(limits, factor),
                in_a_row: all.len().min(2),
                axis: Axis::for_values(values.chain(Limit::values(limits)).map(|value| value / factor)),
                tick,
            };
            let noun =
                if metric == Metric::Received { noun(metric) } else { self.run.counted.metric(metric) };
            let title = format!("{} {}", capitalized(&noun), figures.load);
            let caption = if limits.is_empty() { with_direction(&title, metric) } else { title.clone() };
            let id = format!("chart-{id}-{}", charts.len());
            let chart = Chart::new(&id, &title, "One dot per system with its interval.", Plot::Dots(dots));
            let chart = chart.with_caption(&caption).with_widths(Width::BOTH);
            charts.push(chart.with_data(&["System", "Median", "Interval"], cells));
        }
        section(id, title, "", if all.len() == 1 { "one" } else { "pair" }, charts)
    }
}

impl Figures {
    /// The figure of the subject at an index, as written beside its dot.
    fn text(&self, at: usize, subject: &Subject) -> String {
        let figure = self.intervals[at].map(|interval| self.scale.labelled(&interval));
        match (figure, &subject.hold) {
            (Some(figure), Some(hold)) if self.is_held => figure + &at_rate(hold.offered_per_s),
            (Some(figure), _) if self.are_limited[at] && self.metric.unit() == Unit::PerSecond => {
                format!("≥ {figure}")
            }
            (Some(figure), _) => figure,
            (None, None) if self.is_held => "no soak test".to_owned(),
            (None, _) => "not measured".to_owned(),
        }
    }
}
