//! What all stages of a run show about one subject.

use std::collections::BTreeMap;

use indexmap::IndexMap;
use queuebench_model::{
    Capacity, CapacityLimit, Count, Delivery, HoldResult, Holding, KeepingUp, Outcome, Promise, Stage,
    StageOutage, Subject, Verdict,
};
use serde::Serialize;

use super::{
    jobs::{ConsumerJobs, LimitedJobs, ProgramJobs},
    service::Service,
    upgrade::messages_carried_over,
};
use crate::{
    conclusion::{Objective, ObjectiveResult, VerdictTable},
    run::{Proof, Run, SubjectKind, WarningCode, is_unfinished},
    text::distinct,
};

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SubjectConclusion {
    pub name: String,
    /// Over all stages, without the requests that it refused in an overload.
    pub counts: Counts,
    pub stages: Vec<StageCounts>,
    /// How it carried each measured open phase.
    pub(crate) phases: IndexMap<String, KeepingUp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) service: Option<Service>,
    /// The longest that no fault of the run caused, in order of time.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) outages: Vec<StageOutage>,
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
    /// Its rejections or failed calls by their text, over the trials that give its figures and those of its curve.
    #[serde(skip)]
    pub errors: BTreeMap<String, u64>,
    /// Over the trials that give its figures. Only these have faults and events.
    #[serde(skip)]
    pub(crate) in_trials: Counts,
    #[serde(skip)]
    pub(crate) state: DeliveryState,
    /// `None` if it had no trial.
    #[serde(skip)]
    pub(crate) promise: Option<Promise>,
    /// Each way in which it broke its promise.
    #[serde(skip)]
    pub(crate) violations: Vec<String>,
    #[serde(skip)]
    pub(crate) program_jobs: Option<ProgramJobs>,
    #[serde(skip)]
    pub(crate) consumer_jobs: Option<ConsumerJobs>,
    #[serde(skip)]
    pub(crate) limited_jobs: Option<LimitedJobs>,
    /// The child of a composite whose copies came after our consumers had forgotten their messages.
    #[serde(skip)]
    pub(crate) outrun_child: Option<Holding>,
    /// The messages that the first release wrote and the last one read, in the trials whose upgrades were all done.
    #[serde(skip)]
    pub(crate) carried_over: u64,
    /// Whether it is a queue of ours without a server, beside a subject that somebody could deploy.
    #[serde(skip)]
    pub(crate) is_yardstick: bool,
    /// `None` unless the run has an objective.
    #[serde(skip)]
    pub(super) judgement: Option<ObjectiveResult>,
}

/// What a table says about a subject's delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeliveryState {
    NotMeasured,
    Broken,
    NotVerified,
    /// The history of a store could not be decided.
    Undecided,
    /// Messages are missing, and that breaks no promise.
    Missing,
    NoneLost,
    /// A service's group has passed all messages, which proves no processing.
    Passed,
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
    #[serde(skip)]
    pub(crate) reordered_redelivered: u64,
    #[serde(skip)]
    pub(crate) resurrected: u64,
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
    /// Whether the lost messages may have been on their way when a trial ended.
    #[serde(skip)]
    pub(super) may_be_late: bool,
    #[serde(skip)]
    pub(super) consumer_restarts: u64,
}

/// Reads one of the counts.
pub(crate) type ReadCount = fn(&Counts) -> u64;

impl Counts {
    fn from_ledgers(ledgers: &[Delivery]) -> Self {
        let sum = |count: Count| ledgers.iter().map(count).sum();
        Self {
            attempted: sum(|ledger| ledger.attempted),
            acknowledged: sum(|ledger| ledger.acknowledged),
            rejected: sum(|ledger| ledger.rejected),
            unknown: sum(|ledger| ledger.unknown),
            received: sum(|ledger| ledger.received),
            lost: sum(|ledger| ledger.lost),
            duplicated: sum(|ledger| ledger.duplicated),
            reordered: sum(|ledger| ledger.reordered),
            corrupted: sum(|ledger| ledger.corrupted),
            stray: sum(|ledger| ledger.stray),
            reordered_redelivered: sum(|ledger| ledger.reordered_redelivered),
            resurrected: sum(|ledger| ledger.resurrected),
        }
    }
}

impl StageCounts {
    /// Whether there is a duplicate for every twentieth message. Consumers then spend a noticeable time on them.
    pub(crate) fn has_many_duplicates(&self) -> bool {
        self.counts.duplicated.saturating_mul(20) >= self.counts.received.max(1)
    }
}

fn outrun_child(subject: &Subject) -> Option<Holding> {
    let with_duplicates = subject.trials.iter().filter(|trial| trial.delivery.duplicated > 0);
    let children = Holding::sums(with_duplicates.flat_map(|trial| &trial.holdings));
    children.into_iter().filter(|child| child.forgotten > 0).max_by_key(|child| child.forgotten)
}

impl DeliveryState {
    fn from_subject(run: &Run, subject: &Subject, outcome: Option<&Outcome>) -> Self {
        match outcome {
            Some(Outcome::Broken) => Self::Broken,
            _ if subject.trials.is_empty() => Self::NotMeasured,
            Some(Outcome::NotVerified(_)) => Self::NotVerified,
            _ if run.has_warning(WarningCode::ConsistencyUndecided, subject) => Self::Undecided,
            _ if subject.total(|stage| stage.lost) + subject.in_witness(|witness| witness.lost) > 0 => {
                Self::Missing
            }
            _ if matches!(SubjectKind::from_subject(subject).proof, Proof::Responses | Proof::GroupOnly) => {
                Self::Passed
            }
            _ => Self::NoneLost,
        }
    }
}

