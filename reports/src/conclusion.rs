//! Decides what a run has shown: the delivery counts, who kept up, who is faster, and whether each gate passed. All outputs and the exit code
//! come from here, and no other module judges.
//!
//! A sweep's points, the search for headroom and the soak test each have a record of their own. Their results count for the whole run. For
//! example, a message that was lost in the soak test fails a gate on `delivery.lost`.

use queuebench_model::{DeliveryVerdict, Verdict};
use serde::{Deserialize, Serialize};

use crate::{record::Verdicts, run::Run};

mod capacity;
mod caveats;
mod change;
mod comparisons;
mod concluded;
mod consumers;
mod curve;
pub(crate) mod faults;
mod figures;
mod finding;
mod findings;
pub mod gate;
mod groups;
mod jobs;
pub(crate) mod limit;
mod main_change;
pub(crate) mod main_figures;
mod more_trials;
pub(crate) mod objective;
mod own_choice;
pub(crate) mod parts;
pub(crate) mod places;
mod ranking;
mod replay;
mod run_comparison;
mod service;
mod shrunken;
mod sizes;
mod statistics;
mod subject;
mod summarize;
pub(crate) mod sweep;
mod table;
pub mod undecided;
mod upgrade;
mod user_limits;
mod warnings;
pub(crate) mod workloads;

pub(crate) use capacity::held_far_above;
pub(crate) use caveats::{Caveat, QUIET, is_routine, place, undecided_caveat};
pub(crate) use change::{Difference, Shown};
pub(crate) use concluded::{Concluded, Origin, Progress, Subject, TrialSeries};
#[cfg(test)]
pub(crate) use curve::RangeRanking;
pub(crate) use curve::{Curves, Range, Reach, SubjectCurve};
pub(crate) use figures::Reading;
pub(crate) use finding::{Detail, Gathered, LogQuote, StageCount};
pub(crate) use groups::{Conditions, Group, is_fair};
pub(crate) use jobs::{ConsumerJobs, LimitedJobs, ProgramJobs};
pub(crate) use main_change::{MainChange, Outcome, RunChanges, SubjectChanges, Value};
pub(crate) use objective::{HEADROOM_FOLDER, Miss, Objective, ObjectiveResult, hold::how_cut};
pub(crate) use own_choice::DecidingWait;
pub(crate) use ranking::{
    Entry,
    leaders::Lead,
    standing::{Rivals, Standing, ranking},
};
pub(crate) use replay::{Backlog, Carried, CatchUp, LoadOutcome, Replay};
pub(crate) use service::{Movement, Service};
pub(crate) use sizes::OfSize;
pub(crate) use statistics::{
    FailoverFigure, Gain as ScalingGain, Limit as ScalingLimit, Point as ScalingPoint, RUNS_FOR_CHANGE, Rule,
    Scaling, Trends, changes,
};
pub(crate) use subject::{DeliveryState, ReadCount};
pub(crate) use table::{Lapse, PhaseMetric};
pub(crate) use upgrade::UpgradeResult;
pub(crate) use user_limits::{DrawnLimit, Mark};

pub use comparisons::KEY_METRICS;
pub use finding::{Finding, FindingKind};
pub use more_trials::{OpenLimit, open_limits};
pub use run_comparison::RunComparison;
pub(crate) use statistics::is_mostly_our_delay;
pub use statistics::{
    Change, Curve, CurvePoint, add_stall_warnings, attach, behind_in_calm_trials, find_outages,
    measure_faults, rate_step, short_of_calm_trials,
};
pub use subject::{Counts, StageCounts, SubjectConclusion};
pub use summarize::summarize;
pub use table::VerdictTable;

use gate::GateVerdicts;
use limit::LimitOutcome;

/// The words of each verdict, the worst first.
const CONSISTENCY: [&str; 3] = ["violated", "undecided", "linearizable"];
const GATE: [&str; 2] = ["failed", "passed"];

/// All that a run shows. It follows from the record alone, so a stored run has the same one.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Conclusion {
    pub ending: Ending,
    /// The gravest first. A sweep has those of all its points.
    pub findings: Vec<Finding>,
    /// In the order of the record. A sweep has its subjects in its points.
    pub subjects: Vec<SubjectConclusion>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub points: Vec<Conclusion>,
    #[serde(skip_serializing_if = "Option::is_none")]
    curve: Option<Curves>,
    #[serde(skip)]
    objective: Option<Objective>,
    #[serde(skip)]
    pub gates: GateVerdicts,
    /// Whether any subject acknowledged any of the measured load.
    #[serde(skip)]
    pub has_measured: bool,
    /// Whether it is that of a capacity search.
    #[serde(skip)]
    is_search: bool,
}

