//! One thing that a run shows, as typed values.

use queuebench_model::{Drift, Holding, Stage, StageOutage, Subject};
use serde::Serialize;

use super::{
    faults::{FaultResult, Unrecovered},
    upgrade::UpgradeResult,
};
use crate::{
    run::{Counted, Run, SubjectKind},
    text::last_lines,
};

/// What a [`Finding`] says. The kinds are ordered by gravity, the gravest first, and the answer leads in that order.
///
/// A later version may add a kind anywhere in that order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum FindingKind {
    /// The subject broke its promise. The count is that of its lost messages, unless it was allowed to lose them.
    PromiseBroken,
    /// A member did not serve on the release of an upgrade or a rollback. The count is that of the trials.
    UpgradeRefused,
    /// Calls of a load test's operation failed. That fails the run, unless a gate or the objective limits the errors.
    CallsFailed,
    /// The run proves neither that the subject kept its promise nor that it broke it.
    NotVerified,
    /// The run was asked for a fault, and could inject it into no subject.
    NoFaultInjected,
    /// A server ended although the run did not stop it. The count says how often.
    ServerEnded,
    /// A server came back from a fault without its queue. The count is that of the trials.
    QueueGone,
    /// The subject lost acknowledged messages, and its promise or its durability class allows that.
    AllowedLoss,
    /// The same for the witness queue, which the run fills beside the load to see what a server keeps. These messages are
    /// in no other count.
    AllowedWitnessLoss,
    /// The children of a composite do not hold the same messages. The count is that of the messages that only one holds.
    ChildrenDiffer,
    /// Acknowledged messages had not arrived when the trial ended, and the subject does not promise that they will.
    Undelivered,
    /// A server reached a limit of its own.
    ServerLimit,
    /// The subject or its broker served nothing for a while, although the run had no fault. The metric is the longest such
    /// outage, and the count is their number.
    Outage,
    /// The subject rejected messages. Those at a rate that the run only tried out do not count.
    Rejections,
    /// A consumer ended by itself and was started again. The count says how often.
    ConsumerRestarts,
    /// The subject missed the objective, or a search found no rate at which it meets it.
    ObjectiveMissed,
    /// A gate failed, or is inconclusive in a way that fails the run. The cause is the gate as written.
    GateFailed,
    /// The run shows neither that the subject meets the objective nor that it misses it.
    ObjectiveNotJudged,
    /// A gate is inconclusive, and lets the run pass because only noise is in the way. The cause is the gate as written.
    GateUndecided,
    /// The subject did not get all of its load.
    CutShort,
    /// The subject had not recovered from a fault when the load ended. The metric is its time without acknowledgements.
    NotRecovered,
    /// The subject did not keep up with the offered rate of a phase. The metric is its throughput there, or its
    /// p95 if it fell behind only in its hold.
    FellBehind,
    /// The subject was much slower in its hold than in its short trials. The metric is its p95 there, or its throughput
    /// under a closed load.
    SlowedDown,
    /// A figure changed while the load stayed the same. The metric is a key of a hold's `steps`, like `rss_bytes`, and
    /// the value is the level that it reached.
    Drift,
    /// A value of the record could not be read, so a figure or an explanation is missing.
    UnreadableValue,
    /// Each child of a composite holds every message. The count is that of the messages.
    ChildrenAgree,
    /// An upgrade or a rollback reached all members. The metric is the time without acknowledgements in all its steps.
    Upgrade,
    /// What a fault cost, or several that overlap. The metric is the outage, and the count is that of the messages hit.
    FaultCost,
    /// In one metric, the subject beats each of its rivals or is shown to be alike, and it beats at least one.
    Lead,
}

