//! Reads the times of a table. They may lack a date, and may be local times across a change of the clocks.

use jiff::Timestamp;
use jiff::civil::{Time, Weekday};
use jiff::tz::Offset;

use crate::patterns::DateOrder;
use crate::time::{TimeError, Times};

/// The year 2001. A smaller number is a value, unless `time_format` says otherwise.
const EARLIEST_NS: i64 = 1_000_000_000 * SECOND_NS;
const TIMES_OF_DAY: [&str; 2] = ["%H:%M", "%H:%M:%S%.f"];
const SECOND_NS: i64 = 1_000_000_000;
const HOUR_NS: i64 = 3_600 * SECOND_NS;
const DAY_NS: i64 = 24 * HOUR_NS;

/// A row's line, and the text of its time.
type Cell<'t> = (u64, &'t str);

/// Returns the time of each cell. Each of the `groups` has the indices of the cells of one label.
pub(super) fn read_all(
    cells: &[Cell<'_>],
    groups: &[&Vec<usize>],
    time_format: &str,
) -> Result<Vec<i64>, String> {
    let mut times = Times::new(time_format, Some(DateOrder::DayFirst));
    let has_dates = times.read(cells[0].1, false).is_ok()
        || Times::new(time_format, Some(DateOrder::MonthFirst)).read(cells[0].1, false).is_ok();
    if !has_dates {
        return read_times_of_day(cells, groups, time_format);
    }
    let mut times_ns = read_shortest(cells, time_format)?;
    if !times.have_offset() {
        for group in groups {
            undo_changes_of_clocks(&mut times_ns, group);
        }
    }
    Ok(times_ns)
}

/// The rows of each label begin anew, so the step from one label to the next is none across midnight.
fn read_times_of_day(
    cells: &[Cell<'_>],
    groups: &[&Vec<usize>],
    time_format: &str,
) -> Result<Vec<i64>, String> {
    let mut each = Vec::new();
    for group in groups {
        let own = Vec::from_iter(group.iter().map(|index| cells[*index]));
        let own_ns = read_shortest(&own, time_format)?;
        refuse_unclear_days(&own, &own_ns)?;
        each.push(own_ns);
    }
    // Each begins within the day whose middle is that of the longest.
    let longest = each.iter().max_by_key(|own_ns| length(own_ns)).map_or(&[][..], Vec::as_slice);
    let first_day_ns = earliest(longest) - (DAY_NS - length(longest)).max(0) / 2;
    let mut times_ns = vec![0; cells.len()];
    for (group, own_ns) in groups.iter().zip(&each) {
        let days = (earliest(own_ns) - first_day_ns).div_euclid(DAY_NS);
        for (index, time_ns) in group.iter().zip(own_ns) {
            times_ns[*index] = time_ns - days * DAY_NS;
        }
    }
    Ok(times_ns)
}

/// Times of day cover more than a day only if no row is missing. Otherwise they may as well begin anew for another series.
fn refuse_unclear_days(cells: &[Cell<'_>], times_ns: &[i64]) -> Result<(), String> {
    let gaps_ns = Vec::from_iter(times_ns.array_windows().map(|[one, next]| one.abs_diff(*next)));
    let shortest_ns = gaps_ns.iter().copied().filter(|gap_ns| *gap_ns > 0).min().unwrap_or(0);
    match gaps_ns.iter().position(|gap_ns| gap_ns / 2 >= shortest_ns) {
        Some(before) if length(times_ns) > DAY_NS => Err(format!(
            "line {}: its time may begin another day, or another series. Export the times with their dates, and each \
             series in a column of its own",
            cells[before + 1].0
        )),
        _ => Ok(()),
    }
}

/// Where a step is an hour longer or shorter than the others, in a night in which clocks are changed, it was as long as they.
fn undo_changes_of_clocks(times_ns: &mut [i64], group: &[usize]) {
    let local_ns = Vec::from_iter(group.iter().map(|index| times_ns[*index]));
    let mut gaps_ns = Vec::from_iter(local_ns.array_windows().map(|[one, next]| next.saturating_sub(*one)));
    gaps_ns.sort_unstable();
    let Some(&step_ns) = gaps_ns.get(gaps_ns.len() / 2) else { return };
    let mut shift_ns = 0;
    for ([one, next], index) in local_ns.array_windows().zip(&group[1..]) {
        let extra_ns = next.saturating_sub(*one).saturating_sub(step_ns);
        if extra_ns.unsigned_abs() == HOUR_NS.unsigned_abs()
            && may_have_change_of_clocks(*one.min(next), *one.max(next))
        {
            shift_ns += extra_ns;
        }
        times_ns[*index] = next.saturating_sub(shift_ns);
    }
}

/// Nearly all countries that change their clocks do so before 04:00 on a Sunday in spring or autumn.
fn may_have_change_of_clocks(from_ns: i64, until_ns: i64) -> bool {
    let Ok(until) = Timestamp::from_nanosecond(until_ns.into()) else { return false };
    let day = Offset::UTC.to_datetime(until).date();
    let days_since_sunday = i64::from(day.weekday().since(Weekday::Sunday));
    let sunday_ns = (until_ns.div_euclid(DAY_NS) - days_since_sunday).saturating_mul(DAY_NS);
    [3, 4, 9, 10, 11].contains(&day.month()) && from_ns < sunday_ns.saturating_add(4 * HOUR_NS)
}

/// Only the distances between the times count. So where they can be read in several ways, the one that gives the shortest
/// series is right: `04/12/2026` may have its day or its month first, and times of day may run backwards.
fn read_shortest(cells: &[Cell<'_>], time_format: &str) -> Result<Vec<i64>, String> {
    let mut backwards = read_in_turn(cells.iter().rev(), time_format, DateOrder::DayFirst);
    if let Ok(times_ns) = &mut backwards {
        times_ns.reverse();
    }
    let readings = [
        read_in_turn(cells.iter(), time_format, DateOrder::DayFirst),
        read_in_turn(cells.iter(), time_format, DateOrder::MonthFirst),
        backwards,
    ];
    match readings.iter().flatten().min_by_key(|times_ns| length(times_ns)) {
        Some(times_ns) => Ok(times_ns.clone()),
        None => readings[0].clone(),
    }
}

fn read_in_turn<'c>(
    cells: impl Iterator<Item = &'c Cell<'c>>,
    time_format: &str,
    order: DateOrder,
) -> Result<Vec<i64>, String> {
    let mut clock = Clock::new(time_format, order);
    cells.map(|(line, text)| clock.read(text).map_err(|reason| format!("line {line}: {reason}"))).collect()
}

fn earliest(times_ns: &[i64]) -> i64 {
    times_ns.iter().copied().min().unwrap_or(0)
}

fn length(times_ns: &[i64]) -> i64 {
    times_ns.iter().max().map_or(0, |latest_ns| latest_ns.saturating_sub(earliest(times_ns)))
}

/// Reads what a trace may have as a time, and also a time of day alone.
pub(super) struct Clock<'f> {
    times: Times<'f>,
    /// It has no order of day and month until a date shows one.
    in_any_order: Times<'f>,
    time_format: &'f str,
    latest_ns: i64,
}

impl<'f> Clock<'f> {
    pub(super) fn new(time_format: &'f str, order: DateOrder) -> Self {
        Self {
            times: Times::new(time_format, Some(order)),
            in_any_order: Times::new(time_format, None),
            time_format,
            latest_ns: 0,
        }
    }

    /// In either order of day and month.
    pub(super) fn is_time(&mut self, text: &str) -> bool {
        if self.time_format != "auto" {
            return self.read(text).is_ok();
        }
        let is_date = match self.in_any_order.read(text, false) {
            Ok(time_ns) => time_ns >= EARLIEST_NS,
            Err(error) => matches!(error, TimeError::DayOrMonth { .. }),
        };
        is_date || is_time_of_day(text)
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

pub(super) fn is_time_of_day(text: &str) -> bool {
    time_of_day_ns(text, &TIMES_OF_DAY).is_some()
}

fn time_of_day_ns(text: &str, patterns: &[&str]) -> Option<i64> {
    let time = patterns.iter().find_map(|pattern| Time::strptime(pattern, text).ok())?;
    time.duration_since(Time::midnight()).as_nanos().try_into().ok()
}