/// How a run ended, the worst first. The exit code and the list of stored runs both say this.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ending {
    PromiseBroken,
    GateFailed,
    /// No subject meets the objective, or a capacity search found no rate for one.
    ObjectiveNotMet,
    /// The same, but a subject that could not be judged may meet it.
    ObjectiveNotJudged,
    Incomplete,
    NotVerified,
    Done,
}

impl Conclusion {
    /// Of a run that is no sweep.
    pub fn from_run(mut run: Run) -> Self {
        let table = summarize(&mut run);
        Self::from_table(&run, &table)
    }

    /// The same for a run that has been [summarized](summarize).
    pub fn from_table(run: &Run, table: &VerdictTable) -> Self {
        Self::with_points(run, table, Vec::new())
    }

    #[cfg(test)]
    pub(crate) fn of_record(record: &crate::record::Run) -> Self {
        Self::from_run(Run::decode(record))
    }

    fn with_points(whole: &Run, table: &VerdictTable, points: Vec<Self>) -> Self {
        let objective = Objective::from_run(whole);
        let subjects: Vec<_> = whole
            .subjects
            .iter()
            .map(|subject| SubjectConclusion::from_subject(whole, table, subject, objective.as_ref()))
            .collect();

        let gates = GateVerdicts::from_run(whole, table);
        let mut findings = findings::of_run(whole, table, &subjects, &gates);
        for (index, point) in points.iter().enumerate() {
            findings.extend(
                point.findings.iter().map(|finding| Finding { point: Some(index), ..finding.clone() }),
            );
        }
        findings.sort_by_key(Finding::kind);

        let all_subjects = subjects.iter().chain(points.iter().flat_map(|point| &point.subjects));
        let is_measured = all_subjects.clone().any(|subject| subject.promise.is_some());
        let is_search = whole.capacity.is_some() || points.iter().any(|point| point.is_search);
        let is_judged = |subject: &SubjectConclusion| is_search || !subject.is_yardstick;
        let verdicts = match whole.profile.as_written["workloads"].as_object() {
            Some(all) => workloads::verdicts_of_all(&points, all.len(), &is_judged),
            None => all_subjects
                .filter(|subject| is_judged(subject))
                .filter_map(|subject| subject.verdict)
                .collect(),
        };
        let unmet = unmet_objective(is_search, &verdicts, is_measured);
        // The stored verdicts know neither of a fault that never came nor of a value that has become unreadable.
        let is_unproven = findings
            .iter()
            .any(|finding| matches!(finding.kind, FindingKind::NotVerified | FindingKind::NoFaultInjected));
        let has_measured = has_measured(whole) || points.iter().any(|point| point.has_measured);
        let has_failed_gate = findings.iter().any(|finding| finding.kind == FindingKind::GateFailed);
        let ending = match Ending::from_verdicts(&whole.verdicts, has_failed_gate, whole.partial, unmet) {
            // A CI would take a failed limit for a regression.
            Ending::GateFailed | Ending::ObjectiveNotMet | Ending::ObjectiveNotJudged if !has_measured => {
                if whole.partial {
                    Ending::Incomplete
                } else {
                    Ending::NotVerified
                }
            }
            Ending::Done if findings.iter().any(Finding::is_of_forbidden_errors) => Ending::GateFailed,
            Ending::Done if is_unproven => Ending::NotVerified,
            ending => ending,
        };
        Self {
            ending,
            findings,
            subjects,
            points,
            curve: Curves::from_run(whole),
            objective,
            gates,
            has_measured,
            is_search,
        }
    }

    pub(crate) fn subject(&self, name: &str) -> Option<&SubjectConclusion> {
        self.subjects.iter().find(|subject| subject.name == name)
    }

    pub(crate) fn has(&self, kind: FindingKind) -> bool {
        self.findings.iter().any(|finding| finding.kind == kind)
    }

    /// Whether the run is complete and all its verdicts hold.
    pub fn passed(&self) -> bool {
        self.ending == Ending::Done
    }
}

fn has_measured(run: &Run) -> bool {
    let mut probes = run.capacity.iter().flat_map(|search| &search.subjects).flat_map(|found| &found.probes);
    run.phases().any(|phase| phase.measured && phase.acknowledged() > 0)
        || probes.any(|probe| probe.response_us.count > 0)
}

/// A search must find a rate for every subject. An objective needs one subject that meets it, and a yardstick is none.
fn unmet_objective(is_search: bool, verdicts: &[Verdict], is_measured: bool) -> Option<Ending> {
    let missed = verdicts.contains(&Verdict::Missed).then_some(Ending::ObjectiveNotMet);
    let not_judged = verdicts.contains(&Verdict::NotJudged).then_some(Ending::ObjectiveNotJudged);
    if is_search {
        return missed.or(not_judged);
    }
    let may_be_met = verdicts.contains(&Verdict::Met) || verdicts.contains(&Verdict::CutShort);
    not_judged.or(missed).filter(|_| is_measured && !may_be_met)
}

