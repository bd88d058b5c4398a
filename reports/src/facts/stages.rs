//! What a subject did in the stages of a run besides its rounds.
//!
//! Released functions take a [`Run`](crate::record::Run) alone, and its types can get no new field. So the record keeps this
//! as one value in `Subject::settings`, which no other module reads.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Fate, ServerLimit};
use crate::record::{Delivery, DeliveryVerdict, Subject, Trial};

pub(super) const STAGES: &str = "stages";
/// The judged holds, as 0.1.2 wrote them. It is still written, and read only from a record without [`STAGES`].
pub(super) const RELEASED_HOLDS: &str = "objective.holds";
pub(super) const CUT_SHORT: &str = "cut_short";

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
}

/// How a subject did by an objective.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[doc(hidden)]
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
#[doc(hidden)]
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
pub(crate) struct StageLedger {
    pub(crate) stage: Stage,
    /// Whether the run chose the rate of these trials itself, and it proved too high.
    pub(crate) overload: bool,
    pub(crate) trials: usize,
    pub(crate) not_received: u64,
    #[serde(default)]
    pub(crate) consumer_restarts: u64,
    pub(crate) delivery: Delivery,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Stages {
    /// The stage that `Subject::trials` are from. Unless it is the rounds, `ledgers` count those trials too.
    figures_from: Stage,
    ledgers: Vec<StageLedger>,
    holds: Vec<HoldResult>,
    /// The trials of all stages that gave no result, and so are in no ledger.
    failed_trials: usize,
    /// If a search found no rate and its last probe was no miss: that probe's verdict and reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    open_search: Option<(Verdict, String)>,
    /// The gravest fate of a message in these stages, and a file of evidence that has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    evidence: Option<(Fate, String)>,
    /// The limits of its own that a server reached in these stages.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    server_limits: Vec<(Stage, ServerLimit)>,
}

impl Stages {
    fn add_server_limit(&mut self, stage: Stage, limit: ServerLimit) {
        if !self.server_limits.iter().any(|(_, known)| known.is_same(&limit)) {
            self.server_limits.push((stage, limit));
        }
    }

    fn add(&mut self, more: StageLedger) {
        match self.ledgers.iter_mut().find(|it| (it.stage, it.overload) == (more.stage, more.overload)) {
            Some(known) => known.add(&more),
            None => self.ledgers.push(more),
        }
    }
}

impl StageLedger {
    fn of(stage: Stage, overload: bool, trial: &Trial) -> Self {
        let delivery = Delivery { violations: Vec::new(), ..trial.delivery.clone() };
        Self {
            stage,
            overload,
            trials: 1,
            not_received: trial.not_received(),
            consumer_restarts: trial.consumer_restarts(),
            delivery,
        }
    }

    fn add(&mut self, more: &Self) {
        self.trials += more.trials;
        self.not_received += more.not_received;
        self.consumer_restarts += more.consumer_restarts;
        let (sum, more) = (&mut self.delivery, &more.delivery);
        sum.attempted += more.attempted;
        sum.acknowledged += more.acknowledged;
        sum.rejected += more.rejected;
        sum.unknown += more.unknown;
        sum.received += more.received;
        sum.lost += more.lost;
        sum.duplicated += more.duplicated;
        sum.reordered += more.reordered;
        sum.reordered_redelivered += more.reordered_redelivered;
        sum.corrupted += more.corrupted;
        sum.stray += more.stray;
        sum.resurrected += more.resurrected;
        sum.drain_deadline_passed |= more.drain_deadline_passed;
        if more.verdict == DeliveryVerdict::Violated {
            sum.verdict = more.verdict;
        }
    }

    /// What it adds to the subject's totals. A search overloads a subject on purpose, and refusing is the right answer
    /// to that. So only the messages that the subject accepted count there.
    pub(crate) fn counted(self) -> Delivery {
        let all = self.delivery;
        if self.overload {
            Delivery { attempted: all.acknowledged, rejected: 0, unknown: 0, ..all }
        } else {
            all
        }
    }
}

impl Subject {
    fn stages(&self) -> Stages {
        self.settings.get(STAGES).and_then(|it| Stages::deserialize(it).ok()).unwrap_or_default()
    }

    fn change_stages(&mut self, change: impl FnOnce(&mut Stages)) {
        let mut stages = self.stages();
        change(&mut stages);
        self.settings.insert(STAGES.to_owned(), json!(stages));
    }

    /// Counts a trial that is no round, in the record of its own stage.
    #[doc(hidden)]
    pub fn count_trial(&mut self, stage: Stage, is_overload: bool, trial: &Trial) {
        self.change_stages(|stages| {
            if matches!(stage, Stage::Probes | Stage::Holds) {
                stages.figures_from = stage;
            }
            stages.add(StageLedger::of(stage, is_overload, trial));
            for limit in trial.server_limits() {
                stages.add_server_limit(stage, limit);
            }
            let found = trial.evidence().and_then(|it| it.gravest().zip(it.file));
            // An overload leaves a backlog by design.
            let found = found.filter(|(fate, _)| !is_overload || !matches!(fate, Fate::Held | Fate::Missing));
            stages.evidence = stages.evidence.take().into_iter().chain(found).min();
        });
    }

    /// Takes over the counts from the record of a later stage, which is in `folder`.
    #[doc(hidden)]
    pub fn count_stage(&mut self, later: &Self, folder: &str) {
        self.change_stages(|stages| {
            later.ledgers().into_iter().for_each(|it| stages.add(it));
            stages.failed_trials += later.stages().failed_trials;
            for (stage, limit) in later.stages().server_limits {
                stages.add_server_limit(stage, limit);
            }
            let found = later.stages().evidence.map(|(fate, file)| (fate, format!("{folder}/{file}")));
            stages.evidence = stages.evidence.take().into_iter().chain(found).min();
        });
    }

