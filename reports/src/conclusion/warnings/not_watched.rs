//! Names in one warning all that the system kept a run from watching.

use std::collections::BTreeSet;

use indexmap::IndexMap;
use queuebench_model::{Gauge, Obstacle, Subject, Trial};

use crate::{
    run::{Run, SubjectKind},
    text::{and, distinct},
};

/// Without these, nobody sees that other work slowed a trial.
const OF_MACHINE: [Gauge; 3] = [Gauge::OtherProcesses, Gauge::StolenTime, Gauge::Hiccups];
const OF_HARNESS: [Gauge; 5] = [
    Gauge::HarnessThreads,
    Gauge::HarnessCpuSeries,
    Gauge::HarnessMemory,
    Gauge::HarnessDiskWrites,
    Gauge::HarnessNetworkBytes,
];

/// `None` if the system hid nothing. What a subject's place hides on any system is no reason for this warning.
pub(super) fn describe(run: &Run) -> Option<String> {
    let hidden = gauges(run.trials(), is_of_system);
    if hidden.is_empty() {
        return None;
    }
    let mut parts = Vec::new();
    parts.extend(names(&hidden, &OF_MACHINE));
    parts.extend(names(&hidden, &OF_HARNESS).map(|names| format!("queuebench's {names}")));
    parts.extend(of_subjects(run));
    if hidden.contains(&Gauge::ProgramUsage) {
        parts.push("the CPU and memory of your program".to_owned());
    }
    let mut text = format!("The run could not watch {}.", parts.join("; "));
    if names(&hidden, &OF_MACHINE).is_some() {
        text += " So it may have missed a disturbance.";
    }
    if hidden.contains(&Gauge::HarnessThreads) {
        text += " Where unwatched threads used a whole core, queuebench counts as the bottleneck.";
    }
    if !gauges(run.trials(), |obstacle| obstacle == Obstacle::Permission).is_empty() {
        text += " This user may not read all counters of the servers.";
    }
    Some(text)
}

/// Whether a disturbance or a bottleneck may have gone unseen. Otherwise the run only lacks some costs.
pub(in crate::conclusion) fn may_change_answer(run: &Run) -> bool {
    let hidden = gauges(run.trials(), is_of_system);
    hidden.iter().any(|gauge| OF_MACHINE.contains(gauge) || *gauge == Gauge::HarnessThreads)
}

fn is_of_system(obstacle: Obstacle) -> bool {
    matches!(obstacle, Obstacle::System | Obstacle::Permission)
}

fn gauges<'r>(trials: impl Iterator<Item = &'r Trial>, counts: fn(Obstacle) -> bool) -> BTreeSet<Gauge> {
    let all = trials.flat_map(|trial| trial.not_measured.each());
    all.filter(|(_, obstacle)| counts(*obstacle)).map(|(gauge, _)| gauge).collect()
}

/// Subjects that lack the same figures share a part. It also has those that the warning `subject-unobserved` names.
fn of_subjects(run: &Run) -> Vec<String> {
    let mut alike = IndexMap::<String, Vec<&str>>::new();
    for subject in run.subjects.iter().filter(|subject| SubjectKind::from_subject(subject).sees_its_work) {
        if let Some(names) = of_subject(subject) {
            alike.entry(names).or_default().push(&subject.name);
        }
    }
    alike.iter().map(|(names, subjects)| format!("the {names} of {}", and(subjects))).collect()
}

fn of_subject(subject: &Subject) -> Option<String> {
    let counts = |obstacle| is_of_system(obstacle) || obstacle == Obstacle::Unseen;
    names(&gauges(subject.trials.iter(), counts), &Gauge::OF_SUBJECT)
}

/// Lists those of `group` that are hidden.
fn names(hidden: &BTreeSet<Gauge>, group: &[Gauge]) -> Option<String> {
    let names = distinct(group.iter().filter(|gauge| hidden.contains(gauge)).map(|gauge| name(*gauge)));
    (!names.is_empty()).then(|| and(&names))
}

fn name(gauge: Gauge) -> &'static str {
    match gauge {
        Gauge::Cpu | Gauge::ProgramUsage => "CPU",
        Gauge::Memory | Gauge::HarnessMemory => "memory",
        Gauge::DiskWrites => "disk writes",
        Gauge::NetworkBytes => "network bytes",
        Gauge::HarnessThreads => "threads",
        Gauge::HarnessCpuSeries => "CPU over time",
        Gauge::HarnessDiskWrites | Gauge::HarnessNetworkBytes => "I/O",
        Gauge::OtherProcesses => "other processes",
        Gauge::StolenTime => "stolen time",
        Gauge::Hiccups => "pauses of the machine",
    }
}
