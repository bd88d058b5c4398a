//! What a trial proves: kept, broken, or not verified with its cause.
//!
//! A [`DeliveryVerdict`] says only whether a violation was found. The evidence is in the `extra` of a trial's last phase.

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;

use super::WarningCode;
use crate::{
    record::{Delivery, DeliveryVerdict, Run, Subject, Trial},
    text::figures::count,
};

pub(super) const NOT_VERIFIED: &str = "not_verified";
pub(super) const NOT_RECEIVED: &str = "not_received";
pub(super) const DOUBT: &str = "doubt";
pub(super) const DELIVERY_LIMIT: &str = "delivery_limit";
pub(super) const CONSUMER_RESTARTS: &str = "consumer_restarts";
pub(super) const WITNESS: &str = "witness";
pub(super) const CLIENT_ERRORS: &str = "client_errors";
const CLIENT_ERROR: &str = "client_error";

/// What the evidence says about a promise. A worse outcome is greater.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Outcome {
    /// Messages were acknowledged, the queue could be read to its end, and no guarantee was violated.
    Kept,
    /// Nothing is proven either way, for this cause.
    NotVerified(String),
    /// A guarantee was violated.
    Broken,
}

impl Outcome {
    /// Why it is not verified; `None` for the other outcomes.
    pub fn cause(&self) -> Option<&str> {
        if let Self::NotVerified(cause) = self { Some(cause) } else { None }
    }

    /// The verdict, if there is one.
    pub(crate) fn verdict(&self) -> Option<DeliveryVerdict> {
        match self {
            Self::Kept => Some(DeliveryVerdict::Kept),
            Self::NotVerified(_) => None,
            Self::Broken => Some(DeliveryVerdict::Violated),
        }
    }
}

/// Why a trial's consumers may not have seen the end of the queue.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Doubt {
    /// The server answered, but more messages may come, for this reason.
    Unfinished(String),
    /// The server did not answer, with this error.
    Unreadable(String),
    /// Nothing arrives any more, but the backend does not count what it holds.
    Uncounted,
    /// The server still held messages at the deadline, as this says. It has not taken their acknowledgements.
    Unsettled(String),
}

/// What a server's limit on the deliveries of a message did in a trial.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeliveryLimit {
    /// Like `max_deliver = 3`.
    pub setting: String,
    /// Jobs that failed in their last delivery, with attempts left.
    pub early_dead_letters: u64,
    /// Failed jobs that did not come again, and had no more deliveries left than consumers died or left.
    pub used_up: u64,
    /// The same if each outage cost a delivery too; `None` if any message may have reached the limit.
    pub may_be_used_up: Option<u64>,
}

/// The result of a queue beside the load that was read only after a fault.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witness {
    pub delivery: Delivery,
    pub not_verified: Option<String>,
    /// Whether its counts stay out of the trial's. After a power cut they are in them.
    #[serde(default)]
    pub is_apart: bool,
    /// The messages that were acknowledged before the fault.
    #[serde(default)]
    pub before_fault: u64,
}

impl Trial {
    /// What the trial proves.
    pub fn outcome(&self) -> Outcome {
        if self.delivery.verdict == DeliveryVerdict::Violated {
            return Outcome::Broken;
        }
        self.note(NOT_VERIFIED)
            .or_else(|| self.missing_evidence())
            .map_or(Outcome::Kept, Outcome::NotVerified)
    }

    /// The causes that follow from the counts, also in records that name none.
    fn missing_evidence(&self) -> Option<String> {
        let Delivery { acknowledged, lost, drain_deadline_passed, ref promise, .. } = self.delivery;
        let received_before =
            |at_s: f64| self.series.windows.iter().any(|window| window.start_s < at_s && window.received > 0);
        let hides_cut = self.faults.iter().any(|fault| fault.cut_power() && received_before(fault.start_s));
        if acknowledged == 0 {
            Some("nothing was acknowledged".to_owned())
        } else if lost > 0 && drain_deadline_passed && promise.delivery != "at-most-once" {
            Some(format!("{} messages had not arrived when the trial ended", count(lost)))
        } else if lost == 0 && hides_cut && self.witness().is_none() {
            Some("consumers had the messages before the power cut, so this load cannot show what the disk kept".to_owned())
        } else {
            None
        }
    }

    /// Records why the trial proves nothing. A violation still counts.
    pub fn set_not_verified(&mut self, cause: impl Into<String>) {
        self.set_note(NOT_VERIFIED, cause.into());
    }

    /// Acknowledged messages that did not arrive and are not proven lost, summed over groups.
    pub fn not_received(&self) -> u64 {
        self.note(NOT_RECEIVED).unwrap_or(0)
    }

