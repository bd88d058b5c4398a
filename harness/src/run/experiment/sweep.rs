//! `--sweep`: turns keys and values into points, and checks every point before anything starts. An *axis* is one swept
//! key with its values, and a *point* is the load for one combination of values.

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::SubjectRequest;
use queuebench_harness::units::{Rate, Size, Span};
use queuebench_queue::with_causes;
use queuebench_reports::sweep::{AXES_MAX, Axis, POINTS_MAX, combinations, label};

use super::assignment::{self, Assignment, Origin, choose_reading, read_value};
use super::builder::PointBuilder;
use super::key::{Key, Place, split};
use super::point::Point;
use super::secrets;
use super::servers::ServerOptions;
use super::set::refuse_other_setter;
use super::usage::{Remarks, Usage};

/// The servers of all points run at once.
const DEPLOYMENTS_MAX: usize = 4;
/// Keys that describe the whole run.
const OF_THE_RUN: [&str; 6] = ["name", "description", "trials", "budget", "warm_up", "gates"];

/// Reads the axes of the sweep, and builds and checks a point for each combination of their values. `set` has the keys
/// of `--set`, and `base` is the load without the sweep.
pub(super) fn plan(
    builder: &PointBuilder<'_>,
    servers: &ServerOptions,
    set: &[Assignment],
    base: &Point,
    remarks: Remarks<'_>,
) -> Result<(Vec<Axis>, Vec<Point>), Usage> {
    let axes = read_axes(&builder.load.sweep)?;
    let keys = find_keys(&axes, builder, servers, base)?;
    let mut points = Vec::new();
    for values in combinations(&axes) {
        let point = build_point(builder, set, base, &axes, &values, remarks)
            .map_err(|error| refuse_point(&axes, &values, &with_causes(&*error)))?;
        check_among_others(&point, &points, base, &axes)?;
        points.push(point);
    }
    check_deployments(&points, &base.subjects)?;
    // Notes each subject that a swept key does not affect, for the record, and tells the user what is swept.
    for (key, axis) in keys.iter().zip(&axes) {
        for (index, subject) in base.subjects.iter().enumerate() {
            if key.reaches_subject(index) {
                continue;
            }
            for point in &mut points {
                point.ignored_keys.push((subject.name.clone(), axis.key.clone()));
            }
        }
        let full_names = key.full_names(&base.profile, &base.subjects);
        remarks.say(&format!("sweeping {full_names} over {}", axis.values.join(", ")));
    }
    Ok((axes, points))
}

/// Parses the value of each `--sweep`. Refuses too many axes or points.
fn read_axes(sweeps: &[String]) -> Result<Vec<Axis>, Usage> {
    if sweeps.len() > AXES_MAX {
        return Err(Usage::naming(|names| {
            format!("{} is given {} times; want one or two keys", names.sweep, sweeps.len())
        }));
    }
    let axes = sweeps.iter().map(|text| read_axis(text)).collect::<Result<Vec<_>, _>>()?;
    let count: usize = axes.iter().map(|axis| axis.values.len()).product();
    if count > POINTS_MAX {
        return Err(Usage::naming(|names| {
            format!("{} has {count} points; want at most {POINTS_MAX}", names.sweep)
        }));
    }
    Ok(axes)
}

/// Parses `KEY=A,B`. If all values are quantities, they are sorted, so that the line in a chart never turns back.
fn read_axis(text: &str) -> Result<Axis, Usage> {
    let (key, list) = text.split_once('=').unwrap_or((text, ""));
    let key = key.trim();
    let mut values = Vec::new();
    for entry in split(list, ',') {
        values.extend(expand_range(entry)?);
    }
    check_axis(key, &values)?;
    if values.iter().all(|text| quantity(text).is_some()) {
        values.sort_by(|a, b| quantity(a).unwrap_or_default().total_cmp(&quantity(b).unwrap_or_default()));
    }
    let numbers = values.iter().map(|text| quantity(text)).collect();
    Ok(Axis { key: key.to_owned(), numbers, values })
}

