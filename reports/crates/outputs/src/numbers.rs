//! Formats numbers for people: significant digits and thousands separators.

/// `12` and `ms` as `12 ms`, `12` and `/s` as `12/s`.
pub fn with_unit(value: &str, word: &str) -> String {
    match word {
        "" => value.to_owned(),
        word if word.starts_with('/') => format!("{value}{word}"),
        word => format!("{value} {word}"),
    }
}

/// Formats a value with `digits` significant digits.
pub fn significant(value: f64, digits: i32) -> String {
    if value == 0.0 { "0".to_owned() } else { rounded(value, digits - 1 - magnitude(value)) }
}

/// Formats microseconds as milliseconds with three significant digits, without the unit.
pub fn millis(us: f64) -> String {
    significant(us / 1e3, 3)
}

/// The same with the unit.
pub fn in_millis(us: f64) -> String {
    format!("{} ms", millis(us))
}

/// Formats a value with `decimals` decimals; a negative number rounds to tens, hundreds and so on.
pub fn rounded(value: f64, decimals: i32) -> String {
    let unit = 10_f64.powi(-decimals);
    let value = if decimals < 0 { (value / unit).round() * unit } else { value };
    grouped(&format!("{value:.places$}", places = usize::try_from(decimals.max(0)).unwrap_or(0)))
}

/// Rounds to an integer and formats it with thousands separators.
pub fn whole(value: f64) -> String {
    grouped(&format!("{value:.0}"))
}

/// Formats a rate for use in a sentence: `2,000` or `1,450,000`.
///
/// It never has three decimals: 8.560 would be taken for 8,560.
pub fn rate(per_s: f64) -> String {
    // Random arrivals turn 1,000/s into 999.4/s; the fraction is noise.
    let text = if per_s >= 100.0 { significant(per_s.round(), 4) } else { significant(per_s, 3) };
    // A whole rate was configured by the user: print `400`, not `400.0`.
    match text.split_once('.') {
        Some((whole, fraction)) if fraction.bytes().all(|digit| digit == b'0') => whole.to_owned(),
        _ => text,
    }
}

/// A length of time, like `0.3 s`, `75 s`, `30 min` or `24 h`.
pub fn span(seconds: f64) -> String {
    match seconds.round() {
        ..10.0 => format!("{} s", (seconds * 10.0).round().max(1.0) / 10.0),
        whole if whole >= 7_200.0 && whole % 3_600.0 == 0.0 => format!("{} h", whole / 3_600.0),
        whole if whole >= 600.0 => format!("{:.0} min", whole / 60.0),
        whole => format!("{whole} s"),
    }
}

fn grouped(number: &str) -> String {
    let (sign, digits) = number.strip_prefix('-').map_or(("", number), |rest| ("-", rest));
    let (whole, fraction) = digits.split_at(digits.find('.').unwrap_or(digits.len()));
    let mut out = String::from(sign);
    for (index, digit) in whole.chars().enumerate() {
        if index > 0 && (whole.len() - index).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out + fraction
}

/// The exponent of the largest power of ten that does not exceed the absolute value.
#[expect(clippy::cast_possible_truncation, reason = "the logarithm of a finite f64 is below 309")]
pub fn magnitude(value: f64) -> i32 {
    if value == 0.0 || !value.is_finite() { 0 } else { value.abs().log10().floor() as i32 }
}

/// Lowest and highest finite positive value; `(1, 1)` if there is none.
pub fn bounds(values: impl IntoIterator<Item = f64>) -> (f64, f64) {
    let (low, high) = values
        .into_iter()
        .filter(|value| value.is_finite() && *value > 0.0)
        .fold((f64::INFINITY, 0.0_f64), |(low, high), value| (low.min(value), high.max(value)));
    if low.is_finite() { (low, high) } else { (1.0, 1.0) }
}
