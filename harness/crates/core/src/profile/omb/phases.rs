//! The phases of an OMB workload: warm-up, an optional backlog build, and the measured phase.

use std::time::Duration;

use super::FORK_KEYS;
use crate::profile::document::Table;
use crate::profile::import::{closed_phase, open_phase};
use crate::profile::{Consumers, Phase, Profile, ProfileError, RateShape};
use crate::units::{Rate, Span};

/// The default warm-up. The fork's default is longer.
const WARMUP_MINUTES: u32 = 1;
const FORK_WARMUP_MINUTES: u32 = 30;
/// The in-flight count of the closed phase that replaces OMB's rate search, as in the profile `standard`.
const SATURATION_IN_FLIGHT: u32 = 500;
/// Several times what one machine can send. A workload that asks for ten million means "as fast as possible".
const UNREACHABLE_RATE: u32 = 5_000_000;
/// OMB waits for a backlog to drain for as long as it takes.
const BACKLOG_DRAIN_DEADLINE: Duration = Duration::from_secs(600);

pub(super) fn add(table: &Table<'_>, profile: &mut Profile) -> Result<(), ProfileError> {
    let of_fork = FORK_KEYS.iter().any(|key| table.has(key));
    let warmup_default = if of_fork { FORK_WARMUP_MINUTES } else { WARMUP_MINUTES };
    let warmup = table.number("warmupDurationMinutes")?.unwrap_or(warmup_default);
    let measured = table.number("testDurationMinutes")?.unwrap_or(0);
    if measured == 0 {
        return Err(table.about("testDurationMinutes", "must be at least 1; otherwise OMB runs forever"));
    }
    let rate = table.number("producerRate")?.unwrap_or(0);
    let backlog_gib = table.number("consumerBacklogSizeGB")?.unwrap_or(0);
    if rate == 0 && backlog_gib > 0 {
        return Err(table.about("producerRate", "must be over 0 where a backlog is built"));
    }

    let phases = &mut profile.phases;
    if warmup > 0 {
        phases.push(Phase { measured: false, ..phase("warmup", rate, minutes(warmup)) });
    }
    if backlog_gib > 0 {
        let build = build(table, rate, backlog_gib, profile.workload.groups)?;
        phases.push(Phase { consumers: Consumers::Paused, ..phase("build", rate, build) });
        phases.push(phase("drain", rate, minutes(measured)));
        profile.drain_deadline = Span(BACKLOG_DRAIN_DEADLINE);
    } else if rate > 0 {
        phases.push(phase("steady", rate, minutes(measured)));
    } else {
        phases.push(phase("saturation", rate, minutes(measured)));
        let message = format!(
            "is 0, for which OMB searches the highest rate; here it is a closed phase with {SATURATION_IN_FLIGHT} \
             messages in flight, and `queuebench capacity` searches"
        );
        table.remark("producerRate", &message);
    }
    if rate > UNREACHABLE_RATE {
        let message = "is out of reach, so the schedule will fall behind; say 0 for \"as fast as it goes\"";
        table.remark("producerRate", message);
    }
    Ok(())
}

fn minutes(count: u32) -> Span {
    Span(Duration::from_secs(60 * u64::from(count)))
}

/// An open phase at `rate`, or a closed phase if `rate` is 0.
fn phase(name: &str, rate: u32, duration: Span) -> Phase {
    match rate {
        0 => closed_phase(name, SATURATION_IN_FLIGHT, duration),
        rate => open_phase(name, RateShape::Constant(Rate::per_second(rate.into())), duration),
    }
}

/// How long consumers must pause for the backlog to reach its size.
fn build(table: &Table<'_>, rate: u32, gib: u32, groups: u16) -> Result<Span, ProfileError> {
    let message_bytes = u64::from(table.number("messageSize")?.unwrap_or(0)).max(1);
    // A message counts towards the backlog once per group.
    let messages = (u64::from(gib) << 30) / message_bytes / u64::from(groups).max(1);
    let length = Span(Duration::from_secs(messages.div_ceil(u64::from(rate))));
    let message = format!(
        "is the backlog after {length} without consumers; a memory queue needs `capacity = {messages}` \
         under [subjects.memory] to hold it"
    );
    table.remark("consumerBacklogSizeGB", &message);
    if table.share("backlogDrainRatio")?.is_some_and(|ratio| ratio < 1.0) {
        let message = "has no effect: a backlog is drained when only the live load is outstanding";
        table.remark("backlogDrainRatio", message);
    }
    if table.text("drainProducerRate")?.is_some_and(|rate| rate != "-1") {
        let message = "has no effect; give the phase `drain` a rate of its own in the profile";
        table.remark("drainProducerRate", message);
    }
    Ok(length)
}
