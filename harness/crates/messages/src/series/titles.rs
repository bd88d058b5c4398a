//! What the titles of a series say about its numbers. Where they leave a doubt, they say nothing, and the user is asked.

use std::time::Duration;

use queuebench_model::duration;

use super::SeriesValues;
use super::values::unit_of;

/// With one of these, the numbers are no messages, or have a factor that we do not know.
const DOUBTS: [&str; 6] = ["*", "byte", "quantile", "thousand", "million", "(k)"];

/// The time in which each number was counted, as in `increase(orders_total[5m])` or `Count per 5 minutes`. It may be
/// longer than a step.
pub(super) fn window(titles: &[String]) -> Option<Duration> {
    let text = titles.join(" ").to_lowercase();
    if is_in_doubt(&text) {
        return None;
    }
    match text.split_once("increase(") {
        Some((_, query)) => positive(query.split_once('[')?.1.split_once(']')?.0),
        None => length_after_per(&text).filter(|(_, has_number)| *has_number).map(|(length, _)| length),
    }
}

/// The length of a step, from Kibana's `@timestamp per 10 minutes`, or from the period at the end of CloudWatch's full label.
pub(super) fn step(title_of_times: &str, titles: &[String]) -> Option<Duration> {
    let of_kibana = length_after_per(title_of_times).map(|(length, _)| length);
    let period = |title: &String| positive(&format!("{}s", title.rsplit_once(" Sum ")?.1));
    of_kibana.or_else(|| titles.iter().find_map(period))
}

/// Reads `per 10 minutes` or `per hour`. Also returns whether it has a number.
fn length_after_per(text: &str) -> Option<(Duration, bool)> {
    let mut words = text.split_once(" per ")?.1.split(' ').peekable();
    let number = words.next_if(|word| word.parse::<u32>().is_ok());
    let unit = match words.next()?.trim_end_matches('s') {
        "second" => "s",
        "minute" => "m",
        "hour" => "h",
        _ => return None,
    };
    Some((positive(&format!("{}{unit}", number.unwrap_or("1")))?, number.is_some()))
}

fn positive(text: &str) -> Option<Duration> {
    duration::parse(text).ok().filter(|length| !length.is_zero())
}

/// A query that divides may have any unit.
fn is_in_doubt(text: &str) -> bool {
    let is_query = text.contains("rate(") || text.contains("increase(");
    DOUBTS.iter().any(|doubt| text.contains(doubt)) || is_query && text.contains('/')
}

pub(super) fn kind(titles: &[String]) -> Option<SeriesValues> {
    let text = titles.join(" ").to_lowercase();
    let letters = String::from_iter(text.chars().filter(|sign| sign.is_alphanumeric()));
    let words = text.split(|sign: char| !sign.is_alphanumeric() && sign != '/');
    // A path like `/api/s` has no unit.
    let unit = words.filter(|word| !word.starts_with('/') && *word != "ops").find_map(unit_of);
    // Kafka's `MessagesInPerSec.Count` is a counter.
    let may_be_counter = [".count", "_count", "_total"].iter().any(|end| text.ends_with(end));
    if is_in_doubt(&text) {
        None
    } else if titles.iter().any(|title| is_title_of_counts(title)) && !letters.contains("persec") {
        Some(SeriesValues::Counts)
    } else if may_be_counter {
        None
    } else if text.contains("rate(") || text.contains(":rate") || letters.contains("persec") {
        Some(SeriesValues::PerSecond)
    } else if letters.contains("permin") {
        Some(SeriesValues::PerMinute)
    } else if letters.contains("perhour") {
        Some(SeriesValues::PerHour)
    } else {
        unit
    }
}

/// Kibana's count of documents, or CloudWatch's statistic `Sum`.
fn is_title_of_counts(title: &str) -> bool {
    let is_of_kibana = ["count", "count of records", "doc_count"].contains(&title.to_lowercase().as_str());
    is_of_kibana || title.split([' ', ':']).any(|word| word == "Sum") && !title.starts_with("Sum of")
}
