//! The hold: one long trial of each subject after the rounds, which shows whether their figures last.
//!
//! A hold is a run of its own. Its parent keeps what the answer needs, so that it renders without the hold's folder.

use indexmap::IndexMap;
use queuebench_model::{Hold, KeptUp, LoadVerdict, Metric, Subject, Trial};

use crate::{
    conclusion::{figures::Figures, statistics::drift::trend_of, table::keeping_up_in_trial},
    run::Run,
};

/// Records in each subject of `run` what its last trial in `hold` measured.
pub fn attach(run: &mut Run, hold: &Run) {
    for subject in &mut run.subjects {
        if let Some(found) = hold.subject(&subject.name).and_then(|held| hold_of(hold, held)) {
            subject.hold = Some(found);
        }
    }
}

fn hold_of(hold: &Run, subject: &Subject) -> Option<Hold> {
    let trial = subject.trials.last()?;
    let phase = trial.phases.iter().rfind(|phase| phase.measured)?;
    let mut trend = trend_of(hold, subject, trial, phase);
    // A part of a hold can show drift or a backlog, but not that there is none. It has no figures for the tables either.
    let is_whole = trial.cut_short.is_none();
    let reader = Figures::new(hold, subject);
    let mut figures = IndexMap::new();
    let mut failed = Vec::new();
    for metric in hold.metrics(subject) {
        match reader.value(trial, phase, metric) {
            Some(value) if is_whole && value.is_finite() => {
                figures.insert(metric.key().into_owned(), value);
            }
            Some(_) if is_whole => failed.push(metric.key().into_owned()),
            _ => {}
        }
    }
    trend.drift.take_if(|found| !is_whole && found.is_empty());
    let keeping_up = keeping_up_in_trial(hold, trial, phase);
    let proven = |kept_up| if is_whole || kept_up == KeptUp::No { kept_up } else { KeptUp::NotDecided };
    Some(Hold {
        harness_limited: phase.load_verdict == LoadVerdict::GeneratorLimited,
        lacks_messages: trial.lacks_messages(),
        kept_up: keeping_up.map(|found| proven(found.kept_up)),
        shortfall: keeping_up.and_then(|found| found.shortfall),
        offered_per_s: phase.offered_per_s,
        disturbed: phase.is_disturbed(),
        figures,
        failed,
        trial: Some(without_series(subject, trial).into()),
        trend,
    })
}

/// A hold may last a day, and its own folder has the windows.
fn without_series(subject: &Subject, trial: &Trial) -> Trial {
    let mut brief = Trial { disk_writes: Vec::new(), evidence: None, ..trial.clone() };
    brief.series.windows.clear();
    for (phase, whole) in brief.phases.iter_mut().zip(&trial.phases) {
        phase.cost.cpu_us = Metric::PhaseCpuPerMessage.read(subject.provisioner, trial, whole);
        if let Some(metered) = &mut phase.disturbance {
            metered.windows.clear();
        }
    }
    brief
}
