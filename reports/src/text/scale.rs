//! Writes a metric's figures: one unit per column, and no more digits than the interval supports.

use queuebench_model::{Interval, Unit};

use super::{bounds, magnitude, rounded, significant, with_unit};

/// The unit in which a column or an axis is written.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Scale {
    /// Size of the displayed unit, in the record's unit.
    pub(crate) factor: f64,
    /// The displayed unit: `ms`, `MiB`, `/s` or empty.
    pub(crate) word: &'static str,
}

impl Scale {
    /// The unit that suits all values of a column.
    pub(crate) fn for_values(unit: Unit, values: impl IntoIterator<Item = f64>) -> Self {
        let values = Vec::from_iter(values);
        let have_all_failed = !values.is_empty() && values.iter().all(|value| value.is_infinite());
        let (low, high) = bounds(values);
        let pick = |factor: f64, word: &'static str| Self { factor, word };
        match unit {
            // Lower percentiles take the same unit, and may be of any size.
            Unit::Microseconds if have_all_failed => pick(1e3, "ms"),
            Unit::Microseconds if high < 1_000.0 => pick(1.0, "µs"),
            Unit::Microseconds if low >= 1_000_000.0 => pick(1e6, "s"),
            Unit::Microseconds => pick(1e3, "ms"),
            Unit::PerSecond => pick(1.0, "/s"),
            Unit::Messages => pick(1.0, ""),
            Unit::Share => pick(0.01, "%"),
            Unit::Bytes if high < 10.0 * 1024.0 => pick(1.0, "B"),
            Unit::Bytes if high < 1024.0 * 1024.0 => pick(1024.0, "KiB"),
            Unit::Bytes if low >= 10.0 * 1024.0 * 1024.0 * 1024.0 => pick(1024.0 * 1024.0 * 1024.0, "GiB"),
            Unit::Bytes => pick(1024.0 * 1024.0, "MiB"),
        }
    }

    /// A single value with its own best unit, `1.2 ms`.
    pub(crate) fn alone(unit: Unit, value: f64) -> String {
        let scale = Self::for_values(unit, [value]);
        with_unit(&significant(value / scale.factor, 3), scale.word)
    }

    /// The median with this unit, rounded as in [`Self::figure`].
    pub(crate) fn labelled(self, interval: &Interval) -> String {
        with_unit(&self.figure(interval).value, self.word)
    }

    /// A value and its interval in this unit.
    pub(crate) fn figure(self, interval: &Interval) -> Figure {
        let value = interval.median / self.factor;
        match interval.ci95 {
            None => Figure { value: significant(value, 3), interval: None },
            Some(ci95) => {
                let [low, high] = ci95.map(|bound| bound / self.factor);
                let decimals = decimals_for(value, (high - low) / 2.0);
                let interval = format!("{}–{}", rounded(low, decimals), rounded(high, decimals));
                Figure { value: rounded(value, decimals), interval: Some(interval) }
            }
        }
    }
}

/// A formatted value and its formatted interval.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub(crate) struct Figure {
    pub(crate) value: String,
    pub(crate) interval: Option<String>,
}

/// Chooses the number of decimals so that the last digit is significant against the interval's half width. A negative
/// result rounds to tens, hundreds and so on.
///
/// Keeps two or three significant digits; the histograms have only three.
fn decimals_for(value: f64, half_width: f64) -> i32 {
    let magnitude = magnitude(value);
    let most = 2 - magnitude;
    let least = 1 - magnitude;
    if half_width <= 0.0 {
        return most;
    }
    let width = self::magnitude(half_width);
    let leading = half_width / 10_f64.powi(width);
    // For a half width of 0.11 the second digit still matters; for 0.49 it does not.
    let decimals = if leading < 3.0 { 1 - width } else { -width };
    decimals.clamp(least, most)
}

#[cfg(test)]
mod tests {
    use pretty_assertions::assert_eq;

    use super::*;
    use crate::text::{count, rate};

    fn ms(median: f64, low: f64, high: f64) -> (String, String) {
        let scale = Scale { factor: 1e3, word: "ms" };
        let figure = scale.figure(&Interval { median, ci95: Some([low, high]), trials: 3 });
        (figure.value, figure.interval.unwrap())
    }

    #[test]
    fn a_figure_has_as_many_digits_as_its_interval_supports() {
        assert_eq!(ms(920.0, 810.0, 1_030.0), ("0.92".into(), "0.81–1.03".into()));
        assert_eq!(ms(4_123.0, 3_600.0, 4_600.0), ("4.1".into(), "3.6–4.6".into()));
        assert_eq!(ms(4_123.4, 4_123.0, 4_124.0), ("4.12".into(), "4.12–4.12".into()));
        assert_eq!(ms(21.3, 19.0, 24.0), ("0.0213".into(), "0.0190–0.0240".into()));
        assert_eq!(ms(4_123.4, 4_123.4, 4_123.4).0, "4.12");
    }

    #[test]
    fn large_figures_are_rounded_and_grouped() {
        let scale = Scale::for_values(Unit::PerSecond, [1.0]);
        let figure =
            scale.figure(&Interval { median: 118_234.0, ci95: Some([112_290.0, 124_110.0]), trials: 3 });
        assert_eq!(figure.value, "118,000");
        assert_eq!(figure.interval.unwrap(), "112,000–124,000");
        assert_eq!(count(1_234_567), "1,234,567");
        assert_eq!(count(999), "999");
        assert_eq!((rate(2_000.0), rate(999.4), rate(12.5)), ("2,000".into(), "999".into(), "12.5".into()));
        assert_eq!((rate(8.56), rate(8_560.0)), ("8.56".into(), "8,560".into()));
    }

    #[test]
    fn one_unit_serves_a_whole_column() {
        assert_eq!(Scale::for_values(Unit::Microseconds, [21.0, 4_100.0]).word, "ms");
        assert_eq!(Scale::for_values(Unit::Microseconds, [21.0, 410.0]).word, "µs");
        assert_eq!(Scale::for_values(Unit::Microseconds, [2e6, 3e6]).word, "s");
        assert_eq!(Scale::for_values(Unit::Microseconds, [f64::INFINITY]).word, "ms");
        assert_eq!(Scale::alone(Unit::Microseconds, 41.0), "41.0 µs");
        assert_eq!(Scale::alone(Unit::Bytes, 66_060_288.0), "63.0 MiB");
        assert_eq!(significant(0.0, 3), "0");
    }
}