/// One thing that a run shows. It prints as a sentence.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Finding {
    pub(crate) kind: FindingKind,
    pub(crate) subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) point: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stage: Option<Stage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) count: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) out_of: Option<u64>,
    /// The part of a loss that is not of the user's load.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) in_witness: Option<WitnessPart>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) metric: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) value: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<String>,
    /// Why the figure of a gate was not measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) not_measured: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) log: Option<LogQuote>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) upgrade: Option<Box<UpgradeResult>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fault: Option<Box<FaultResult>>,
    #[serde(skip)]
    pub(crate) counted: Counted,
    #[serde(skip)]
    pub(crate) subject_kind: SubjectKind,
    /// How the count divides among the stages.
    #[serde(skip)]
    pub(crate) by_stage: Vec<StageCount>,
    #[serde(skip)]
    pub(crate) detail: Detail,
    #[serde(skip)]
    pub(crate) breach: Option<Breach>,
}

/// How much the witness queue adds to a finding's `count` and `out_of`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct WitnessPart {
    pub(crate) count: u64,
    pub(crate) out_of: u64,
}

impl WitnessPart {
    /// `None` unless the subject's counts include those of a witness queue, as they do after a power cut.
    pub(super) fn of_loss(subject: &Subject) -> Option<Self> {
        let witnesses = subject.trials.iter().filter_map(|trial| trial.witness.as_ref());
        witnesses
            .filter(|witness| !witness.is_apart)
            .map(|witness| Self { count: witness.delivery.lost, out_of: witness.delivery.acknowledged })
            .reduce(Self::plus)
    }

    fn plus(self, other: Self) -> Self {
        Self { count: self.count + other.count, out_of: self.out_of + other.out_of }
    }
}

/// A few whole lines of a server's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct LogQuote {
    /// Like `logs/nats.log ends with`.
    pub(crate) title: String,
    pub(crate) lines: Vec<String>,
}

impl LogQuote {
    /// `None` for an empty log.
    pub(crate) fn from_lines(title: String, log: &[String]) -> Option<Self> {
        (!log.is_empty()).then(|| Self { title, lines: last_lines(log) })
    }
}

/// What the sentence on a broken promise has no room for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Breach {
    /// Those that broke it.
    pub(crate) trials: usize,
    pub(crate) further_violations: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StageCount {
    pub(crate) stage: Stage,
    pub(crate) count: u64,
}

/// What only the sentence of some findings needs.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Detail {
    None,
    /// The loss itself broke the promise, in the trials that give the figures.
    BrokenByLoss,
    /// The promise broke in another trial, which the cause names.
    BrokenElsewhere,
    /// All of the loss was in trials with a power cut.
    PowerCut,
    /// All of the loss was in trials with this one kind of fault.
    Fault(String),
    /// The witness queue lost all that was acknowledged before the fault.
    KeptNothing,
    /// A worker that promises at-most-once was ended during a job.
    EndedWorker,
    /// A gate or the objective allows the failed calls, or a gate has failed for them.
    ErrorLimit,
    Gate(Box<super::gate::GateVerdict>),
    /// `end_to_end` says whether rate and latency are the consumers'.
    Drift {
        drift: Drift,
        end_to_end: bool,
    },
    Unrecovered(Unrecovered),
    /// In order of time.
    Outages(Vec<StageOutage>),
    /// What each child of a composite holds, and whether together they have every acknowledged message.
    Children {
        holdings: Vec<Holding>,
        lost_none: bool,
        /// The holdings leave out the messages of a curve.
        has_curve: bool,
    },
}

impl Finding {
    pub(super) fn new(kind: FindingKind, run: &Run, subject: Option<&Subject>) -> Self {
        Self {
            kind,
            subject: subject.map(|subject| subject.name.clone()),
            point: None,
            stage: None,
            count: None,
            out_of: None,
            in_witness: None,
            metric: None,
            value: None,
            cause: None,
            not_measured: None,
            log: None,
            upgrade: None,
            fault: None,
            counted: run.counted(),
            subject_kind: subject.map(SubjectKind::from_subject).unwrap_or_default(),
            by_stage: Vec::new(),
            detail: Detail::None,
            breach: None,
        }
    }

