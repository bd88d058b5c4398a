//! Axes: linear, logarithmic, and the percentile axis, on which each step to the right is ten times rarer.

use crate::numbers::{bounds, magnitude, significant};

/// Values that span less than this factor share a linear axis from zero.
const DECADE: f64 = 10.0;

/// Writes a value on an axis.
pub type Tick = fn(f64) -> String;

/// How values are spread over an axis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Spread {
    Linear,
    Log,
    Percentile,
}

/// An axis from one value to another.
#[derive(Clone, Debug, PartialEq)]
pub struct Axis {
    pub low: f64,
    pub high: f64,
    spread: Spread,
}

impl Axis {
    /// Linear from zero if the values stay within a decade, otherwise logarithmic; with a little padding at the ends.
    pub fn for_values(values: impl IntoIterator<Item = f64>) -> Self {
        let (low, high) = bounds(values);
        if high / low < DECADE {
            return Self::linear(0.0, high * 1.12);
        }
        Self::log(low / 1.5, high * 1.5)
    }

    /// Logarithmic, over whole decades.
    pub fn decades(values: impl IntoIterator<Item = f64>) -> Self {
        let (low, high) = bounds(values);
        let floor = 10_f64.powi(magnitude(low));
        let above = 10_f64.powi(magnitude(high));
        let ceiling = if high > above { above * 10.0 } else { above };
        Self::log(floor, ceiling.max(floor * 10.0))
    }

    pub fn linear(low: f64, high: f64) -> Self {
        Self { low, high: if high > low { high } else { low + 1.0 }, spread: Spread::Linear }
    }

    pub fn log(low: f64, high: f64) -> Self {
        Self { low, high, spread: Spread::Log }
    }

    /// Quantiles from 0 to `high` (below 1), spread by rarity.
    pub fn percentiles(high: f64) -> Self {
        Self { low: 0.0, high, spread: Spread::Percentile }
    }

    /// Position of a value: 0 at the low end, 1 at the high end.
    pub fn place(&self, value: f64) -> f64 {
        let spread = |value: f64| match self.spread {
            Spread::Linear => value,
            Spread::Log => value.max(f64::MIN_POSITIVE).log10(),
            Spread::Percentile => -(1.0 - value).max(1e-12).log10(),
        };
        let (low, high) = (spread(self.low), spread(self.high));
        ((spread(value) - low) / (high - low)).clamp(0.0, 1.0)
    }

    /// Tick values, at most about `most` of them.
    pub fn ticks(&self, most: usize) -> Vec<f64> {
        match self.spread {
            Spread::Linear => self.linear_ticks(most),
            Spread::Log => self.log_ticks(most),
            Spread::Percentile => [0.0, 0.5, 0.9, 0.99, 0.999, 0.9999, 0.99999, 0.999_999]
                .into_iter()
                .filter(|q| *q <= self.high + 1e-12)
                .collect(),
        }
    }

    fn linear_ticks(&self, most: usize) -> Vec<f64> {
        let raw = (self.high - self.low) / most.max(1) as f64;
        let unit = 10_f64.powi(magnitude(raw));
        let step =
            [1.0, 2.0, 5.0, 10.0].into_iter().map(|m| m * unit).find(|s| *s >= raw * 0.999).unwrap_or(raw);
        let first = (self.low / step).ceil();
        (0..=most + 1)
            .map(|index| (first + index as f64) * step)
            .take_while(|tick| *tick <= self.high * 1.000_001)
            .collect()
    }

    fn log_ticks(&self, most: usize) -> Vec<f64> {
        let in_range = |tick: &f64| *tick >= self.low * 0.999 && *tick <= self.high * 1.001;
        let decades = magnitude(self.low) - 1..=magnitude(self.high) + 1;
        let of = |steps: &[f64]| -> Vec<f64> {
            let all = decades.clone().flat_map(|e| steps.iter().map(move |m| m * 10_f64.powi(e)));
            all.filter(in_range).collect()
        };
        let fine = of(&[1.0, 3.0]);
        if fine.len() <= most {
            return fine;
        }
        let whole = of(&[1.0]);
        let stride = whole.len().div_ceil(most.max(1));
        whole.into_iter().step_by(stride).collect()
    }
}

/// A latency on an axis, each tick in the unit that suits it.
pub fn latency_tick(us: f64) -> String {
    match us {
        0.0 => "0".to_owned(),
        us if us < 0.995 => format!("{} ns", trimmed(us * 1_000.0)),
        us if us < 995.0 => format!("{} µs", trimmed(us)),
        us if us < 995_000.0 => format!("{} ms", trimmed(us / 1_000.0)),
        us => format!("{} s", trimmed(us / 1_000_000.0)),
    }
}

/// A rate on an axis.
pub fn rate_tick(per_s: f64) -> String {
    format!("{}/s", count_tick(per_s))
}

/// Messages on an axis.
pub fn count_tick(count: f64) -> String {
    match count {
        count if count >= 995_000.0 => format!("{}M", trimmed(count / 1e6)),
        count if count >= 995.0 => format!("{}k", trimmed(count / 1e3)),
        count => trimmed(count),
    }
}

/// A quantile on an axis.
pub fn percent_tick(quantile: f64) -> String {
    format!("{} %", trimmed(quantile * 100.0))
}

/// At most seven significant digits, without trailing zeros.
pub fn trimmed(value: f64) -> String {
    let text = significant(value, 7);
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.').to_owned() } else { text }
}
