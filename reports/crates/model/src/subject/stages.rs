//! What a subject did in the stages of a run besides its rounds, and its counts over all stages.

use serde::{Deserialize, Serialize};

use super::Subject;
use crate::{
    Count, Delivery, DeliveryVerdict, Fate, Phase, ServerLimit, StageOutage, Trial, UnplannedOutage,
};

/// A part of a run that tries the subjects in its own way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Stage {
    /// The load that lets a server settle before it is measured.
    WarmUp,
    /// The trials of the user's own load.
    #[default]
    Rounds,
    /// The trials of a search for capacity or headroom.
    Probes,
    /// The long trials at the end.
    Holds,
    /// The trials that climb through rising rates.
    Curve,
}

/// How a subject did by an objective.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    Met,
    Missed,
    /// The load ran, but it shows neither.
    NotJudged,
    /// A stop signal or a limit of the machine ended the load early.
    CutShort,
}

/// One long trial.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HoldResult {
    /// `None` in a closed phase, and if the hold never began.
    pub rate_per_s: Option<f64>,
    /// How long the load lasted.
    pub length_s: f64,
    /// `None` for a whole hold without an objective.
    pub verdict: Option<Verdict>,
    /// Why it is not met. If it was cut short, the first is the cause, and the others are what it had shown by then.
    pub reasons: Vec<String>,
    /// The conditions that it missed, in words.
    pub missed: Vec<String>,
}

