//! Parses timestamps: Unix times in four units, and dates in common machine and human formats.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::strtime;

use super::number::{Decimal, decimal};

/// Whether the fifth of January is written 5/1 or 1/5.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DateOrder {
    DayFirst,
    MonthFirst,
}

/// Why a timestamp cannot be parsed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TimeError {
    /// The text is invalid, for this reason.
    Invalid(String),
    /// The order of day and month is ambiguous; another record may resolve it.
    DayOrMonth,
}

/// Reads the times of one trace.
pub(super) struct Times<'a> {
    format: &'a str,
    order: Option<DateOrder>,
    /// The detected format of the first timestamp.
    form: Option<&'static str>,
}

/// Smaller numbers are read as seconds. Seconds reach this value in the year 5138, and milliseconds reached it in 1973.
/// Each further factor of a thousand selects the next finer unit.
const LEAST_MS: i128 = 100_000_000_000;

/// The years 1970 to 2099 as a spreadsheet numbers their days.
const SPREADSHEET_DAYS: std::ops::Range<i64> = 25_569..73_051;
const SECONDS: &str = "numbers of seconds";

/// The timestamp pattern of access logs.
const ACCESS_LOG: &str = "%d/%b/%Y:%H:%M:%S %z";

impl<'a> Times<'a> {
    pub(super) fn new(format: &'a str, order: Option<DateOrder>) -> Self {
        Self { format, order, form: None }
    }

    /// Describes the format of the first timestamp.
    pub(super) fn form(&self) -> &str {
        self.form.unwrap_or(self.format)
    }

    /// Whether the times from `first` to `last` were guessed to be seconds but could also be spreadsheet dates.
    pub(super) fn may_be_days(&self, first: i64, last: i64) -> bool {
        self.form == Some(SECONDS)
            && [first, last].iter().all(|ns| SPREADSHEET_DAYS.contains(&(ns / 1_000_000_000)))
    }

    /// Parses a timestamp into nanoseconds since 1970. A time without an offset is in UTC. With `has_decimal_commas`, a
    /// point may separate thousands.
    pub(super) fn read(&mut self, text: &str, has_decimal_commas: bool) -> Result<i64, TimeError> {
        let text = text.trim();
        let unit = match self.format {
            "unix-s" => 1_000_000_000,
            "unix-ms" => 1_000_000,
            "unix-us" => 1_000,
            "unix-ns" => 1,
            "spreadsheet-days" => return of_spreadsheet(text),
            "auto" => return self.guess(text, if has_decimal_commas { ",." } else { "," }),
            "rfc3339" => {
                let at = text.parse::<Timestamp>();
                return nanoseconds(
                    at.map_err(|e| TimeError::Invalid(format!("`{text}` is not an RFC 3339 time: {e}")))?,
                );
            }
            pattern => {
                return of_pattern(pattern, text)
                    .map_err(|e| TimeError::Invalid(format!("`{text}` is not of the form `{pattern}`: {e}")))
                    .and_then(nanoseconds);
            }
        };
        // With an explicit unit, the number is taken as written.
        match decimal(text, "").ok().flatten() {
            Some(number) => number.times(unit).ok_or_else(|| out_of_range(text)),
            None => Err(TimeError::Invalid(format!("`{text}` is not a number of {}", self.format))),
        }
    }

    /// Detects the format. `unclear` lists the characters that could be either a thousands separator or a decimal mark.
    fn guess(&mut self, text: &str, unclear: &str) -> Result<i64, TimeError> {
        if text.len() == 14
            && let Ok(at) = of_pattern("%Y%m%d%H%M%S", text)
        {
            self.form.get_or_insert("dates in digits, taken as UTC");
            return nanoseconds(at);
        }
        if let Some(number) = decimal(text, unclear).map_err(TimeError::Invalid)? {
            let (form, unit) = unit_of(number);
            self.form.get_or_insert(form);
            return number.times(unit).ok_or_else(|| out_of_range(text));
        }
        let (form, at) = if let Ok(at) = text.parse::<Timestamp>() {
            ("dates with their offset", at)
        } else if let Ok(date) = text.parse::<DateTime>() {
            ("dates without an offset, taken as UTC", of_utc(date)?)
        } else if let Some(date) = self.typed(text)? {
            ("dates as people type them, taken as UTC", of_utc(date)?)
        } else if let Ok(at) = of_pattern(ACCESS_LOG, text) {
            ("dates of an access log", at)
        } else {
            return Err(TimeError::Invalid(format!(
                "`{text}` is neither a date nor a number since 1970; a pattern as `time_format` says how to read it"
            )));
        };
        self.form.get_or_insert(form);
        nanoseconds(at)
    }

