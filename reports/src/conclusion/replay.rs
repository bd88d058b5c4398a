//! What an open load shows over all its phases and its hold: who carried all of it, and how far the others fell behind.
//!
//! Every answer follows one rule. It names whoever did not carry the load, and then also whoever did. It claims neither of
//! a subject that did not get the load.

use queuebench_model::{BacklogPeak, KeepingUp, KeptUp};

use super::{
    Concluded, FindingKind, Lapse, Subject, VerdictTable,
    consumers::{WorkersBacklog, workers_backlog},
    statistics::{open_load, peak_per_s, slowest_us},
};
use crate::run::Run;

/// A table has a column for each phase, unless they are more than this.
const COLUMNS_MAX: usize = 4;
/// A phase that inherits a backlog has about the same largest one as the phase before.
const FAR_LARGER: f64 = 1.1;
/// The workers are named as a cause if they explain this share of a backlog.
const WORKERS_SHARE: f64 = 0.5;

/// The phases of an open load that changes or meets a fault.
#[derive(Debug)]
pub(crate) struct Replay {
    /// The phase with the highest rate. The answer ranks its p95.
    pub(crate) peak: String,
    /// Those whose p95 a table shows, in order of time: all, or else the usual one, the peak and the worst one.
    pub(crate) shown: Vec<String>,
}

impl Replay {
    pub(super) fn from_run(run: &Run, table: &VerdictTable) -> Option<Self> {
        let peak = table.leading.peak_phase.clone()?;
        let mut shown = run.measured_phases();
        if shown.len() > COLUMNS_MAX {
            let mut by_rate = shown.clone();
            by_rate.sort_by(|a, b| peak_per_s(run, a).total_cmp(&peak_per_s(run, b)));
            let usual = &by_rate[(by_rate.len() - 1) / 2];
            let worst = by_rate.iter().max_by(|a, b| slowest_us(run, a).total_cmp(&slowest_us(run, b)));
            shown.retain(|phase| phase == usual || *phase == peak || Some(phase) == worst);
        }
        Some(Self { peak, shown })
    }
}

/// How one subject did over all phases of an open load.
#[derive(Debug)]
pub(crate) struct Carried<'r> {
    pub(crate) subject: &'r Subject,
    pub(crate) outcome: LoadOutcome,
    /// Its largest one. `None` if no more waited than were in work.
    pub(crate) backlog: Option<Backlog>,
    /// The most messages that waited or were in work.
    pub(crate) largest_lag: u64,
    /// The largest of those that put it behind. A fault that is over may have left a larger one.
    pub(crate) behind_by: Option<Backlog>,
    /// The phase of that backlog, if it is far larger than that of the phase in which the subject first fell behind.
    pub(crate) largest_in: Option<String>,
}

