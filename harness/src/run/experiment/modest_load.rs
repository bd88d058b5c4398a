//! The load of a run that names none, if one of its servers is not ours.
//!
//! The usual defaults end at top speed, which would starve the other users of such a server. So it gets one low rate.

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::SubjectRequest;
use queuebench_harness::units::Rate;

use super::assignment::{self, Assignment, Origin};
use super::key::split;
use super::key_flags::Scope;
use super::load::LoadOptions;
use super::servers::Sources;
use super::targets::has_foreign_server;
use super::workers::highest_limit_per_s;

pub(crate) const RATE_PER_S: f64 = 100.0;
/// The share of their time for which the rate may keep slow workers busy.
const WORKERS_BUSY_MAX: f64 = 0.8;
/// The keys of a phase that say how fast it sends.
const KEYS_OF_SPEED: [&str; 3] = ["rate", "in_flight", "model"];

/// What `--rate` would assign.
pub(super) fn as_flag(rate: Rate) -> Assignment {
    Assignment::new("rate", rate.to_string().into(), Origin::Flag)
}

/// Gives every open phase of the profile that sends this rate.
pub(crate) fn set_rate(profile: &mut Profile, rate: Rate) -> anyhow::Result<()> {
    assignment::apply(&[as_flag(rate)], profile, &mut [])?;
    Ok(profile.check()?)
}

/// The line that tells the user of the rate. `way` is what chooses another.
pub(crate) fn line(rate: Rate, way: &str) -> String {
    format!("the load is a fixed {rate}, since others may use the server; {way} chooses another")
}

/// Whether a flag, `--set` or `--sweep` says how fast the load is.
pub(super) fn is_speed_given(load: &LoadOptions) -> bool {
    changes(load)
        .iter()
        .any(|change| KEYS_OF_SPEED.contains(&change.key.rsplit('.').next().unwrap_or_default()))
}

/// Whether a subject has a server that is not ours, as it is or with a value of `--set` or `--sweep`.
pub(super) fn reaches_foreign_server(
    load: &LoadOptions,
    mut profile: Profile,
    mut subjects: Vec<SubjectRequest>,
) -> bool {
    let sources = Sources::default();
    let mut is_reached = subjects.iter().any(|subject| has_foreign_server(subject, &sources));
    for change in changes(load) {
        // A wrong key is refused later, when the run's points are built.
        if assignment::apply(&[change], &mut profile, &mut subjects).is_ok() {
            is_reached |= subjects.iter().any(|subject| has_foreign_server(subject, &sources));
        }
    }
    is_reached
}

/// The rate for this profile of one steady phase. It is below [`RATE_PER_S`] only if the workers could not keep up.
pub(super) fn rate(load: &LoadOptions, mut profile: Profile) -> Rate {
    let _ = assignment::apply(&load.flags(Scope::Load), &mut profile, &mut []);
    let mut limit_per_s = highest_limit_per_s(&profile).unwrap_or(f64::MAX);
    for change in changes(load) {
        if assignment::apply(&[change], &mut profile, &mut []).is_ok() {
            limit_per_s = limit_per_s.min(highest_limit_per_s(&profile).unwrap_or(f64::MAX));
        }
    }
    let rate_per_s = (limit_per_s * WORKERS_BUSY_MAX).min(RATE_PER_S);
    // The rate is a whole number for each second, or else for each hour.
    if rate_per_s >= 1.0 {
        Rate::per_second(rate_per_s.floor())
    } else {
        Rate::per_second((rate_per_s * 3_600.0).floor().max(1.0) / 3_600.0)
    }
}

/// The assignments of the flags, of `--set`, and of each value of `--sweep`.
fn changes(load: &LoadOptions) -> Vec<Assignment> {
    let mut changes = load.flags(Scope::Load);
    changes.extend(load.set.iter().cloned());
    for (key, values) in load.sweep.iter().filter_map(|text| text.split_once('=')) {
        for value in split(values, ',') {
            changes.push(Assignment::from_text(key.trim(), value, Origin::Sweep));
        }
    }
    changes
}