    /// `1.5.2024 10:00`, `5/1/2024 10:00:30 AM`, `2024/05/01`.
    fn typed(&self, text: &str) -> Result<Option<DateTime>, TimeError> {
        let Some(parts) = Parts::of(text) else { return Ok(None) };
        let [a, b, c] = parts.date;
        let (year, month, day) = match (parts.mark, self.order) {
            _ if parts.has_year_first => (a, b, c),
            ('.', _) | (_, Some(DateOrder::DayFirst)) => (c, b, a),
            (_, Some(DateOrder::MonthFirst)) => (c, a, b),
            _ if a == b => (c, a, b),
            _ => return Err(TimeError::DayOrMonth),
        };
        let date = i16::try_from(year)
            .ok()
            .zip(i8::try_from(month).ok())
            .zip(i8::try_from(day).ok())
            .and_then(|((year, month), day)| Date::new(year, month, day).ok());
        Ok(date.map(|date| date.to_datetime(parts.time)))
    }
}

/// Whether the day or the month comes first, if this date is unambiguous.
pub(super) fn order_of(text: &str) -> Option<DateOrder> {
    let parts = Parts::of(text.trim())?;
    let [first, second, _] = parts.date;
    if parts.has_year_first || parts.mark == '.' || (first > 12) == (second > 12) {
        return None;
    }
    Some(if first > 12 { DateOrder::DayFirst } else { DateOrder::MonthFirst })
}

/// A date in numbers and its time of day.
struct Parts {
    mark: char,
    has_year_first: bool,
    date: [u32; 3],
    time: Time,
}

impl Parts {
    fn of(text: &str) -> Option<Self> {
        let (date, time) = text.split_once([' ', 'T', ',']).unwrap_or((text, ""));
        let mark = date.chars().find(|c| !c.is_ascii_digit()).filter(|c| ['.', '/', '-'].contains(c))?;
        let parts: Vec<&str> = date.split(mark).collect();
        let [a, b, c] = parts[..] else { return None };
        let has_year_first = a.len() == 4;
        let lengths_fit = [a, b, c].iter().all(|part| (1..=4).contains(&part.len()));
        if !lengths_fit || !has_year_first && ![2, 4].contains(&c.len()) {
            return None;
        }
        let number = |part: &str| part.parse::<u32>().ok();
        let mut date = [number(a)?, number(b)?, number(c)?];
        if !has_year_first && c.len() == 2 {
            date[2] += 2_000;
        }
        Some(Self { mark, has_year_first, date, time: time_of_day(time.trim())? })
    }
}

/// `10:00`, `10:00:30.5`, `10:00 PM`; midnight where there is none.
fn time_of_day(text: &str) -> Option<Time> {
    if text.is_empty() {
        return Some(Time::midnight());
    }
    let lower = text.to_ascii_lowercase().replace(['.', ','], "");
    if lower.ends_with("am") || lower.ends_with("pm") {
        let (time, half) = text.split_at(text.find([' ', 'a', 'A', 'p', 'P'])?);
        let is_afternoon = half.trim().starts_with(['p', 'P']);
        let time = time_of_day(time)?;
        let hour = match time.hour() {
            12 => 0,
            hour @ 1..12 => hour,
            _ => return None,
        };
        return time.with().hour(hour + if is_afternoon { 12 } else { 0 }).build().ok();
    }
    let padded = if text.find(':')? == 1 { format!("0{text}") } else { text.to_owned() };
    padded.parse().ok()
}

/// Spreadsheets count days since 1899-12-30 and keep times to the millisecond.
fn of_spreadsheet(text: &str) -> Result<i64, TimeError> {
    const US_PER_DAY: i64 = 86_400_000_000;
    let days = decimal(text, "").ok().flatten();
    let days = days.ok_or_else(|| TimeError::Invalid(format!("`{text}` is not a number of days")))?;
    let since_1970_us =
        days.times(US_PER_DAY).and_then(|us| us.checked_sub(SPREADSHEET_DAYS.start * US_PER_DAY));
    since_1970_us
        .and_then(|us| (us + 500).div_euclid(1_000).checked_mul(1_000_000))
        .ok_or_else(|| out_of_range(text))
}

fn unit_of(number: Decimal) -> (&'static str, i64) {
    match number.whole().abs() {
        ..LEAST_MS => (SECONDS, 1_000_000_000),
        size if size < LEAST_MS * 1_000 => ("numbers of milliseconds", 1_000_000),
        size if size < LEAST_MS * 1_000_000 => ("numbers of microseconds", 1_000),
        _ => ("numbers of nanoseconds", 1),
    }
}

