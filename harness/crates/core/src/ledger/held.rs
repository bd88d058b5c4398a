//! Tells the lost jobs of a user's program from those that its queue still holds.
//!
//! A framework may hold a dead worker's jobs for an hour, so no trial sees the end of its queue. But if more jobs are
//! missing than the idle queue holds, the others are lost. A job that a worker started and never ended may still be
//! running, so it is neither held nor lost.

use queuebench_model::{Delivery, Doubt, ProgramFigures, Trial, ViolationKind};
use queuebench_queue::{DeliveryPromise, Promise};

use super::LOST;

/// Corrects a judged trial. The queue may also hold finished jobs, so the loss is a lower bound.
pub(super) fn separate(trial: &mut Trial, promise: Promise) {
    let (Some(program), Some(Doubt::Unsettled(why))) = (trial.program, trial.doubt.clone()) else { return };
    let missing = trial.delivery.lost + trial.not_received;
    let counted = program.final_depth.filter(|_| !program.cannot_count_held);
    let lost = counted.map_or(0, |held| missing.saturating_sub(held + program.unended));
    trial.delivery.lost = missing - lost;
    trial.withdraw_loss();
    trial.delivery.lost = lost;
    if counted == Some(0) && program.unended == 0 {
        // Only the depth after the end of the workers can have shown this.
        trial.doubt = Some(Doubt::Unsettled("the queue was empty once the workers had ended".to_owned()));
        trial.reset_delivery(Delivery { drain_deadline_passed: false, ..trial.delivery.clone() });
    } else {
        let why = whereabouts(&program, missing - lost).unwrap_or(why);
        trial.doubt = Some(Doubt::Unsettled(why.clone()));
        trial.set_not_verified(why);
    }
    if lost > 0 && promise.delivery != DeliveryPromise::AtMostOnce {
        trial.add_violation(ViolationKind::Lost, format!("{lost} {LOST}"));
    }
}

/// Where the `open` jobs are, which are neither done nor lost; `None` if the drain's own count says it. That count has
/// every job that may still come, in the queue or not.
fn whereabouts(program: &ProgramFigures, open: u64) -> Option<String> {
    let unended = program.unended.min(open - program.held(open));
    let unseen = open - program.held(open) - unended;
    let held = program.final_depth.unwrap_or_else(|| program.held(open));
    let parts = [
        (held, format!("the queue still held {held}")),
        (
            unended,
            format!("workers had started {unended} of the jobs and written neither `done` nor `failed`"),
        ),
        (unseen, format!("{unseen} of the jobs had not come, and the program cannot count held jobs")),
    ];
    let parts: Vec<_> = parts.into_iter().filter(|(jobs, _)| *jobs > 0).map(|(_, text)| text).collect();
    let is_plain = program.final_depth.is_none() && unended + unseen == 0;
    (!is_plain && !parts.is_empty()).then(|| format!("at the drain_deadline, {}", parts.join("; ")))
}
