//! What all stages of a run show about one subject.

use serde::Serialize;

use super::{HoldResult, Stage, Verdict};
use crate::{
    conclusion::objective::{Judgement, Objective},
    facts::{Incident, Outcome, capacity::is_unfinished},
    record::{Capacity, CapacityLimit, Count, Delivery, DeliveryVerdict, Run, Subject},
};

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SubjectConclusion {
    pub name: String,
    /// Over all stages, without the requests that it refused in an overload.
    pub counts: Counts,
    pub stages: Vec<StageCounts>,
    /// Whether it kept its promise; `None` if it had no trial.
    #[serde(skip)]
    pub outcome: Option<Outcome>,
    /// By the objective of the run or its capacity search; `None` without one.
    pub verdict: Option<Verdict>,
    /// Why the objective is not met.
    pub reasons: Vec<String>,
    /// The highest rate that met the objective, if the run searched for it.
    pub highest_per_s: Option<f64>,
    /// That rate as a multiple of the user's.
    pub headroom: Option<f64>,
    pub holds: Vec<HoldResult>,
    /// Why it did not get all of its load.
    pub cut_short: Option<String>,
}

/// The counts of [`Delivery`], summed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Counts {
    pub attempted: u64,
    pub acknowledged: u64,
    pub rejected: u64,
    pub unknown: u64,
    pub received: u64,
    pub lost: u64,
    pub duplicated: u64,
    pub reordered: u64,
    pub corrupted: u64,
    pub stray: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct StageCounts {
    pub stage: Stage,
    /// Whether the run chose the rate of these trials itself, and it proved too high.
    pub overload: bool,
    pub trials: usize,
    #[serde(flatten)]
    pub counts: Counts,
    /// Acknowledged messages that did not arrive and are not proven lost.
    pub not_received: u64,
}

impl Counts {
    fn of(ledgers: &[Delivery]) -> Self {
        let sum = |count: Count| ledgers.iter().map(count).sum();
        Self {
            attempted: sum(|it| it.attempted),
            acknowledged: sum(|it| it.acknowledged),
            rejected: sum(|it| it.rejected),
            unknown: sum(|it| it.unknown),
            received: sum(|it| it.received),
            lost: sum(|it| it.lost),
            duplicated: sum(|it| it.duplicated),
            reordered: sum(|it| it.reordered),
            corrupted: sum(|it| it.corrupted),
            stray: sum(|it| it.stray),
        }
    }
}

impl SubjectConclusion {
    pub(crate) fn of(run: &Run, subject: &Subject, objective: Option<&Objective>) -> Self {
        let ledgers = subject.ledgers();
        let stages = ledgers.iter().map(|it| StageCounts {
            stage: it.stage,
            overload: it.overload,
            trials: it.trials,
            counts: Counts::of(std::slice::from_ref(&it.delivery)),
            not_received: it.not_received,
        });
        let mut found = Self {
            name: subject.name.clone(),
            stages: stages.collect(),
            counts: Counts::of(&Vec::from_iter(ledgers.into_iter().map(|it| it.counted()))),
            outcome: run.outcome_of(subject),
            verdict: None,
            reasons: Vec::new(),
            highest_per_s: None,
            headroom: None,
            holds: subject.holds(),
            cut_short: subject.cut_short(),
        };
        let mut searched = run.capacity.iter().flat_map(|search| &search.subjects);
        if let Some(objective) = objective {
            let Judgement { verdict, reasons, highest_per_s, .. } = objective.judge_subject(run, subject);
            (found.verdict, found.reasons, found.highest_per_s) = (Some(verdict), reasons, highest_per_s);
            found.headroom = highest_per_s.map(|highest| highest / objective.rate_per_s);
        } else if let Some((verdict, reason)) = subject.open_search() {
            (found.verdict, found.reasons) = (Some(verdict), vec![reason]);
        } else if let Some(capacity) = searched.find(|it| it.subject == subject.name) {
            found.take_capacity(capacity, run.partial);
        }
        found
    }

    fn take_capacity(&mut self, capacity: &Capacity, is_partial: bool) {
        let has_failed = matches!(self.outcome, Some(Outcome::NotVerified(_)));
        let is_stopped = is_partial && capacity.limited_by == CapacityLimit::Time;
        let (verdict, reasons) = match self.holds.last() {
            Some(HoldResult { verdict: Some(verdict), reasons, .. }) => (*verdict, reasons.clone()),
            _ if capacity.highest_per_s.is_some() => (Verdict::Met, Vec::new()),
            _ if is_stopped || is_unfinished(capacity) => (
                if is_stopped && !has_failed { Verdict::CutShort } else { Verdict::NotJudged },
                vec!["the search ended before it found a rate".to_owned()],
            ),
            _ => (Verdict::Missed, Vec::from_iter(capacity.probes.last().and_then(|it| it.reason.clone()))),
        };
        self.highest_per_s = capacity.highest_per_s.filter(|_| verdict == Verdict::Met);
        (self.verdict, self.reasons) = (Some(verdict), reasons);
    }
}

impl Subject {
    /// A count of the ledger, summed over the trials that give its figures. Only these have faults and events.
    pub(crate) fn total_in_trials(&self, count: Count) -> u64 {
        self.trials.iter().map(|trial| count(&trial.delivery)).sum()
    }

    /// Whether any trial violated a guarantee.
    pub(crate) fn broke_promise(&self) -> bool {
        self.trials.iter().any(|trial| trial.delivery.verdict == DeliveryVerdict::Violated)
            || self.incident(Incident::Broken).is_some()
    }
}
