//! Numbers as programs and spreadsheets write them: `1700000000.5`, `1.700.000.000,5`, `1'700`, `1.7e9`.

/// The decimal marks, each with the mark that then separates thousands.
pub(super) const POINT: Style = Style { decimal: '.', thousands: ',' };
pub(super) const COMMA: Style = Style { decimal: ',', thousands: '.' };
/// They separate thousands in either style.
const OTHER_THOUSANDS: [char; 6] = ['\'', '\u{2019}', ' ', '\u{a0}', '\u{202f}', '_'];

#[derive(Clone, Copy)]
pub(super) struct Style {
    decimal: char,
    thousands: char,
}

/// A number in two parts, since one `f64` is too coarse for the nanoseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Decimal {
    pub(super) whole: i128,
    /// Between -1 and 1, with the sign of the number.
    fraction: f64,
}

impl Decimal {
    pub(super) fn get(self) -> f64 {
        self.whole as f64 + self.fraction
    }

    /// Multiplies the number by `unit`, and rounds to the nearest whole number. Returns `None` on overflow.
    pub(super) fn times(self, unit: i64) -> Option<i64> {
        #[expect(clippy::cast_possible_truncation, reason = "no larger than `unit`")]
        let part = (self.fraction * unit as f64).round() as i128;
        self.whole.checked_mul(unit.into())?.checked_add(part)?.try_into().ok()
    }
}

/// Parses a number with a point or a comma as its decimal mark. Returns `None` if the text is no number.
///
/// In `1.250` or `1,250`, the mark may be a decimal mark or separate thousands. If `unclear` lists that mark, such a
/// text is an error. Otherwise the mark is taken as the decimal mark.
pub(super) fn decimal(text: &str, unclear: &str) -> Result<Option<Decimal>, String> {
    if let Ok(whole) = text.parse() {
        return Ok(Some(Decimal { whole, fraction: 0.0 }));
    }
    if text.contains(['e', 'E']) {
        return scientific(text);
    }
    match (in_style(text, POINT), in_style(text, COMMA)) {
        (Some(with_point), Some(with_comma)) if with_point != with_comma => {
            if text.contains(|mark| unclear.contains(mark)) {
                let reason = "the point or comma in its time may be a decimal mark or separate thousands; with a unit as \
                              `time_format`, such as `unix-s`, it is a decimal mark";
                return Err(reason.to_owned());
            }
            Ok(Some(if text.contains(POINT.decimal) { with_point } else { with_comma }))
        }
        (with_point, with_comma) => Ok(with_point.or(with_comma)),
    }
}

/// Parses a number with the marks of `style`, or returns `None` if the text is no such number. Thousands must come in
/// groups of three, so the date `01.05.2024` is no number.
pub(super) fn in_style(text: &str, style: Style) -> Option<Decimal> {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (whole, decimals) = unsigned.split_once(style.decimal).unwrap_or((unsigned, ""));
    // One number has one kind of separator. So the comma in `1 714,123` is its decimal mark.
    let separator = whole.chars().find(|mark| OTHER_THOUSANDS.contains(mark)).unwrap_or(style.thousands);
    let groups: Vec<&str> = whole.split(separator).collect();
    if let [first, later @ ..] = &groups[..]
        && !later.is_empty()
    {
        let begins_well = (1..=3).contains(&first.len()) && !first.starts_with('0');
        if !begins_well || later.iter().any(|group| group.len() != 3) {
            return None;
        }
    }
    if !groups.iter().chain([&decimals]).all(|part| part.bytes().all(|byte| byte.is_ascii_digit())) {
        return None;
    }
    let whole: i128 = groups.concat().parse().ok()?;
    let fraction: f64 = format!("0.{decimals}").parse().ok()?;
    if text.starts_with('-') {
        Some(Decimal { whole: -whole, fraction: -fraction })
    } else {
        Some(Decimal { whole, fraction })
    }
}

/// Parses `1.7e9` or `1,7E+09`. Returns `None` if the text is no number, and an error if it has lost too many digits.
fn scientific(text: &str) -> Result<Option<Decimal>, String> {
    let with_point = text.replace(',', ".");
    let Some((mantissa, exponent)) = with_point.split_once(['e', 'E']) else { return Ok(None) };
    let (Ok(number), Ok(exponent)) = (with_point.parse::<f64>(), exponent.parse::<i8>()) else {
        return Ok(None);
    };
    let decimals = mantissa.split_once('.').map_or(0, |(_, decimals)| decimals.len());
    // A number as large as a Unix time, with more than three of its digits not written out, has been rounded.
    if exponent > 8 && usize::from(exponent.unsigned_abs()) > decimals + 3 {
        let reason = "its time has lost digits, as spreadsheets shorten long numbers; show the column as a number without \
                      decimals and save it again";
        return Err(reason.to_owned());
    }
    // A float prints as the shortest number that reads back as itself, and without an exponent.
    Ok(in_style(&number.to_string(), POINT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_exact_in_every_style() {
        for (text, thousandths) in [
            ("1714557600.123", 1_714_557_600_123),
            ("1,714,557,600.123", 1_714_557_600_123),
            ("1.714.557.600,123", 1_714_557_600_123),
            ("1\u{202f}714\u{202f}557\u{202f}600,123", 1_714_557_600_123),
            ("1.714557600123e9", 1_714_557_600_123),
            ("1,714557600123E+09", 1_714_557_600_123),
            ("0.250", 250),
            ("-0,5", -500),
            ("0.30000000000000004", 300),
            ("5e-3", 5),
        ] {
            assert_eq!(decimal(text, ",.").unwrap().unwrap().times(1_000), Some(thousandths), "{text}");
        }
        let nanoseconds = decimal("1714557600.000000001", "").unwrap().unwrap().times(1_000_000_000);
        assert_eq!(nanoseconds, Some(1_714_557_600_000_000_001));
    }

    #[test]
    fn a_date_or_a_word_is_no_number() {
        for text in ["01.05.2024", "2024.05.01", "1.5.24", "2024-05-01", "01/Feb/2024", "", "-", "NaN"] {
            assert_eq!(decimal(text, ",."), Ok(None), "{text}");
        }
    }
}
