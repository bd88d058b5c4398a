//! Formats ratios in words: `7 times lower`, `20 % higher`, never `0.145 ×`.

use crate::text::magnitude;

/// Smaller ratios are written as percentages, because `1.5 times higher` could be read as 2.5 times.
const TIMES: f64 = 2.0;
/// An interval that extends by this factor in both directions carries no information.
const UNINFORMATIVE_FACTOR: f64 = 100.0;
/// Differences below this share count as equal.
const EQUAL: f64 = 0.005;

/// The direction of a percentage: 20 % less one way is 25 % more the other way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Share {
    More,
    Less,
}

/// Formats a ratio of at least one; the flag is true for a factor and false for a percentage.
fn number(ratio: f64, share: Share) -> (String, bool) {
    // A division can turn 3 into 2.9999999999999996.
    let ratio = ratio * (1.0 + 1e-12);
    if ratio < TIMES {
        let share = match share {
            Share::More => ratio - 1.0,
            Share::Less => 1.0 - 1.0 / ratio,
        };
        return (format!("{:.0}", (share * 100.0 + 1e-9).round()), false);
    }
    let unit = match ratio {
        ratio if ratio < 5.0 => 0.1,
        ratio if ratio < 10.0 => 1.0,
        ratio => 10_f64.powi(magnitude(ratio) - 1),
    };
    let rounded = (ratio / unit).round() * unit;
    let text = if unit < 1.0 { format!("{rounded:.1}") } else { crate::text::whole(rounded) };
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
    // A percentage and a factor in one interval are hard to compare, so both become factors.
    let (nearer, further) = if low < 1.0 { (1.0 / high, 1.0 / low) } else { (low, high) };
    if let ((_, false), (factor, true)) = (number(nearer, Share::More), number(further, Share::More)) {
        let digits = if nearer < 1.1 { 2 } else { 1 };
        let word = if low < 1.0 { "lower" } else { "as high" };
        return format!("{nearer:.digits$} to {factor} times {word}");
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
    let (number, is_factor) = number(factor, share);
    (format!("{number} {}", if is_factor { "times" } else { "%" }), side)
}

#[cfg(test)]
mod tests {
    use pretty_assertions::assert_eq;

    use super::*;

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
        assert_eq!(between([1.3, 2.0]), "1.3 to 2 times as high");
        assert_eq!(between([2.0, 2.0]), "2 times higher");
        assert_eq!(between([1e-8, 1e8]), "could be anything");
    }
}
