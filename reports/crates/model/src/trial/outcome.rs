//! What a trial proves: kept, broken, or not verified with its cause.
//!
//! A [`DeliveryVerdict`] says only whether a violation was found. The outcome also weighs the evidence.

use serde::{Deserialize, Serialize};

use super::{Delivery, DeliveryVerdict, Trial, ViolationKind};
use crate::text::count;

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
    pub fn verdict(&self) -> Option<DeliveryVerdict> {
        match self {
            Self::Kept => Some(DeliveryVerdict::Kept),
            Self::NotVerified(_) => None,
            Self::Broken => Some(DeliveryVerdict::Violated),
        }
    }
}

/// Why a trial's consumers may not have seen the end of the queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Doubt {
    /// The server answered, but more messages may come, for this reason.
    Unfinished(String),
    /// The server did not answer, or a consumer failed, with this error.
    Unreadable(String),
    /// Nothing arrives any more, but the backend does not count what it holds.
    Uncounted,
    /// The server still held messages at the deadline, as this says. It has not taken their acknowledgements.
    Unsettled(String),
}

/// What a server's limit on the deliveries of a message did in a trial.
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
    /// One for each violation of `delivery`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub violation_kinds: Vec<ViolationKind>,
}

impl Witness {
    pub(super) fn add_counts_to(&self, delivery: &mut Delivery) {
        let witness = &self.delivery;
        delivery.attempted += witness.attempted;
        delivery.acknowledged += witness.acknowledged;
        delivery.rejected += witness.rejected;
        delivery.unknown += witness.unknown;
        delivery.received += witness.received;
        delivery.duplicated += witness.duplicated;
        delivery.corrupted += witness.corrupted;
        delivery.resurrected += witness.resurrected;
    }
}

impl Trial {
    pub fn outcome(&self) -> Outcome {
        if self.is_broken() {
            return Outcome::Broken;
        }
        let cause = self.not_verified.clone().or_else(|| self.missing_evidence());
        cause.map_or(Outcome::Kept, Outcome::NotVerified)
    }

    pub fn is_broken(&self) -> bool {
        self.delivery.verdict == DeliveryVerdict::Violated
    }

    /// Why it proves nothing, as far as that follows from its counts. So it holds also for a record that names no cause.
    fn missing_evidence(&self) -> Option<String> {
        let Delivery { acknowledged, lost, drain_deadline_passed, ref promise, .. } = self.delivery;
        let received_before =
            |at_s: f64| self.series.windows.iter().any(|window| window.start_s < at_s && window.received > 0);
        let hides_cut = self.faults.iter().any(|fault| fault.cut_power() && received_before(fault.start_s));
        if acknowledged == 0 {
            Some("nothing was acknowledged".to_owned())
        } else if let Some(cause) = self.nothing_measured() {
            Some(cause.to_owned())
        } else if lost > 0 && drain_deadline_passed && !promise.is_at_most_once() {
            Some(format!("{} messages had not arrived when the trial ended", count(lost)))
        } else if lost == 0 && hides_cut && self.witness.is_none() {
            Some(
                "consumers had the messages before the power cut, so this load cannot show what the disk kept; that needs messages that still wait at the cut"
                    .to_owned(),
            )
        } else {
            None
        }
    }

    /// Why it has no latency although its measured load was due. A fault that was there from the start explains that.
    fn nothing_measured(&self) -> Option<&'static str> {
        const START_S: f64 = 1.0;
        let measured = || self.phases.iter().filter(|phase| phase.measured);
        let start_s = measured().next()?.start_s;
        if self.faults.iter().any(|fault| fault.start_s < start_s + START_S) {
            return None;
        }
        if measured().all(|phase| phase.acknowledged() == 0) {
            let has_failed = measured().any(|phase| phase.errors + phase.unknown > 0);
            return has_failed.then_some("nothing of the measured load was acknowledged");
        }
        let has_lost_all = self.delivery.lost >= measured().map(|phase| phase.acknowledged()).sum()
            && measured().all(|phase| phase.end_to_end_us.count == 0);
        let is_explained = !self.faults.is_empty() || self.delivery.drain_deadline_passed;
        (has_lost_all && !is_explained).then_some("nothing of the measured load arrived")
    }
}
