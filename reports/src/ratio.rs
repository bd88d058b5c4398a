//! Formats ratios in words: `7 times`, `at least 12 times`, `20 %`, never `0.145 ×`.

use crate::figures::magnitude;

/// Smaller ratios are written as percentages: `20 % more`, not `1.2 times as much`.
const TIMES: f64 = 1.5;
/// The threshold used with `higher` and `lower`, where `1.5 times higher` could be read as 2.5 times.
const TIMES_HIGHER: f64 = 2.0;
/// If the bounds of an interval differ by more than this factor, only the conservative bound is reported.
const WIDE_INTERVAL: f64 = 1.5;
/// An interval that extends by this factor in both directions carries no information.
const UNINFORMATIVE_FACTOR: f64 = 100.0;
/// Differences below this share count as equal.
const EQUAL: f64 = 0.005;

/// How many times better one is than another: at least one, with its interval.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Ratio {
    pub(crate) median: f64,
    pub(crate) ci95: [f64; 2],
}

/// A ratio in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Amount {
    /// `7 times`, `at least 12 times`.
    Times(String),
    /// `20 %`, `at least 6 %`.
    Percent(String),
}

/// The direction of a percentage: 20 % less one way is 25 % more the other way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Share {
    More,
    Less,
}

impl Ratio {
    /// Reports the median if the interval is narrow, and its lower bound if it is wide.
    pub(crate) fn amount(self, share: Share) -> Amount {
        let [low, high] = self.ci95;
        let narrow = low > 0.0 && high / low <= WIDE_INTERVAL;
        let phrase = |value, prefix: &str, round| match number(value, share, TIMES, round) {
            (number, true) => Amount::Times(format!("{prefix}{number} times")),
            (number, false) => Amount::Percent(format!("{prefix}{number} %")),
        };
        if narrow { phrase(self.median, "", f64::round) } else { phrase(low, "at least ", f64::floor) }
    }
}

/// Formats a ratio of at least one; the flag is true for a factor and false for a percentage.
fn number(ratio: f64, share: Share, times: f64, round: fn(f64) -> f64) -> (String, bool) {
    // A division can turn 3 into 2.9999999999999996.
    let ratio = ratio * (1.0 + 1e-12);
    if ratio < times {
        let share = match share {
            Share::More => ratio - 1.0,
            Share::Less => 1.0 - 1.0 / ratio,
        };
        return (format!("{:.0}", round(share * 100.0 + 1e-9)), false);
    }
    let unit = match ratio {
        ratio if ratio < 5.0 => 0.1,
        ratio if ratio < 10.0 => 1.0,
        ratio => 10_f64.powi(magnitude(ratio) - 1),
    };
    let rounded = round(ratio / unit) * unit;
    let text = if unit < 1.0 { format!("{rounded:.1}") } else { crate::figures::whole(rounded) };
    (text.strip_suffix(".0").map_or_else(|| text.clone(), str::to_owned), true)
}

/// One figure against another: `7 times lower`, `20 % higher`, `equal`.
pub(crate) fn against(ratio: f64) -> String {
    let (amount, side) = side(ratio);
    if side.is_empty() { amount } else { format!("{amount} {side}") }
}

/// The same before a noun: `20 % higher than`, `equal to`.
pub(crate) fn compared_to(ratio: f64) -> String {
    match side(ratio) {
        (amount, "") if amount == "equal" => "equal to".to_owned(),
        (amount, "") => format!("{amount} in"),
        (amount, side) => format!("{amount} {side} than"),
    }
}

/// The interval of such a ratio: `5 to 9 times lower`, `10 % lower to 30 % higher`.
pub(crate) fn between([low, high]: [f64; 2]) -> String {
    if low <= 1.0 / UNINFORMATIVE_FACTOR && high >= UNINFORMATIVE_FACTOR {
        return "could be anything".to_owned();
    }
    let ((first, first_side), (second, second_side)) = (side(low), side(high));
    if (&first, first_side) == (&second, second_side) {
        return against(low);
    }
    if first_side != second_side || first_side.is_empty() {
        return format!("{} to {}", against(low), against(high));
    }
    // Put the smaller amount first, for either direction.
    let (from, to) = if low < 1.0 { (second, first) } else { (first, second) };
    let unit = |text: &str| text.rsplit_once(' ').map(|(_, unit)| unit.to_owned());
    let shared = unit(&from).filter(|word| Some(word) == unit(&to).as_ref());
    let from =
        shared.and_then(|word| from.strip_suffix(&word).map(str::trim_end)).unwrap_or(&from).to_owned();
    format!("{from} to {to} {first_side}")
}

