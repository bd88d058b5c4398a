//! Decides whether the missing messages of a trial are lost, or only not received.

use queuebench_model::{Delivery, Doubt, Trial, Witness};
use queuebench_queue::{DeliveryPromise, Promise};

use super::Ledger;

impl Ledger {
    /// Gives `trial` its counts and its [outcome](Trial::outcome). Unlike [`judge`](Self::judge), it counts a message as
    /// lost only if a working reader saw the end of the queue without it.
    #[doc(hidden)]
    pub fn give_verdict(&self, trial: &mut Trial, promise: Promise, groups: u16) {
        let doubt = trial.doubt.clone();
        let unfinished = self.why_unfinished(trial, groups);
        self.give_counts(trial, promise, groups, unfinished.is_none());
        let missing = trial.delivery.lost;
        let is_owed = missing > 0 && promise.delivery != DeliveryPromise::AtMostOnce;
        // A server that obeys its delivery limit breaks no promise.
        let limit = trial
            .delivery_limit
            .clone()
            .filter(|it| is_owed && it.may_be_used_up.is_none_or(|most| missing <= most));
        if limit.is_some() {
            self.give_counts(trial, promise, groups, false);
        }
        trial.delivery.drain_deadline_passed &= missing > 0 && unfinished.is_some();
        let in_doubt = limit.filter(|it| unfinished.is_some() || missing > it.used_up);
        let of_limit = in_doubt.map(|it| format!("the server may have dropped them at {}", it.setting));
        // Even a queue that may lose messages can still hold those that nobody could read.
        let is_unread = missing > 0 && matches!(doubt, Some(Doubt::Unreadable(_)));
        match unfinished.into_iter().chain(of_limit).reduce(|first, second| format!("{first}; {second}")) {
            Some(why) if is_owed || is_unread => {
                trial.withdraw_loss();
                trial.set_not_verified(format!(
                    "consumers did not receive {missing} of the acknowledged messages, and {why}"
                ));
            }
            Some(why) if matches!(doubt, Some(Doubt::Unreadable(_) | Doubt::Unsettled(_))) => {
                trial.set_not_verified(why);
            }
            _ if trial.delivery.acknowledged == 0 => trial.set_not_verified("nothing was acknowledged"),
            _ if missing == 0 && trial.queue_gone.clone().is_some() => {
                trial.set_not_verified(
                    "its queue was gone after the fault, but consumers already had every message",
                );
            }
            _ => {}
        }
        super::held::separate(trial, promise);
        if let Some(witness) = trial.witness.clone() {
            take_witness(trial, witness);
        }
    }

    pub(super) fn give_counts(&self, trial: &mut Trial, promise: Promise, groups: u16, saw_end: bool) {
        trial.reset_delivery(self.count(promise, groups));
        for violation in self.violations(&trial.delivery, promise, groups, saw_end) {
            trial.add_violation(violation.kind, violation.sentence);
        }
    }

    /// Why more messages may still come; `None` if the consumers saw the end of the queue.
    fn why_unfinished(&self, trial: &Trial, groups: u16) -> Option<String> {
        match trial.doubt.clone() {
            Some(Doubt::Unreadable(error)) => {
                Some(format!("the queue could not be read at the end: {error}"))
            }
            Some(Doubt::Unfinished(why) | Doubt::Unsettled(why)) => Some(why),
            Some(Doubt::Uncounted) if self.has_newest(groups) => None,
            Some(Doubt::Uncounted) => {
                Some("the backend does not tell whether it still holds them".to_owned())
            }
            None if self.drain_deadline_passed && self.stopped => {
                Some("the trial was interrupted".to_owned())
            }
            None if self.drain_deadline_passed => Some("the drain_deadline passed".to_owned()),
            None if trial.queue_gone.clone().is_some() => None,
            None => {
                let has_read = self.consumers.iter().any(|consumer| {
                    self.producers.keys().filter_map(|id| consumer.seen_of(*id)).any(|seen| !seen.is_empty())
                });
                let (_, error) = trial.client_errors.clone().filter(|_| !has_read)?;
                Some(format!("the client never read a message: {error}"))
            }
        }
    }

    /// Whether every group received the last acknowledged message of every producer.
    fn has_newest(&self, groups: u16) -> bool {
        self.producers.iter().all(|(id, producer)| {
            let newest =
                (0..producer.attempted()).rfind(|sequence| producer.acknowledged().contains(*sequence));
            let Some(newest) = newest else { return true };
            (0..groups).all(|group| {
                let members = self.consumers.iter().filter(|consumer| consumer.group() == group);
                members.filter_map(|consumer| consumer.seen_of(*id)).any(|seen| seen.contains(newest))
            })
        })
    }
}

/// The servers acknowledged the witness's messages like any others, so what happened to them decides the trial's verdict
/// too.
fn take_witness(trial: &mut Trial, witness: Witness) {
    if !witness.is_apart {
        add_counts(&mut trial.delivery, &witness.delivery);
    }
    for violation in witness.violations() {
        trial.add_violation(violation.kind, format!("in the witness queue, {}", violation.sentence));
    }
    // The load's own cause says more.
    if let Some(cause) = witness.not_verified.filter(|_| trial.outcome().cause().is_none()) {
        trial.set_not_verified(format!("in the witness queue, {cause}"));
    }
}

fn add_counts(delivery: &mut Delivery, witness: &Delivery) {
    delivery.attempted += witness.attempted;
    delivery.acknowledged += witness.acknowledged;
    delivery.rejected += witness.rejected;
    delivery.unknown += witness.unknown;
    delivery.received += witness.received;
    delivery.lost += witness.lost;
    delivery.duplicated += witness.duplicated;
    delivery.corrupted += witness.corrupted;
    delivery.resurrected += witness.resurrected;
}
