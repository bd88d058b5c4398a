//! Parses timestamps: Unix times in four units, ISO 8601, and dates by a pattern.

use jiff::Timestamp;
use jiff::civil::Time;
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;

use super::number::{Decimal, decimal};
use super::patterns::{self, DateOrder, Patterns};

/// Why a timestamp cannot be parsed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TimeError {
    /// The text is invalid, for this reason.
    Invalid(String),
    /// The text fits both of these patterns, with different dates. Another record may show which is meant.
    DayOrMonth { day_first: String, month_first: String },
}

/// Reads the times of one trace or series.
pub(super) struct Times<'a> {
    format: &'a str,
    /// Known from the first date that fits only one order.
    order: Option<DateOrder>,
    day_first: Patterns,
    month_first: Patterns,
    /// Describes the first timestamp, if the format is `auto`.
    form: Option<&'static str>,
    /// Whether the latest time that was read is known to be the same in every time zone.
    has_offset: bool,
}

/// Smaller numbers are read as seconds. Seconds reach this value in the year 5138, and milliseconds reached it in 1973.
/// Each further factor of a thousand selects the next finer unit.
const LEAST_MS: i128 = 100_000_000_000;

/// The years 1970 to 2099 as a spreadsheet numbers their days.
const SPREADSHEET_DAYS: std::ops::Range<i64> = 25_569..73_051;
const SECONDS: &str = "numbers of seconds";

/// As milliseconds since 1970, fourteen digits would be out of range.
const DIGITS_ALONE: &str = "%Y%m%d%H%M%S";

impl<'a> Times<'a> {
    /// Prepares to read times in `format`, the profile's `time_format`. `order` says whether the day or the month comes
    /// first, if that is known already.
    pub(super) fn new(format: &'a str, order: Option<DateOrder>) -> Self {
        Self {
            format,
            order,
            day_first: Patterns::in_order(DateOrder::DayFirst),
            month_first: Patterns::in_order(DateOrder::MonthFirst),
            form: None,
            has_offset: false,
        }
    }

    /// Describes the format of the first timestamp.
    pub(super) fn form(&self) -> &str {
        self.form.unwrap_or(self.format)
    }

    /// Whether the times are numbers since 1970, or dates of ISO 8601 with their offset. Any others may be local times.
    pub(super) fn have_offset(&self) -> bool {
        self.has_offset || self.format.starts_with("unix-") || self.format == "rfc3339"
    }

    /// Whether the day or the month comes first, if a date so far has shown it.
    pub(super) fn order(&self) -> Option<DateOrder> {
        self.order
    }

    /// Whether the times from `first` to `last` were taken as seconds but could also be spreadsheet dates.
    pub(super) fn may_be_days(&self, first: i64, last: i64) -> bool {
        self.form() == SECONDS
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
            "spreadsheet-days" => return from_spreadsheet_days(text),
            "auto" => return self.read_any_form(text, if has_decimal_commas { ",." } else { "," }),
            "rfc3339" => {
                let at = text.parse().map_err(|_| {
                    TimeError::Invalid(
                        "its time is not an RFC 3339 time, like 2024-05-01T10:00:00Z".to_owned(),
                    )
                })?;
                return nanoseconds(at);
            }
            pattern => {
                let at = patterns::parse(pattern, text)
                    .map_err(|_| TimeError::Invalid(format!("its time is not of the form `{pattern}`")))?;
                return nanoseconds(at);
            }
        };
        // With an explicit unit, the number is taken as written.
        match decimal(text, "") {
            Ok(Some(number)) => number.times(unit).ok_or_else(out_of_range),
            Ok(None) => Err(TimeError::Invalid(format!("its time is not a number of {}", self.format))),
            Err(reason) => Err(TimeError::Invalid(reason)),
        }
    }

    /// Parses a timestamp whose format is not given: as fourteen digits of a date, a Unix time, ISO 8601, or a usual
    /// pattern of dates. `unclear` lists the characters that could be either a thousands separator or a decimal mark.
    fn read_any_form(&mut self, text: &str, unclear: &str) -> Result<i64, TimeError> {
        if text.len() == 14
            && let Ok(at) = patterns::parse(DIGITS_ALONE, text)
        {
            self.note_form("dates in digits, taken as UTC");
            return nanoseconds(at);
        }
        if let Some(number) = decimal(text, unclear).map_err(TimeError::Invalid)? {
            let (form, unit) = unit_by_size(number);
            self.note_form(form);
            self.has_offset = true;
            return number.times(unit).ok_or_else(out_of_range);
        }
        match Pieces::parse(text) {
            Ok(pieces) => self.read_iso_8601(&pieces),
            Err(_) => self.read_by_patterns(text),
        }
    }

    fn read_iso_8601(&mut self, pieces: &Pieces<'_>) -> Result<i64, TimeError> {
        let offset = pieces.to_numeric_offset();
        self.has_offset = offset.is_some();
        self.note_form(match offset {
            Some(_) => "dates with their offset",
            None => "dates without an offset, taken as UTC",
        });
        let date = pieces.date().to_datetime(pieces.time().unwrap_or(Time::midnight()));
        let at = offset.unwrap_or(Offset::UTC).to_timestamp(date);
        nanoseconds(at.map_err(|_| out_of_range())?)
    }

    /// Parses a date by the usual patterns. While the order of day and month is unknown, both are tried: a date that
    /// fits only one order settles it, and a date with two meanings is the error `DayOrMonth`.
    fn read_by_patterns(&mut self, text: &str) -> Result<i64, TimeError> {
        let found = match self.order {
            Some(DateOrder::DayFirst) => self.day_first.parse(text),
            Some(DateOrder::MonthFirst) => self.month_first.parse(text),
            None => match (self.day_first.parse(text), self.month_first.parse(text)) {
                (Some((one, day_first)), Some((other, month_first))) if one != other => {
                    return Err(TimeError::DayOrMonth {
                        day_first: day_first.to_owned(),
                        month_first: month_first.to_owned(),
                    });
                }
                (Some(found), None) => {
                    self.order = Some(DateOrder::DayFirst);
                    Some(found)
                }
                (None, Some(found)) => {
                    self.order = Some(DateOrder::MonthFirst);
                    Some(found)
                }
                (same, _) => same,
            },
        };
        let Some((at, _)) = found else {
            return Err(TimeError::Invalid(
                "its time is neither a date nor a number since 1970; a pattern as `time_format` says how to read it".to_owned()
            ));
        };
        self.note_form("dates as people and logs write them, taken as UTC unless they have an offset");
        nanoseconds(at)
    }

    /// Remembers how the first timestamp was written, for the trace's summary. Later calls change nothing.
    fn note_form(&mut self, form: &'static str) {
        self.form.get_or_insert(form);
    }
}

