//! The phases of an OMB workload: warm-up, an optional backlog build, and the measured phase.

use std::time::Duration;

use queuebench_messages::units::{Rate, Span};

use super::FORK_KEYS;
use crate::profile::document::Mapping;
use crate::profile::import::{closed_phase, open_phase};
use crate::profile::{Consumers, Phase, Profile, ProfileError, RateShape};

/// The default warm-up. The fork's default is longer.
const WARMUP_MINUTES: u32 = 1;
const FORK_WARMUP_MINUTES: u32 = 30;
/// Several times what one machine can send. A workload that asks for ten million means "as fast as possible".
const TOP_SPEED_FROM: u32 = 5_000_000;
/// At top speed, OMB is bounded only by its clients' buffers. Ours hold so much in all, within [`TOP_SPEED_IN_FLIGHT`].
const TOP_SPEED_BYTES: u32 = 64 << 20;
/// Enough to fill every batch, and no more than a stream of NATS 2.11 queues.
const TOP_SPEED_IN_FLIGHT: std::ops::RangeInclusive<u32> = 500..=5_000;
/// A search begins with a short trial at this rate.
const SEARCH_START: (u32, Duration) = (1_000, Duration::from_secs(5));
/// OMB waits for a backlog to drain for as long as it takes.
const BACKLOG_DRAIN_DEADLINE: Duration = Duration::from_secs(600);
/// Under load, a large backlog may also take so many times as long to drain as to build.
const DRAIN_FACTOR_MAX: u32 = 4;

/// What all phases of a workload offer.
#[derive(Clone, Copy)]
enum Load {
    Steady { rate: u32 },
    TopSpeed { in_flight: u32 },
}

impl Load {
    fn phase(self, name: &str, length: Span) -> Phase {
        match self {
            Self::Steady { rate } => {
                open_phase(name, RateShape::Constant(Rate::per_second(rate.into())), length)
            }
            Self::TopSpeed { in_flight } => closed_phase(name, in_flight, length),
        }
    }
}

/// Adds the workload's phases to `profile`, and sets the time limits that they need.
pub(super) fn add(table: &Mapping<'_>, profile: &mut Profile) -> Result<(), ProfileError> {
    let is_from_fork = FORK_KEYS.iter().any(|key| table.has(key));
    let warmup_default = if is_from_fork { FORK_WARMUP_MINUTES } else { WARMUP_MINUTES };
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

    // In OMB, a rate of 0 asks for a search for the highest rate that the system sustains.
    if rate == 0 {
        let (rate, length) = SEARCH_START;
        profile.phases.push(Load::Steady { rate }.phase("start", Span(length)));
        profile.warm_up = Some(minutes(warmup));
        profile.hold_highest_rate = Some(minutes(measured));
        return Ok(());
    }
    let is_top_speed = rate >= TOP_SPEED_FROM && backlog_gib == 0;
    let message_bytes = profile.workload.payload().mean_size().map_or(0, |size| size.0).max(1);
    let fitting = TOP_SPEED_BYTES / u32::try_from(message_bytes).unwrap_or(u32::MAX);
    let in_flight = fitting
        .clamp(*TOP_SPEED_IN_FLIGHT.start(), *TOP_SPEED_IN_FLIGHT.end())
        .max(profile.workload.all_producers().into());
    let load = if is_top_speed { Load::TopSpeed { in_flight } } else { Load::Steady { rate } };

    let phases = &mut profile.phases;
    if warmup > 0 {
        phases.push(Phase { measured: false, ..load.phase("warmup", minutes(warmup)) });
    }
    if backlog_gib > 0 {
        let build = build(table, rate, backlog_gib, message_bytes, profile.workload.groups)?;
        phases.push(Phase { consumers: Consumers::Paused, ..load.phase("build", build) });
        // OMB goes on producing until the backlog has drained, and then for the test's duration.
        let longest =
            build.0.saturating_mul(DRAIN_FACTOR_MAX).max(BACKLOG_DRAIN_DEADLINE) + minutes(measured).0;
        phases.push(Phase { end_after_drain: Some(minutes(measured)), ..load.phase("drain", Span(longest)) });
        profile.drain_deadline = Span(BACKLOG_DRAIN_DEADLINE);
    } else {
        phases.push(load.phase(if is_top_speed { "top-speed" } else { "steady" }, minutes(measured)));
    }
    if is_top_speed {
        // Consumers may be slower than producers for all of that time.
        profile.drain_deadline = Span(BACKLOG_DRAIN_DEADLINE);
    }
    Ok(())
}

fn minutes(count: u32) -> Span {
    Span(Duration::from_secs(60 * u64::from(count)))
}

/// Returns how long consumers must pause for a backlog of `gib` GiB to build up at `rate` messages per second. Refuses
/// the backlog settings that cannot be kept.
fn build(
    table: &Mapping<'_>,
    rate: u32,
    gib: u32,
    message_bytes: u64,
    groups: u16,
) -> Result<Span, ProfileError> {
    if groups == 0 {
        return Err(
            table.about("consumerBacklogSizeGB", "needs a subscription with consumers, which drain it")
        );
    }
    // A message counts towards the backlog once per group.
    let messages = (u64::from(gib) << 30) / message_bytes / u64::from(groups);
    let length = Span(Duration::from_secs(messages.div_ceil(u64::from(rate))));
    let message = format!(
        "is built by sending for {length} without consumers; a memory queue needs `capacity = {messages}` \
         under [subjects.memory] to have room for it"
    );
    table.remark("consumerBacklogSizeGB", &message);
    if table.share("backlogDrainRatio")?.is_some_and(|ratio| ratio < 1.0) {
        let message = "must be 1: queuebench drains the whole backlog, until only newly sent messages remain";
        return Err(table.about("backlogDrainRatio", message));
    }
    if table.text("drainProducerRate")?.is_some_and(|rate| rate != "-1") {
        let message = "cannot be kept; take it out, and give `--set phase.drain.rate=RATE`";
        return Err(table.about("drainProducerRate", message));
    }
    Ok(length)
}
