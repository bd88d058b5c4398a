//! What the checks of a trial and its runner have seen. They judge nothing: [`verdict`](super::verdict) does that.

use super::{Delivery, Trial, Violation, ViolationKind};

/// Something that bears on what a trial proves. Facts of different kinds may come in any order.
///
/// A record has only the verdict. When a trial from a record gets a fact, that verdict becomes its first facts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// The ledger has counted the trial's own messages.
    Counted(LedgerEnd),
    /// An earlier verdict left so many of the missing messages unproven.
    NotReceived(u64),
    /// A check saw what the promise forbids. Another fact may excuse it.
    Anomaly(Violation),
    /// A check could not finish, for this reason. The last such reason is the one that the trial names.
    Unproven(String),
    /// A part of the trial did not take place, like a fault that came after the load. Any other cause says more.
    Incomplete(String),
    /// A fault went beyond what the subject promises to survive.
    FaultBeyondPromise,
    /// The server reached a limit at which its settings tell it to drop messages.
    DroppedAtLimit,
    /// The server has these policies, which may have dropped the missing messages.
    DroppingPolicy(String),
    /// A limit of the user's allows a service the results that it lacks.
    MissingResultsAllowed,
    /// Two copies of a shard shared its topics, as this says. Neither one's ledger tells anything about the server.
    RanTwice(String),
    /// A server ended by itself, as this says.
    ServerEnded(String),
    /// The run stopped the load, because the machine was short of this.
    Shortage(String),
    /// The machine reached this limit.
    MachineLimit(String),
}

/// What the ledger knew when the trial ended. Its counts leave out a witness queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LedgerEnd {
    pub acknowledged: u64,
    /// The acknowledged messages that no consumer had, summed over the groups.
    pub missing: u64,
    /// Why more may still come; `None` if the consumers saw the end of the queue.
    pub unfinished: Option<String>,
}

impl Fact {
    pub fn anomaly(kind: ViolationKind, sentence: String) -> Self {
        Self::Anomaly(Violation { kind, sentence })
    }
}

impl Trial {
    /// Adds a fact, and judges the trial anew from all its facts.
    pub fn add_fact(&mut self, fact: Fact) {
        self.recall_stored_verdict();
        self.facts.push(fact);
        self.judge();
    }

    /// Replaces the counts and the facts with what a ledger has found. `counts.lost` has all the missing messages. A ledger
    /// cannot see that a part of the trial did not take place, so such a fact stays.
    pub fn take_ledger(&mut self, counts: Delivery, anomalies: Vec<Violation>, unfinished: Option<String>) {
        let end = LedgerEnd { acknowledged: counts.acknowledged, missing: counts.lost, unfinished };
        self.facts.retain(|fact| matches!(fact, Fact::Incomplete(_)));
        self.facts.insert(0, Fact::Counted(end));
        self.facts.extend(anomalies.into_iter().map(Fact::Anomaly));
        self.delivery = counts;
        if let Some(witness) = self.witness.as_ref().filter(|witness| !witness.is_apart) {
            witness.add_counts_to(&mut self.delivery);
        }
        self.judge();
    }

    /// Says what the broker showed of a service, and judges the trial anew.
    pub fn take_service(&mut self, figures: super::ServiceFigures) {
        self.recall_stored_verdict();
        self.service = Some(figures);
        self.judge();
    }

    /// Says whether the user's limits allow a service the results that it lacks. A later report may change that.
    pub fn allow_missing_results(&mut self, are_allowed: bool) {
        self.recall_stored_verdict();
        self.facts.retain(|fact| *fact != Fact::MissingResultsAllowed);
        if are_allowed {
            self.facts.push(Fact::MissingResultsAllowed);
        }
        self.judge();
    }

    fn recall_stored_verdict(&mut self) {
        if !self.facts.is_empty() {
            return;
        }
        let mut violations = self.violations();
        if self.is_broken() && violations.is_empty() {
            violations.push(Violation { kind: ViolationKind::Other, sentence: String::new() });
        }
        self.facts.push(Fact::NotReceived(self.not_received));
        self.facts.extend(violations.into_iter().map(Fact::Anomaly));
        self.facts.extend(self.not_verified.clone().map(Fact::Unproven));
    }
}