fn side(ratio: f64) -> (String, &'static str) {
    if ratio <= 0.0 || !ratio.is_finite() {
        return ("nothing against something".to_owned(), "");
    }
    if (ratio - 1.0).abs() < EQUAL {
        return ("equal".to_owned(), "");
    }
    let (factor, share, side) =
        if ratio > 1.0 { (ratio, Share::More, "higher") } else { (1.0 / ratio, Share::Less, "lower") };
    let (number, is_factor) = number(factor, share, TIMES_HIGHER, f64::round);
    (format!("{number} {}", if is_factor { "times" } else { "%" }), side)
}

#[cfg(test)]
mod tests {
    use pretty_assertions::assert_eq;
    use proptest::prelude::*;

    use super::*;

    fn phrase(low: f64, median: f64, high: f64) -> String {
        match (Ratio { median, ci95: [low, high] }).amount(Share::Less) {
            Amount::Times(text) | Amount::Percent(text) => text,
        }
    }

    #[test]
    fn a_ratio_reads_as_a_person_says_it() {
        assert_eq!(phrase(6.6, 6.9, 7.2), "7 times");
        assert_eq!(phrase(3.9, 4.0, 4.1), "4 times");
        assert_eq!(phrase(1.88, 1.91, 1.95), "1.9 times");
        assert_eq!(phrase(120.0, 124.0, 130.0), "120 times");
        assert_eq!(phrase(12_000.0, 12_400.0, 13_000.0), "12,000 times");
        assert_eq!(phrase(1.2, 1.25, 1.3), "20 %");
    }

    #[test]
    fn a_wide_interval_is_stated_as_its_certain_bound() {
        assert_eq!(phrase(12.9, 40.0, 81.0), "at least 12 times");
        assert_eq!(phrase(6.7, 20.0, 81.0), "at least 6 times");
        assert_eq!(phrase(1.96, 3.0, 4.0), "at least 1.9 times");
        assert_eq!(phrase(1.12, 2.0, 4.0), "at least 10 %");
    }

    #[test]
    fn figures_are_compared_in_words() {
        let all = [0.145, 0.8, 0.998, 1.0, 1.25, 1.5, 61.0, 1.0 / 61.0, 0.0].map(against);
        assert_eq!(
            all,
            [
                "7 times lower",
                "20 % lower",
                "equal",
                "equal",
                "25 % higher",
                "50 % higher",
                "61 times higher",
                "61 times lower",
                "nothing against something"
            ]
        );
        assert_eq!(between([0.11, 0.2]), "5 to 9 times lower");
        assert_eq!(between([1.1, 1.3]), "10 to 30 % higher");
        assert_eq!(between([0.9, 1.3]), "10 % lower to 30 % higher");
        assert_eq!(between([1.3, 2.0]), "30 % to 2 times higher");
        assert_eq!(between([2.0, 2.0]), "2 times higher");
        assert_eq!(between([1e-8, 1e8]), "could be anything");
    }

    proptest! {
        /// The wording of a wide interval never claims more than its lower bound.
        #[test]
        fn nothing_is_claimed_beyond_the_interval(low in 1.06_f64..500.0, spread in 1.6_f64..100.0) {
            let text = phrase(low, low * spread.sqrt(), low * spread);
            let number = text.strip_prefix("at least ").unwrap();
            let claimed = match number.strip_suffix(" %") {
                Some(percent) => 1.0 / (1.0 - percent.parse::<f64>().unwrap() / 100.0),
                None => number.strip_suffix(" times").unwrap().replace(',', "").parse().unwrap(),
            };
            prop_assert!(claimed <= low * (1.0 + 1e-9), "{text} of {low}");
        }
    }
}
