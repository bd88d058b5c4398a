//! The arithmetic of consumers that work on each message: what they can finish, and how long they need after the load.

use std::time::Duration;

use queuebench_harness::profile::{FaultKind, Model, Phase, Profile, RateShape};
use queuebench_harness::subject::SubjectRequest;
use queuebench_testcontainers::Server;

/// The drain deadline grows up to this for the backlog of overloaded workers.
const DRAIN_MAX: Duration = Duration::from_secs(600);
/// What a profile accepts.
const DRAIN_DEADLINE_MAX: Duration = Duration::from_secs(3_600);

/// Returns the messages per second that the workers can finish when the load has the most consumers. Returns `None` if
/// the consumers spend no time on a message.
pub(super) fn highest_limit_per_s(profile: &Profile) -> Option<f64> {
    let at_start_per_s = profile.worker_limit_per_s()?;
    Some(at_start_per_s * f64::from(profile.most_consumers()) / f64::from(profile.workload.consumers.max(1)))
}

/// Returns the rate per second of an open phase, or `None` if the phase is closed or its rate changes.
pub(super) fn constant_rate(phase: &Phase) -> Option<f64> {
    match phase.rate {
        Some(RateShape::Constant(rate)) if phase.model == Model::Open => Some(rate.get()),
        _ => None,
    }
}

/// Estimates how long overloaded workers need for their backlog after the last phase, up to `DRAIN_MAX`.
pub(super) fn time_behind(profile: &Profile) -> Duration {
    let Some(limit_per_s) = highest_limit_per_s(profile) else { return Duration::ZERO };
    let mut behind_s = 0.0_f64;
    for phase in &profile.phases {
        // Below 0, the workers catch up. A phase without a constant rate changes nothing.
        let overload = constant_rate(phase).unwrap_or(limit_per_s) / limit_per_s - 1.0;
        behind_s = (behind_s + overload * phase.duration.0.as_secs_f64()).max(0.0);
    }
    Duration::from_secs_f64(behind_s.min(DRAIN_MAX.as_secs_f64()).ceil())
}

/// Lengthens the drain deadline so that slow or overloaded workers can finish. Otherwise delivery could not be
/// verified.
pub(super) fn allow_for_work(profile: &mut Profile) {
    // The last message may wait behind others that its consumer holds.
    let for_last_message = match &profile.consumer {
        Some(consumer) => consumer.work.mean().saturating_mul(3),
        None => Duration::ZERO,
    };
    let for_backlog = (time_behind(profile) * 2).min(DRAIN_MAX);
    let needed = for_last_message.saturating_add(for_backlog).min(DRAIN_DEADLINE_MAX);
    profile.drain_deadline.0 = profile.drain_deadline.0.max(needed);
}

/// Lengthens the default drain deadline if a fault kills a consumer of Kafka. Kafka waits 45 s for that consumer, which
/// is the whole default deadline, and the other consumers then need time to take over.
pub(super) fn allow_for_session(profile: &mut Profile, subjects: &[SubjectRequest]) {
    const SESSION: Duration = Duration::from_secs(45);
    const TAKING_OVER: Duration = Duration::from_secs(15);
    let kills_consumer = profile.faults.iter().any(|fault| fault.is(FaultKind::KillConsumer));
    let has_kafka = subjects.iter().any(|subject| subject.backend.server_kinds().contains(&Server::Kafka));
    if kills_consumer && has_kafka && profile.drain_deadline.0 == SESSION {
        profile.drain_deadline.0 += TAKING_OVER;
    }
}