impl Ending {
    fn from_verdicts(
        verdicts: &Verdicts,
        has_failed_gate: bool,
        is_partial: bool,
        unmet_objective: Option<Self>,
    ) -> Self {
        let (delivery, consistency) = (verdicts.delivery, verdicts.consistency.as_deref());
        if delivery == Some(DeliveryVerdict::Violated) || consistency == Some("violated") {
            Self::PromiseBroken
        } else if has_failed_gate {
            Self::GateFailed
        } else if let Some(ending) = unmet_objective {
            ending
        } else if is_partial {
            Self::Incomplete
        } else if delivery.is_none() || consistency == Some("undecided") {
            Self::NotVerified
        } else {
            Self::Done
        }
    }

    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::PromiseBroken => "✗ guarantee broken",
            Self::GateFailed => "✗ gate broken",
            Self::ObjectiveNotMet => "✗ objective not met",
            Self::ObjectiveNotJudged => "? objective inconclusive",
            Self::Incomplete => "△ incomplete",
            Self::NotVerified => "? not verified",
            Self::Done => "✓ done",
        }
    }
}

pub(crate) fn verdict_label(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Met => "✓ met",
        Verdict::Missed => "✗ missed",
        Verdict::NotJudged => "? inconclusive",
        Verdict::CutShort => "△ cut short",
    }
}

/// `violated` if any promise was broken, `None` when nothing was measured or a subject is not verified.
fn delivery_verdict(run: &Run) -> Option<DeliveryVerdict> {
    // Before 0.1.2, only the probe itself recorded its violation.
    let mut probes = run.capacity.iter().flat_map(|search| &search.subjects).flat_map(|found| &found.probes);
    if probes.any(|probe| !probe.violations.is_empty()) {
        return Some(DeliveryVerdict::Violated);
    }
    run.subjects.iter().filter_map(|subject| subject.outcome()).max()?.verdict()
}

/// Counts a trial's or a part's verdict on consistency.
pub fn add_consistency(run: &mut Run, word: Option<&str>) {
    run.verdicts.consistency = worst(&CONSISTENCY, &[run.verdicts.consistency.as_deref(), word]);
}

/// Gives a sweep's own record the worst verdicts of its points.
pub fn sum_verdicts(whole: &mut Run, points: &[&Run]) {
    let is_begun = |run: &&&Run| run.subjects.iter().any(|subject| subject.outcome().is_some());
    let begun: Vec<_> = points.iter().filter(is_begun).map(|run| run.verdicts.delivery).collect();
    let deliveries = [Some(DeliveryVerdict::Violated), None, Some(DeliveryVerdict::Kept)];
    whole.verdicts.delivery = deliveries.into_iter().find(|worst| begun.contains(worst)).flatten();
    whole.verdicts.gate =
        worst(&GATE, &Vec::from_iter(points.iter().map(|run| run.verdicts.gate.as_deref())));
    // A point that was cut short has no verdict, so the gates have not passed at all points.
    whole
        .verdicts
        .gate
        .take_if(|word| word == "passed" && points.iter().any(|run| run.verdicts.gate.is_none()));
    for point in points {
        add_consistency(whole, point.verdicts.consistency.as_deref());
    }
}

fn worst(words: &[&str], found: &[Option<&str>]) -> Option<String> {
    words.iter().find(|word| found.contains(&Some(word))).map(|word| (*word).to_owned())
}

/// Trials that the tests of later steps use too.
#[cfg(test)]
pub(crate) mod samples {
    pub(crate) use super::statistics::{
        drift::tests::{long_run, sawtooth},
        fault_cost::tests::{Fate, frozen, play, topic_of},
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{answer::answer, sample, statistics::summarize};

    #[test]
    fn a_trial_outside_the_figures_counts_for_the_whole_run() {
        for (key, wanted, headline) in [
            ("verdict.broken", Ending::PromiseBroken, "nats broke its delivery guarantee in the soak test."),
            ("verdict.not_verified", Ending::NotVerified, "nats is not verified: in the soak test."),
        ] {
            let (mut run, _) = sample::raw(1);
            summarize(&mut run);
            assert_eq!(Conclusion::of_record(&run).ending, Ending::Done);
            run.subjects[1].settings.insert(key.to_owned(), "in the soak test".into());
            summarize(&mut run);
            assert_eq!(Conclusion::of_record(&run).ending, wanted);
            assert!(answer(&run).headline.starts_with(headline), "{:?}", answer(&run));
        }
    }

    #[test]
    fn the_worst_history_decides() {
        let (mut run, _) = sample::raw(1);
        for word in ["linearizable", "violated", "undecided"] {
            run.judge_with(|run| add_consistency(run, Some(word)));
        }
        assert_eq!(Conclusion::of_record(&run).ending, Ending::PromiseBroken);
    }
}
