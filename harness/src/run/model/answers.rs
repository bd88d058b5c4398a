//! Holds the words at the top of a run or a sweep against one rule.
//!
//! An answer names who falls behind or fails at any point or stage, and who carries the load. It claims nothing of a
//! subject that did not get the load. The truth comes from the case and the testbed, and uses none of the judge's code.

use queuebench_model::Stage;
use queuebench_reports::answer::answer;
use queuebench_reports::conclusion::FindingKind;
use queuebench_reports::sweep::Sweep;

use super::case::{Case, Harm, Load, Mode, RATE, Truth};
use super::testbed::Tried;
use super::{Findings, Played};

const BEHIND: [&str; 4] = [" behind", " not keep up", " not accept ", " rejected "];
const HARMED: [&str; 4] = [" lost ", " broke ", " not verified", " rejected "];
const LEADS: [&str; 6] =
    [" has the lowest", " has the highest", " has the shortest", " also beats", " leads", " is fastest"];
/// All that may be said of a subject without a trial.
const NO_CLAIMS: [&str; 4] = [" cut short", " not verified", " inconclusive", " no trial"];

/// What one subject really did at one point.
struct Fate<'c> {
    truth: &'c Truth,
    case: &'c Case,
    point: usize,
    tried: Vec<&'c Tried>,
}

/// The headline, and the checks that read it.
struct Said<'c> {
    headline: String,
    is_sweep: bool,
    fates: Vec<Fate<'c>>,
}

pub(super) fn check(case: &Case, played: &Played, found: &mut Findings) {
    let mut fates = Vec::new();
    for point in 0..played.points().len() {
        for truth in &case.subjects {
            let tried =
                played.tried.iter().filter(|it| (it.subject, it.point) == (truth.name, point)).collect();
            fates.push(Fate { truth, case, point, tried });
        }
    }
    let mut headline =
        played.sweep.as_ref().map_or_else(|| answer(&played.report.run), Sweep::answer).headline;
    if let [only] = case.subjects[..] {
        headline = headline.replace("It ", &format!("{} ", only.name));
    }
    let said = Said { headline, is_sweep: played.sweep.is_some(), fates };
    said.check_subjects_without_load(found);
    if case.is_judged() {
        // The verdict of each subject covers all its stages, and `expect` checks that.
        said.check_objective(found);
        return;
    }
    said.check_failures(found);
    said.check_carriers(found);
    said.check_leads(played, found);
}

impl Fate<'_> {
    fn rate_per_s(&self) -> f64 {
        RATE * (self.point + 1) as f64
    }

    fn had(&self, harm: Harm) -> bool {
        self.tried.iter().any(|tried| tried.had(harm))
    }

    /// Whether a trial of a stage ran to its end.
    fn finished(&self, stage: Stage) -> bool {
        let is_whole = |tried: &&Tried| {
            ![Harm::Crash, Harm::CtrlC, Harm::FullMachine].iter().any(|harm| tried.had(*harm))
        };
        self.tried.iter().any(|tried| tried.stage == stage && is_whole(tried))
    }

    fn is_overloaded(&self, share: f64) -> bool {
        self.case.load != Load::Closed && self.truth.capacity_per_s * share < self.rate_per_s()
    }

    fn is_broken(&self) -> bool {
        self.had(Harm::Loss) && !self.truth.may_lose
    }

    fn fails_in_rounds(&self) -> bool {
        self.finished(Stage::Rounds) && self.is_overloaded(1.0)
    }

    fn fails_in_hold(&self) -> bool {
        self.finished(Stage::Holds)
            && !self.is_overloaded(1.0)
            && self.is_overloaded(self.truth.lasting_share)
    }

    /// Whether only the hold shows that it falls behind or slows down.
    fn does_not_last(&self) -> bool {
        let slows_down = match self.case.load {
            Load::Closed => self.truth.lasting_share < 1.0,
            _ => self.truth.slowdown_in_hold > 1.0 && !self.is_overloaded(1.0),
        };
        self.fails_in_hold() || self.finished(Stage::Holds) && slows_down
    }

    /// Whether it got all of an open load and carried it.
    fn carries(&self) -> bool {
        let share = if self.case.has_hold() { self.truth.lasting_share } else { 1.0 };
        let has_all = self.finished(Stage::Rounds) && (self.finished(Stage::Holds) || !self.case.has_hold());
        self.case.load != Load::Closed && has_all && !self.is_overloaded(share)
    }

    fn is_unharmed(&self) -> bool {
        self.tried.iter().all(|tried| tried.harms.is_empty())
    }
}

