//! Tells apart the requests that failed: rejected, cut off by a kill, or left without an answer.

use queuebench_model::{FAILED_SHARE_MAX, Phase, Subject, Trial};

use crate::conclusion::statistics::{measured_as, median};

/// A kill cuts off only the requests that are on their way. It does not explain more than this share of a phase.
const CUT_OFF_SHARE_MAX: f64 = 0.1;

/// Shares of the requests of a phase, as medians over all trials. Requests that a kill cut off are in none of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FailedShares {
    pub(crate) rejected: f64,
    pub(crate) unanswered: f64,
    /// Both together.
    pub(crate) all: f64,
}

impl FailedShares {
    pub(super) fn in_phase(subject: &Subject, phase: &str) -> Self {
        let median_of = |count: fn(&Trial, &Phase) -> u64| {
            let shares =
                measured_as(subject, phase).filter_map(|(trial, phase)| share(count(trial, phase), phase));
            median(&shares.collect::<Vec<_>>()).unwrap_or(0.0)
        };
        Self {
            rejected: median_of(|_, phase| phase.errors),
            unanswered: median_of(unanswered),
            all: median_of(|trial, phase| phase.errors + unanswered(trial, phase)),
        }
    }

    /// Whether so many failed that the others' times and costs flatter the subject.
    pub(crate) fn are_many(self) -> bool {
        self.all > FAILED_SHARE_MAX
    }
}

fn share(count: u64, phase: &Phase) -> Option<f64> {
    let ended = phase.ended();
    (ended > 0).then(|| count as f64 / ended as f64)
}

/// The requests with an unknown outcome that no kill explains.
pub(crate) fn unanswered(trial: &Trial, phase: &Phase) -> u64 {
    let are_few = share(phase.unknown, phase) <= Some(CUT_OFF_SHARE_MAX);
    if are_few && trial.was_killed_in(phase) { 0 } else { phase.unknown }
}
