//! Reads the numbers of a series, like `1.50 K req/s`, and finds out whether they are rates or counts.

use super::SeriesValues;
use super::column::Column;
use crate::profile::number::{COMMA, POINT, Style, in_style};

/// What stands in place of a missing value, in lower case.
const GAPS: [&str; 10] = ["", "-", "–", "null", "(null)", "(empty)", "nan", "undefined", "n/a", "no data"];
/// Grafana's abbreviations. The longer ones come first.
const MAGNITUDES: [(&str, f64); 5] = [("Mil", 1e6), ("Bil", 1e9), ("M", 1e6), ("K", 1e3), ("k", 1e3)];
/// How the unit of a rate ends, as in `req/s`.
const UNITS: [(&[&str], SeriesValues); 3] = [
    (&["/s", "/sec", "/second", "rps", "qps", "tps", "cps", "mps", "ops"], SeriesValues::PerSecond),
    (&["/m", "/min", "/minute", "rpm", "cpm", "opm"], SeriesValues::PerMinute),
    (&["/h", "/hr", "/hour"], SeriesValues::PerHour),
];

const QUESTION: &str = "it does not say whether its numbers are rates or counts. Add `values` to the `rate`: \"per-second\", \
    \"per-minute\", \"per-hour\", \"counts\" for the messages in each step, or \"counter\" for all messages so far";

pub(super) fn is_gap(cell: &str) -> bool {
    GAPS.contains(&cell.to_lowercase().as_str())
}

/// Whether it begins as a number does.
pub(super) fn is_number(cell: &str) -> bool {
    cell.trim_start_matches(['-', '+', '.']).starts_with(|first: char| first.is_ascii_digit())
}

/// A cell that is no gap.
struct Cell<'t> {
    digits: &'t str,
    magnitude: f64,
    unit: Option<SeriesValues>,
}

/// Returns what the numbers are, and one for each point. `given` is the key `values`.
pub(super) fn read(
    column: &Column,
    given: Option<SeriesValues>,
) -> Result<(SeriesValues, Vec<Option<f64>>), String> {
    let mut cells = Vec::new();
    let mut unit = None;
    for point in &column.points {
        if is_gap(&point.value) {
            cells.push(None);
            continue;
        }
        let cell = split(&point.value).ok_or_else(|| not_a_number(&point.place, &point.value))?;
        if cell.unit.is_some() && unit.is_some() && cell.unit != unit {
            return Err(format!(
                "{}: {:?} has another unit than the values before it",
                point.place, point.value
            ));
        }
        unit = unit.or(cell.unit);
        cells.push(Some(cell));
    }
    let numbers = numbers(column, &cells)?;
    if let (Some(unit), Some(given)) = (unit, given)
        && unit != given
    {
        return Err(format!("its unit says that it has {}; take out `values`", unit.words()));
    }
    let kind = unit.or(given).or(column.values).or_else(|| of_titles(&column.titles)).ok_or(QUESTION)?;
    Ok((kind, numbers))
}

fn not_a_number(place: &str, cell: &str) -> String {
    let cell = String::from_iter(cell.chars().take(40));
    format!("{place}: {cell:?} is no number of messages; want one like 1500, `1.50 K` or `600 req/s`")
}

fn split(cell: &str) -> Option<Cell<'_>> {
    // The exponent of `1.5e+06` ends with a digit too.
    let end = cell.rfind(|last: char| last.is_ascii_digit())? + 1;
    let (digits, mut rest) = (&cell[..end], cell[end..].trim());
    let mut magnitude = 1.0;
    for (abbreviation, factor) in MAGNITUDES {
        // `Msg/s` has no magnitude.
        if let Some(after) = rest.strip_prefix(abbreviation)
            && !rest.to_lowercase().starts_with("msg")
            && !rest.to_lowercase().starts_with("message")
        {
            (magnitude, rest) = (factor, after.trim());
            break;
        }
    }
    let unit = if rest.is_empty() { None } else { Some(unit_of(rest)?) };
    Some(Cell { digits, magnitude, unit })
}