    /// Whether it has a hold of 0.1.2, which left the counts in the hold's own record.
    pub(crate) fn has_uncounted_hold(&self) -> bool {
        !self.settings.contains_key(STAGES) && self.hold().is_some()
    }

    /// Takes over those counts. Without `held`, the totals are only lower bounds.
    pub(crate) fn count_released_hold(&mut self, held: Option<&Self>) {
        let holds = self.holds();
        self.change_stages(|stages| {
            stages.holds = holds;
            stages.failed_trials += usize::from(held.is_none());
            for trial in held.iter().flat_map(|held| &held.trials) {
                stages.add(StageLedger::of(Stage::Holds, false, trial));
            }
        });
    }

    #[doc(hidden)]
    pub fn count_failed_trial(&mut self) {
        self.change_stages(|stages| stages.failed_trials += 1);
    }

    /// Whether a trial failed or ended early, so that every count is only a lower bound.
    pub(crate) fn lacks_trials(&self) -> bool {
        self.stages().failed_trials > 0 || self.cut_short().is_some()
    }

    /// Each limit of its own that a server reached, with the first stage in which it did.
    pub(crate) fn server_limits(&self) -> Vec<(Stage, ServerLimit)> {
        let stored = self.stages();
        let mut all = Stages::default();
        let in_trials =
            self.trials.iter().flat_map(Trial::server_limits).map(|limit| (stored.figures_from, limit));
        for (stage, limit) in in_trials.chain(stored.server_limits) {
            all.add_server_limit(stage, limit);
        }
        all.server_limits
    }

    pub(crate) fn evidence_of_stages(&self) -> Option<(Fate, String)> {
        self.stages().evidence
    }

    pub(crate) fn open_search(&self) -> Option<(Verdict, String)> {
        self.stages().open_search
    }

    #[doc(hidden)]
    pub fn set_open_search(&mut self, why: Option<(Verdict, String)>) {
        self.change_stages(|stages| stages.open_search = why);
    }

    /// The ledgers of all stages.
    pub(crate) fn ledgers(&self) -> Vec<StageLedger> {
        let (stored, mut all) = (self.stages(), Stages::default());
        let rounds = self.trials.iter().filter(|_| stored.figures_from == Stage::Rounds);
        let rounds = rounds.map(|trial| StageLedger::of(Stage::Rounds, false, trial));
        rounds.chain(stored.ledgers).for_each(|it| all.add(it));
        all.ledgers
    }

    /// Its holds. Their rates fall, and only the last can have met the objective.
    #[doc(hidden)]
    pub fn holds(&self) -> Vec<HoldResult> {
        let stored = self.settings.get(STAGES).map(|it| &it["holds"]).or(self.settings.get(RELEASED_HOLDS));
        stored.and_then(|holds| Vec::deserialize(holds).ok()).unwrap_or_default()
    }

    #[doc(hidden)]
    pub fn set_holds(&mut self, holds: Vec<HoldResult>) {
        let judged = holds.iter().filter(|it| it.is_judged()).collect::<Vec<_>>();
        self.settings.extend((!judged.is_empty()).then(|| (RELEASED_HOLDS.to_owned(), json!(judged))));
        self.change_stages(|stages| stages.holds = holds);
    }

    /// Why one of its rounds ended early.
    pub(crate) fn cut_round(&self) -> Option<String> {
        self.trials.iter().find_map(Trial::cut_short).filter(|_| self.stages().figures_from == Stage::Rounds)
    }

    /// Its last hold, if that ended early or never began.
    pub(crate) fn cut_hold(&self) -> Option<HoldResult> {
        self.holds().pop().filter(|hold| hold.verdict == Some(Verdict::CutShort))
    }

    /// Why it did not get all the load that the user asked for.
    #[doc(hidden)]
    pub fn cut_short(&self) -> Option<String> {
        let of_search = || Some(self.open_search().filter(|(verdict, _)| *verdict == Verdict::CutShort)?.1);
        self.cut_round().or_else(|| self.cut_hold()?.reasons.into_iter().next()).or_else(of_search)
    }

    /// The subject as if `trial` were all that it did.
    #[doc(hidden)]
    pub fn with_only(&self, trial: Trial) -> Self {
        let mut alone = Self { trials: vec![trial], ..self.clone() };
        alone.settings.retain(|key, _| key != STAGES && key != RELEASED_HOLDS);
        alone.forget_incidents();
        alone
    }
}

impl HoldResult {
    /// A hold that is due and has not run.
    pub fn not_run(cause: &str) -> Self {
        Self { verdict: Some(Verdict::CutShort), reasons: vec![cause.to_owned()], ..Self::default() }
    }

    /// Whether it ran to its end under an objective.
    pub(crate) fn is_judged(&self) -> bool {
        self.length_s > 0.0 && self.verdict.is_some_and(|verdict| verdict != Verdict::CutShort)
    }
}

impl Trial {
    /// Records why the load ended before its time, like `the run was interrupted`.
    #[doc(hidden)]
    pub fn set_cut_short(&mut self, cause: impl Into<String>) {
        self.set_note(CUT_SHORT, cause.into());
    }

    #[doc(hidden)]
    pub fn cut_short(&self) -> Option<String> {
        self.note(CUT_SHORT)
    }
}