/// Converts a spreadsheet's number of days to nanoseconds since 1970. Spreadsheets count days since 1899-12-30, and
/// keep times to the millisecond.
fn from_spreadsheet_days(text: &str) -> Result<i64, TimeError> {
    const MS_PER_DAY: i64 = 86_400_000;
    let days = decimal(text, "").ok().flatten();
    let days = days.ok_or_else(|| TimeError::Invalid("its time is not a number of days".to_owned()))?;
    days.times(MS_PER_DAY)
        .and_then(|ms| ms.checked_sub(SPREADSHEET_DAYS.start * MS_PER_DAY))
        .and_then(|since_1970_ms| since_1970_ms.checked_mul(1_000_000))
        .ok_or_else(out_of_range)
}

/// Guesses the unit of a Unix time from its size. Returns a description of the unit, and its length in nanoseconds.
fn unit_by_size(number: Decimal) -> (&'static str, i64) {
    match number.whole.saturating_abs() {
        ..LEAST_MS => (SECONDS, 1_000_000_000),
        size if size < LEAST_MS * 1_000 => ("numbers of milliseconds", 1_000_000),
        size if size < LEAST_MS * 1_000_000 => ("numbers of microseconds", 1_000),
        _ => ("numbers of nanoseconds", 1),
    }
}

fn nanoseconds(at: Timestamp) -> Result<i64, TimeError> {
    i64::try_from(at.as_nanosecond()).map_err(|_| out_of_range())
}

fn out_of_range() -> TimeError {
    TimeError::Invalid("its time is out of range: times are of the years 1678 to 2262".to_owned())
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
            "2024-5-1 10:00",
            "2024.05.01T10:00:00",
            "1.5.2024,10:00:00,0",
            "1.5.2024 10:00AM",
            "2024/5/1 10:00:00 a.m.",
            "01.05.2024 12:00:00+02:00",
            "2024/05/01 12:00:00 +0200",
            "2024-05-01T12:00:00+02:00[Europe/Paris]",
        ] {
            assert_eq!(read("auto", text), Ok(START * 1_000_000_000), "{text}");
        }
        for midnight in ["2024-05-01", "1.5.2024", "1.5.24", "2024/05/01"] {
            assert_eq!(read("auto", midnight), Ok((START - 36_000) * 1_000_000_000), "{midnight}");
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
        let Err(TimeError::DayOrMonth { day_first, month_first }) = read("auto", "05/01/24 10:00:30 PM")
        else {
            panic!("it has two meanings")
        };
        assert_eq!([day_first, month_first], ["%d/%m/%y %I:%M:%S%.f %p", "%m/%d/%y %I:%M:%S%.f %p"]);
        for (text, order) in [
            ("13/01/2024 10:00", Some(DateOrder::DayFirst)),
            ("13-01-24", Some(DateOrder::DayFirst)),
            ("1/13/2024 10:00 PM", Some(DateOrder::MonthFirst)),
            ("5/5/2024 10:00", None),
            ("13.01.2024", None),
        ] {
            let mut times = Times::new("auto", None);
            times.read(text, false).unwrap();
            assert_eq!(times.order(), order, "{text}");
        }
        assert!(matches!(read("auto", "01.13.2024"), Err(TimeError::Invalid(_))));
        let mixed = Times::new("auto", Some(DateOrder::DayFirst)).read("1/13/2024", false);
        assert!(matches!(mixed, Err(TimeError::Invalid(_))), "one trace has one order");
        let american = Times::new("auto", Some(DateOrder::MonthFirst)).read("5/1/2024 10:00:00 AM", false);
        assert_eq!(american, Ok(START * 1_000_000_000));
        let night = Times::new("auto", Some(DateOrder::DayFirst)).read("1/5/2024 12:00 am", false);
        assert_eq!(night, Ok((START - 36_000) * 1_000_000_000));
    }

    #[test]
    fn an_invalid_time_is_refused_with_the_reason() {
        for (format, text, wants) in [
            ("auto", "yesterday", "its time is neither a date nor a number"),
            ("auto", "1.250", "decimal mark or separate thousands"),
            ("auto", "1.7E+12", "its time has lost digits"),
            ("unix-s", "x", "its time is not a number of unix-s"),
            ("rfc3339", "01.05.2024", "is not an RFC 3339 time"),
            ("%Y", "x", "its time is not of the form `%Y`"),
            ("auto", "99999999999999999999", "is out of range"),
        ] {
            let Err(TimeError::Invalid(reason)) = read(format, text) else { panic!("{text}") };
            assert!(reason.contains(wants) && !reason.contains(&format!("`{text}`")), "{reason}");
        }
    }
}
