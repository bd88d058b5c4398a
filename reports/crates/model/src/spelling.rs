//! Units and metrics as people type them. Flags, profiles and gates all read them here.
//!
//! A spelling with two meanings is refused: `M` as minutes or months, `m` as milli or million, `k` as 1,000 or 1,024
//! bytes.

use jiff::SpanRelativeTo;
use jiff::fmt::friendly::SpanParser;

use crate::{Metric, statistic::DECIMALS_MAX};

/// The nanoseconds in a unit of time, in any case. A day has 24 hours, and months and years have no one length.
pub fn nanoseconds(unit: &str) -> Option<f64> {
    if unit == "M" || !unit.chars().all(char::is_alphabetic) {
        return None;
    }
    // The Greek letter mu looks like the micro sign, and jiff knows only the sign.
    let one = format!("1{}", unit.to_lowercase().replace('\u{3bc}', "\u{b5}"));
    let span = SpanParser::new().parse_span(one).ok()?;
    span.total((jiff::Unit::Nanosecond, SpanRelativeTo::days_are_24_hours())).ok()
}

/// The bytes in a unit of size, which may be left out.
pub fn bytes(unit: &str) -> Option<f64> {
    Some(match unit.to_lowercase().as_str() {
        "" | "b" | "byte" | "bytes" => 1.0,
        "kb" => 1e3,
        "mb" => 1e6,
        "gb" => 1e9,
        "kib" | "ki" => 1024.0,
        "mib" | "mi" => 1_048_576.0,
        "gib" | "gi" => 1_073_741_824.0,
        _ => return None,
    })
}

/// The messages in a unit of count, like `k` or `k msgs`. It may be left out.
pub fn messages(unit: &str) -> Option<f64> {
    let nouns = ["messages", "msgs", "msg", "jobs", "requests", "req", "ops"];
    match nouns.iter().find_map(|noun| unit.strip_suffix(noun)).unwrap_or(unit).trim() {
        "" => Some(1.0),
        "k" | "K" => Some(1e3),
        "M" => Some(1e6),
        _ => None,
    }
}

/// The messages and the seconds in a unit of rate, like `k/min`. Without a time it is per second.
pub fn rate(unit: &str) -> Option<(f64, f64)> {
    let per_second = (unit.strip_suffix("rps").unwrap_or(unit), "s");
    let (count, time) = unit.split_once('/').or_else(|| unit.split_once("per ")).unwrap_or(per_second);
    Some((messages(count.trim())?, nanoseconds(time.trim())? / 1e9))
}

/// The metric with this key, in any case and with or without its unit. A percentile or `max` alone is end to end,
/// and k6's `p(95)` is `p95`.
///
/// # Errors
/// When there is none. The error lists the keys.
pub fn metric(name: &str) -> Result<Metric, String> {
    let mut wanted = name
        .to_lowercase()
        .replace(['(', ')'], "")
        .replace(['-', ' '], "_")
        .replace("e2e", "end_to_end")
        .replace("avg", "mean");
    wanted = wanted.replace("maximum", "max").replace("largest_", "").replace("backlog", "lag");
    let is_percentile =
        wanted.strip_prefix('p').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    if is_percentile || ["max", "max_us", "mean", "mean_us"].contains(&wanted.as_str()) {
        wanted.insert_str(0, "end_to_end_");
    }
    for unit in ["", "_us", "_per_s", "_bytes"] {
        if let Ok(metric) = format!("{wanted}{unit}").parse() {
            return Ok(metric);
        }
    }
    let known = Metric::all().map(Metric::key).collect::<Vec<_>>().join(", ");
    Err(format!(
        "there is no metric \"{name}\"; there are the mean, any percentile like p99.5 with up to {DECIMALS_MAX} decimals, {known}"
    ))
}
