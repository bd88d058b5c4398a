//! Turns the points of a series into one rate for each of its equally long steps.

use std::ops::Range;
use std::time::Duration;

use super::SeriesValues;
use super::column::{Column, Point};
use crate::units::Span;

/// With its gaps, a series has at most so many steps.
pub(super) const STEPS_MAX: usize = 1_000_000;
/// A time may be early or late by this share of a step.
const JITTER: f64 = 0.25;
/// The same where rows are missing. With more, and with steps below a second, the times of single messages would fit too.
const JITTER_WITH_GAPS: f64 = 0.05;
/// Fewer values may lie at even distances by chance.
const EVEN_VALUES_MIN: usize = 5;

pub(super) struct Grid {
    /// The time of its first value.
    pub(super) start_ns: i128,
    pub(super) step: Duration,
    pub(super) rates_per_s: Vec<f64>,
    pub(super) kind: SeriesValues,
    pub(super) column: Column,
    /// The steps that have a value, in order, each with the index of its point.
    known: Vec<(usize, usize)>,
}

impl Grid {
    /// `numbers` has one for each point. The series reaches from its first number to its last.
    pub(super) fn new(column: Column, numbers: &[Option<f64>], kind: SeriesValues) -> Result<Self, String> {
        let mut by_time = Vec::from_iter(0..column.points.len());
        by_time.sort_by_key(|index| column.points[*index].time_ns);
        let (step, places) = steps_of(&column, &by_time)?;

        let mut known = Vec::new();
        let mut values = Vec::new();
        for (place, index) in places.into_iter().zip(by_time) {
            if let Some(value) = numbers[index] {
                known.push((place, index));
                values.push(value);
            }
        }
        let [(first, first_point), _, ..] = known[..] else {
            return Err("it has fewer than two values; for one rate, write it like \"500/s\"".to_owned());
        };
        for (place, _) in &mut known {
            *place -= first;
        }
        if matches!(kind, SeriesValues::Per(_)) {
            refuse_mostly_gaps(&known)?;
        }
        let rates_per_s = rates_per_s(&known, &values, kind, step.as_secs_f64());
        let start_ns = column.points[first_point].time_ns.into();
        Ok(Self { start_ns, step, rates_per_s, kind, column, known })
    }

    pub(super) fn step_ns(&self) -> i128 {
        self.step.as_nanos().cast_signed()
    }

    /// When this step begins.
    fn time_ns(&self, step: usize) -> i128 {
        self.start_ns + self.step_ns() * step as i128
    }

    pub(super) fn end_ns(&self) -> i128 {
        self.time_ns(self.rates_per_s.len())
    }

    /// Its steps that lie in this time, wholly or in part.
    fn steps_in(&self, time_ns: &Range<i128>) -> Range<usize> {
        let within = |step: i128| usize::try_from(step).unwrap_or(0).min(self.rates_per_s.len());
        let first = (time_ns.start - self.start_ns).div_euclid(self.step_ns());
        let last = (time_ns.end - 1 - self.start_ns).div_euclid(self.step_ns());
        within(first)..within(last + 1)
    }

    /// The mean rate in this time. Before its first value and after its last, the series has no messages.
    pub(super) fn mean_per_s(&self, time_ns: &Range<i128>) -> f64 {
        let mut mean = 0.0;
        for step in self.steps_in(time_ns) {
            let shared_ns = self.time_ns(step + 1).min(time_ns.end) - self.time_ns(step).max(time_ns.start);
            mean += self.rates_per_s[step] * (shared_ns as f64 / (time_ns.end - time_ns.start) as f64);
        }
        mean
    }

    /// The points that have a value in this time, in order.
    fn points_in(&self, time_ns: &Range<i128>) -> impl Iterator<Item = &Point> {
        let steps = self.steps_in(time_ns);
        let known = self.known.iter().filter(move |(place, _)| steps.contains(place));
        known.map(|(_, index)| &self.column.points[*index])
    }

    /// Says which of its values lie in this time, and what became of those that are missing.
    pub(super) fn describe(&self, time_ns: &Range<i128>) -> String {
        let points = Vec::from_iter(self.points_in(time_ns));
        let (Some(first), Some(last)) = (points.first(), points.last()) else {
            return "It has no value in that time.".to_owned();
        };
        let mut text = format!("Those are its values from {} to {}.", first.time, last.time);
        let steps = self.steps_in(time_ns).len();
        if points.len() < steps {
            let treatment = match self.kind {
                SeriesValues::Counts => "is a step without messages",
                _ => "is filled in from the values beside it",
            };
            let missing = steps - points.len();
            text += &format!(
                " A value is missing in {missing} of its {steps} steps, and each such gap {treatment}."
            );
        }
        if self.start_ns > time_ns.start || self.end_ns() < time_ns.end {
            text += " Other series of the phase reach further, and it sends nothing then.";
        }
        text
    }
}

