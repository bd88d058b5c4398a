//! Finds the series in a table, as Grafana, Kibana, CloudWatch and spreadsheets save it.
//!
//! One column has the times, and any rows above the first time are titles. Each other column is a series. A column of
//! words names the series of its row.

use indexmap::IndexMap;
use jiff::civil::Time;

use super::column::{Column, Point};
use super::titles;
use super::values::{is_gap, is_number};
use crate::patterns::DateOrder;
use crate::time::{TimeError, Times};

const SEPARATORS: [u8; 4] = *b",;\t|";
/// So many rows decide on the separator and on the column of the times, which is among the first few.
const HEAD_ROWS: usize = 40;
const TIME_COLUMNS: usize = 4;
/// Of all series together.
const VALUES_MAX: usize = 1_000_000;
/// The year 2001. A smaller number is a value, unless `time_format` says otherwise.
const EARLIEST_NS: i64 = 1_000_000_000 * SECOND_NS;
const TIMES_OF_DAY: [&str; 2] = ["%H:%M", "%H:%M:%S%.f"];
const SECOND_NS: i64 = 1_000_000_000;
const DAY_NS: i64 = 86_400 * SECOND_NS;

struct Row {
    line: u64,
    cells: Vec<String>,
}

impl Row {
    fn cell(&self, column: usize) -> &str {
        self.cells.get(column).map_or("", String::as_str)
    }
}

pub(super) fn columns(text: &str, time_format: &str) -> Result<Vec<Column>, String> {
    let (separator, time_column) = find_layout(text, time_format)?;
    let mut rows = rows(text, separator).collect::<Result<Vec<_>, _>>()?;
    join_dates_and_times(&mut rows, time_column);
    let mut clock = Clock::new(time_format, DateOrder::DayFirst);
    let begins_data = |row: &Row| {
        let mut others = row.cells.iter().enumerate().filter(|(column, _)| *column != time_column);
        others.any(|(_, cell)| is_number(cell)) && clock.is_time(row.cell(time_column))
    };
    let first = rows.iter().position(begins_data).ok_or("no row has a time and a number")?;
    let (head, mut data) = rows.split_at(first);
    // Gaps before the first number are no titles.
    let head = Vec::from_iter(head.iter().filter(|row| !clock.is_time(row.cell(time_column))));
    if let [rest @ .., last] = data
        && last.cell(time_column).eq_ignore_ascii_case("total")
    {
        data = rest;
    }

    let width = head.last().map_or(0, |header| header.cells.len()).max(data[0].cells.len());
    let has_words = |column: &usize| !is_number(data[0].cell(*column)) && !is_gap(data[0].cell(*column));
    let (of_words, of_numbers): (Vec<usize>, Vec<usize>) =
        (0..width).filter(|column| *column != time_column).partition(has_words);
    if data.len().saturating_mul(width - 1) > VALUES_MAX {
        return Err(format!("it has more than {VALUES_MAX} values; export fewer series, or a shorter time"));
    }
    let times_ns = read_times(data, time_column, time_format)?;

    let mut columns = IndexMap::<(String, usize), Column>::new();
    for (row, time_ns) in data.iter().zip(times_ns) {
        if row.cells.iter().skip(width).any(|cell| !cell.is_empty()) {
            return Err(format!(
                "line {}: it has {} cells, and the first row {width}; a number with a comma must stand in quotes",
                row.line,
                row.cells.len()
            ));
        }
        let label = Vec::from_iter(of_words.iter().map(|column| row.cell(*column))).join(" ");
        for &index in &of_numbers {
            let column = columns.entry((label.clone(), index)).or_insert_with(|| Column {
                may_have_decimal_commas: separator != b',',
                ..named(&head, time_column, index, &label, of_numbers.len())
            });
            column.points.push(Point {
                place: format!("line {}", row.line),
                time_ns,
                time: row.cell(time_column).to_owned(),
                value: row.cell(index).to_owned(),
            });
        }
    }
    // A spreadsheet may end each row with empty cells.
    columns.retain(|_, column| {
        !column.name.is_empty() || column.points.iter().any(|point| !is_gap(&point.value))
    });
    Ok(columns.into_values().collect())
}

/// A spreadsheet may have the time of day in the column after the date.
fn join_dates_and_times(rows: &mut [Row], date_column: usize) {
    let mut head = rows.iter().take(HEAD_ROWS);
    if !head.any(|row| time_of_day_ns(row.cell(date_column + 1), &TIMES_OF_DAY).is_some()) {
        return;
    }
    for row in rows.iter_mut().filter(|row| row.cells.len() > date_column + 1) {
        let time = row.cells.remove(date_column + 1);
        row.cells[date_column] = format!("{} {time}", row.cells[date_column]).trim().to_owned();
    }
}

/// A column without points. `label` has the words of its rows, and the table has `count` columns of numbers.
fn named(head: &[&Row], time_column: usize, index: usize, label: &str, count: usize) -> Column {
    let mut titles = Vec::new();
    let mut heading = "";
    for row in head {
        let is_title_of_all = row.cells.iter().skip(1).all(String::is_empty);
        if !row.cell(index).is_empty() {
            heading = row.cell(index);
            titles.push(heading.to_owned());
        } else if is_title_of_all {
            titles.push(row.cell(0).to_owned());
        }
    }
    let name = match (label, count) {
        ("", _) => heading.to_owned(),
        (_, 1) => label.to_owned(),
        _ => format!("{label} {heading}"),
    };
    titles.push(name.clone());
    let header = head.iter().rfind(|row| !row.cell(index).is_empty());
    let step = titles::step(header.map_or("", |row| row.cell(time_column)), &titles);
    Column { name, titles, step, ..Column::default() }
}