impl Said<'_> {
    fn clauses_on(&self, name: &str) -> impl Iterator<Item = &str> {
        let all = self.headline.split(". ").flat_map(|sentence| sentence.split("; "));
        all.filter(move |clause| clause.contains(name))
    }

    fn names_point(&self, words: &str, fate: &Fate<'_>) -> bool {
        !self.is_sweep
            || words.contains("every point")
            || words.contains(&format!(" {}/s", fate.rate_per_s()))
    }

    /// Whether one clause has the subject, its point, and one of `verbs` after its name.
    fn says(&self, fate: &Fate<'_>, verbs: &[&str]) -> bool {
        let name = fate.truth.name;
        self.clauses_on(name).filter_map(|clause| clause.split_once(name)).any(|(_, rest)| {
            verbs.iter().filter_map(|verb| rest.split_once(verb)).any(|(_, at)| self.names_point(at, fate))
        })
    }

    fn says_it_keeps_up(&self, fate: &Fate<'_>) -> bool {
        let name = fate.truth.name;
        self.clauses_on(name).any(|clause| {
            let Some((who, rest)) = clause.split_once(" keeps up").or_else(|| clause.split_once(" keep up"))
            else {
                return false;
            };
            let at = rest.split(", and ").next().unwrap();
            who.contains(name) && !who.contains(" not") && self.names_point(at, fate)
        })
    }

    fn require(&self, found: &mut Findings, holds: bool, kind: &'static str, fate: &Fate<'_>) {
        found.require(holds, kind, (fate.truth.name, fate.point, &self.headline));
    }

    fn check_subjects_without_load(&self, found: &mut Findings) {
        for fate in self.fates.iter().filter(|fate| fate.tried.is_empty()) {
            let name = fate.truth.name;
            let got_none = self.fates.iter().all(|other| other.truth.name != name || other.tried.is_empty());
            let is_no_claim = |clause: &str| NO_CLAIMS.iter().any(|words| clause.contains(words));
            let is_silent =
                !got_none || fate.case.mode == Mode::Capacity || self.clauses_on(name).all(is_no_claim);
            let speaks_for_all = ["only ", "none keeps", "all keep"]
                .iter()
                .any(|words| self.headline.to_lowercase().contains(words));
            self.require(found, is_silent && !speaks_for_all, "a claim of a subject without the load", fate);
        }
    }

    fn check_objective(&self, found: &mut Findings) {
        for fate in &self.fates {
            let name = fate.truth.name;
            let is_named = self.clauses_on(name).next().is_some();
            self.require(found, is_named || fate.tried.is_empty(), "a subject has no verdict", fate);
            let is_never_met = self.clauses_on(name).any(|clause| clause.contains("at no point"));
            let is_proven = fate.finished(Stage::Rounds) || fate.had(Harm::Loss);
            self.require(found, !is_never_met || is_proven, "a miss at a point without the load", fate);
        }
    }

    fn check_failures(&self, found: &mut Findings) {
        for fate in &self.fates {
            let is_harmed = [Harm::Loss, Harm::Crash, Harm::Unreadable].iter().any(|harm| fate.had(*harm));
            self.require(found, !is_harmed || self.says(fate, &HARMED), "a failure is not named", fate);
            let is_cut = fate.had(Harm::CtrlC) || fate.had(Harm::FullMachine);
            self.require(found, !is_cut || self.says(fate, &[" cut short"]), "a cut is not named", fate);
            if fate.fails_in_rounds() && !fate.is_broken() {
                self.require(found, self.says(fate, &BEHIND), "one that falls behind is not named", fate);
            }
            if fate.does_not_last() {
                // The p95 of one that refuses so much is "failed", and no number.
                let names_refusals =
                    |it: &str| fate.truth.refuses && it.contains("does not accept all requests");
                let has_figure = self.clauses_on(fate.truth.name).any(|it| {
                    it.contains(" in its soak test") && (it.contains("p95 of") || names_refusals(it))
                });
                let is_named = has_figure && self.says(fate, &[" in its soak test"]);
                self.require(found, is_named, "one that does not last is not named with its p95", fate);
            }
            if fate.carries() && fate.is_unharmed() && !fate.does_not_last() {
                let name = fate.truth.name;
                let is_blamed = [" falls", " slows", " does not"].iter().any(|verb| {
                    let mut after =
                        self.clauses_on(name).filter_map(|it| it.split_once(&format!("{name}{verb}")));
                    after.any(|(_, at)| self.names_point(at, fate))
                });
                self.require(found, !is_blamed, "one that carries the load is blamed", fate);
            }
        }
    }

    fn check_carriers(&self, found: &mut Findings) {
        // Under a fault, failed requests are part of its cost.
        let falls_short = |fate: &Fate<'_>| {
            let fails_in_rounds =
                fate.fails_in_rounds() && !(fate.truth.refuses && fate.case.load == Load::Outage);
            !fate.is_broken() && (fails_in_rounds || fate.fails_in_hold())
        };
        let has_shortfall = self.fates.iter().any(falls_short);
        for fate in &self.fates {
            let is_said = self.says_it_keeps_up(fate);
            self.require(found, !is_said || fate.carries(), "a false \"keeps up\"", fate);
            if has_shortfall && fate.carries() && fate.is_unharmed() {
                self.require(found, is_said, "one that carries the load is not named", fate);
            }
        }
    }

    fn check_leads(&self, played: &Played, found: &mut Findings) {
        for fate in self.fates.iter().filter(|fate| fate.does_not_last()) {
            let name = fate.truth.name;
            let mut findings = played.points()[fate.point].1.findings.iter();
            let leads = findings.any(|it| it.kind() == FindingKind::Lead && it.subject() == Some(name));
            let is_said = LEADS.iter().any(|verb| {
                let mut after =
                    self.clauses_on(name).filter_map(|it| it.split_once(&format!("{name}{verb}")));
                after.any(|(_, at)| at.contains("every rate") || self.names_point(at, fate))
            });
            self.require(found, !leads && !is_said, "one that does not last leads", fate);
        }
    }
}
