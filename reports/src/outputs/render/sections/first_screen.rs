//! Chooses the charts of the first screen by what the run was asked.

use super::{Sections, Tick, in_unit, section};
use crate::{
    conclusion::objective::Objective,
    outputs::render::{
        axis::{Axis, count_tick, latency_tick, percent_tick, rate_tick},
        curves::Width,
        dots,
        page::{Chart, Section, Table, Variant},
        sheet::Caption,
    },
    record::{Interval, Subject},
    statistics::{
        Direction, Metric, Unit,
        drift::trends,
        is_limited,
        leading::{latency_metric, rate_metric},
        load::{latency_phase, load_of, throughput_phase},
        scale::{Scale, column_scale},
    },
    text::{capitalized, or_dash},
    words::{answer::noun, hold},
};

/// One figure of each subject.
struct Figures {
    metric: Metric,
    scale: Scale,
    /// Like `at 500 messages/s`.
    load: String,
    /// In the order of the subjects.
    intervals: Vec<Option<Interval>>,
    /// Whether the harness limited each of them.
    are_limited: Vec<bool>,
    limit: Option<f64>,
    /// Each subject may have been held at another rate.
    is_held: bool,
}

impl Sections<'_> {
    /// Takes what it shows out of `drawn`. `None` if nothing was measured.
    pub(super) fn first_screen(&self, drawn: &mut Vec<Section>) -> Option<Section> {
        if let Some(objective) = self.run.objective() {
            return self.objective(objective);
        }
        if let Some(at) = drawn.iter().position(|section| ["capacity", "events"].contains(&section.id)) {
            return Some(drawn.remove(at));
        }
        // A single subject has nobody to be compared with but itself over time.
        let lasts = self.run.subjects.len() == 1
            && trends(self.run).first().is_some_and(|it| {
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

    fn figures(&self, subjects: &[&Subject], phase: &str, metric: Metric, limit: Option<f64>) -> Figures {
        let intervals = subjects.iter().map(|subject| subject.figure(phase, metric)).collect();
        Figures {
            metric,
            scale: column_scale(self.run, phase, metric),
            load: load_of(self.run, phase) + &self.with_work(),
            intervals,
            are_limited: subjects.iter().map(|subject| is_limited(subject, phase)).collect(),
            limit,
            is_held: false,
        }
    }

    fn objective(&self, objective: &Objective) -> Option<Section> {
        let subjects: Vec<&Subject> = self.run.judgements().into_iter().map(|(subject, _)| subject).collect();
        let mut all = Vec::new();
        for (index, condition) in objective.conditions.iter().enumerate() {
            let (metric, limit) = (condition.metric(), Some(condition.limit()));
            all.extend(
                Objective::shown_phases(self.run, index)
                    .iter()
                    .map(|phase| self.figures(&subjects, phase, metric, limit)),
            );
            let held = |subject: &&Subject| {
                Some(Interval { median: subject.hold()?.figure(metric)?, ci95: None, trials: 1 })
            };
            all.extend(hold::held(self.run).map(|load| Figures {
                load: format!("when {load}"),
                is_held: true,
                intervals: subjects.iter().map(held).collect(),
                ..self.figures(&subjects, &objective.phase, metric, limit)
            }));
        }
        self.side_by_side("objective", "Each subject against the limit", &subjects, &[], all)
    }

    /// p95 beside throughput.
    fn comparison(&self) -> Option<Section> {
        let steady = latency_phase(self.run)?;
        let highest = throughput_phase(self.run).unwrap_or_else(|| steady.clone());
        let (subjects, headings) = self.grouped();
        let all = [(latency_metric(self.run, &steady), steady), (rate_metric(self.run, &highest), highest)]
            .map(|(metric, phase)| self.figures(&subjects, &phase, metric, None));
        self.side_by_side("latency", "p95 and throughput", &subjects, &headings, all.into())
    }

    fn side_by_side(
        &self,
        id: &'static str,
        title: &str,
        subjects: &[&Subject],
        headings: &[(usize, &str)],
        mut all: Vec<Figures>,
    ) -> Option<Section> {
        all.retain(|figures| figures.intervals.iter().any(Option::is_some));
        let chart = |(index, figures): (usize, &Figures)| {
            let Figures { metric, scale, limit, .. } = *figures;
            let (tick, factor): (Tick, _) = match metric.unit() {
                Unit::Microseconds => (latency_tick, 1.0),
                Unit::PerSecond => (rate_tick, 1.0),
                Unit::Share => (percent_tick, 1.0),
                Unit::Bytes | Unit::Messages => (count_tick, scale.factor),
            };
            let alike =
                all.iter().filter(|other| other.limit == limit && other.metric.unit() == metric.unit());
            let values = alike.flat_map(|other| other.intervals.iter().flatten()).flat_map(|it| it.values());
            let axis = Axis::of(values.chain(limit).map(|value| value / factor));
            let row = |(at, (subject, interval)): (usize, (&&Subject, &Option<Interval>))| dots::Row {
                name: subject.name.clone(),
                ink: self.ink(subject),
                interval: interval.map(|it| in_unit(it, Scale { factor, ..scale })),
                text: match (interval, subject.hold()) {
                    (Some(it), Some(hold)) if figures.is_held => scale.labelled(it) + &hold.at_rate(),
                    (Some(it), _) if figures.are_limited[at] && metric.unit() == Unit::PerSecond => {
                        format!("≥ {}", scale.labelled(it))
                    }
                    (Some(it), _) => scale.labelled(it),
                    (None, None) if figures.is_held => "not held".to_owned(),
                    (None, _) => "not measured".to_owned(),
                },
            };
            let rows: Vec<_> = subjects.iter().zip(&figures.intervals).enumerate().map(row).collect();
            let line = limit.map(|limit| {
                (
                    limit / factor,
                    format!(
                        "limit {}",
                        if factor == 1.0 { tick(limit) } else { Scale::alone(metric.unit(), limit) }
                    ),
                )
            });
            let noun = if metric == Metric::Received {
                noun(metric).to_owned()
            } else {
                self.counted.metric(metric)
            };
            let title = format!("{} {}", capitalized(&noun), figures.load);
            let caption = Caption {
                id: &format!("chart-{id}-{index}"),
                title: &title,
                description: "One dot per subject with its interval.",
            };
            let variants = Variant::for_widths(&caption, &Width::BOTH, &|caption, width| {
                dots::draw_groups(
                    caption,
                    &rows,
                    headings,
                    line.as_ref(),
                    width.of_one_in(all.len()),
                    axis.clone(),
                    tick,
                )
            });
            let cells = rows.iter().zip(&figures.intervals).map(|(row, interval)| {
                vec![
                    row.name.clone(),
                    row.text.clone(),
                    or_dash(interval.and_then(|it| scale.figure(&it).interval)),
                ]
            });
            let table = Table::new(&title, &["Subject", "Median", "Interval"], cells.collect());
            let better = if metric.better() == Direction::Lower { "lower" } else { "higher" };
            let caption = if limit.is_some() { title } else { format!("{title} ({better} is better)") };
            Chart { caption, variants, table }
        };
        section(
            id,
            title,
            "",
            if all.len() == 1 { "one" } else { "pair" },
            all.iter().enumerate().map(chart).collect(),
        )
    }
}
