//! A rate that follows a dashboard's export: `rate = { series = "friday.csv" }`.
//!
//! `table` and `json` find the columns of a file, `values` reads the numbers of one, with the help of its `titles`, and `grid`
//! turns them into one rate for each step. The series of a phase then get one `axis`. The rates travel in the profile, so that
//! no trial reads the file.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use indexmap::IndexMap;

use crate::units::{Rate, Span};
use crate::{RunnerFiles, Unreadable};

mod axis;
mod clock;
mod column;
mod grid;
mod json;
mod meaning;
mod query;
mod table;
mod titles;
mod unit;
mod values;

use axis::Axis;
use grid::Grid;
pub use meaning::SeriesValues;

const FILE_BYTES_MAX: u64 = 16 << 20;
/// A phase plays at most so many steps: a week, with one every 30 s. Each is a part of the record.
const STEPS_MAX: usize = 20_160;
/// One message in each nanosecond.
const RATE_MAX_PER_S: f64 = 1e9;

/// Where a series is, which part of it a phase plays, and its rates.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    /// Relative to the profile's file.
    pub path: PathBuf,
    /// The name of the series, or a part of that, if the file has several.
    pub column: Option<String>,
    /// What its numbers are, if the file does not say so.
    pub values: Option<SeriesValues>,
    /// As that of a trace.
    pub time_format: Option<String>,
    /// Play only the stretch of this length that has the most messages.
    pub busiest: Option<Span>,
    /// A factor for every rate.
    pub scale: Option<f64>,
    /// The rates of equally long steps. Empty until the file is read.
    pub steps: Vec<Rate>,
    /// How long those steps took in reality. `None` until the file is read.
    pub real_time: Option<Span>,
}

impl Series {
    /// Reads the files of the series of one phase, and fills in `steps` and `real_time`. Returns what was read of each, in a
    /// few sentences.
    pub fn read_together(all: &mut [&mut Self]) -> Result<Vec<String>, Unreadable> {
        let Some(first) = all.first() else { return Ok(Vec::new()) };
        if let Some(other) = all.iter().find(|other| other.busiest != first.busiest) {
            return Err(
                other.unreadable("the series of one phase share their time; give each the same `busiest`")
            );
        }
        let mut grids = Vec::new();
        for series in all.iter() {
            grids.push(series.read_grid().map_err(|reason| series.unreadable(&reason))?);
        }
        bring_files_together(all, &mut grids)?;
        let axis = Axis::covering(&grids).map_err(|reason| first.unreadable(&reason))?;

        let mut total_per_s = vec![0.0; axis.steps];
        for (series, grid) in all.iter().zip(&grids) {
            for (total, per_s) in total_per_s.iter_mut().zip(axis.rates_per_s(grid)) {
                *total += per_s * series.scale.unwrap_or(1.0);
            }
        }
        let (played, real_time) = axis.busiest(&total_per_s, first.busiest.map(|Span(length)| length));
        if played.len() > STEPS_MAX {
            return Err(first.unreadable(&format!(
                "it has {} steps of {}, and a phase plays at most {STEPS_MAX}; export longer steps, or give `busiest`",
                played.len(),
                Span(axis.step)
            )));
        }

        let mut summaries = Vec::new();
        for (series, grid) in all.iter_mut().zip(&grids) {
            let rates_per_s = &axis.rates_per_s(grid)[played.clone()];
            series.steps = series.scaled(rates_per_s).map_err(|reason| series.unreadable(&reason))?;
            series.real_time = Some(Span(real_time));
            let values = grid.describe(&axis.time_ns(played.clone()));
            summaries.push(format!("{} {values}", series.summary(grid, Span(real_time))));
        }
        Ok(summaries)
    }

    fn unreadable(&self, reason: &str) -> Unreadable {
        Unreadable::new(&self.path.display().to_string(), reason)
    }

    fn read_grid(&self) -> Result<Grid, String> {
        let text = queuebench_os::text::read_file(&RunnerFiles::locate(&self.path), FILE_BYTES_MAX)
            .map_err(|error| error.to_string())?;
        let columns = if text.trim_start().starts_with('{') {
            json::columns(&text)?
        } else {
            table::columns(&text, self.time_format.as_deref().unwrap_or("auto"))?
        };
        let column = column::choose(columns, self.column.as_deref())?;
        let (kind, numbers) = values::read(&column, self.values)?;
        Grid::new(column, &numbers, kind)
    }

