//! Judges a fault that only slows: by its latency, unless the subject really stopped.

use queuebench_model::{Fault, FaultCost, RecoveryDoubt, SlowedLatency, Trial, recovery::phase_of};
use serde::Serialize;

use super::{median_of_most, recovery_s, start_s};
use crate::conclusion::statistics::{Vote, fault_cost::LASTING_S};

/// A slow subject is silent for at most as long as a message takes. One that stops is silent for twice as long as the
/// median message waits, or longer. This factor lies between the two.
const SILENCE_PER_LATENCY: f64 = 1.5;

/// What such a fault cost. The figures are medians over the trials.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Slowdown {
    /// Of the messages that became due in the fault. `None` in an earlier record, and for a very short fault.
    pub(crate) p95_us: Option<f64>,
    /// Of the calm time before it.
    pub(crate) usual_p95_us: Option<f64>,
    /// In at least half of the trials, a backlog kept growing in the fault.
    pub(crate) fell_behind: bool,
    /// For how long after the fault's end new messages were still hit. `None` if they were not, or never ceased to be.
    pub(crate) lingered_s: Option<f64>,
    /// False if it began before the measured load or before any calm time, like a link that stands for a distance.
    #[serde(skip)]
    pub(crate) is_event: bool,
}

impl Slowdown {
    pub(super) fn across_trials(trials: &[(&Trial, &FaultCost)]) -> Self {
        let in_most = |figure: &dyn Fn(&Trial, &FaultCost) -> Option<f64>| {
            let values = Vec::from_iter(trials.iter().filter_map(|(trial, cost)| figure(trial, cost)));
            median_of_most(&values, trials.len())
        };
        let fell_behind = |cost: &FaultCost| cost.latency.is_some_and(|latency| latency.fell_behind);
        let lingered_s = in_most(&|trial, cost| Some(recovery_s(trial, cost)? - length_s(trial, cost)?));
        Self {
            p95_us: in_most(&|_, cost| Some(cost.latency?.p95_us)),
            usual_p95_us: in_most(&|_, cost| cost.latency?.usual_p95_us),
            fell_behind: Vote::among(trials, |(_, cost)| fell_behind(cost)).is_half(),
            lingered_s: lingered_s.filter(|seconds| *seconds >= LASTING_S),
            is_event: Vote::among(trials, |(trial, cost)| is_event(trial, cost)).is_most(),
        }
    }
}

/// Whether the subject stopped, and did not only wait for its slow link or disk.
pub(super) fn stopped(trial: &Trial, cost: &FaultCost) -> bool {
    let outage_s = cost.outages_s.iter().map(|[from_s, to_s]| to_s - from_s).fold(0.0, f64::max);
    // The outage joins the gaps of all shards. Unless requests failed, some message has waited through a real one.
    let most_s = match cost.latency {
        Some(latency) => Some(latency.longest_gap_s),
        None if cost.hit.total() == cost.hit.delayed => cost.longest_delay_s,
        None => None,
    };
    let silence_s = most_s.map_or(outage_s, |most_s| most_s.min(outage_s));
    let is_explained = |latency: SlowedLatency| {
        silence_s <= SILENCE_PER_LATENCY * latency.p50_us / 1e6
            && length_s(trial, cost).is_none_or(|length_s| silence_s < length_s)
    };
    cost.outlasts_load
        || cost.new_leader_at_s.is_some()
        || silence_s >= LASTING_S && !cost.latency.is_some_and(is_explained)
}

fn is_event(trial: &Trial, cost: &FaultCost) -> bool {
    let had_calm_time = match cost.latency {
        Some(latency) => latency.usual_p95_us.is_some(),
        None => cost.recovery_doubt != Some(RecoveryDoubt::NoCalmTime),
    };
    had_calm_time
        && faults(trial, cost).any(|fault| phase_of(trial, fault).is_some_and(|phase| phase.measured))
}

/// `None` if a fault did not end.
fn length_s(trial: &Trial, cost: &FaultCost) -> Option<f64> {
    let ends_s: Vec<f64> = faults(trial, cost).map(|fault| fault.end_s).collect::<Option<_>>()?;
    Some(ends_s.into_iter().reduce(f64::max)? - start_s(trial, cost)?)
}

fn faults<'t>(trial: &'t Trial, cost: &'t FaultCost) -> impl Iterator<Item = &'t Fault> {
    cost.faults.iter().filter_map(|index| trial.faults.get(*index))
}