    /// Counts the messages in `lost` as not received instead.
    #[doc(hidden)]
    pub fn withdraw_loss(&mut self) {
        let missing = std::mem::take(&mut self.delivery.lost);
        self.set_note(NOT_RECEIVED, missing);
    }

    /// Replaces the counts, and forgets what was concluded from the old ones.
    #[doc(hidden)]
    pub fn reset_delivery(&mut self, delivery: Delivery) {
        self.delivery = delivery;
        for phase in &mut self.phases {
            phase.extra.retain(|key, _| key != NOT_VERIFIED && key != NOT_RECEIVED);
        }
    }

    #[doc(hidden)]
    pub fn doubt(&self) -> Option<Doubt> {
        self.note(DOUBT)
    }

    #[doc(hidden)]
    pub fn set_doubt(&mut self, doubt: &Doubt) {
        self.set_note(DOUBT, doubt);
    }

    #[doc(hidden)]
    pub fn delivery_limit(&self) -> Option<DeliveryLimit> {
        self.note(DELIVERY_LIMIT)
    }

    #[doc(hidden)]
    pub fn set_delivery_limit(&mut self, limit: &DeliveryLimit) {
        self.set_note(DELIVERY_LIMIT, limit);
    }

    #[doc(hidden)]
    pub fn witness(&self) -> Option<Witness> {
        self.note(WITNESS)
    }

    #[doc(hidden)]
    pub fn set_witness(&mut self, witness: &Witness) {
        self.set_note(WITNESS, witness);
    }

    /// How often a consumer ended by itself and was started again.
    #[doc(hidden)]
    pub fn consumer_restarts(&self) -> u64 {
        self.note(CONSUMER_RESTARTS).unwrap_or(0)
    }

    #[doc(hidden)]
    pub fn set_consumer_restarts(&mut self, count: u64) {
        if count > 0 {
            self.set_note(CONSUMER_RESTARTS, count);
        }
    }

    /// The number of errors that the client went on after, and the most frequent one.
    pub fn client_errors(&self) -> Option<(u64, String)> {
        self.note(CLIENT_ERRORS).zip(self.note(CLIENT_ERROR))
    }

    #[doc(hidden)]
    pub fn set_client_errors(&mut self, count: u64, most_frequent: &str) {
        self.set_note(CLIENT_ERRORS, count);
        self.set_note(CLIENT_ERROR, most_frequent);
    }

    /// Searches all phases, since merged shards may have ended in different ones.
    pub(super) fn note<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        T::deserialize(self.phases.iter().rev().find_map(|phase| phase.extra.get(key))?).ok()
    }

    pub(super) fn set_note(&mut self, key: &str, value: impl Serialize) {
        if let Some(phase) = self.phases.last_mut() {
            phase.extra.insert(key.to_owned(), json!(value));
        }
    }
}

impl Run {
    /// The worst outcome of a subject's trials; `None` if it had none. A trial that failed is not verified.
    pub fn outcome_of(&self, subject: &Subject) -> Option<Outcome> {
        // A record from before 0.1.2 has no incidents. Only the text of a warning names the subject of a failed trial.
        let prefix = format!("{} trial ", subject.name);
        let mut failures = self.warnings.iter().filter(|warning| warning.is(WarningCode::TrialFailed));
        let failed = failures.find_map(|warning| {
            // Further lines quote a log.
            let (number, cause) = warning.text.strip_prefix(&prefix)?.lines().next()?.split_once(": ")?;
            Some(Outcome::NotVerified(format!("trial {number} failed: {cause}")))
        });
        let unreadable = subject.unreadable_evidence().map(Outcome::NotVerified);
        let of_trials = subject.trials.iter().map(Trial::outcome);
        of_trials.chain(subject.outcome_of_incidents().or(failed)).chain(unreadable).max()
    }

    /// The worst outcome of all subjects; `None` if no trial was begun.
    pub fn outcome(&self) -> Option<Outcome> {
        self.subjects.iter().filter_map(|subject| self.outcome_of(subject)).max()
    }
}

/// How the ledger's violations end that are not about a loss. The record keeps violations only as sentences.
const VIOLATIONS_WITHOUT_LOSS: [&str; 4] = [
    "arrived more than once",
    "arrived after a later one of their key",
    "arrived altered",
    "arrived although they had been refused",
];

impl Delivery {
    /// Whether a loss may be among its violations. One that is not known here counts as a loss.
    pub(crate) fn may_be_broken_by_loss(&self) -> bool {
        let is_other =
            |violation: &String| VIOLATIONS_WITHOUT_LOSS.iter().any(|end| violation.ends_with(end));
        let has_only_others = !self.violations.is_empty() && self.violations.iter().all(is_other);
        self.verdict == DeliveryVerdict::Violated && !has_only_others
    }
}
