//! A sweep: one load, measured at every combination of the values of one or two keys.
//!
//! Each combination is a *point*, and is stored as a complete run in `points/N`. `sweep.json` lists the keys and their
//! values. The workloads of a profile, which run at the same time, are stored as the last key. The sweep's own record has the machine, the command and the verdicts, and no subjects.

use std::path::Path;

use queuebench_model::{Direction, Interval, Metric, TRIALS_MIN};
use serde::{Deserialize, Serialize};

use crate::{
    conclusion::{
        Concluded, Conclusion, Difference, LoadOutcome, Objective, Shown, SubjectConclusion,
        statistics::median, workloads::p99_of,
    },
    record::{
        self,
        folder::{FolderError, RunFolder, read_whole},
    },
    run::Run,
    text::distinct,
};

pub use crate::conclusion::sum_verdicts;

const FILE: &str = "sweep.json";
/// The folder, within the sweep's, that holds the points' runs.
pub const POINTS_FOLDER: &str = "points";
pub const AXES_MAX: usize = 2;
pub const POINTS_MAX: usize = 100;

/// A key and its values, as the user wrote them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Axis {
    pub key: String,
    pub values: Vec<String>,
    /// The values as numbers, if all are quantities.
    pub numbers: Option<Vec<f64>>,
}

impl Axis {
    /// The axis of a profile's workloads.
    pub fn of_workloads(names: Vec<String>) -> Self {
        Self { key: "workload".to_owned(), values: names, numbers: None }
    }
}

#[derive(Serialize, Deserialize)]
struct Stored {
    axes: Vec<Axis>,
}

/// Every combination of values. The first key changes fastest.
pub fn combinations(axes: &[Axis]) -> Vec<Vec<String>> {
    axes.iter().fold(vec![Vec::new()], |known, axis| {
        let with = |value: &String| {
            known.iter().map(|it| [it, std::slice::from_ref(value)].concat()).collect::<Vec<_>>()
        };
        axis.values.iter().flat_map(with).collect()
    })
}

/// `consumers = 4, payload = 1KiB`.
pub fn label(axes: &[Axis], values: &[String]) -> String {
    axes.iter()
        .zip(values)
        .map(|(axis, value)| format!("{} = {value}", axis.key))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Marks a folder as that of a sweep.
///
/// # Errors
/// When the file cannot be written.
pub fn write_axes(folder: &RunFolder, axes: &[Axis]) -> Result<(), FolderError> {
    folder
        .write(FILE, format!("{:#}\n", serde_json::json!(Stored { axes: axes.to_vec() })).as_bytes())
        .map(drop)
}

/// Whether the folder is that of a sweep's point.
pub(crate) fn is_point(folder: &RunFolder) -> bool {
    // A user may name the folder from within, as `3`.
    let path = folder.path().canonicalize().unwrap_or_default();
    let points = path.parent().filter(|parent| parent.ends_with(POINTS_FOLDER));
    points.is_some_and(|points| points.with_file_name(FILE).exists())
}

pub fn is_sweep(folder: &RunFolder) -> bool {
    folder.path().join(FILE).exists()
}

/// A stored sweep.
#[derive(Debug)]
pub struct Sweep {
    /// Its conclusion has those of all points.
    pub(crate) whole: Concluded,
    pub(crate) axes: Vec<Axis>,
    /// In the order of [`combinations`].
    pub(crate) points: Vec<Point>,
    /// The sweep's own, and then that of each point.
    records: Vec<record::Run>,
    /// The text of its folder's profile.
    pub(crate) profile_text: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Point {
    /// One for each axis.
    pub(crate) values: Vec<String>,
    /// Its place among the points.
    pub(crate) index: usize,
    /// Relative to the sweep's folder.
    pub(crate) folder: String,
    pub(crate) run: Concluded,
}

/// The points along the first key, at one value of the second.
pub(crate) struct Slice<'s> {
    /// `payload = 1KiB`; empty without a second key.
    pub(crate) label: String,
    pub(crate) points: &'s [Point],
}

/// A metric in a phase.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Measure {
    pub(crate) metric: Metric,
    pub(crate) phase: String,
}

