//! Reads the numbers of a series, like `1.50 K req/s`, and finds out whether they are rates or counts.

use super::column::Column;
use super::{SeriesValues, titles};
use crate::number::{COMMA, POINT, Style, in_style};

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
    let named = given.or(column.values).or_else(|| titles::kind(&column.titles));
    let mut numbers = numbers(column, &cells, named == Some(SeriesValues::Counts))?;
    if let Some(unit) = unit
        && let Some(given) = given
        && unit != given
    {
        return Err(format!("its unit says that it has {}; take out `values`", unit.words()));
    }
    if unit.is_none()
        && matches!(given, None | Some(SeriesValues::Counts))
        && let Some(window) = titles::window(&column.titles)
    {
        for count in numbers.iter_mut().flatten() {
            *count /= window.as_secs_f64();
        }
        return Ok((SeriesValues::PerSecond, numbers));
    }
    match (unit.or(given), named) {
        (Some(kind), _) => Ok((kind, numbers)),
        (None, Some(kind)) if is_plausible(kind, &numbers) => Ok((kind, numbers)),
        _ => Err(QUESTION.to_owned()),
    }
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
pub(super) fn unit_of(word: &str) -> Option<SeriesValues> {
    let lowercase = word.to_lowercase();
    let (ends, kind) = UNITS.into_iter().find(|(ends, _)| ends.iter().any(|end| lowercase.ends_with(end)))?;
    let counted = ends.iter().find_map(|end| lowercase.strip_suffix(end))?;
    let is_of_data =
        counted.ends_with('b') && counted.len() <= 3 || counted.contains("byte") || counted.contains("bit");
    // `loops` is no unit.
    let is_whole_word = lowercase.contains('/') || counted.is_empty();
    if is_whole_word && !is_of_data { Some(kind) } else { None }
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

/// Whether the numbers behave as those of this kind do. A counter seldom falls, and nothing else only creeps up.
fn is_plausible(kind: SeriesValues, numbers: &[Option<f64>]) -> bool {
    let known = Vec::from_iter(numbers.iter().flatten());
    let falls = known.array_windows().filter(|[earlier, later]| later < earlier).count();
    match known[..] {
        _ if kind == SeriesValues::Counter => falls <= 1.max(known.len() / 10),
        [first, _, _, .., last] => falls > 0 || last == first || *last > 1.5 * first,
        _ => true,
    }
}
