//! The one parser of durations, for profiles, flags, gates and stored records: `500ms`, `1.5s`, `1m30s`, `1 hour 2 mins`.
//!
//! A duration is a sum of terms, each a number and a unit. jiff knows the units. It gets them one at a time, because
//! its grammar for a whole duration refuses `.5s`, `1.5d`, `30s1m` and a script's `0.30000000000000004s`.

use std::time::Duration;

use crate::spelling;

/// A century bounds every later sum in nanoseconds far below 2^63.
const NANOSECONDS_MAX: f64 = 3.2e18;

/// Why a text is not a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DurationError {
    Empty,
    Comma,
    NoNumber,
    NoUnit,
    UnknownUnit,
    TooLong,
}

impl DurationError {
    pub fn reason(self) -> &'static str {
        match self {
            Self::Empty => "it is empty",
            Self::Comma => "a comma may mean two things; write 1500 or 1.5",
            Self::NoNumber => "it has no number",
            Self::NoUnit => "its unit is missing (ns, us, ms, s, m, h, d)",
            Self::UnknownUnit => "its unit is none of ns, us, ms, s, m, h, d",
            Self::TooLong => "it is longer than a century",
        }
    }
}

/// Parses a duration, to the nearest nanosecond. Only `0` needs no unit.
///
/// # Errors
/// When the text is not a duration, or one of more than a century.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    let mut rest = text.trim();
    match rest {
        "" => return Err(DurationError::Empty),
        "0" => return Ok(Duration::ZERO),
        _ if rest.contains(',') => return Err(DurationError::Comma),
        _ => {}
    }
    let mut nanoseconds = 0.0;
    while !rest.is_empty() {
        let unit_start = rest.find(|c| !matches!(c, '0'..='9' | '.' | '_')).ok_or(DurationError::NoUnit)?;
        let (number, after_number) = rest.split_at(unit_start);
        let unit_end = after_number.find(|c: char| c.is_ascii_digit()).unwrap_or(after_number.len());
        let (unit, after_unit) = after_number.split_at(unit_end);
        let number: f64 = number.replace('_', "").parse().map_err(|_| DurationError::NoNumber)?;
        nanoseconds += number * spelling::nanoseconds(unit.trim()).ok_or(DurationError::UnknownUnit)?;
        rest = after_unit;
    }
    if nanoseconds > NANOSECONDS_MAX {
        return Err(DurationError::TooLong);
    }
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "bounded above, and digits carry no sign"
    )]
    let nanoseconds = nanoseconds.round() as u64;
    Ok(Duration::from_nanos(nanoseconds))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::condition::{Limit, gate};

    #[test]
    fn every_name_of_a_unit_has_its_length() {
        for (names, nanoseconds) in [
            ("ns nsec nanosecond nanoseconds", 1),
            ("us \u{b5}s \u{3bc}s usec microsecond microseconds", 1_000),
            ("ms MS msec msecs millis millisecond milliseconds", 1_000_000),
            ("s S sec secs second seconds", 1_000_000_000),
            ("m min mins minute Minutes", 60_000_000_000),
            ("h hr hrs hour hours", 3_600_000_000_000),
            ("d day days", 86_400_000_000_000),
        ] {
            for name in names.split(' ') {
                assert_eq!(parse(&format!("1{name}")), Ok(Duration::from_nanos(nanoseconds)), "{name}");
            }
        }
    }

    #[test]
    fn terms_add_up_in_any_order_and_may_have_fractions() {
        for (text, milliseconds) in [
            ("1m30s", 90_000),
            ("30s 1m", 90_000),
            (".5s", 500),
            ("1.5d", 129_600_000),
            ("1.5h30m", 7_200_000),
            ("1_000 ms", 1_000),
            ("0.30000000000000004s", 300),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(milliseconds)), "{text}");
        }
    }

    #[test]
    fn a_text_without_one_length_is_refused() {
        for (text, error) in [
            ("1M", DurationError::UnknownUnit),
            ("1 month", DurationError::UnknownUnit),
            ("5s ago", DurationError::UnknownUnit),
            ("-5s", DurationError::NoNumber),
            ("1,500s", DurationError::Comma),
            ("1m30", DurationError::NoUnit),
            ("40000d", DurationError::TooLong),
        ] {
            assert_eq!(parse(text), Err(error), "{text}");
        }
    }

    #[test]
    fn a_gate_takes_a_duration() {
        assert_eq!(gate("p95 < 1m30s").unwrap().limit, Limit::Value(90e6));
        assert_eq!(gate("p95 < 1.1 ms").unwrap().limit, Limit::Value(1_100.0));
        assert!(gate("p95 < 100m").unwrap_err().expected.contains("\"m\" is no unit"));
        assert!(gate("p95 < 40000d").unwrap_err().expected.contains("longer than a century"));
    }
}
