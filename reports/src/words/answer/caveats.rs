//! Chooses the caveats below an answer. The others stand below the table.

use queuebench_outputs::summary::{self, Note, Weight};

use super::{drift, faults, replay, service};
use crate::{
    conclusion::{Caveat, Concluded},
    run::WarningCode,
    words::curve,
};

const CAVEATS_MAX: usize = 2;

/// The caveats that no warning gives, the gravest first.
pub(crate) fn of_figures(run: &Concluded) -> Vec<Caveat> {
    [grave(run), limits(run)].concat()
}

/// All caveats of a run, the gravest first.
pub(crate) fn all(run: &Concluded, of_warnings: Vec<Caveat>) -> Vec<Caveat> {
    [grave(run), of_warnings, limits(run)].concat()
}

/// With these, the answer may be about something else than the user thinks.
fn grave(run: &Concluded) -> Vec<Caveat> {
    let mut all = Vec::from_iter(missing(run));
    all.extend(run.curves().into_iter().flat_map(curve::doubts));
    all.extend(service::caveats(run));
    all.extend(faults::no_failover(run));
    all.extend(replay::limit_of_workers(run));
    all.extend(drift::slowing(run));
    all
}

/// With these, the figures hold, but a subject may do better elsewhere.
fn limits(run: &Concluded) -> Vec<Caveat> {
    run.curves().map(curve::limits).unwrap_or_default()
}

/// Names the skipped subjects that the user expects.
fn missing(run: &Concluded) -> Option<Caveat> {
    let warnings = run.warnings.iter().filter(|warning| warning.is(WarningCode::Skipped));
    let texts: Vec<_> = warnings.map(|warning| warning.words()).collect();
    (!texts.is_empty()).then(|| Caveat::new("Not measured", format!("{}.", texts.join("; "))))
}

/// The caveats that stand below the answer, and the others as notes that no summary leaves out.
pub(crate) fn split(mut all: Vec<Caveat>) -> (Vec<summary::Caveat>, Vec<Note>) {
    // The answer says that it is a first look.
    all.sort_by_key(|caveat| caveat.title.starts_with(WarningCode::TooFewTrials.title()));
    let others = all.split_off(CAVEATS_MAX.min(all.len()));
    let note = |Caveat { title, text }| Note { title, code: None, text, weight: Weight::Grave };
    (
        all.into_iter().map(|Caveat { title, text }| summary::Caveat { title, text }).collect(),
        others.into_iter().map(note).collect(),
    )
}
