//! Decides which trials count on a disturbed machine. No decision here looks at a trial's result.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use queuebench_model::{Disturbance, Phase, Subject, TRIALS_MIN};

use crate::{
    conclusion::statistics::measured_as,
    run::{Run, WarningCode},
    text::{and, plural},
};

/// So many calm trials suffice, however many others were disturbed. Fewer give too wide an interval to replace a
/// majority.
const CALM_ENOUGH: usize = 5;
/// A subject gets at most this many trials for each calm one that is wanted.
const ATTEMPTS: usize = 3;
/// A phase is heavily disturbed if a signal exceeds this share.
const HEAVY_SHARE: f64 = 0.15;

/// The machine was busy before the load if other processes used more than this share of its cores.
const BUSY_BEFORE_SHARE: f64 = 0.25;

/// A subject's trials of one phase.
#[derive(Clone, Copy)]
struct Tally {
    calm: usize,
    disturbed: usize,
}

impl Tally {
    fn in_phase(subject: &Subject, phase: &str) -> Self {
        Self::by(Phase::is_disturbed, subject, phase)
    }

    fn by(is_disturbed: fn(&Phase) -> bool, subject: &Subject, phase: &str) -> Self {
        let disturbed = measured_as(subject, phase).filter(|(_, phase)| is_disturbed(phase)).count();
        Self { calm: measured_as(subject, phase).count() - disturbed, disturbed }
    }

    /// Fewer than `CALM_ENOUGH` calm trials suffice too, if they are at least three and at least half of all trials.
    fn calm_suffice(self) -> bool {
        self.disturbed == 0 || self.calm >= self.disturbed.clamp(TRIALS_MIN, CALM_ENOUGH)
    }
}

/// Whether the figures of a phase are those of calm trials. That holds for all subjects or for none: one subject's calm
/// trials must not be ranked against another's disturbed ones.
pub(crate) fn is_calm(run: &Run, phase: &str) -> bool {
    run.subjects.iter().all(|subject| Tally::in_phase(subject, phase).calm_suffice())
}

/// Whether disturbed trials decide a subject's median in this phase.
pub(crate) fn is_busy(run: &Run, phase: &str) -> bool {
    let mut tallies = run.subjects.iter().map(|subject| Tally::in_phase(subject, phase));
    !is_calm(run, phase) && tallies.any(|tally| tally.disturbed >= tally.calm.max(1))
}

fn is_heavily_disturbed(phase: &Phase) -> bool {
    let mut shares = phase.disturbance.iter().flat_map(|found| found.whole.shares());
    phase.is_disturbed() && shares.any(|share| share > HEAVY_SHARE)
}

/// Marks the phases that the figures leave out. On a machine that is never quite calm, those are the heavily disturbed.
pub(crate) fn leave_out_disturbed(run: &mut Run) {
    for name in run.measured_phases() {
        let rule = [Phase::is_disturbed, is_heavily_disturbed]
            .into_iter()
            .find(|rule| run.subjects.iter().all(|subject| Tally::by(*rule, subject, &name).calm_suffice()));
        let trials = run.subjects.iter_mut().flat_map(|subject| &mut subject.trials);
        for phase in trials.flat_map(|trial| &mut trial.phases).filter(|phase| phase.name == name) {
            phase.is_left_out = rule.is_some_and(|applies| applies(phase));
        }
    }
}

/// The indices of the subjects that need another trial to have `wanted` calm ones in every phase. An embedded
/// subject has no periodic work to meet, so the fewest trials do.
pub fn short_of_calm_trials(run: &Run, wanted: usize) -> Vec<usize> {
    let phases = run.measured_phases();
    let is_short = |subject: &Subject| {
        let mut tallies = phases.iter().map(|phase| Tally::in_phase(subject, phase));
        let least = if subject.is_embedded() { TRIALS_MIN } else { wanted };
        (1..wanted * ATTEMPTS).contains(&subject.trials.len())
            && tallies.any(|tally| tally.calm < least || !tally.calm_suffice())
    };
    (0..run.subjects.len()).filter(|at| is_short(&run.subjects[*at])).collect()
}

