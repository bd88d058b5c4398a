//! One series of a file, before its numbers are read, and the choice among several.

use std::time::Duration;

/// An error lists at most so many names, and so many characters of each.
const LISTED_MAX: usize = 10;
const NAME_CHARS_MAX: usize = 120;

#[derive(Debug, Default)]
pub(super) struct Column {
    /// Empty in a table without a header.
    pub(super) name: String,
    /// All that the file says about it, with its name. They may tell what its numbers are.
    pub(super) titles: Vec<String>,
    /// Further names for `column`, like the values of its labels.
    pub(super) aliases: Vec<String>,
    /// The length of a step, if the file states it.
    pub(super) step: Option<Duration>,
    /// What its numbers are, if the format of the file implies that.
    pub(super) values: Option<super::SeriesValues>,
    /// Whether a comma may be a decimal mark, because none separates the columns.
    pub(super) may_have_decimal_commas: bool,
    pub(super) points: Vec<Point>,
}

#[derive(Clone, Debug)]
pub(super) struct Point {
    /// Like `line 7`.
    pub(super) place: String,
    pub(super) time_ns: i64,
    /// Its time as the reader knows it.
    pub(super) time: String,
    pub(super) value: String,
}

/// The series of one query have one step, but a rare one has too few points to show it. So each takes that of the fullest.
pub(super) fn share_step(columns: &mut [Column]) {
    let Some(fullest) = columns.iter().max_by_key(|column| column.points.len()) else { return };
    let most_points = fullest.points.len();
    let mut gaps_ns =
        Vec::from_iter(fullest.points.array_windows().map(|[one, next]| one.time_ns.abs_diff(next.time_ns)));
    gaps_ns.sort_unstable();
    let step = gaps_ns
        .get(gaps_ns.len() / 4)
        .filter(|gap_ns| **gap_ns > 0)
        .map(|gap_ns| Duration::from_nanos(*gap_ns));
    for column in columns.iter_mut().filter(|column| column.points.len() < most_points) {
        column.step = column.step.or(step);
    }
}

/// Takes the only column, or the one that `wanted` names. A part of a name will do, if only one has it.
pub(super) fn choose(mut columns: Vec<Column>, wanted: Option<&str>) -> Result<Column, String> {
    if columns.is_empty() {
        return Err("it has no series; export a graph that shows one".to_owned());
    }
    let Some(wanted) = wanted else {
        if columns.len() > 1 {
            return Err(format!(
                "it has {} series; name one as `column`: {}",
                columns.len(),
                listed(&columns)
            ));
        }
        return Ok(columns.remove(0));
    };
    let lowercase = wanted.to_lowercase();
    let rules: [&dyn Fn(&Column) -> bool; 3] = [
        &|column| column.name == wanted,
        &|column| column.titles.iter().chain(&column.aliases).any(|title| title.to_lowercase() == lowercase),
        &|column| column.name.to_lowercase().contains(&lowercase),
    ];
    for fits in rules {
        let found = Vec::from_iter((0..columns.len()).filter(|index| fits(&columns[*index])));
        match found[..] {
            [] => {}
            [index] => return Ok(columns.swap_remove(index)),
            _ => {
                columns.retain(fits);
                return Err(format!(
                    "the `column` {wanted:?} fits {} series: {}",
                    columns.len(),
                    listed(&columns)
                ));
            }
        }
    }
    Err(format!("it has no `column` {wanted:?}; want one of: {}", listed(&columns)))
}

fn listed(columns: &[Column]) -> String {
    let mut names = Vec::new();
    for column in columns.iter().take(LISTED_MAX) {
        names.push(format!("{:?}", String::from_iter(column.name.chars().take(NAME_CHARS_MAX))));
    }
    if columns.len() > LISTED_MAX {
        names.push(format!("and {} more", columns.len() - LISTED_MAX));
    }
    names.join(", ")
}
