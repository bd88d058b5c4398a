//! Parses conditions. Errors give the column and what was expected there.

use std::time::Duration;

use super::{Condition, KEPT_UP, LedgerCount, Limit, Operator, Target};
use crate::{
    Metric, Unit,
    duration::{self, DurationError},
    spelling::{self, metric},
};

/// A syntax error in a gate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("gate \"{gate}\", column {column}: {expected}")]
pub struct ParseGateError {
    /// The gate as given.
    pub gate: String,
    /// Position of the error, in characters from 1.
    pub column: usize,
    /// What is wrong and what was expected.
    pub expected: String,
}

/// The characters that an operator begins with.
pub const SIGNS: [char; 4] = ['<', '>', '=', '!'];

const OPERATORS: [(&str, Operator); 6] = [
    ("<=", Operator::LessOrEqual),
    (">=", Operator::GreaterOrEqual),
    ("==", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("<", Operator::Less),
    (">", Operator::Greater),
];

/// Parses the condition of a gate: `kafka.steady.p95 < 5ms`, or `p95 < 5ms` for every subject and phase.
///
/// # Errors
/// With the column, and what was expected there.
pub fn gate(text: &str) -> Result<Condition, ParseGateError> {
    let (target, operator, limit) = condition(text, target)?;
    if matches!(target, Target::KeptUp(_)) && !matches!(limit, Limit::Value(0.0 | 1.0) | Limit::Baseline(_)) {
        return Err(ParseGateError {
            gate: text.to_owned(),
            column: text.trim_end().chars().count(),
            expected: format!("expected 1 or 0, as in {KEPT_UP} == 1"),
        });
    }
    Ok(Condition { target, operator, limit })
}

/// Parses a condition on a bare metric: `response_p99_us < 5ms`.
///
/// # Errors
/// As [`gate`].
pub fn slo(text: &str) -> Result<(Metric, Operator, f64), ParseGateError> {
    let left = |key: &str| {
        let metric = metric(key).map_err(|expected| (0, expected))?;
        Ok((metric, metric.unit()))
    };
    let (metric, operator, limit) = condition(text, left)?;
    match limit {
        Limit::Value(limit) => Ok((metric, operator, limit)),
        Limit::Baseline(_) => Err(ParseGateError {
            gate: text.to_owned(),
            column: text.chars().count(),
            expected: "expected a figure: a capacity search has no baseline".to_owned(),
        }),
    }
}

/// Parses `LEFT OP limit`. `left` parses the text before the operator and returns its unit.
fn condition<T>(
    text: &str,
    left: impl FnOnce(&str) -> Result<(T, Unit), SyntaxError>,
) -> Result<(T, Operator, Limit), ParseGateError> {
    let at = |byte: usize, expected: String| ParseGateError {
        gate: text.to_owned(),
        column: text[..byte].chars().count() + 1,
        expected,
    };
    let Some(start) = text.find(SIGNS) else {
        return Err(at(text.trim_end().len(), "expected <, <=, >, >=, == or != and a value".to_owned()));
    };
    let Some((sign, operator)) = OPERATORS.into_iter().find(|(sign, _)| text[start..].starts_with(sign))
    else {
        return Err(at(start, "expected <, <=, >, >=, == or !=".to_owned()));
    };
    let path_start = text.len() - text.trim_start().len();
    let path = text[..start].trim();
    let (target, unit) = left(path).map_err(|(byte, expected)| at(path_start + byte, expected))?;
    let after = start + sign.len();
    let value = text[after..].trim();
    let value_start = after + (text[after..].len() - text[after..].trim_start().len());
    let limit = limit(value, unit).map_err(|(byte, expected)| at(value_start + byte, expected))?;
    // Only a metric's full key says that a bare number is microseconds.
    let has_unit = value.ends_with(char::is_alphabetic)
        || path.rsplit('.').next().is_some_and(|key| key.to_lowercase().contains("_us"));
    // k6 writes `p(95)<500`, and means milliseconds.
    if let Limit::Value(number) = limit
        && path.ends_with(')')
        && !has_unit
    {
        return Ok((target, operator, Limit::Value(number * 1e3)));
    }
    if unit == Unit::Microseconds && !has_unit && limit != Limit::Value(0.0) {
        return Err(at(value_start + value.len(), format!("expected a unit, for instance {value}ms")));
    }
    Ok((target, operator, limit))
}

/// A syntax error: byte offset in the fragment, and what was expected.
type SyntaxError = (usize, String);

fn target(path: &str) -> Result<(Target, Unit), SyntaxError> {
    // No metric begins with a digit, so the dot of `p99.9` separates nothing.
    let without_decimal = match path.rsplit_once('.') {
        Some((before, decimals)) if decimals.starts_with(|c: char| c.is_ascii_digit()) => before,
        _ => path,
    };
    let Some((pair, _)) = without_decimal.rsplit_once('.') else {
        return target_of_all(path);
    };
    let Some((subject, phase)) = pair.rsplit_once('.') else {
        return Err((
            0,
            "expected system.phase.metric or only a metric, for instance kafka.steady.p95 or p95".to_owned(),
        ));
    };
    for (name, at, what) in [(subject, 0, "system"), (phase, subject.len() + 1, "phase")] {
        if name.is_empty() {
            return Err((at, format!("expected the name of a {what}, or * for all")));
        }
    }
    let key_at = pair.len() + 1;
    let key = &path[key_at..];
    if phase == "delivery" {
        let count = ledger_count(key).ok_or_else(|| {
            let known = LedgerCount::ALL.map(LedgerCount::key).join(", ");
            (key_at, format!("the ledger has no \"{key}\"; it has {known}"))
        })?;
        return Ok((Target::Delivery(subject.to_owned(), count), Unit::Messages));
    }
    target_in_phase(pair, key).map_err(|expected| (key_at, expected))
}

/// A key alone means every subject and every measured phase.
fn target_of_all(key: &str) -> Result<(Target, Unit), SyntaxError> {
    target_in_phase("*.*", key).or_else(|expected| match ledger_count(key) {
        Some(count) => Ok((Target::Delivery("*".to_owned(), count), Unit::Messages)),
        None => Err((0, format!("{expected}. For one system and phase, write kafka.steady.p95"))),
    })
}

fn target_in_phase(pair: &str, key: &str) -> Result<(Target, Unit), String> {
    if key.replace('-', "_").eq_ignore_ascii_case(KEPT_UP) {
        return Ok((Target::KeptUp(pair.to_owned()), Unit::Messages));
    }
    let metric = metric(key).map_err(|expected| format!("{expected}, {KEPT_UP}"))?;
    Ok((Target::Phase(pair.to_owned(), metric), metric.unit()))
}

fn ledger_count(key: &str) -> Option<LedgerCount> {
    LedgerCount::ALL.into_iter().find(|count| count.key() == key)
}

fn limit(text: &str, unit: Unit) -> Result<Limit, SyntaxError> {
    let end = text.find(|c: char| !matches!(c, '0'..='9' | '.' | '_')).unwrap_or(text.len());
    let number: f64 = text[..end].replace('_', "").parse().map_err(|_| {
        (0, format!("expected a number, optionally with {}, or 1.1x baseline", unit_words(unit)))
    })?;
    let word = text[end..].trim();
    let word_at = end + (text[end..].len() - text[end..].trim_start().len());
    if let Some(rest) = word.strip_prefix(['x', '×']) {
        return match rest.trim() {
            "baseline" => Ok(Limit::Baseline(number)),
            _ => Err((word_at, "expected x baseline after the factor".to_owned())),
        };
    }
    if word.ends_with("baseline") {
        return Err((word_at, "expected a factor with an x, like 1.1x baseline".to_owned()));
    }
    let value = match unit {
        _ if word.is_empty() => Some(number),
        // `100m` is more likely a slip for `100ms` than a limit of 100 minutes, and such a gate would always pass.
        Unit::Microseconds if word == "m" => None,
        Unit::Microseconds => match duration::parse(text) {
            Ok(time) => Some(time.div_duration_f64(Duration::from_micros(1))),
            Err(error @ DurationError::TooLong) => return Err((0, error.reason().to_owned())),
            Err(_) => None,
        },
        Unit::PerSecond => spelling::rate(word).map(|(messages, seconds)| number * (messages / seconds)),
        Unit::Bytes => spelling::bytes(word).map(|bytes| number * bytes),
        Unit::Messages => spelling::messages(word).map(|messages| number * messages),
        Unit::Share if word == "%" => Some(number * 0.01),
        Unit::Share => None,
    };
    match value {
        // No share is above the whole, so such a limit would hold whatever happens.
        Some(share) if unit == Unit::Share && share > 1.0 => {
            let advice =
                if number <= 100.0 { format!("; for {number} %, write {number}%") } else { String::new() };
            Err((0, format!("expected a share from 0 to 1, or from 0% to 100%{advice}")))
        }
        Some(value) => Ok(Limit::Value(value)),
        None => {
            Err((word_at, format!("\"{word}\" is no unit of this metric; expected {}", unit_words(unit))))
        }
    }
}

fn unit_words(unit: Unit) -> &'static str {
    match unit {
        Unit::Microseconds => "ns, us, ms, s or min",
        Unit::PerSecond => "/s, k/s or M/s",
        Unit::Bytes => "B, kB, MB, GB, KiB, MiB or GiB",
        Unit::Messages => "no unit, k or M",
        Unit::Share => "% or no unit",
    }
}