/// The indices of the subjects that alone keep a phase's figures from being those of calm trials.
pub fn behind_in_calm_trials(run: &Run) -> Vec<usize> {
    let mut behind = BTreeSet::new();
    for phase in run.measured_phases() {
        let lacks = |at: &usize| !Tally::in_phase(&run.subjects[*at], &phase).calm_suffice();
        let (lacking, others): (Vec<_>, Vec<_>) = (0..run.subjects.len()).partition(lacks);
        if !others.is_empty() {
            behind.extend(lacking);
        }
    }
    behind.into_iter().collect()
}

/// Pairs two subjects' values by round. With `repeats`, a value that has no partner in its round takes the other
/// subject's next such value. A later round never changes an earlier pair.
pub(crate) fn paired(a: &BTreeMap<u32, f64>, b: &BTreeMap<u32, f64>, repeats: bool) -> Vec<(f64, f64)> {
    let (mut pairs, mut single_a, mut single_b) = (Vec::new(), VecDeque::new(), VecDeque::new());
    for round in a.keys().chain(b.keys()).collect::<BTreeSet<_>>() {
        match (a.get(round).copied(), b.get(round).copied()) {
            (Some(a), Some(b)) => pairs.push((a, b)),
            (a, b) => {
                single_a.extend(a);
                single_b.extend(b);
            }
        }
        if repeats && !single_a.is_empty() && !single_b.is_empty() {
            pairs.extend(single_a.pop_front().zip(single_b.pop_front()));
        }
    }
    pairs
}

/// Warns of other work that the calibration saw, if the trials could not tell it from the work of a subject.
pub(crate) fn describe_unmetered_work(run: &Run) -> Option<String> {
    let share = run.calibration?.foreign_share.filter(|share| *share > BUSY_BEFORE_SHARE)?;
    let is_unmetered =
        |phase: &Phase| phase.disturbance.as_ref().is_some_and(|it| it.whole.foreign_share.is_none());
    let mut names = Vec::new();
    for subject in &run.subjects {
        if subject.phases().any(is_unmetered) {
            names.push(subject.name.as_str());
        }
    }
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "Other processes used {:.0} % of the CPU before the load. During the load the run cannot tell them from {}, so they may have worsened the figures.",
        share * 100.0,
        and(&names)
    ))
}

/// Says how many trials were disturbed, by what, and what follows for the figures; `None` if all were calm.
pub(crate) fn describe_disturbance(run: &Run) -> Option<String> {
    let is_hit = |phase: &Phase| phase.measured && phase.is_disturbed();
    let hit = || run.phases().filter(|phase| is_hit(phase)).flat_map(|phase| &phase.disturbance);
    hit().next()?;
    let highest = |name: &str, of: fn(Disturbance) -> Option<f64>| {
        let share = hit().filter_map(|found| of(found.whole)).reduce(f64::max)?;
        (share >= 0.01).then(|| format!("{name} up to {:.0} %", share * 100.0))
    };
    // That warning has the share already.
    let names_share = run.warnings.iter().any(|warning| warning.is(WarningCode::OtherProcesses));
    let causes = [
        highest("CPU of other processes", |it| it.foreign_share)
            .map(|words| if names_share { "CPU of other processes".to_owned() } else { words }),
        highest("stolen CPU", |it| it.stolen_share),
        highest("pauses of the machine", |it| it.hiccup_share),
        hit()
            .any(|found| found.throttled_share >= Some(0.01))
            .then(|| "throttling by a CPU quota".to_owned()),
        hit().any(|found| found.suspended_share > Some(0.0)).then(|| "a suspend".to_owned()),
    ];
    let mixed: Vec<String> = run.measured_phases().into_iter().filter(|phase| !is_calm(run, phase)).collect();
    let effect = if mixed.is_empty() {
        "The figures leave the disturbed phases out; the record keeps them.".to_owned()
    } else {
        format!(
            "Too few trials ran without other work on the machine in {}, so the figures there include disturbed ones. Verdicts on losses are still valid, and comparisons are valid for a machine this busy.",
            and(&mixed)
        )
    };
    Some(format!(
        "The machine disturbed {} of {} ({}). {effect}",
        run.trials().filter(|trial| trial.phases.iter().any(is_hit)).count(),
        plural(run.trials().count(), "trial"),
        causes.into_iter().flatten().collect::<Vec<_>>().join(", ")
    ))
}

#[cfg(test)]
mod tests;
