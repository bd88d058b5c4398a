//! Numbers, ratios and lists as text. It knows nothing of runs.

use std::borrow::Borrow;

use indexmap::IndexSet;

mod clause;
pub(crate) mod ratio;
mod scale;

pub(crate) use clause::Clause;
pub(crate) use queuebench_model::text::{count, unquoted};
pub(crate) use queuebench_outputs::numbers::{
    bounds, in_millis, magnitude, millis, rate, rounded, significant, span, whole, with_unit,
};
pub(crate) use scale::{Figure, Scale};

/// `a`, `a and b`, `a, b and c`.
pub(crate) fn and<S: Borrow<str>>(names: &[S]) -> String {
    match names {
        [] => String::new(),
        [one] => one.borrow().to_owned(),
        [rest @ .., last] => format!("{} and {}", rest.join(", "), last.borrow()),
    }
}

/// Each text once, in the order of first appearance.
pub(crate) fn distinct<'a, S: AsRef<str> + ?Sized + 'a>(
    texts: impl IntoIterator<Item = &'a S>,
) -> Vec<&'a str> {
    texts.into_iter().map(AsRef::as_ref).collect::<IndexSet<_>>().into_iter().collect()
}

/// `1 trial`, `2 trials`.
pub(crate) fn plural(count: usize, word: &str) -> String {
    if count == 1 { format!("1 {word}") } else { format!("{count} {word}s") }
}

/// The text, or a dash for a missing value.
pub(crate) fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "–".to_owned())
}

/// Capitalizes the first letter.
pub(crate) fn capitalized(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |first| format!("{}{}", first.to_uppercase(), chars.as_str()))
}

/// The most lines that a report quotes of a log.
const QUOTED_LINES_MAX: usize = 5;

/// The lines of a log that a report quotes: its last few.
pub(crate) fn last_lines(log: &[String]) -> Vec<String> {
    log[log.len().saturating_sub(QUOTED_LINES_MAX)..].to_vec()
}

/// Splits an error's text into its own words and the lines that it quotes of a log, which begin with a bar.
pub(crate) fn without_log(text: &str) -> (String, Vec<String>) {
    let mut words = Vec::new();
    let mut log = Vec::new();
    for line in text.lines() {
        match line.strip_prefix("  | ") {
            Some(quoted) => log.push(quoted.to_owned()),
            None => words.push(line),
        }
    }
    (words.join("\n"), log)
}

/// Like ` at 800/s`; empty without a rate.
pub(crate) fn at_rate(per_s: Option<f64>) -> String {
    per_s.map_or_else(String::new, |per_s| format!(" at {}/s", rate(per_s)))
}

/// Like `between 12.0 ms and 5.02 s`, or `at least 12.0 ms`.
pub(crate) fn range_of_times(range_us: [f64; 2]) -> String {
    let time = |us| Scale::alone(queuebench_model::Unit::Microseconds, us);
    match range_us {
        // A histogram has no zero.
        [..1.0, f64::INFINITY] => "not known".to_owned(),
        [..1.0, highest] => format!("at most {}", time(highest)),
        [lowest, f64::INFINITY] => format!("at least {}", time(lowest)),
        [lowest, highest] => format!("between {} and {}", time(lowest), time(highest)),
    }
}

/// `20 Nov 2026 10:42 UTC`, or the text as recorded if it is not a timestamp.
pub(crate) fn when(stamp: &str) -> String {
    stamp
        .parse::<jiff::Timestamp>()
        .map_or_else(|_| stamp.to_owned(), |time| time.strftime("%-d %b %Y %H:%M UTC").to_string())
}