fn of_pattern(pattern: &str, text: &str) -> Result<Timestamp, jiff::Error> {
    let parsed = strtime::parse(pattern, text)?;
    if parsed.offset().is_some() || parsed.timestamp().is_some() {
        return parsed.to_timestamp();
    }
    jiff::tz::Offset::UTC.to_timestamp(parsed.to_datetime()?)
}

fn of_utc(date: DateTime) -> Result<Timestamp, TimeError> {
    jiff::tz::Offset::UTC.to_timestamp(date).map_err(|_| out_of_range(&date.to_string()))
}

fn nanoseconds(at: Timestamp) -> Result<i64, TimeError> {
    i64::try_from(at.as_nanosecond()).map_err(|_| out_of_range(&at.to_string()))
}

fn out_of_range(text: &str) -> TimeError {
    TimeError::Invalid(format!("`{text}` is out of range: times are of the years 1678 to 2262"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: i64 = 1_714_557_600;

    fn read(format: &str, text: &str) -> Result<i64, TimeError> {
        Times::new(format, None).read(text, true)
    }

    #[test]
    fn the_same_instant_is_read_from_all_its_spellings() {
        for text in [
            "1714557600",
            "1714557600000",
            "1714557600000000",
            "1714557600000000000",
            "1714557600,0",
            "1.714.557.600",
            "1'714'557'600",
            "2024-05-01T10:00:00Z",
            "2024-05-01 10:00:00",
            "2024-05-01T15:30:00+05:30",
            "2024-05-01T11:00:00+0100",
            "2024-05-01 10:00",
            "01.05.2024 10:00",
            "1.5.2024, 10:00:00",
            "01.05.24 10:00",
            "2024/05/01 10:00",
            "01/May/2024:11:00:00 +0100",
            "20240501100000",
        ] {
            assert_eq!(read("auto", text), Ok(START * 1_000_000_000), "{text}");
        }
        let half_past = Ok((START + 1_800) * 1_000_000_000 + 500_000_000);
        assert_eq!(read("auto", "1714559400.5"), half_past);
        assert_eq!(read("auto", "01.05.2024 10:30:00.5"), half_past);
    }

    #[test]
    fn a_pattern_counts_its_offset() {
        let at = |text: &str| read("%d/%b/%Y:%H:%M:%S %z", text).unwrap();
        let span = at("01/Jan/2024:13:00:01 +0100") - at("01/Jan/2024:12:00:00 +0000");
        assert_eq!(span, 1_000_000_000);
        assert_eq!(read("%Y/%m/%d %H:%M", "2024/05/01 10:00"), Ok(START * 1_000_000_000));
        assert_eq!(
            read("unix-ns", "1714557600000000001"),
            Ok(START * 1_000_000_000 + 1),
            "to the nanosecond"
        );
        assert_eq!(
            read("unix-s", "1.250"),
            Ok(1_250_000_000),
            "who names the unit means the number as it is"
        );
    }

    #[test]
    fn day_and_month_order_is_detected_or_must_be_given() {
        assert_eq!(read("auto", "05/01/2024 10:00"), Err(TimeError::DayOrMonth));
        assert_eq!(order_of("13/01/2024 10:00"), Some(DateOrder::DayFirst));
        assert_eq!(order_of("1/13/2024 10:00 PM"), Some(DateOrder::MonthFirst));
        assert_eq!(order_of("01.13.2024"), None);
        let american = Times::new("auto", Some(DateOrder::MonthFirst)).read("5/1/2024 10:00:00 AM", false);
        assert_eq!(american, Ok(START * 1_000_000_000));
        let night = Times::new("auto", Some(DateOrder::DayFirst)).read("1/5/2024 12:00 am", false);
        assert_eq!(night, Ok((START - 36_000) * 1_000_000_000));
    }

    #[test]
    fn an_invalid_time_is_refused_with_the_reason() {
        for (format, text, wants) in [
            ("auto", "yesterday", "`yesterday` is neither a date nor a number"),
            ("auto", "1.250", "`1.250` may be"),
            ("auto", "1.7E+12", "`1.7E+12` has lost digits"),
            ("unix-s", "x", "`x` is not a number of unix-s"),
            ("rfc3339", "01.05.2024", "is not an RFC 3339 time"),
            ("%Y", "x", "`x` is not of the form `%Y`"),
            ("auto", "99999999999999999999", "is out of range"),
        ] {
            let Err(TimeError::Invalid(reason)) = read(format, text) else { panic!("{text}") };
            assert!(reason.contains(wants), "{reason}");
        }
    }
}
