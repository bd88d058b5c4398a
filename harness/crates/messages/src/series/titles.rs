//! What the titles of a series say about its numbers.
//!
//! A title says something only if all of it has one of the forms that the manual lists. A part of a title can raise a doubt,
//! and the user is then asked, but it never decides.

use std::time::Duration;

use super::unit::Unit;
use super::{SeriesValues, query};

/// With one of these words, the numbers are no messages, or have a factor.
const DOUBTS: [&str; 20] = [
    "000s",
    "billion",
    "billions",
    "bit",
    "bits",
    "byte",
    "bytes",
    "cumulative",
    "gb",
    "hundreds",
    "k",
    "kb",
    "kilo",
    "mb",
    "million",
    "millions",
    "mio",
    "thousand",
    "thousands",
    "tsd",
];
/// The names of CloudWatch's metrics that count events end so, or begin with `NumberOf`.
const ENDS_OF_EVENTS: [&str; 7] =
    ["Events", "Invocations", "Messages", "Records", "RequestCount", "Requests", "Sent"];
/// Kibana's count of documents.
const COUNTS: [&str; 3] = ["count", "count of records", "doc_count"];

/// `None` if no title has a known form, if two disagree, or if one raises a doubt.
pub(super) fn values(titles: &[String]) -> Option<SeriesValues> {
    let mut found = None;
    for title in titles {
        let values = match query::values(title) {
            Some(values) => values,
            None if raises_doubt(title) => return None,
            None if is_count(title) => SeriesValues::Counts,
            None if let Some(values) = words_with_unit(title) => values,
            None => continue,
        };
        if found.replace(values).is_some_and(|other| other != values) {
            return None;
        }
    }
    found
}

/// The `Sum` of another metric, like a duration, a rate or a queue's depth, is no count of messages.
pub(super) fn is_metric_of_events(name: &str) -> bool {
    name.starts_with("NumberOf")
        || !name.starts_with("Approximate") && ENDS_OF_EVENTS.iter().any(|end| name.ends_with(end))
}

/// Whether a title has a query's range, like `[5m]`. Its numbers were then counted over that time, and not over a step.
pub(super) fn have_range(titles: &[String]) -> bool {
    let after_brackets = titles.iter().flat_map(|title| title.split('[').skip(1));
    let mut ranges = after_brackets.filter_map(|rest| rest.split([']', ':']).next());
    ranges.any(|range| range.starts_with('$') || SeriesValues::per(range).is_some())
}

/// The length of a step, from Kibana's `@timestamp per 10 minutes`, or from the period in CloudWatch's full label.
pub(super) fn step(title_of_times: &str, titles: &[String]) -> Option<Duration> {
    let of_kibana = title_of_times.split_once(" per ").and_then(|(_, length)| per(length));
    match of_kibana.or_else(|| titles.iter().find_map(|title| period_of_sum(title)))? {
        SeriesValues::Per(length) => Some(length),
        _ => None,
    }
}

fn raises_doubt(title: &str) -> bool {
    title.to_lowercase().split(|sign: char| !sign.is_alphanumeric()).any(|word| DOUBTS.contains(&word))
}

/// Kibana's count of documents, or CloudWatch's statistic `Sum`.
fn is_count(title: &str) -> bool {
    let is_full_label = period_of_sum(title).is_some()
        && title.split(' ').filter(|word| !word.contains([':', '/'])).any(is_metric_of_events);
    COUNTS.contains(&title.to_lowercase().as_str()) || title == "Sum" || is_full_label
}

/// Reads the end of a label like `AWS/SQS NumberOfMessagesSent Sum 60`.
fn period_of_sum(title: &str) -> Option<SeriesValues> {
    let seconds: u32 = title.rsplit_once(" Sum ")?.1.parse().ok()?;
    SeriesValues::per(&format!("{seconds}s"))
}

/// Reads `orders/s`, `New orders (req/s)`, `Orders per second` and `Count per 5 minutes`.
fn words_with_unit(title: &str) -> Option<SeriesValues> {
    let lowercase = title.to_lowercase();
    if let Some((words, length)) = lowercase.split_once(" per ") {
        return if are_plain_words(words) { per(length) } else { None };
    }
    let (words, last) = title.rsplit_once(' ').unwrap_or(("", title));
    let unit = Unit::parse(last.trim_matches(['(', ')', '[', ']']))?;
    // `ops` may be the name of a team.
    let is_clear = unit.factor == Some(1.0) && !last.eq_ignore_ascii_case("ops") && !last.starts_with('/');
    if is_clear && are_plain_words(words) { Some(unit.values) } else { None }
}

/// A digit, a sign or a single letter may be a factor.
fn are_plain_words(text: &str) -> bool {
    let is_of_word = |next: char| next.is_alphabetic() || matches!(next, '-' | '_');
    text.split_whitespace().all(|word| word.chars().count() > 1 && word.chars().all(is_of_word))
}

/// Reads `10 minutes` or `hour`.
fn per(length: &str) -> Option<SeriesValues> {
    let (number, unit) = length.split_once(' ').unwrap_or(("1", length));
    let number: u32 = number.parse().ok()?;
    let unit = match unit.strip_suffix('s').unwrap_or(unit) {
        "sec" | "second" => "s",
        "min" | "minute" => "m",
        "hour" => "h",
        "day" => "d",
        _ => return None,
    };
    SeriesValues::per(&format!("{number}{unit}"))
}