impl SubjectConclusion {
    /// The measured open phases in which its producers or its consumers fell behind.
    pub fn phases_behind(&self) -> impl Iterator<Item = (&String, &KeepingUp)> {
        self.phases.iter().filter(|(_, carried)| carried.fell_behind())
    }

    pub(super) fn from_subject(
        run: &Run,
        table: &VerdictTable,
        subject: &Subject,
        objective: Option<&Objective>,
    ) -> Self {
        let stages = subject
            .ledgers()
            .iter()
            .map(|ledger| StageCounts {
                stage: ledger.stage,
                overload: ledger.overload,
                trials: ledger.trials,
                counts: Counts::from_ledgers(std::slice::from_ref(&ledger.delivery)),
                not_received: ledger.not_received,
                consumer_restarts: ledger.consumer_restarts,
                may_be_late: ledger.delivery.drain_deadline_passed,
            })
            .collect();
        let counts =
            Counts::from_ledgers(&Vec::from_iter(subject.ledgers().iter().map(|stage| stage.counted())));
        let mut outcome = subject.outcome().clone();
        if subject.objective.is_some() && objective.is_none() {
            outcome =
                outcome.max(Some(Outcome::NotVerified("the record's objective cannot be read".to_owned())));
        }
        let in_trials: Vec<Delivery> = subject.trials.iter().map(|trial| trial.delivery.clone()).collect();
        let violations = distinct(in_trials.iter().flat_map(|ledger| &ledger.violations));
        let mut errors = BTreeMap::new();
        for (text, count) in
            subject.trials.iter().flat_map(|trial| &trial.rejections).chain(&subject.curve.errors)
        {
            *errors.entry(text.clone()).or_default() += count;
        }
        let carried = |phase: String| table.row(subject, &phase).keeping_up.map(|found| (phase, found));
        let mut found = Self {
            errors,
            outages: subject.outages(),
            service: Service::from_subject(table, subject),
            phases: run.measured_phases().into_iter().filter_map(carried).collect(),
            name: subject.name.clone(),
            stages,
            counts,
            state: DeliveryState::from_subject(run, subject, outcome.as_ref()),
            outcome,
            verdict: None,
            reasons: Vec::new(),
            highest_per_s: None,
            headroom: None,
            holds: subject.stages.holds.clone(),
            cut_short: subject.cut_short(),
            in_trials: Counts::from_ledgers(&in_trials),
            promise: in_trials.first().map(|ledger| ledger.promise.clone()),
            violations: violations
                .into_iter()
                .chain(subject.broken_elsewhere.as_deref())
                .map(str::to_owned)
                .collect(),
            program_jobs: ProgramJobs::from_subject(subject),
            consumer_jobs: ConsumerJobs::from_subject(subject),
            limited_jobs: LimitedJobs::from_subject(subject),
            outrun_child: outrun_child(subject),
            carried_over: messages_carried_over(subject),
            is_yardstick: SubjectKind::from_subject(subject).is_yardstick && !run.kind().is_yardstick,
            judgement: None,
        };
        let mut searched = run.capacity.iter().flat_map(|search| &search.subjects);
        if let Some(objective) = objective {
            found.take_judgement(objective.judge(run, table, subject), objective.rate_per_s);
        } else if let Some((verdict, reason)) = subject.stages.open_search.clone() {
            found.verdict = Some(verdict);
            found.reasons = vec![reason];
        } else if let Some(capacity) = searched.find(|capacity| capacity.subject == subject.name) {
            found.take_capacity(capacity, run.partial);
        }
        found
    }

    pub(crate) fn is_broken(&self) -> bool {
        self.outcome == Some(Outcome::Broken)
    }

    /// Why it is not verified, if that is its outcome.
    pub(crate) fn not_verified(&self) -> Option<&str> {
        self.outcome.as_ref()?.cause()
    }

    /// Whether nothing puts its delivery in doubt, so that its figures may be compared.
    pub(crate) fn is_sound(&self) -> bool {
        !self.is_broken() && self.not_verified().is_none()
    }

    /// Acknowledged messages that did not arrive and are not proven lost, over all stages.
    pub(crate) fn not_received(&self) -> u64 {
        self.stages.iter().map(|stage| stage.not_received).sum()
    }

    /// The requests that failed at a rate which the run chose itself, and which proved too high.
    pub(crate) fn failed_in_overload(&self) -> u64 {
        let overloads = self.stages.iter().filter(|stage| stage.overload);
        overloads.map(|stage| stage.counts.rejected + stage.counts.unknown).sum()
    }

    fn take_judgement(&mut self, judgement: ObjectiveResult, rate_per_s: f64) {
        self.verdict = Some(judgement.verdict);
        self.reasons.clone_from(&judgement.reasons);
        self.highest_per_s = judgement.highest_per_s;
        self.headroom = judgement.highest_per_s.map(|highest| highest / rate_per_s);
        self.judgement = Some(judgement);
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
        self.verdict = Some(verdict);
        self.reasons = reasons;
    }
}