/// `None` for any unit but that of a rate of messages.
fn unit_of(word: &str) -> Option<SeriesValues> {
    let lowercase = word.to_lowercase();
    let (ends, kind) = UNITS.into_iter().find(|(ends, _)| ends.iter().any(|end| lowercase.ends_with(end)))?;
    let counted = ends.iter().find_map(|end| lowercase.strip_suffix(end))?;
    let is_of_data =
        counted.ends_with('b') && counted.len() <= 3 || counted.contains("byte") || counted.contains("bit");
    // `loops` is no unit.
    let is_whole_word = lowercase.contains('/') || counted.is_empty();
    if is_whole_word && !is_of_data { Some(kind) } else { None }
}

/// All cells of a column have the same decimal mark.
fn numbers(column: &Column, cells: &[Option<Cell<'_>>]) -> Result<Vec<Option<f64>>, String> {
    let all_in = |style| -> Result<Vec<Option<f64>>, String> {
        let mut numbers = Vec::new();
        for (cell, point) in cells.iter().zip(&column.points) {
            numbers.push(match cell {
                Some(cell) => {
                    Some(number(cell, style).ok_or_else(|| not_a_number(&point.place, &point.value))?)
                }
                None => None,
            });
        }
        Ok(numbers)
    };
    match (all_in(POINT), all_in(COMMA)) {
        (Ok(with_point), Ok(with_comma)) if column.may_have_decimal_commas => {
            let Some(at) = with_point.iter().zip(&with_comma).position(|(one, other)| one != other) else {
                return Ok(with_point);
            };
            let point = &column.points[at];
            Err(format!(
                "{}: the mark in {:?} may be a decimal mark or separate thousands; save the numbers without separators of thousands, and with two decimals",
                point.place, point.value
            ))
        }
        (Ok(numbers), _) | (_, Ok(numbers)) => Ok(numbers),
        (Err(reason), Err(_)) => Err(reason),
    }
}

fn number(cell: &Cell<'_>, style: Style) -> Option<f64> {
    let number = if cell.digits.contains(['e', 'E']) {
        cell.digits.replace(',', ".").parse().ok()?
    } else {
        in_style(cell.digits, style)?.get()
    };
    let messages = number * cell.magnitude;
    if messages >= 0.0 && messages.is_finite() { Some(messages) } else { None }
}

/// What the titles say, if they leave no doubt.
fn of_titles(titles: &[String]) -> Option<SeriesValues> {
    let text = titles.join(" ").to_lowercase();
    let words = || text.split(|sign: char| !sign.is_alphanumeric() && sign != '/');
    let letters = String::from_iter(text.chars().filter(|sign| sign.is_alphanumeric()));
    // A query with arithmetic may have any unit, and a path like `/api/s` has none.
    let is_query = text.contains("rate(");
    if text.contains('*') || is_query && text.contains('/') || letters.contains("byte") {
        None
    } else if is_query || letters.contains("persec") {
        Some(SeriesValues::PerSecond)
    } else if letters.contains("permin") {
        Some(SeriesValues::PerMinute)
    } else if letters.contains("perhour") {
        Some(SeriesValues::PerHour)
    } else if let Some(unit) =
        words().filter(|word| !word.starts_with('/') && *word != "ops").find_map(unit_of)
    {
        Some(unit)
    } else if titles.iter().any(|title| is_title_of_counts(title)) {
        Some(SeriesValues::Counts)
    } else {
        None
    }
}

/// Kibana's count of documents, or CloudWatch's statistic `Sum`.
fn is_title_of_counts(title: &str) -> bool {
    let is_of_kibana = ["count", "count of records", "doc_count"].contains(&title.to_lowercase().as_str());
    is_of_kibana || title.split([' ', ':']).any(|word| word == "Sum") && !title.starts_with("Sum of")
}
