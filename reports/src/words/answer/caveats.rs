//! Chooses the caveats below an answer. The others stand below the table.

use queuebench_outputs::summary::{self, Note, Weight};

use super::{drift, faults, own_choices, replay, service};
use crate::{
    conclusion::{Caveat, Concluded, QUIET},
    run::WarningCode,
    words::curve,
};

const CAVEATS_MAX: usize = 2;

/// The caveats that no warning gives, the gravest first.
pub(super) fn of_figures(run: &Concluded) -> Vec<Caveat> {
    [grave(run), limits(run)].concat()
}

/// All caveats of a run, the gravest first.
pub(crate) fn all(run: &Concluded, of_warnings: Vec<Caveat>) -> Vec<Caveat> {
    [grave(run), of_warnings, limits(run)].concat()
}

/// With these, the answer may be about something else than the user thinks.
fn grave(run: &Concluded) -> Vec<Caveat> {
    [
        Vec::from_iter(not_as_written(run)),
        own_choices::caveats(run),
        Vec::from_iter(missing(run)),
        of_their_load(run),
    ]
    .concat()
}

/// Those of the subjects that were measured.
pub(crate) fn of_subjects(run: &Concluded) -> Vec<Caveat> {
    [own_choices::caveats(run), of_their_load(run)].concat()
}

fn of_their_load(run: &Concluded) -> Vec<Caveat> {
    let mut all = run.curves().map(curve::doubts).unwrap_or_default();
    all.extend(service::caveats(run));
    all.extend(faults::no_failover(run));
    all.extend(replay::limit_of_workers(run));
    all.extend(no_room(run));
    all.extend(thin_parts(run));
    all.extend(drift::slowing(run));
    all
}

/// With these, the figures hold, but a subject may do better elsewhere.
fn limits(run: &Concluded) -> Vec<Caveat> {
    run.curves().map(curve::limits).unwrap_or_default()
}

fn no_room(run: &Concluded) -> Option<Caveat> {
    let text = "The workers are nearly always busy, so any delay leaves a backlog that hardly shrinks.";
    run.meets_objective_without_room().then(|| Caveat::new("No room", text.to_owned()))
}

fn thin_parts(run: &Concluded) -> Option<Caveat> {
    let text = "Each group or topic got too few messages to be judged by itself, so a slow one would not be named. Raise the rate or the duration.";
    run.has_too_few_for_parts().then(|| Caveat::new("Too few messages", text.to_owned()))
}

/// What an import could not keep of its file.
pub(crate) fn not_as_written(run: &Concluded) -> Option<Caveat> {
    let all = &run.profile.differences;
    let text = format!(
        "The load differs from its file: {}. Do not compare it with published results.",
        all.join("; ")
    );
    (!all.is_empty()).then(|| Caveat::new("Not as written", text))
}

/// Names the skipped subjects that the user expects.
fn missing(run: &Concluded) -> Option<Caveat> {
    let warnings = run.warnings.iter().filter(|warning| warning.is(WarningCode::Skipped));
    let texts: Vec<_> = warnings.map(|warning| warning.words()).collect();
    (!texts.is_empty()).then(|| Caveat::new("Not measured", format!("{}.", texts.join("; "))))
}

/// The caveats that stand below the answer, and the others as notes that every summary names.
pub(crate) fn split(mut all: Vec<Caveat>) -> (Vec<summary::Caveat>, Vec<Note>) {
    // One caveat is enough to ask for a quiet machine, and the answer says that it is a first look.
    let asks_for_quiet = |caveat: &Caveat| caveat.text.ends_with(QUIET);
    let first_quiet = all.iter().find(|caveat| asks_for_quiet(caveat)).cloned();
    all.sort_by_key(|caveat| {
        let is_repeat = asks_for_quiet(caveat) && Some(caveat) != first_quiet.as_ref();
        (is_repeat, caveat.title.starts_with(WarningCode::TooFewTrials.title()))
    });
    let others = all.split_off(CAVEATS_MAX.min(all.len()));
    let note = |Caveat { title, text }| Note { title, code: None, text, weight: Weight::Caveat };
    (
        all.into_iter().map(|Caveat { title, text }| summary::Caveat { title, text }).collect(),
        others.into_iter().map(note).collect(),
    )
}
