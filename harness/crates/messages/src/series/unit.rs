//! The unit of a rate, like `req/s`, `kops/min` or `rps`.

use super::SeriesValues;

/// What dashboards count. Only before one of these is a letter known to be a prefix.
const COUNTED: [&str; 23] = [
    "c", "count", "counts", "event", "events", "evt", "io", "message", "messages", "msg", "msgs", "op",
    "ops", "p", "rd", "rec", "records", "req", "reqs", "request", "requests", "rows", "wr",
];
const PREFIXES: [(char, f64); 7] =
    [('µ', 1e-6), ('μ', 1e-6), ('m', 1e-3), ('k', 1e3), ('K', 1e3), ('M', 1e6), ('G', 1e9)];
const ABBREVIATIONS: [(&[&str], SeriesValues); 2] = [
    (&["rps", "qps", "tps", "cps", "mps", "ops"], SeriesValues::PER_SECOND),
    (&["rpm", "cpm", "opm"], SeriesValues::PER_MINUTE),
];
/// What follows the slash.
const LENGTHS: [(&[&str], SeriesValues); 3] = [
    (&["s", "sec", "second"], SeriesValues::PER_SECOND),
    (&["m", "min", "minute"], SeriesValues::PER_MINUTE),
    (&["h", "hr", "hour"], SeriesValues::PER_HOUR),
];

#[derive(Clone, Copy)]
pub(super) struct Unit {
    pub(super) values: SeriesValues,
    /// That of its prefix. `None` for a word like `mails/s`, which may or may not begin with one.
    pub(super) factor: Option<f64>,
}

impl Unit {
    /// `None` unless all of `word` is the unit of a rate of messages.
    pub(super) fn parse(word: &str) -> Option<Self> {
        if let Some(values) = known(word) {
            return Some(Self { values, factor: Some(1.0) });
        }
        let prefix = PREFIXES.into_iter().find(|(letter, _)| word.starts_with(*letter));
        if let Some((letter, factor)) = prefix
            && let Some(values) = known(&word[letter.len_utf8()..])
        {
            return Some(Self { values, factor: Some(factor) });
        }
        let lowercase = word.to_lowercase();
        let (counted, length) = lowercase.split_once('/')?;
        // A shorter one may be `kB` or `MiB`.
        let is_word = counted.chars().count() > 3 && counted.chars().all(char::is_alphabetic);
        let is_of_data = ["byte", "bytes", "bit", "bits"].iter().any(|end| counted.ends_with(end));
        if !is_word || is_of_data {
            return None;
        }
        let factor = if prefix.is_some() { None } else { Some(1.0) };
        Some(Self { values: find(&LENGTHS, length)?, factor })
    }
}

fn known(word: &str) -> Option<SeriesValues> {
    let lowercase = word.to_lowercase();
    match lowercase.split_once('/') {
        Some((counted, length)) if counted.is_empty() || COUNTED.contains(&counted) => find(&LENGTHS, length),
        Some(_) => None,
        None => find(&ABBREVIATIONS, &lowercase),
    }
}

fn find(table: &[(&[&str], SeriesValues)], word: &str) -> Option<SeriesValues> {
    table.iter().find(|(words, _)| words.contains(&word)).map(|(_, values)| *values)
}