/// The summed ledgers of some trials of one stage.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StageLedger {
    pub stage: Stage,
    /// Whether the run chose the rate of these trials itself, and it proved too high.
    pub overload: bool,
    pub trials: usize,
    pub not_received: u64,
    #[serde(default)]
    pub consumer_restarts: u64,
    #[serde(default)]
    pub dead_letters: u64,
    pub delivery: Delivery,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stages {
    /// The stage that `Subject::trials` are from. Unless it is the rounds, `ledgers` count those trials too.
    pub figures_from: Stage,
    pub ledgers: Vec<StageLedger>,
    /// Their rates fall, and only the last can have met the objective.
    pub holds: Vec<HoldResult>,
    /// The trials of all stages that gave no result, and so are in no ledger.
    pub failed_trials: usize,
    /// The rounds among them.
    #[serde(skip_serializing_if = "is_zero")]
    pub failed_rounds: usize,
    /// If a search found no rate and its last probe was no miss: that probe's verdict and reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_search: Option<(Verdict, String)>,
    /// The gravest fate of a message in these stages, and a file of evidence that has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evidence: Option<(Fate, String)>,
    /// The limits of its own that a server reached in these stages.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub server_limits: Vec<(Stage, ServerLimit)>,
    /// The longest in these stages, in order of time.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outages: Vec<StageOutage>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde hands a reference")]
fn is_zero(count: &usize) -> bool {
    *count == 0
}

impl Stages {
    /// Adds the outages of one or more trials.
    pub fn add_outages(&mut self, stage: Stage, is_overload: bool, outages: &[UnplannedOutage]) {
        let is_strained = is_overload || stage == Stage::WarmUp;
        for outage in outages {
            if !is_strained || outage.length_s >= UnplannedOutage::UNDER_STRAIN_MIN_S {
                self.outages.push(StageOutage { stage, outage: outage.clone() });
            }
        }
        UnplannedOutage::keep_longest(&mut self.outages, UnplannedOutage::KEPT_MAX, |one| &one.outage);
    }

    fn add_server_limits(&mut self, stage: Stage, limits: &[ServerLimit]) {
        for limit in limits {
            if !self.server_limits.iter().any(|(_, known)| known.is_same(limit)) {
                self.server_limits.push((stage, limit.clone()));
            }
        }
    }

    pub(crate) fn add(&mut self, more: StageLedger) {
        let is_same = |known: &&mut StageLedger| known.stage == more.stage && known.overload == more.overload;
        match self.ledgers.iter_mut().find(is_same) {
            Some(known) => known.add(&more),
            None => self.ledgers.push(more),
        }
    }

    /// Keeps the graver evidence.
    fn add_evidence(&mut self, found: Option<(Fate, String)>) {
        self.evidence = self.evidence.take().into_iter().chain(found).min();
    }
}

impl StageLedger {
    pub(crate) fn from_trial(stage: Stage, overload: bool, trial: &Trial) -> Self {
        let delivery = Delivery { violations: Vec::new(), ..trial.delivery.clone() };
        Self {
            stage,
            overload,
            trials: 1,
            not_received: trial.not_received,
            consumer_restarts: trial.consumer_restarts,
            dead_letters: trial.dead_letters(),
            delivery,
        }
    }

    fn add(&mut self, more: &Self) {
        self.trials += more.trials;
        self.not_received += more.not_received;
        self.consumer_restarts += more.consumer_restarts;
        self.dead_letters += more.dead_letters;
        self.delivery.add(&more.delivery);
    }

    /// What it adds to the subject's totals. A search overloads a subject on purpose, and refusing is the right answer
    /// to that. So only the messages that the subject accepted count there.
    pub fn counted(&self) -> Delivery {
        let all = self.delivery.clone();
        if self.overload {
            Delivery { attempted: all.acknowledged, rejected: 0, unknown: 0, ..all }
        } else {
            all
        }
    }
}

impl Subject {
    /// Counts a trial that is no round, in the record of its own stage.
    pub fn count_trial(&mut self, stage: Stage, is_overload: bool, trial: &Trial) {
        let stages = &mut self.stages;
        if matches!(stage, Stage::Probes | Stage::Holds) {
            stages.figures_from = stage;
        }
        stages.add(StageLedger::from_trial(stage, is_overload, trial));
        stages.add_server_limits(stage, &trial.server_limits);
        stages.add_outages(stage, is_overload, &trial.outages);
        let found =
            trial.evidence.as_ref().and_then(|evidence| evidence.gravest().zip(evidence.file.clone()));
        // An overload leaves a backlog by design.
        let found = found.filter(|(fate, _)| !is_overload || !matches!(fate, Fate::Held | Fate::Missing));
        stages.add_evidence(found);
    }

    /// Counts a climb that ended in an overload. Only the requests of the `kept` phases count as failed.
    pub fn count_overloaded_climb(&mut self, trial: &Trial, kept: &[Phase]) {
        let rejected: u64 = kept.iter().map(|phase| phase.errors).sum();
        let unknown: u64 = kept.iter().map(|phase| phase.unknown).sum();
        if rejected + unknown == 0 {
            return self.count_trial(Stage::Curve, true, trial);
        }
        let mut above = trial.clone();
        let all = &mut above.delivery;
        all.attempted = all.attempted.saturating_sub(rejected + unknown);
        all.rejected = all.rejected.saturating_sub(rejected);
        all.unknown = all.unknown.saturating_sub(unknown);
        self.count_trial(Stage::Curve, true, &above);

        let delivery =
            Delivery { attempted: rejected + unknown, rejected, unknown, ..no_messages(&trial.delivery) };
        self.stages.add(StageLedger {
            trials: 0,
            ..StageLedger::from_trial(Stage::Curve, false, &Trial::new(delivery))
        });
    }

    /// Takes over the counts from the record of a later stage, which is in `folder`.
    pub fn count_stage(&mut self, later: &Self, folder: &str) {
        for ledger in later.ledgers() {
            self.stages.add(ledger);
        }
        self.stages.failed_trials += later.stages.failed_trials;
        for (stage, limit) in &later.stages.server_limits {
            self.stages.add_server_limits(*stage, std::slice::from_ref(limit));
        }
        for StageOutage { stage, outage } in later.outages() {
            self.stages.add_outages(stage, false, &[outage]);
        }
        let evidence = later.stages.evidence.as_ref();
        self.stages.add_evidence(evidence.map(|(fate, file)| (*fate, format!("{folder}/{file}"))));
    }

    /// The sums of all stages, that of its own trials included.
    pub fn ledgers(&self) -> Vec<StageLedger> {
        let mut all = Stages::default();
        if self.stages.figures_from == Stage::Rounds {
            for trial in &self.trials {
                all.add(StageLedger::from_trial(Stage::Rounds, false, trial));
            }
        }
        for ledger in &self.stages.ledgers {
            all.add(ledger.clone());
        }
        all.ledgers
    }

    /// The longest unplanned outages of all stages, in order of time.
    pub fn outages(&self) -> Vec<StageOutage> {
        let mut all = Stages { outages: self.stages.outages.clone(), ..Stages::default() };
        if self.stages.figures_from == Stage::Rounds {
            for trial in &self.trials {
                all.add_outages(Stage::Rounds, false, &trial.outages);
            }
        }
        all.outages
    }

    /// A count, summed over all stages.
    pub fn total(&self, count: Count) -> u64 {
        self.ledgers().iter().map(|stage| count(&stage.counted())).sum()
    }

    /// A count of the witness queues whose messages are in no other count.
    pub fn in_witness(&self, count: Count) -> u64 {
        let witnesses = self.trials.iter().filter_map(|trial| trial.witness.as_ref());
        witnesses.filter(|witness| witness.is_apart).map(|witness| count(&witness.delivery)).sum()
    }

    /// Each limit of its own that a server reached, with the first stage in which it did.
    pub fn server_limits(&self) -> Vec<(Stage, ServerLimit)> {
        let mut all = Stages::default();
        for trial in &self.trials {
            all.add_server_limits(self.stages.figures_from, &trial.server_limits);
        }
        for (stage, limit) in &self.stages.server_limits {
            all.add_server_limits(*stage, std::slice::from_ref(limit));
        }
        all.server_limits
    }

    /// Why one of its rounds ended early.
    pub fn cut_round(&self) -> Option<String> {
        let cause = self.trials.iter().find_map(|trial| trial.cut_short.clone());
        cause.filter(|_| self.stages.figures_from == Stage::Rounds)
    }

    /// Its last hold, if that ended early or never began.
    pub fn cut_hold(&self) -> Option<&HoldResult> {
        self.stages.holds.last().filter(|hold| hold.verdict == Some(Verdict::CutShort))
    }

    /// Why it did not get all the load that the user asked for.
    pub fn cut_short(&self) -> Option<String> {
        let of_search = || match &self.stages.open_search {
            Some((Verdict::CutShort, reason)) => Some(reason.clone()),
            _ => None,
        };
        self.cut_round().or_else(|| self.cut_hold()?.reasons.first().cloned()).or_else(of_search)
    }

    /// The subject as if `trial` were all that it did.
    pub fn with_only(&self, trial: Trial) -> Self {
        Self {
            trials: vec![trial],
            stages: Stages::default(),
            broken_elsewhere: None,
            not_verified_elsewhere: None,
            ..self.clone()
        }
    }
}

/// A ledger with the promise of `like`, and without counts.
fn no_messages(like: &Delivery) -> Delivery {
    Delivery {
        attempted: 0,
        acknowledged: 0,
        rejected: 0,
        unknown: 0,
        received: 0,
        lost: 0,
        duplicated: 0,
        reordered: 0,
        corrupted: 0,
        stray: 0,
        reordered_redelivered: 0,
        resurrected: 0,
        drain_deadline_passed: false,
        promise: like.promise.clone(),
        verdict: DeliveryVerdict::Kept,
        violations: Vec::new(),
    }
}

impl HoldResult {
    /// A hold that is due and has not run.
    pub fn not_run(cause: &str) -> Self {
        Self { verdict: Some(Verdict::CutShort), reasons: vec![cause.to_owned()], ..Self::default() }
    }

    /// Whether it ran to its end under an objective.
    pub fn is_judged(&self) -> bool {
        self.length_s > 0.0 && self.verdict.is_some_and(|verdict| verdict != Verdict::CutShort)
    }
}
