//! Qualifies a headline whose medians alone would mislead.

use crate::{
    columns::ranking_metrics,
    record::Run,
    statistics::{STALLS, TRIALS_MIN, is_busy},
    words::and,
};

/// Adds the reservation, if there is one, to the last sentence.
pub(super) fn qualify(run: &Run, headline: &mut [String]) {
    if let Some((sentence, reservation)) = headline.last_mut().zip(busy(run).or_else(|| stalls(run))) {
        *sentence = format!("{} ({reservation}).", sentence.trim_end_matches('.'));
    }
}

fn busy(run: &Run) -> Option<String> {
    let has_rounds = run.subjects.iter().any(|subject| subject.trials.len() >= TRIALS_MIN);
    (has_rounds && ranking_metrics(run).1.iter().any(|(_, phase)| is_busy(run, phase)))
        .then(|| "too few calm rounds: this holds only for a machine as busy as this one".to_owned())
}

fn stalls(run: &Run) -> Option<String> {
    let found = run.warnings.iter().filter(|warning| warning.code == STALLS);
    let names: Vec<&str> = found.filter_map(|warning| warning.subject.as_deref()).collect();
    (!names.is_empty()).then(|| format!("in some calm rounds the p95 of {} was far higher", and(&names)))
}
