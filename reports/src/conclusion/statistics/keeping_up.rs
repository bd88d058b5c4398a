//! Whether a subject kept up with a phase, over all its trials. The model has the rule for one.

use queuebench_model::{
    self as model, BacklogPeak, Bottleneck, KeepingUp, KeptUp, LoadVerdict, Phase, Shortfall, Subject, Trial,
};

use super::{Vote, median};
use crate::run::{Counted, Run};

/// How many consumer groups read in a phase; `None` if nothing does.
pub(crate) fn reading_groups(run: &Run, phase: &str) -> Option<u64> {
    (run.counted() == Counted::Messages && run.consumes_in(phase)).then_some(run.profile.consumer_groups)
}

/// One trial by the rule alone, whoever is to blame.
pub(crate) fn keeping_up_in(run: &Run, trial: &Trial, phase: &Phase) -> Option<KeepingUp> {
    model::keeping_up(trial, phase, reading_groups(run, &phase.name))
}

/// The verdict of most trials that count, with the medians of their figures. `None` for a closed phase.
pub(crate) fn keeping_up(run: &Run, subject: &Subject, phase: &str) -> Option<KeepingUp> {
    let of_trial = |(trial, phase)| Some(without_our_share(keeping_up_in(run, trial, phase)?, phase));
    let trials: Vec<KeepingUp> = subject.counted(phase).filter_map(of_trial).collect();
    let is_of_most = |kept_up: &KeptUp| Vote::of(&trials, |trial| trial.kept_up == *kept_up).is_most();
    let kept_up = [KeptUp::Yes, KeptUp::No].into_iter().find(is_of_most).unwrap_or(KeptUp::NotDecided);
    let shortfalls = || trials.iter().filter_map(|trial| trial.shortfall).filter(|_| kept_up == KeptUp::No);
    let shortfall = shortfalls().max_by_key(|one| shortfalls().filter(|other| other == one).count());
    let peak =
        |trial: &KeepingUp| BacklogPeak { messages: trial.largest_backlog, catch_up_s: trial.catch_up_s };
    let largest = median_peak(&Vec::from_iter(trials.iter().map(peak)))?;
    let behind_by = median_peak(&Vec::from_iter(trials.iter().filter_map(|trial| trial.behind_by)));
    Some(KeepingUp {
        kept_up,
        shortfall,
        is_only_at_peak: Vote::of(&trials, |trial| trial.is_only_at_peak).is_most(),
        delivered_per_s: median(&Vec::from_iter(trials.iter().map(|trial| trial.delivered_per_s)))?,
        largest_backlog: largest.messages,
        catch_up_s: largest.catch_up_s,
        behind_by: behind_by.filter(|_| shortfall.is_some_and(|shortfall| shortfall != Shortfall::Failures)),
    })
}

#[expect(clippy::cast_possible_truncation, reason = "counts of messages")]
fn median_peak(trials: &[BacklogPeak]) -> Option<BacklogPeak> {
    let median_of = |figure: fn(&BacklogPeak) -> f64| median(&Vec::from_iter(trials.iter().map(figure)));
    Some(BacklogPeak {
        messages: median_of(|peak| peak.messages as f64)?.round() as u64,
        // A trial that never caught up took longer than any that did.
        catch_up_s: median_of(|peak| peak.catch_up_s.unwrap_or(f64::INFINITY)).filter(|s| s.is_finite()),
    })
}

/// A backlog says nothing about a subject if the harness sent late, reached a bound of its own, or took the CPU from the server.
fn without_our_share(found: KeepingUp, phase: &Phase) -> KeepingUp {
    let is_ours = match found.shortfall {
        Some(Shortfall::Producers) => phase.load_verdict == LoadVerdict::GeneratorLimited,
        Some(Shortfall::Consumers) => held_consumers_back(phase),
        Some(Shortfall::Failures) | None => false,
    };
    if is_ours {
        KeepingUp {
            kept_up: KeptUp::NotDecided,
            shortfall: None,
            is_only_at_peak: false,
            behind_by: None,
            ..found
        }
    } else {
        found
    }
}

fn held_consumers_back(phase: &Phase) -> bool {
    phase.bottleneck.as_ref().is_some_and(Bottleneck::holds_consumers_back)
}

fn shortfall(run: &Run, subject: &Subject, phase: &str) -> Option<Shortfall> {
    keeping_up(run, subject, phase)?.shortfall
}

/// Whether the backlog grew before the acknowledgement.
pub(crate) fn fell_behind(run: &Run, subject: &Subject, phase: &str) -> bool {
    shortfall(run, subject, phase) == Some(Shortfall::Producers)
}

/// Whether it grew after the acknowledgement, which it also can in a closed phase.
pub(crate) fn consumers_fell_behind(run: &Run, subject: &Subject, phase: &str) -> bool {
    let Some(groups) = reading_groups(run, phase) else { return false };
    let in_closed_loops = Vote::in_phase(subject, phase, |trial, phase| {
        model::consumers_fell_behind_closed_loop(trial, phase, groups) && !held_consumers_back(phase)
    });
    in_closed_loops.is_most() || shortfall(run, subject, phase) == Some(Shortfall::Consumers)
}