/// Refuses an axis with an empty key or value, a sweep of the seed, and values that would put a secret into the report.
fn check_axis(key: &str, values: &[String]) -> Result<(), Usage> {
    if key.is_empty() || key != "seed" && values.iter().any(String::is_empty) {
        return Err(Usage::naming(|names| {
            format!("{}: want a key and its values, like consumers=1,2,4", names.sweep)
        }));
    }
    let reason = if key == "seed" {
        "all points share the run's seed; see --seed"
    } else if values.iter().any(|text| secrets::sets_credential(key, &read_value(text))) {
        "the report would show a credential; make a run for each value"
    } else if values.iter().any(|text| secrets::is_secret(key, &read_value(text))) {
        "the report would show a secret; give each value a system in a profile"
    } else {
        return Ok(());
    };
    Err(Usage::naming(|names| format!("{} {key}: {reason}", names.sweep)))
}

/// Expands a range like `1..8` into its values, both ends included. Any other text is returned as the only value.
fn expand_range(text: &str) -> Result<Vec<String>, Usage> {
    let Some((from, to)) = text.split_once("..") else { return Ok(vec![text.to_owned()]) };
    let from = from.trim();
    let to = to.trim_start_matches('=').trim();
    if quantity(from).is_none() || quantity(to).is_none() {
        return Ok(vec![text.to_owned()]);
    }
    match (from.parse::<usize>(), to.parse::<usize>()) {
        (Ok(from), Ok(to)) if from.abs_diff(to) < POINTS_MAX => {
            Ok((from.min(to)..=from.max(to)).map(|value| value.to_string()).collect())
        }
        _ => Err(Usage::naming(|names| {
            format!(
                "{}: want at most {POINTS_MAX} whole numbers in {text}, or a list like {from},{to}",
                names.sweep
            )
        })),
    }
}

/// Returns a value as a number for its place on an axis, or `None` unless it is a number, a percentage, a duration, a
/// rate or a size.
#[expect(clippy::cast_precision_loss, reason = "a place on an axis")]
fn quantity(text: &str) -> Option<f64> {
    let text = text.trim_matches(['"', '\'']);
    let number = if let Ok(number) = text.parse::<f64>() {
        number
    } else if let Some(percent) = text.strip_suffix('%') {
        percent.trim().parse::<f64>().ok()? / 100.0
    } else if let Ok(Span(span)) = text.parse() {
        span.as_secs_f64()
    } else if let Ok(rate) = text.parse::<Rate>() {
        rate.get()
    } else {
        text.parse::<Size>().ok()?.0 as f64
    };
    number.is_finite().then_some(number)
}

/// Finds the key of each axis, and refuses one that cannot be swept in this run.
fn find_keys(
    axes: &[Axis],
    builder: &PointBuilder<'_>,
    servers: &ServerOptions,
    base: &Point,
) -> Result<Vec<Key>, Usage> {
    let Point { profile, subjects, .. } = base;
    let keys_of_set: Vec<Key> = builder
        .load
        .set
        .iter()
        .filter_map(|assignment| assignment.find_key(profile, subjects).ok())
        .collect();
    let mut keys: Vec<Key> = Vec::new();
    for axis in axes {
        // Only the key is checked here, so any of the axis's values will do.
        let assignment = Assignment::from_text(&axis.key, &axis.values[0], Origin::Sweep);
        let key = assignment.find_key(profile, subjects)?;
        if keys.iter().any(|earlier| earlier.overlaps(&key)) {
            return Err(Usage::naming(|names| {
                format!("{}: the other {} sets the same key", assignment.name(names), names.sweep)
            }));
        }
        if keys_of_set.iter().any(|of_set| of_set.overlaps(&key)) {
            return Err(assignment.refuse("--set sets the same key; give only one of them"));
        }
        match (&key.place, key.path[0].as_str()) {
            (Place::Profile, name) if OF_THE_RUN.contains(&name) => {
                return Err(assignment.refuse(&format!("all points share the run's {name}")));
            }
            (Place::List("phase", _), "name" | "measured") => {
                return Err(assignment.refuse("all points must measure the same phases"));
            }
            _ => refuse_other_setter(&assignment, &key, builder.load, servers, profile)?,
        }
        keys.push(key);
    }
    Ok(keys)
}