    /// Adds to the count and to its stage.
    pub(super) fn add_count(&mut self, more: StageCount) {
        match self.by_stage.iter_mut().find(|known| known.stage == more.stage) {
            Some(known) => known.count += more.count,
            None => self.by_stage.push(more),
        }
        self.count = Some(self.count.unwrap_or(0) + more.count);
        self.stage = (self.by_stage.len() == 1).then_some(more.stage);
    }

    pub(crate) fn is_of_forbidden_errors(&self) -> bool {
        self.kind == FindingKind::CallsFailed && self.detail != Detail::ErrorLimit
    }

    /// What it says.
    pub fn kind(&self) -> FindingKind {
        self.kind
    }

    /// The name of its subject; `None` if it is about the whole run.
    pub fn subject(&self) -> Option<&str> {
        self.subject.as_deref()
    }

    /// The index of its point in a sweep, from 0; `None` in a run that is no sweep.
    pub fn point(&self) -> Option<usize> {
        self.point
    }

    /// The stage that showed it; `None` if several did, or the record does not tell.
    pub fn stage(&self) -> Option<Stage> {
        self.stage
    }

    /// How many messages it is about, over all stages, unless its [kind](FindingKind) counts something else.
    pub fn count(&self) -> Option<u64> {
        self.count
    }

    /// What the count is a part of: the acknowledged messages for a loss, and the attempted ones for rejections.
    pub fn out_of(&self) -> Option<u64> {
        self.out_of
    }

    /// The key of the metric of a gate or a lead, like `end_to_end_p95_us`.
    pub fn metric(&self) -> Option<&str> {
        self.metric.as_deref()
    }

    /// The figure of that metric, in the unit of its key.
    pub fn value(&self) -> Option<f64> {
        self.value
    }

    /// Why it happened, as far as the run has evidence. The words are for people, and may change.
    pub fn cause(&self) -> Option<&str> {
        self.cause.as_deref()
    }
}

/// A finding over all the points that have it. A run that is no sweep has none.
#[derive(Clone, Debug)]
pub(crate) struct Gathered {
    /// It has the sum of the counts, and the cause of the first point.
    pub(crate) finding: Finding,
    pub(crate) points: Vec<usize>,
}

impl Gathered {
    /// Joins the findings of one kind and subject at different points. Their order stays.
    pub(crate) fn all(findings: &[Finding]) -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for finding in findings {
            match all.iter_mut().find(|known| known.can_take(finding)) {
                Some(known) => known.take(finding),
                None => all.push(Self { finding: finding.clone(), points: Vec::from_iter(finding.point) }),
            }
        }
        all
    }

    fn can_take(&self, other: &Finding) -> bool {
        let is_new_point = other.point.is_some_and(|point| !self.points.contains(&point));
        // A metric has no sum, and a limit or a release may be the very thing that is swept.
        let names_its_point = matches!(other.kind, FindingKind::ServerLimit | FindingKind::UpgradeRefused);
        let is_alike = other.metric.is_none()
            && other.kind != FindingKind::ChildrenDiffer
            && (!names_its_point || other.cause == self.finding.cause);
        is_new_point && is_alike && other.kind == self.finding.kind && other.subject == self.finding.subject
    }

    fn take(&mut self, other: &Finding) {
        self.points.extend(other.point);
        let sum = &mut self.finding;
        for part in &other.by_stage {
            sum.add_count(*part);
        }
        sum.out_of = sum.out_of.into_iter().chain(other.out_of).reduce(|a, b| a + b);
        sum.in_witness = sum.in_witness.into_iter().chain(other.in_witness).reduce(WitnessPart::plus);
        if sum.detail != other.detail && sum.kind != FindingKind::PromiseBroken {
            sum.detail = Detail::None;
        }
    }
}