impl Point {
    /// What is concluded about a subject; `None` if it was skipped here.
    pub(crate) fn about(&self, name: &str) -> Option<&SubjectConclusion> {
        self.run.conclusion().subject(name)
    }

    pub(crate) fn figure(&self, subject: &str, measure: &Measure) -> Option<Interval> {
        self.run.subject(subject)?.figure(&measure.phase, measure.metric)
    }

    /// Whether a subject carried this point's load; `None` if it got none.
    pub(crate) fn outcome(&self, name: &str) -> Option<LoadOutcome> {
        let carried = self.run.outcomes().into_iter().find(|carried| carried.subject.name == name)?;
        Some(carried.outcome)
    }

    pub(crate) fn is_measured(&self) -> bool {
        self.run.trials().next().is_some()
    }
}

impl<'s> Slice<'s> {
    /// The point from which on a subject's rate stops growing: it is proven higher than at the first point, and shown to be
    /// the same at all later ones.
    pub(crate) fn level_from(&self, name: &str, measure: &Measure) -> Option<&'s Point> {
        if measure.metric.better() != Direction::Higher {
            return None;
        }
        let difference = |from: &Point, to: &Point| {
            let pair = [from.run.subject(name)?, to.run.subject(name)?];
            Difference::in_rounds(&to.run, pair, &measure.phase, measure.metric)
        };
        let is_level = |at: &usize| {
            let is_same = |later| {
                difference(&self.points[*at], later).is_some_and(|it| matches!(it.shown, Shown::Same(_)))
            };
            self.points[at + 1..].iter().all(is_same)
        };
        let point = &self.points[(1..self.points.len() - 1).find(is_level)?];
        let growth = difference(&self.points[0], point)?;
        (matches!(growth.shown, Shown::Change(_)) && growth.ratio > 1.0).then_some(point)
    }
}

impl Sweep {
    /// Reads the sweep in a folder, also a killed one; `None` if the folder is that of another run.
    ///
    /// # Errors
    /// When a file is missing or malformed.
    pub fn open(folder: &RunFolder) -> Result<Option<Self>, FolderError> {
        if !is_sweep(folder) {
            return Ok(None);
        }
        let axes = read_axes(&folder.path().join(FILE))?;
        let mut points = Vec::new();
        for number in 1..=combinations(&axes).len() {
            let partial = format!("{POINTS_FOLDER}/.{number}.partial");
            let name = if folder.path().join(&partial).exists() {
                partial
            } else {
                format!("{POINTS_FOLDER}/{number}")
            };
            points.push((RunFolder::open(&folder.path().join(&name))?.record()?, name));
        }
        Ok(Some(Self {
            profile_text: folder.profile_text(),
            ..Self::from_records(folder.record()?, axes, points)
        }))
    }

    /// `stored` has the record and the folder of each point.
    pub(crate) fn from_records(
        whole: record::Run,
        axes: Vec<Axis>,
        stored: Vec<(record::Run, String)>,
    ) -> Self {
        let mut records = vec![whole];
        let mut points = Vec::new();
        for (values, (record, folder)) in combinations(&axes).into_iter().zip(stored) {
            points.push(Point {
                values,
                index: points.len(),
                folder,
                run: Concluded::from_run(Run::decode(&record)),
            });
            records.push(record);
        }
        let of_points = points.iter().map(|point| point.run.conclusion().clone()).collect();
        Self {
            whole: Concluded::with_points(Run::decode(&records[0]), of_points),
            axes,
            points,
            records,
            profile_text: None,
        }
    }

    pub fn conclusion(&self) -> &Conclusion {
        self.whole.conclusion()
    }

    /// The record of each point.
    pub fn runs(&self) -> impl Iterator<Item = &record::Run> {
        self.records[1..].iter()
    }

    /// The sweep's own record.
    pub(crate) fn record(&self) -> &record::Run {
        &self.records[0]
    }

    /// The run of each point.
    pub(crate) fn each(&self) -> impl Iterator<Item = &Concluded> {
        self.points.iter().map(|point| &point.run)
    }