    fn scaled(&self, rates_per_s: &[f64]) -> Result<Vec<Rate>, String> {
        let mut steps = Vec::new();
        for per_s in rates_per_s {
            steps.push(rate_of(per_s * self.scale.unwrap_or(1.0))?);
        }
        if steps.iter().all(|rate| rate.get() == 0.0) {
            let stretch = if self.busiest.is_some() { " in the busiest stretch" } else { "" };
            return Err(format!("all its values are 0{stretch}, so nothing would be sent"));
        }
        Ok(steps)
    }

    fn summary(&self, grid: &Grid, real_time: Span) -> String {
        let name = &grid.column.name;
        let of_column = if name.is_empty() { String::new() } else { format!(" of {name:?}") };
        let rates = || self.steps.iter().map(|rate| rate.get());
        format!(
            "{}: its values{of_column} are {}, one every {}. It plays {real_time}, with a low of {}/s, a mean of {}/s and a \
             peak of {}/s.",
            self.path.display(),
            grid.kind.words(),
            Span(grid.step),
            rates().fold(f64::INFINITY, f64::min),
            rounded(self.mean_per_s()),
            rates().fold(0.0, f64::max),
        )
    }

    /// The mean of its steps.
    pub fn mean_per_s(&self) -> f64 {
        self.steps.iter().map(|rate| rate.get()).sum::<f64>() / self.steps.len().max(1) as f64
    }

    /// Describes what is wrong with its keys, in a phase of this length.
    pub fn problem(&self, duration: Span) -> Option<String> {
        if self.scale.is_some_and(|scale| !(scale > 0.0 && scale.is_finite())) {
            return Some("needs a `scale` over 0, like 2.0".to_owned());
        }
        if self.busiest.is_some_and(|Span(length)| length < Duration::from_secs(1)) {
            return Some("needs a `busiest` of at least 1s, like \"10m\"".to_owned());
        }
        match self.real_time {
            Some(real_time) if duration.0 > real_time.0 => Some(format!(
                "has a series of {real_time}, and the phase lasts {duration}; leave out its `duration` to play the series in real time"
            )),
            _ => None,
        }
    }
}

/// Files without a time in common, as of two days, play side by side if they are equally long. Otherwise we cannot know which
/// of their times belong together.
fn bring_files_together(all: &[&mut Series], grids: &mut [Grid]) -> Result<(), Unreadable> {
    let mut times_ns = IndexMap::<&Path, Range<i128>>::new();
    for (series, grid) in all.iter().zip(&*grids) {
        let time_ns = times_ns.entry(series.path.as_path()).or_insert(grid.start_ns..grid.end_ns());
        *time_ns = time_ns.start.min(grid.start_ns)..time_ns.end.max(grid.end_ns());
    }
    let first_ns = &times_ns[0];
    for (series, grid) in all.iter().zip(grids) {
        let own_ns = &times_ns[series.path.as_path()];
        if own_ns.start < first_ns.end && first_ns.start < own_ns.end {
            continue;
        }
        if own_ns.end - own_ns.start != first_ns.end - first_ns.start {
            return Err(series.unreadable(&format!(
                "the series of one phase share their time, and it has none in common with {}; export both for the same time",
                all[0].path.display()
            )));
        }
        grid.start_ns += first_ns.start - own_ns.start;
    }
    Ok(())
}

/// Rounds to six digits, which keeps the record short.
fn rounded(per_s: f64) -> f64 {
    format!("{per_s:.5e}").parse().unwrap_or(per_s)
}

fn rate_of(per_s: f64) -> Result<Rate, String> {
    let rounded = rounded(per_s);
    if rounded > RATE_MAX_PER_S {
        Err(format!("it reaches {per_s:.3e} messages a second, and a rate is at most {RATE_MAX_PER_S:e}/s"))
    } else if rounded > 0.0 {
        Ok(Rate::per_second(rounded))
    } else {
        Ok(Rate::NONE)
    }
}
