//! Tells apart the requests that failed: rejected, cut off by a kill, or left without an answer.

use queuebench_model::{FAILED_SHARE_MAX, Phase, Subject, Trial};

use crate::conclusion::statistics::measured_as;

/// A kill cuts off only the requests that are on their way. It does not explain more than this share of a phase.
const CUT_OFF_SHARE_MAX: f64 = 0.1;

/// Whether so many requests of a phase failed, over all trials together, that the others' times and costs flatter the
/// subject. Requests that a kill cut off do not count.
pub(super) fn has_many_failures(subject: &Subject, phase: &str) -> bool {
    let (mut failed, mut ended) = (0, 0);
    for (trial, phase) in measured_as(subject, phase) {
        failed += phase.errors + unanswered(trial, phase);
        ended += phase.ended();
    }
    failed as f64 > FAILED_SHARE_MAX * ended as f64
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
