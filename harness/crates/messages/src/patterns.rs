//! The forms of dates that are read without a `time_format`, beside ISO 8601, as patterns for jiff.

use std::borrow::Cow;

use jiff::Timestamp;
use jiff::fmt::strtime;
use jiff::tz::Offset;

/// Dates that have one meaning. Nobody writes the month first with points.
const DATES: [&str; 5] = ["%Y/%m/%d", "%Y-%m-%d", "%Y.%m.%d", "%d.%m.%Y", "%d.%m.%y"];
const DAY_FIRST: [&str; 4] = ["%d/%m/%Y", "%d/%m/%y", "%d-%m-%Y", "%d-%m-%y"];
const MONTH_FIRST: [&str; 4] = ["%m/%d/%Y", "%m/%d/%y", "%m-%d-%Y", "%m-%d-%y"];
/// What stands between a date and its time of day.
const JOINS: [&str; 3] = [" ", ", ", "T"];
const TIMES_OF_DAY: [&str; 10] = [
    "%H:%M",
    "%H:%M:%S%.f",
    "%H:%M:%S,%f",
    "%I:%M %p",
    "%I:%M:%S%.f %p",
    "%I:%M:%S,%f %p",
    "%H:%M %z",
    "%H:%M %:::z",
    "%H:%M:%S%.f %z",
    "%H:%M:%S%.f %:::z",
];
const ACCESS_LOG: &str = "%d/%b/%Y:%H:%M:%S %z";
const KIBANA: &str = "%b %d, %Y @ %H:%M:%S%.f";

/// `%Y` also takes a year of two digits, so it would read `01.05.24` as a day of the year 1.
const FIRST_YEAR: i16 = 1_000;

/// Whether the fifth of January is written 5/1 or 1/5.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DateOrder {
    DayFirst,
    MonthFirst,
}

/// All patterns for one order of day and month. The one that fitted last comes first, as the next record will fit it too.
pub(super) struct Patterns(Vec<String>);

impl Patterns {
    pub(super) fn in_order(order: DateOrder) -> Self {
        let ordered = match order {
            DateOrder::DayFirst => DAY_FIRST,
            DateOrder::MonthFirst => MONTH_FIRST,
        };
        let mut patterns = vec![ACCESS_LOG.to_owned(), KIBANA.to_owned()];
        for date in DATES.into_iter().chain(ordered) {
            patterns.push(date.to_owned());
            for join in JOINS {
                for time in TIMES_OF_DAY {
                    patterns.push(format!("{date}{join}{time}"));
                }
            }
        }
        Self(patterns)
    }

    /// Parses `text` with the first pattern that fits, and returns the time and that pattern. Returns `None` if none
    /// fits.
    pub(super) fn parse(&mut self, text: &str) -> Option<(Timestamp, &str)> {
        let text = without_points_in_meridiem(text);
        for index in 0..self.0.len() {
            if let Ok(at) = parse(&self.0[index], &text)
                && Offset::UTC.to_datetime(at).year() >= FIRST_YEAR
            {
                // Moves this pattern to the front, since the next record will probably fit it too.
                self.0[..=index].rotate_right(1);
                return Some((at, &self.0[0]));
            }
        }
        None
    }
}

/// Parses a time by one pattern. Without an offset, it is in UTC.
pub(super) fn parse(pattern: &str, text: &str) -> Result<Timestamp, jiff::Error> {
    let parsed = strtime::parse(pattern, text)?;
    if parsed.offset().is_some() || parsed.timestamp().is_some() {
        return parsed.to_timestamp();
    }
    Offset::UTC.to_timestamp(parsed.to_datetime()?)
}

/// Turns a final `a.m.` or `p.m.`, as spreadsheets in Canada and Latin America write it, into the `am` or `pm` of `%p`.
fn without_points_in_meridiem(text: &str) -> Cow<'_, str> {
    match text.strip_suffix(".m.").or(text.strip_suffix(".M.")) {
        Some(start) => format!("{start}m").into(),
        None => text.into(),
    }
}
