//! Passes a ledger's counts and findings to the `Trial`, which derives the verdict from them.

use queuebench_model::{Doubt, Trial};
use queuebench_queue::Promise;

use super::{Ledger, Receipts};

impl Ledger {
    /// Gives `trial` its counts, and the facts that decide whether the missing messages are lost.
    pub fn add_to(&self, trial: &mut Trial, promise: Promise, groups: u16) {
        let counts = self.count(promise, groups);
        // List the missing messages as lost too. The trial itself decides whether they are, by `why_unfinished`.
        let saw_end = true;
        let anomalies = self.violations(&counts, promise, groups, saw_end);
        trial.take_ledger(counts, anomalies, self.why_unfinished(trial, groups));
    }

    /// Returns the reason why missing messages may still arrive. `None` means that the consumers saw the end of the
    /// queue, so the missing messages are lost.
    fn why_unfinished(&self, trial: &Trial, groups: u16) -> Option<String> {
        match trial.doubt.clone() {
            Some(Doubt::Unreadable(error)) => {
                Some(format!("the queue could not be read at the end: {error}"))
            }
            Some(Doubt::Unfinished(why) | Doubt::Unsettled(why)) => Some(why),
            Some(Doubt::Uncounted) if self.has_last_acknowledged_arrived(groups) => None,
            Some(Doubt::Uncounted) => Some("the backend does not tell whether it still has them".to_owned()),
            None if self.drain_deadline_passed && self.stopped => {
                Some("the trial was interrupted".to_owned())
            }
            None if self.drain_deadline_passed => Some("the drain_deadline passed".to_owned()),
            // A queue that is gone can deliver nothing more.
            None if trial.queue_gone.is_some() => None,
            None => match &trial.client_errors {
                // A client that had errors and read nothing may itself be the cause, so it proves no loss.
                Some((_, error)) if !self.has_read_any() => {
                    Some(format!("the client never read a message: {error}"))
                }
                _ => None,
            },
        }
    }

    /// Whether any consumer received a message of one of this ledger's producers.
    fn has_read_any(&self) -> bool {
        let mut by_producer = self.consumers.iter().flat_map(super::ConsumerLedger::seen);
        by_producer.any(|(id, seen)| self.producers.contains_key(&id) && !seen.is_empty())
    }

    /// Whether every group received the last acknowledged message of every producer.
    ///
    /// For a queue that does not tell its depth, this shows that consumers saw its end. Earlier messages that are missing
    /// then count as lost.
    fn has_last_acknowledged_arrived(&self, groups: u16) -> bool {
        let receipts = Receipts::in_ledger(self);
        for (&id, producer) in &self.producers {
            let newest =
                (0..producer.attempted()).rfind(|sequence| producer.acknowledged().contains(*sequence));
            let Some(newest) = newest else { continue };
            for group in 0..groups {
                if !receipts.each(group, id).iter().any(|from| from.seen.contains(newest)) {
                    return false;
                }
            }
        }
        true
    }
}