impl Carried<'_> {
    /// How long a service needed for the lag of a rush, if that is longer than what it needed after the load.
    pub(crate) fn longer_catch_up_s(&self, after_load_s: f64) -> Option<f64> {
        match self.behind_by?.catch_up {
            CatchUp::AfterSeconds(seconds) if seconds > after_load_s => Some(seconds),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LoadOutcome {
    KeptUp,
    /// The first phase in which it did.
    FellBehind {
        phase: String,
    },
    /// Too many requests failed, and no backlog grew.
    Failed {
        phase: String,
    },
    /// It fell behind or failed only in its hold.
    DidNotLast,
    /// Also if its delivery or its recovery from a fault is in doubt.
    NotDecided,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Backlog {
    pub(crate) messages: u64,
    pub(crate) catch_up: CatchUp,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum CatchUp {
    AfterSeconds(f64),
    /// The load ended first.
    NotYet,
    /// The load waited for it after the phase, where an old record has nothing to count.
    NotKnown,
}

impl Concluded {
    /// Each subject that had a trial, in the order of the table. Empty unless the run has one open load.
    pub(crate) fn carried(&self) -> Vec<Carried<'_>> {
        let is_asked = self.kind.leads_with_lag && self.capacity.is_none();
        let measured = || is_asked.then(|| self.run.measured_phases());
        let Some(mut phases) = open_load(&self.run).or_else(measured) else { return Vec::new() };
        // An interrupted run has not judged all of its load.
        let unrun =
            self.run.profile.phases.iter().filter(|phase| phase.is_measured && !phases.contains(&phase.name));
        let unrun: Vec<String> = unrun.map(|phase| phase.name.clone()).collect();
        phases.extend(unrun);
        let subjects = self.groups().into_iter().flat_map(|group| group.subjects);
        subjects.filter_map(|subject| self.carried_by(subject, &phases)).collect()
    }

    /// The same for any load, over its open phases. An objective, a search and a curve have verdicts of their own.
    pub(crate) fn outcomes(&self) -> Vec<Carried<'_>> {
        let all = self.carried();
        if !all.is_empty() || self.objective().is_some() || self.capacity.is_some() {
            return all;
        }
        let mut phases = self.run.measured_phases();
        phases.retain(|phase| self.phases_named(phase).all(|phase| phase.offered_per_s.is_some()));
        if self.own_rate().is_none() {
            phases.retain(|phase| !self.has_curve_for(phase));
        }
        self.subjects.iter().filter_map(|subject| self.carried_by(subject, &phases)).collect()
    }

    /// Whether the answer must say who carried the load and who did not.
    ///
    /// A broken promise and failed requests have findings of their own, and lost messages look like a backlog. So failures
    /// count only beside a subject that kept up, and a subject that broke its promise does not count.
    pub(crate) fn has_shortfall(&self) -> bool {
        let all = self.outcomes();
        let has_carrier = all.iter().any(|carried| carried.outcome == LoadOutcome::KeptUp);
        all.iter().filter(|carried| !self.about(carried.subject).is_broken()).any(|carried| {
            match carried.outcome {
                LoadOutcome::FellBehind { .. } | LoadOutcome::DidNotLast => true,
                LoadOutcome::Failed { .. } => has_carrier && carried.subject.faults().next().is_none(),
                LoadOutcome::KeptUp | LoadOutcome::NotDecided => false,
            }
        })
    }

    /// The backlog that any queue would have, if it explains most of that of a subject that fell behind.
    pub(crate) fn unavoidable_backlog(&self, all: &[Carried<'_>]) -> Option<WorkersBacklog> {
        let mut behind =
            all.iter().filter(|carried| matches!(carried.outcome, LoadOutcome::FellBehind { .. }));
        behind.find_map(|carried| {
            let least = WORKERS_SHARE * carried.behind_by?.messages as f64;
            workers_backlog(&self.run, carried.subject.measured()).filter(|backlog| backlog.messages > least)
        })
    }

    fn carried_by<'r>(&self, subject: &'r Subject, phases: &[String]) -> Option<Carried<'r>> {
        let mut judged: Vec<(&String, KeepingUp)> =
            phases.iter().filter_map(|phase| Some((phase, subject.row(phase).keeping_up?))).collect();
        judged.first()?;
        // A pause has no load to keep up with.
        let with_load = phases.iter().filter(|phase| !self.run.only_consumes_in(phase));
        let has_kept_all =
            judged.len() >= with_load.count() && judged.iter().all(|(_, found)| found.kept_up == KeptUp::Yes);
        // An unmeasured phase after the warm-up is part of the load too, and its backlog carries over.
        let planned = &self.run.profile.phases;
        let after_warm_up = planned.iter().skip_while(|phase| !phase.is_measured);
        for phase in after_warm_up.filter(|phase| !phase.is_measured) {
            if let Some(found) = subject.row(&phase.name).keeping_up.filter(KeepingUp::fell_behind) {
                judged.push((&phase.name, found));
            }
        }
        judged.sort_by_key(|(name, _)| planned.iter().position(|phase| phase.name == **name));
        let behind = judged.iter().find(|(_, found)| found.fell_behind());
        let is_in_doubt = subject.measured().cut_short().is_some()
            || !self.about(subject).is_sound()
            || self.finding(subject, FindingKind::NotRecovered).is_some();
        let hold = subject.hold.as_ref().filter(|hold| phases.contains(&hold.trend.phase));
        let is_hold_open =
            self.curves().is_none() && hold.is_some_and(|hold| hold.kept_up == Some(KeptUp::NotDecided));
        let lapse = hold.and_then(|hold| subject.row(&hold.trend.phase).lapse_in_hold);
        let outcome = if let Some((phase, _)) = behind {
            LoadOutcome::FellBehind { phase: (*phase).clone() }
        } else if let Some((phase, _)) = judged.iter().find(|(_, found)| found.kept_up == KeptUp::No) {
            LoadOutcome::Failed { phase: (*phase).clone() }
        } else if matches!(lapse, Some(Lapse::FellBehind | Lapse::Failed)) {
            LoadOutcome::DidNotLast
        } else if has_kept_all && !is_in_doubt && !is_hold_open {
            LoadOutcome::KeptUp
        } else {
            LoadOutcome::NotDecided
        };
        let backlog_of = |phase: &String, peak: BacklogPeak| Backlog {
            messages: peak.messages,
            catch_up: match peak.catch_up_s {
                Some(seconds) => CatchUp::AfterSeconds(seconds),
                None if self.run.waited_before_each_phase()
                    && planned.last().is_some_and(|last| last.name != *phase) =>
                {
                    CatchUp::NotKnown
                }
                // The backlog is not followed through a phase that sends nothing.
                None if planned.last().is_some_and(|last| self.run.only_consumes_in(&last.name)) => {
                    CatchUp::NotKnown
                }
                None => CatchUp::NotYet,
            },
        };
        let waited = judged.iter().filter(|(_, found)| found.fell_behind() || found.catch_up_s != Some(0.0));
        // On a tie, these take the first.
        let backlog = waited.rev().max_by_key(|(_, found)| found.largest_backlog).map(|(phase, found)| {
            backlog_of(phase, BacklogPeak { messages: found.largest_backlog, catch_up_s: found.catch_up_s })
        });
        let peaks_behind = || judged.iter().filter_map(|(phase, found)| Some((*phase, found.behind_by?)));
        let worst = peaks_behind().rev().max_by_key(|(_, peak)| peak.messages);
        let largest_in = worst
            .zip(peaks_behind().next())
            .filter(|((_, worst), (_, first))| worst.messages as f64 > FAR_LARGER * first.messages as f64)
            .map(|((phase, _), _)| phase.clone());
        let behind_by = worst.map(|(phase, peak)| backlog_of(phase, peak));
        // A backlog may reach its peak after the last judged phase.
        let backlog = behind_by.into_iter().chain(backlog).max_by_key(|backlog| backlog.messages);
        let in_work = judged.iter().map(|(_, found)| found.largest_backlog).max()?;
        let largest_lag = backlog.map_or(in_work, |backlog| backlog.messages);
        Some(Carried { subject, outcome, backlog, largest_lag, behind_by, largest_in })
    }
}