/// The rows that are not blank.
fn rows(text: &str, separator: u8) -> impl Iterator<Item = Result<Row, String>> {
    let mut builder = csv::ReaderBuilder::new();
    builder.delimiter(separator).has_headers(false).flexible(true).trim(csv::Trim::All);
    let all = builder.from_reader(text.as_bytes()).into_records().map(|record| {
        let record = record.map_err(|error| error.to_string())?;
        let line = record.position().map_or(0, csv::Position::line);
        Ok(Row { line, cells: record.iter().map(str::to_owned).collect() })
    });
    all.filter(|row| !row.as_ref().is_ok_and(|row| row.cells.iter().all(String::is_empty)))
}

/// The separator and the column under which the most of the first rows have a time beside something else.
fn find_layout(text: &str, time_format: &str) -> Result<(u8, usize), String> {
    let mut clock = Clock::new(time_format, DateOrder::DayFirst);
    let mut best = None;
    let mut most = 0;
    for separator in SEPARATORS {
        let head =
            Vec::from_iter(rows(text, separator).take(HEAD_ROWS).flatten().filter(|row| row.cells.len() > 1));
        for column in 0..TIME_COLUMNS {
            let count = head.iter().filter(|row| clock.is_time(row.cell(column))).count();
            if count > most {
                (best, most) = (Some((separator, column)), count);
            }
        }
    }
    best.ok_or_else(|| {
        "it has no column of times with numbers beside it. For unusual times, give a `time_format` like \"%d %B %Y %H:%M\"".to_owned()
    })
}

/// Only the distances between the times count. So where they can be read in several ways, the one that gives the shortest
/// series is right: `04/12/2026` may have its day or its month first, and times of day may run backwards.
fn read_times(data: &[Row], column: usize, time_format: &str) -> Result<Vec<i64>, String> {
    let read = |rows: &mut dyn Iterator<Item = &Row>, order| -> Result<Vec<i64>, String> {
        let mut clock = Clock::new(time_format, order);
        rows.map(|row| clock.read(row.cell(column)).map_err(|reason| format!("line {}: {reason}", row.line)))
            .collect()
    };
    let mut backwards = read(&mut data.iter().rev(), DateOrder::DayFirst);
    if let Ok(times_ns) = &mut backwards {
        times_ns.reverse();
    }
    let readings = [
        read(&mut data.iter(), DateOrder::DayFirst),
        read(&mut data.iter(), DateOrder::MonthFirst),
        backwards,
    ];
    let length = |times_ns: &[i64]| Some(times_ns.iter().max()?.abs_diff(*times_ns.iter().min()?));
    match readings.iter().flatten().min_by_key(|times_ns| length(times_ns)) {
        Some(times_ns) => Ok(times_ns.clone()),
        None => readings[0].clone(),
    }
}

/// Reads what a trace may have as a time, and also a time of day alone.
struct Clock<'f> {
    times: Times<'f>,
    /// It has no order of day and month until a date shows one.
    in_any_order: Times<'f>,
    time_format: &'f str,
    latest_ns: i64,
}

impl<'f> Clock<'f> {
    fn new(time_format: &'f str, order: DateOrder) -> Self {
        Self {
            times: Times::new(time_format, Some(order)),
            in_any_order: Times::new(time_format, None),
            time_format,
            latest_ns: 0,
        }
    }

    /// In either order of day and month.
    fn is_time(&mut self, text: &str) -> bool {
        if self.time_format != "auto" {
            return self.read(text).is_ok();
        }
        let is_date = match self.in_any_order.read(text, false) {
            Ok(time_ns) => time_ns >= EARLIEST_NS,
            Err(error) => matches!(error, TimeError::DayOrMonth { .. }),
        };
        is_date || time_of_day_ns(text, &TIMES_OF_DAY).is_some()
    }

    fn read(&mut self, text: &str) -> Result<i64, String> {
        let reason = match self.times.read(text, false) {
            Ok(time_ns) => return Ok(time_ns),
            Err(TimeError::Invalid(reason)) => reason,
            Err(TimeError::DayOrMonth { .. }) => unreachable!("the order is given"),
        };
        let patterns: &[&str] = if self.time_format == "auto" { &TIMES_OF_DAY } else { &[self.time_format] };
        let within_day_ns = time_of_day_ns(text, patterns).ok_or(reason)?;
        // A time that is earlier than the one before it lies beyond midnight.
        let until_next_ns = (within_day_ns - self.latest_ns).rem_euclid(DAY_NS);
        self.latest_ns = self.latest_ns.saturating_add(until_next_ns);
        Ok(self.latest_ns)
    }
}

fn time_of_day_ns(text: &str, patterns: &[&str]) -> Option<i64> {
    let time = patterns.iter().find_map(|pattern| Time::strptime(pattern, text).ok())?;
    time.duration_since(Time::midnight()).as_nanos().try_into().ok()
}
