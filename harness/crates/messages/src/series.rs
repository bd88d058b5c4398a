//! A rate that follows a dashboard's export: `rate = { series = "friday.csv" }`.
//!
//! `table` and `json` find the columns of a file, `values` reads the numbers of one, with the help of its `titles`, and `grid`
//! turns them into one rate for each step. The rates then travel in the profile, so that no trial reads the file.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::units::{Rate, Span};
use crate::{RunnerFiles, Unreadable};

mod column;
mod grid;
mod json;
mod table;
mod titles;
mod values;

use grid::Grid;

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

/// What the numbers of a series are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SeriesValues {
    /// Messages per second.
    PerSecond,
    /// Messages per minute.
    PerMinute,
    /// Messages per hour.
    PerHour,
    /// The messages from one time to the next.
    Counts,
    /// All messages so far, as a counter of Prometheus has them.
    Counter,
}

impl SeriesValues {
    fn words(self) -> &'static str {
        match self {
            Self::PerSecond => "messages per second",
            Self::PerMinute => "messages per minute",
            Self::PerHour => "messages per hour",
            Self::Counts => "the count of each step",
            Self::Counter => "a counter of all messages so far",
        }
    }
}

impl Series {
    /// Reads the file, and fills in `steps` and `real_time`. Returns what was read, in a few sentences.
    pub fn read(&mut self) -> Result<String, Unreadable> {
        let origin = self.path.display().to_string();
        let text = queuebench_os::text::read_file(&RunnerFiles::locate(&self.path), FILE_BYTES_MAX)
            .map_err(|error| Unreadable::new(&origin, &error.to_string()))?;
        self.take_rates(&text).map_err(|reason| Unreadable::new(&origin, &reason))
    }

    fn take_rates(&mut self, text: &str) -> Result<String, String> {
        let time_format = self.time_format.as_deref().unwrap_or("auto");
        let columns = if text.trim_start().starts_with('{') {
            json::columns(text)?
        } else {
            table::columns(text, time_format)?
        };
        let column = column::choose(columns, self.column.as_deref())?;
        let (kind, numbers) = values::read(&column, self.values)?;
        let grid = Grid::new(&column, &numbers, kind)?;

        let (played, real_time) = grid.busiest(self.busiest.map(|Span(length)| length));
        if played.len() > STEPS_MAX {
            return Err(format!(
                "it has {} steps of {}, and a phase plays at most {STEPS_MAX}; export longer steps, or give `busiest`",
                played.len(),
                Span(grid.step)
            ));
        }
        let mut steps = Vec::new();
        for per_s in &grid.rates_per_s[played.clone()] {
            steps.push(rate_of(per_s * self.scale.unwrap_or(1.0))?);
        }
        if steps.iter().all(|rate| rate.get() == 0.0) {
            return Err("all its values are 0, so nothing would be sent".to_owned());
        }
        self.steps = steps;
        self.real_time = Some(Span(real_time));

        let name = if column.name.is_empty() { String::new() } else { format!(" of {:?}", column.name) };
        Ok(format!(
            "its values{name} are {}, one every {}. From {} on, {} of them are played, with a mean of {:.1}/s and a peak of {}/s.{}",
            kind.words(),
            Span(grid.step),
            grid.time_of(played.start, &column),
            Span(real_time),
            self.mean_per_s(),
            self.steps.iter().map(|rate| rate.get()).fold(0.0, f64::max),
            grid.note_on_gaps(&played)
        ))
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

/// Rounds to six digits, which keeps the record short.
fn rate_of(per_s: f64) -> Result<Rate, String> {
    let rounded: f64 = format!("{per_s:.5e}").parse().unwrap_or(per_s);
    if rounded > RATE_MAX_PER_S {
        Err(format!("it reaches {per_s:.3e} messages a second, and a rate is at most {RATE_MAX_PER_S:e}/s"))
    } else if rounded > 0.0 {
        Ok(Rate::per_second(rounded))
    } else {
        Ok(Rate::NONE)
    }
}