/// Builds and checks the point at which each axis has its entry of `values`.
fn build_point(
    builder: &PointBuilder<'_>,
    set: &[Assignment],
    base: &Point,
    axes: &[Axis],
    values: &[String],
    remarks: Remarks<'_>,
) -> anyhow::Result<Point> {
    let mut swept = Vec::new();
    for (axis, text) in axes.iter().zip(values) {
        swept.push(Assignment::from_text(&axis.key, text, Origin::Sweep));
    }
    let swept = choose_reading(&swept, |reading| builder.check(&builder.build(set, reading)?, remarks))?;
    // It is built anew, because a profile that was checked holds its whole trace in memory.
    let point = builder.build(set, &swept)?;
    let has_own_defaults = builder.load.is_whole_load && !follows_from_base(&point, base, &swept);
    Ok(Point { values: values.to_vec(), has_own_defaults, ..point })
}

/// Whether the `swept` values alone turn the load of `base` into that of `point`.
fn follows_from_base(point: &Point, base: &Point, swept: &[Assignment]) -> bool {
    let mut profile = base.profile.clone();
    assignment::apply(swept, &mut profile, &mut base.subjects.clone()).is_ok()
        && profile.workload == point.profile.workload
        && profile.phases == point.profile.phases
        && stated_prefetch(&profile) == stated_prefetch(&point.profile)
}

fn stated_prefetch(profile: &Profile) -> Option<u32> {
    profile.consumer.as_ref()?.prefetch
}

/// Refuses a point that equals an `earlier` one. Also refuses a point with a link or disk fault of a kind that `base`,
/// the load without the sweep, lacks: the servers are set up only for the faults of `base`.
fn check_among_others(point: &Point, earlier: &[Point], base: &Point, axes: &[Axis]) -> Result<(), Usage> {
    if let Some(same) = earlier.iter().find(|other| has_same_load(other, point)) {
        let reason = format!("that is the same as {}", label(axes, &same.values));
        return Err(refuse_point(axes, &point.values, &reason));
    }
    let needs: [fn(&Profile) -> bool; 3] = [Profile::cuts, Profile::degrades_links, Profile::breaks_disks];
    if needs.iter().any(|need| need(&point.profile) && !need(&base.profile)) {
        let reason = "the servers are set up for the profile's faults, so the profile needs such a fault too";
        return Err(refuse_point(axes, &point.values, reason));
    }
    Ok(())
}

fn has_same_load(one: &Point, other: &Point) -> bool {
    one.profile == other.profile
        && one.subjects.iter().zip(&other.subjects).all(|(one, other)| one.overrides == other.overrides)
}

fn refuse_point(axes: &[Axis], values: &[String], reason: &str) -> Usage {
    Usage::naming(|names| format!("{} at {}: {reason}", names.sweep, label(axes, values)))
}

/// Refuses a sweep in which a subject needs more than `DEPLOYMENTS_MAX` different sets of servers.
fn check_deployments(points: &[Point], subjects: &[SubjectRequest]) -> Result<(), Usage> {
    for (index, subject) in subjects.iter().enumerate() {
        if count_deployments(points, index) > DEPLOYMENTS_MAX {
            return Err(Usage::naming(|names| {
                format!(
                    "{}: each value needs its own servers of {}, and all run at once; want at most {DEPLOYMENTS_MAX} values",
                    names.sweep, subject.name
                )
            }));
        }
    }
    Ok(())
}

/// How many sets of servers the subject at `index` needs for all these points.
pub(super) fn count_deployments(points: &[Point], index: usize) -> usize {
    let mut distinct = Vec::new();
    for point in points {
        let subject = &point.subjects[index];
        let deployments = subject.deployments();
        if !subject.backend.server_kinds().is_empty() && !distinct.contains(&deployments) {
            distinct.push(deployments);
        }
    }
    distinct.len()
}