/// A rate that is missing most of the time, as that of errors, may mean that there were no messages. One that comes at even
/// distances was only measured less often than the graph has steps.
fn refuse_mostly_gaps(known: &[(usize, usize)]) -> Result<(), String> {
    let distances = Vec::from_iter(known.array_windows().map(|[(one, _), (next, _)]| next - one));
    let steps = distances.iter().sum::<usize>() + 1;
    let shortest = distances.iter().copied().min().unwrap_or(1);
    let is_even =
        known.len() >= EVEN_VALUES_MIN && distances.iter().all(|distance| *distance <= 2 * shortest);
    if known.len() * 2 >= steps || is_even {
        return Ok(());
    }
    Err(format!(
        "only {} of its {steps} steps have a value, so most of the load would be invented. Export it with 0 where there were \
         no messages",
        known.len()
    ))
}

/// The length of a step, and the step of each point in `by_time`.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "checked against `STEPS_MAX`")]
fn steps_of(column: &Column, by_time: &[usize]) -> Result<(Duration, Vec<usize>), String> {
    let points = Vec::from_iter(by_time.iter().map(|index| &column.points[*index]));
    let mut gaps_ns = Vec::new();
    for [earlier, later] in points.array_windows() {
        if earlier.time_ns == later.time_ns {
            return Err(format!(
                "{}: its time is also that of {}. Export one row for each time; if the clocks were put back, export in UTC",
                later.place, earlier.place
            ));
        }
        gaps_ns.push(later.time_ns.abs_diff(earlier.time_ns));
    }
    let Some(&shortest_ns) = gaps_ns.iter().min() else {
        return Ok((Duration::from_secs(1), vec![0; points.len()]));
    };
    // A longer distance has a missing row in it.
    let mut single_ns = Vec::from_iter(gaps_ns.iter().copied().filter(|gap_ns| gap_ns / 2 < shortest_ns));
    single_ns.sort_unstable();
    let step = column.step.unwrap_or(Duration::from_nanos(single_ns[single_ns.len() / 2]));
    let jitter = match single_ns.len() < gaps_ns.len() {
        true if step < Duration::from_secs(1) => 0.0,
        true => JITTER_WITH_GAPS,
        false => JITTER,
    };

    let mut places = vec![0];
    let mut total = 0.0;
    for (gap_ns, point) in gaps_ns.into_iter().zip(&points[1..]) {
        let steps = Duration::from_nanos(gap_ns).div_duration_f64(step);
        total += steps.round();
        if (steps - steps.round()).abs() > jitter || steps.round() < 1.0 {
            return Err(format!(
                "{}: its time is {} after the one before, and a step is {}. A series has a value for each step; a file with a row for each message is a [workload.trace]",
                point.place,
                Span(Duration::from_nanos(gap_ns)),
                Span(step)
            ));
        }
        if total >= STEPS_MAX as f64 {
            return Err(format!(
                "{}: its time lies more than {STEPS_MAX} steps of {} after the first; export a shorter time",
                point.place,
                Span(step)
            ));
        }
        places.push(total as usize);
    }
    Ok((step, places))
}

/// `values` has one for each of the `known` steps.
fn rates_per_s(known: &[(usize, usize)], values: &[f64], kind: SeriesValues, step_s: f64) -> Vec<f64> {
    let unit_s = match kind {
        SeriesValues::Per(length) => length.as_secs_f64(),
        SeriesValues::Counts | SeriesValues::Counter => step_s,
    };
    let mut all = Vec::new();
    for ([(start, _), (end, _)], &[value, next]) in known.array_windows().zip(values.array_windows()) {
        let steps = (end - start) as f64;
        for step in 0..end - start {
            all.push(match kind {
                // A counter that falls has begun again at zero.
                SeriesValues::Counter if next < value => next / steps,
                SeriesValues::Counter => (next - value) / steps,
                // CloudWatch and Kibana leave out a step in which nothing was counted.
                SeriesValues::Counts if step > 0 => 0.0,
                // A missing rate was not measured.
                _ => value + (next - value) * step as f64 / steps,
            });
        }
    }
    if kind != SeriesValues::Counter {
        all.extend(values.last());
    }
    all.into_iter().map(|messages| messages / unit_s).collect()
}
