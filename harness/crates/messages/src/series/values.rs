//! Reads the numbers of a series, like `1.50 K req/s`, and finds out whether they are rates or counts.

use super::column::{Column, Point};
use super::meaning::CHOICES;
use super::unit::Unit;
use super::{SeriesValues, titles};
use crate::number::{COMMA, POINT, Style, in_style};

/// What stands in place of a missing value, in lower case.
const GAPS: [&str; 10] = ["", "-", "–", "null", "(null)", "(empty)", "nan", "undefined", "n/a", "no data"];
/// Grafana's abbreviations, as in `1.50 K req/s`.
const MAGNITUDES: [(&str, f64); 5] = [("Mil", 1e6), ("Bil", 1e9), ("M", 1e6), ("K", 1e3), ("k", 1e3)];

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
    /// Its unit, if the first letter of that may or may not be a prefix.
    unclear_unit: Option<&'t str>,
}

/// Returns what the numbers are, and one for each point. `given` is the key `values`.
pub(super) fn read(
    column: &Column,
    given: Option<SeriesValues>,
) -> Result<(SeriesValues, Vec<Option<f64>>), String> {
    let cells = cells(column, given)?;
    let unit = cells.iter().flatten().find_map(|cell| cell.unit);
    let titled = column.values.or_else(|| titles::values(&column.titles));
    let numbers = numbers(column, &cells, given.or(titled) == Some(SeriesValues::Counts))?;
    let kind = match given {
        Some(given) => as_given(given, unit, titled, column)?,
        None => as_stated(unit, titled, &numbers)?,
    };
    Ok((kind, numbers))
}

/// The user's word holds, unless the file contradicts it. `unit` is that of the cells, and `titled` what the titles say.
fn as_given(
    given: SeriesValues,
    unit: Option<SeriesValues>,
    titled: Option<SeriesValues>,
    column: &Column,
) -> Result<SeriesValues, String> {
    if let Some(unit) = unit
        && unit != given
        && titled != Some(given)
    {
        return Err(format!("its unit says that it has {}; take out `values`", unit.words()));
    }
    match titled {
        // They are counts, but of a time that may be longer than a step.
        Some(window @ SeriesValues::Per(_)) if given == SeriesValues::Counts => Ok(window),
        None if given == SeriesValues::Counts && titles::have_range(&column.titles) => Err(
            "its title has a range, which may be longer than a step. Say in which time each number was counted, \
             like `values = \"per-5m\"`"
                .to_owned(),
        ),
        _ => Ok(given),
    }
}

/// What the file says by itself, or the question to the user.
fn as_stated(
    unit: Option<SeriesValues>,
    titled: Option<SeriesValues>,
    numbers: &[Option<f64>],
) -> Result<SeriesValues, String> {
    match (unit, titled) {
        (Some(unit), Some(titled @ SeriesValues::Per(_))) if unit != titled => Err(format!(
            "its unit says that it has {}, and its title {}. Add `values` to the `rate`: \"{unit}\" or \"{titled}\"",
            unit.words(),
            titled.words()
        )),
        (Some(unit), _) => Ok(unit),
        (None, Some(titled)) if is_plausible(titled, numbers) => Ok(titled),
        _ => Err(format!(
            "it does not say whether its numbers are rates or counts. Add `values` to the `rate`: {CHOICES}. If they \
             have a factor, as thousands do, give that as `scale`"
        )),
    }
}

/// Splits the value of each point. All must have the same unit, apart from its prefix.
fn cells(column: &Column, given: Option<SeriesValues>) -> Result<Vec<Option<Cell<'_>>>, String> {
    let mut cells = Vec::new();
    let mut first_unit = None;
    for Point { place, value, .. } in &column.points {
        if is_gap(value) {
            cells.push(None);
            continue;
        }
        let cell = split(value).ok_or_else(|| not_a_number(place, value))?;
        if let Some(unit) = cell.unit {
            if cell.unclear_unit.is_some() && given.is_none() {
                return Err(format!(
                    "{place}: the unit of {value:?} may begin with a prefix. Add `values = \"{unit}\"` to the `rate`, and \
                     the factor of any prefix as `scale`"
                ));
            }
            if *first_unit.get_or_insert((unit, cell.unclear_unit)) != (unit, cell.unclear_unit) {
                return Err(format!("{place}: {value:?} has another unit than the values before it"));
            }
        }
        cells.push(Some(cell));
    }
    Ok(cells)
}

fn not_a_number(place: &str, cell: &str) -> String {
    let cell = String::from_iter(cell.chars().take(40));
    format!("{place}: {cell:?} is no number of messages; want one like 1500, `1.50 K` or `600 req/s`")
}

fn split(cell: &str) -> Option<Cell<'_>> {
    // The exponent of `1.5e+06` ends with a digit too.
    let end = cell.rfind(|last: char| last.is_ascii_digit())? + 1;
    let digits = &cell[..end];
    let mut rest = cell[end..].trim();
    let mut magnitude = 1.0;
    let (first_word, after) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
    if let Some((_, factor)) = MAGNITUDES.into_iter().find(|(abbreviation, _)| *abbreviation == first_word) {
        magnitude = factor;
        rest = after.trim();
    }
    if rest.is_empty() {
        return Some(Cell { digits, magnitude, unit: None, unclear_unit: None });
    }
    let unit = Unit::parse(rest)?;
    Some(Cell {
        digits,
        magnitude: magnitude * unit.factor.unwrap_or(1.0),
        unit: Some(unit.values),
        unclear_unit: if unit.factor.is_none() { Some(rest) } else { None },
    })
}

/// All cells of a column have the same decimal mark. Among counts, `1.200` may be a whole number in any table.
fn numbers(
    column: &Column,
    cells: &[Option<Cell<'_>>],
    are_counts: bool,
) -> Result<Vec<Option<f64>>, String> {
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
    let has_point = || cells.iter().flatten().any(|cell| cell.magnitude == 1.0 && cell.digits.contains('.'));
    match (all_in(POINT), all_in(COMMA)) {
        (Ok(with_point), Ok(with_comma)) if column.may_have_decimal_commas || are_counts && has_point() => {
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

/// Whether the numbers behave as those of this kind do. A counter seldom falls, and counts do not only creep up.
fn is_plausible(kind: SeriesValues, numbers: &[Option<f64>]) -> bool {
    let known = Vec::from_iter(numbers.iter().flatten());
    let falls = known.array_windows().filter(|[earlier, later]| later < earlier).count();
    match known[..] {
        _ if kind == SeriesValues::Counter => falls <= 1.max(known.len() / 10),
        [first, _, _, .., last] if kind == SeriesValues::Counts => {
            falls > 0 || last == first || *last > 1.5 * first
        }
        _ => true,
    }
}