    /// The swept values of each point.
    pub fn swept_values(&self) -> impl Iterator<Item = &[String]> {
        self.points.iter().map(|point| &point.values[..])
    }

    /// The folder of each point, relative to the sweep's.
    pub fn folders(&self) -> impl Iterator<Item = &str> {
        self.points.iter().map(|point| point.folder.as_str())
    }

    pub(crate) fn subjects(&self) -> Vec<&str> {
        distinct(self.each().flat_map(|run| &run.subjects).map(|subject| &subject.name))
    }

    pub(crate) fn slices(&self) -> impl Iterator<Item = Slice<'_>> {
        let slices = self.points.chunks(self.axes[0].values.len());
        slices.map(|points| Slice { label: label(&self.axes[1..], &points[0].values[1..]), points })
    }

    /// So few trials prove no lead and no change.
    pub(crate) fn is_first_look(&self) -> bool {
        self.each().flat_map(|run| &run.subjects).all(|subject| subject.trials.len() < TRIALS_MIN)
    }

    /// Whether the answer must say who carries the load at which points.
    pub(crate) fn has_shortfall(&self) -> bool {
        let has_failed = |run: &Concluded| {
            run.outcomes().iter().any(|carried| {
                matches!(carried.outcome, LoadOutcome::Failed { .. })
                    && carried.subject.faults().next().is_none()
            })
        };
        self.each().any(|run| run.has_shortfall() || has_failed(run))
    }

    pub(crate) fn objective(&self) -> Option<&Objective> {
        self.conclusion().points.iter().find_map(|point| point.objective.as_ref())
    }

    /// What the answer ranks by. All points share it, so that a line shows one thing.
    pub(crate) fn ranked(&self) -> Vec<Measure> {
        if self.has_workloads() {
            return self.latencies_of_workloads();
        }
        let events = self.each().flat_map(|run| run.ranking_metrics().0);
        let rate =
            self.each().find_map(|run| run.throughput_phase().map(|phase| (run.rate_metric(&phase), phase)));
        // Each point picks the highest rate that it sustains, and rates usually rise from phase to phase.
        let latency = self.each().filter_map(|run| Some((run, run.headline_phase()?)));
        let latency =
            latency.min_by_key(|(run, phase)| run.measured_phases().iter().position(|it| it == phase));
        self.measured(
            events.chain(rate).chain(latency.map(|(run, phase)| (run.latency_metric(&phase), phase))),
        )
    }

    /// A workload may be idle in the phase that matters for another, so every phase is shown.
    fn latencies_of_workloads(&self) -> Vec<Measure> {
        let mut wanted = Vec::new();
        for phase in self.each().map(Concluded::measured_phases).max_by_key(Vec::len).unwrap_or_default() {
            wanted.extend(self.each().map(|run| (run.latency_metric(&phase), phase.clone())));
        }
        // An idle workload has no end-to-end latency, and so names the response time.
        let is_idle_only = |(metric, phase): &(Metric, String)| {
            self.each().all(|run| run.latency_metric(phase) != *metric || run.run.only_consumes_in(phase))
        };
        wanted.retain(|wanted| !is_idle_only(wanted));
        // The tables have the figures that the answer quotes.
        if self.is_of_workloads()
            && self.interferences().iter().any(|found| found.metric.quantile() == Some(0.99))
        {
            for (metric, _) in &mut wanted {
                *metric = p99_of(*metric);
            }
        }
        self.measured(wanted.into_iter())
    }

    /// What the summaries show: the objective's metrics and the ranked ones.
    pub(crate) fn leading(&self) -> Vec<Measure> {
        let objective = self.objective();
        let judged =
            objective.iter().flat_map(|it| it.conditions.iter().map(|slo| (slo.metric(), it.phase.clone())));
        let ranked = self.ranked().into_iter().map(|it| (it.metric, it.phase));
        // The tables of workloads follow the phases.
        if self.has_workloads() {
            self.measured(ranked.chain(judged))
        } else {
            self.measured(judged.chain(ranked))
        }
    }

    /// What the table of all points has: the leading figures, p50 and p99 beside a p95, the rate and the CPU.
    pub(crate) fn tabled(&self) -> Vec<Measure> {
        let mut all = Vec::new();
        for Measure { metric, phase } in self.leading() {
            let metrics = match metric {
                _ if metric.is_end_to_end() => {
                    vec![Metric::EndToEndP50, Metric::EndToEndP95, Metric::EndToEndP99, metric]
                }
                _ if metric.is_response_time() => {
                    vec![Metric::ResponseP50, Metric::ResponseP95, Metric::ResponseP99, metric]
                }
                _ => vec![metric],
            };
            // With columns for every phase, there is no room for a p50.
            let skipped = usize::from(self.has_workloads() && metrics.len() > 1);
            all.extend(metrics.into_iter().skip(skipped).map(|metric| (metric, phase.clone())));
        }
        if let Some(Point { run, .. }) = self.points.iter().find(|point| point.is_measured()) {
            all.extend(
                run.throughput_phase().or(run.latency_phase()).map(|phase| (run.rate_metric(&phase), phase)),
            );
            all.extend(run.cost_columns().into_iter().take(1));
        }
        self.measured(all.into_iter())
    }

    /// What else the page draws. Memory is not among it: a server keeps what it took at another point.
    pub(crate) fn secondary(&self) -> Vec<Measure> {
        let (mut all, leading) = (Vec::new(), self.leading());
        let Some(Point { run, .. }) = self.points.iter().find(|point| point.is_measured()) else {
            return Vec::new();
        };
        for phase in run.measured_phases() {
            let latency = run.latency_metric(&phase);
            let tail = if latency == Metric::EndToEndP95 { Metric::EndToEndP99 } else { Metric::ResponseP99 };
            all.extend([run.rate_metric(&phase), latency, tail].map(|metric| (metric, phase.clone())));
        }
        all.extend(run.cost_columns().into_iter().filter(|(metric, _)| *metric != Metric::RssPeak));
        self.measured(all.into_iter()).into_iter().filter(|measure| !leading.contains(measure)).collect()
    }

    /// Those that have a figure, each once.
    fn measured(&self, wanted: impl Iterator<Item = (Metric, String)>) -> Vec<Measure> {
        let mut found = Vec::new();
        for measure in wanted.map(|(metric, phase)| Measure { metric, phase }) {
            if !found.contains(&measure) && self.figures(&measure).next().is_some() {
                found.push(measure);
            }
        }
        found
    }

    /// The median over the points of a slice, for a subject that the key does not apply to.
    pub(crate) fn usual(slice: &Slice<'_>, subject: &str, measure: &Measure) -> Option<f64> {
        let figures = slice.points.iter().filter_map(|point| point.figure(subject, measure));
        median(&figures.map(|figure| figure.median).collect::<Vec<_>>())
    }

    pub(crate) fn figures(&self, measure: &Measure) -> impl Iterator<Item = Interval> {
        self.each()
            .flat_map(|run| &run.subjects)
            .filter_map(|subject| subject.figure(&measure.phase, measure.metric))
    }
}

fn read_axes(path: &Path) -> Result<Vec<Axis>, FolderError> {
    let malformed =
        |line, column, message| FolderError::Malformed { path: path.to_owned(), line, column, message };
    let text = read_whole(path).map_err(|source| FolderError::Io {
        action: "cannot read",
        path: path.to_owned(),
        source,
    })?;
    let Stored { axes } = serde_json::from_str(&text)
        .map_err(|error| malformed(error.line(), error.column(), error.to_string()))?;
    let points = axes.iter().map(|axis| axis.values.len()).fold(1, usize::saturating_mul);
    let has_all_numbers = |axis: &Axis| axis.numbers.as_ref().is_none_or(|it| it.len() == axis.values.len());
    if (1..=AXES_MAX).contains(&axes.len())
        && (1..=POINTS_MAX).contains(&points)
        && axes.iter().all(has_all_numbers)
    {
        return Ok(axes);
    }
    Err(malformed(
        1,
        1,
        format!("want 1 or {AXES_MAX} axes, 1 to {POINTS_MAX} points, and as many numbers as values"),
    ))
}

#[cfg(test)]
mod tests;
