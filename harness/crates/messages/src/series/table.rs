//! Finds the series in a table, as Grafana, Kibana, CloudWatch and spreadsheets save it.
//!
//! One column has the times, and any rows above the first time are titles. Each other column is a series. A column of
//! labels names the series of its row.

use std::collections::HashSet;

use indexmap::IndexMap;

use super::clock::{self, Clock};
use super::column::{Column, Point, share_step};
use super::titles;
use super::values::{is_gap, is_number};
use crate::patterns::DateOrder;

const SEPARATORS: [u8; 4] = *b",;\t|";
/// So many rows decide on the separator and on the column of the times, which is among the first few.
const HEAD_ROWS: usize = 40;
const TIME_COLUMNS: usize = 4;
/// At most so many columns of numbers are labels.
const LABEL_COLUMNS: usize = 3;
/// Of all series together.
const VALUES_MAX: usize = 1_000_000;
/// With those of dates and of quoted numbers. A cell needs memory even if it is empty.
const SEPARATORS_MAX: usize = 3 * VALUES_MAX;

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
    let rows_max = VALUES_MAX + HEAD_ROWS;
    let mut rows = rows(text, separator).take(rows_max + 1).collect::<Result<Vec<_>, _>>()?;
    if rows.len() > rows_max {
        return Err(too_many_values());
    }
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
    if data.len().saturating_mul(width - 1) > VALUES_MAX {
        return Err(too_many_values());
    }
    if let Some(row) = data.iter().find(|row| row.cells.iter().skip(width).any(|cell| !cell.is_empty())) {
        return Err(format!(
            "line {}: it has {} cells, and the first row {width}; a number with a comma must stand in quotes",
            row.line,
            row.cells.len()
        ));
    }
    let mut of_numbers = Vec::from_iter((0..width).filter(|column| *column != time_column));
    let of_labels = columns_of_labels(data, time_column, &of_numbers);
    of_numbers.retain(|column| !of_labels.contains(column));

    let mut rows_by_label = IndexMap::<String, Vec<usize>>::new();
    for (index, row) in data.iter().enumerate() {
        rows_by_label.entry(label(row, &of_labels)).or_default().push(index);
    }
    let times = Vec::from_iter(data.iter().map(|row| (row.line, row.cell(time_column))));
    let times_ns = clock::read_all(&times, &Vec::from_iter(rows_by_label.values()), time_format)?;

    let mut columns = Vec::new();
    for (label, indices) in &rows_by_label {
        for &column in &of_numbers {
            let point = |index: &usize| Point {
                place: format!("line {}", data[*index].line),
                time_ns: times_ns[*index],
                time: data[*index].cell(time_column).to_owned(),
                value: data[*index].cell(column).to_owned(),
            };
            columns.push(Column {
                may_have_decimal_commas: separator != b',',
                points: indices.iter().map(point).collect(),
                ..named(&head, time_column, column, label, of_numbers.len())
            });
        }
    }
    // A spreadsheet may end each row with empty cells.
    columns
        .retain(|column| !column.name.is_empty() || column.points.iter().any(|point| !is_gap(&point.value)));
    share_step(&mut columns);
    Ok(columns)
}

fn too_many_values() -> String {
    format!("it has more than {VALUES_MAX} values; export fewer series, or a shorter time")
}

fn label(row: &Row, of_labels: &[usize]) -> String {
    Vec::from_iter(of_labels.iter().map(|column| row.cell(*column))).join(" ")
}

/// Those of the `candidates` that name the series of a row. Words do. So do numbers like status codes, if they tell apart
/// the rows that have the same time, and each of them comes again and again.
fn columns_of_labels(data: &[Row], time_column: usize, candidates: &[usize]) -> Vec<usize> {
    let has_words = |column: &usize| !is_number(data[0].cell(*column)) && !is_gap(data[0].cell(*column));
    let (of_words, of_numbers): (Vec<usize>, Vec<usize>) = candidates.iter().copied().partition(has_words);
    let distinct =
        |columns: &[usize]| HashSet::<String>::from_iter(data.iter().map(|row| label(row, columns))).len();
    let tell_rows_apart = |columns: &[usize]| distinct(&[columns, &[time_column]].concat()) == data.len();
    if of_numbers.len() < 2 || tell_rows_apart(&of_words) {
        return of_words;
    }
    // Labels stand before the values.
    let mut of_labels = of_words.clone();
    for column in of_numbers[..of_numbers.len() - 1].iter().take(LABEL_COLUMNS) {
        of_labels.push(*column);
        of_labels.sort_unstable();
        if distinct(&of_labels) * 2 > data.len() {
            break;
        }
        if tell_rows_apart(&of_labels) {
            return of_labels;
        }
    }
    of_words
}

/// A spreadsheet may have the time of day in the column after the date.
fn join_dates_and_times(rows: &mut [Row], date_column: usize) {
    let mut head = rows.iter().take(HEAD_ROWS);
    if !head.any(|row| clock::is_time_of_day(row.cell(date_column + 1))) {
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
        if text.bytes().filter(|byte| *byte == separator).count() > SEPARATORS_MAX {
            return Err(too_many_values());
        }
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
