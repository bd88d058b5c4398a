//! Tells a backlog that grows from messages that arrive after a constant delay.

use super::Trial;
use crate::{NOISE_THRESHOLD, Phase};

/// A backlog grows if it gains more than this share of the acknowledged messages.
const GROWING_SHARE: f64 = 0.01;
/// So many messages may be on their way at any moment, however low the rate.
const IN_TRANSIT: f64 = 10.0;
/// A consumer needs one round trip to acknowledge a batch, and one to fetch the next.
const SWING_ROUND_TRIPS: f64 = 2.0;

/// The messages per second by which the backlog of each of `groups` consumer groups grew in a phase; `None` if it did
/// not grow.
pub fn growth_of_backlog(trial: &Trial, phase: &Phase, groups: u64) -> Option<f64> {
    let groups = groups.max(1) as f64;
    let jobs = phase.consumers.clone().unwrap_or_default();
    // The last messages of a phase cannot be done within it if they are delayed or take work.
    let too_late = jobs.least_time_s / phase.length_s();
    // A job in its backoff waits as the profile asks, and for no consumer.
    let retrying_per_s = jobs.retrying as f64 / phase.length_s();
    // Lost messages wait for nobody. A trial does not say which phase lost them, so this one may have lost all.
    let lost_per_s = trial.delivery.lost as f64 / phase.length_s().max(f64::MIN_POSITIVE);
    let shortfall = phase.achieved_per_s * (1.0 - too_late)
        - (phase.received_per_s + lost_per_s + retrying_per_s) / groups;
    let least = (GROWING_SHARE * phase.achieved_per_s).max(IN_TRANSIT / phase.length_s());
    // A constant delay leaves a shortfall too, but its backlog is level.
    let mut backlogs =
        trial.windows_within(phase).filter_map(|window| Some((window.start_s, window.backlog? as f64)));
    // A far server hands out a batch for each round trip, so a level backlog swings by that much.
    let swing = phase.achieved_per_s * phase.service_us.min / 1e6 * SWING_ROUND_TRIPS;
    let rises = match (backlogs.next(), backlogs.last()) {
        (Some((from_s, first)), Some((to_s, last))) => {
            ((last - first) / groups - swing) / (to_s - from_s) > least
        }
        _ => shortfall > NOISE_THRESHOLD * phase.achieved_per_s,
    };
    (rises && shortfall > least).then_some(shortfall)
}
