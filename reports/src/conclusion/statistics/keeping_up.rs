//! Whether a subject kept up with a phase, over all its trials. The model has the rule for one.

use queuebench_model::{
    self as model, Bottleneck, KeepingUp, KeptUp, LoadVerdict, Phase, Shortfall, Subject, Trial,
};

use super::median;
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
#[expect(clippy::cast_possible_truncation, reason = "counts of messages")]
pub(crate) fn keeping_up(run: &Run, subject: &Subject, phase: &str) -> Option<KeepingUp> {
    let of_trial = |(trial, phase)| Some(without_our_share(keeping_up_in(run, trial, phase)?, phase));
    let trials: Vec<KeepingUp> = subject.counted(phase).filter_map(of_trial).collect();
    let count = |applies: &dyn Fn(&KeepingUp) -> bool| trials.iter().filter(|trial| applies(trial)).count();
    let is_of_most = |kept_up: &KeptUp| count(&|trial| trial.kept_up == *kept_up) * 2 > trials.len();
    let kept_up = [KeptUp::Yes, KeptUp::No].into_iter().find(is_of_most).unwrap_or(KeptUp::NotDecided);
    let shortfalls = trials.iter().filter_map(|trial| trial.shortfall).filter(|_| kept_up == KeptUp::No);
    let median_of = |figure: fn(&KeepingUp) -> f64| median(&Vec::from_iter(trials.iter().map(figure)));
    Some(KeepingUp {
        kept_up,
        shortfall: shortfalls.max_by_key(|shortfall| count(&|trial| trial.shortfall == Some(*shortfall))),
        is_only_at_peak: count(&|trial| trial.is_only_at_peak) * 2 > trials.len(),
        delivered_per_s: median_of(|trial| trial.delivered_per_s)?,
        largest_backlog: median_of(|trial| trial.largest_backlog as f64)?.round() as u64,
        // A trial that never caught up took longer than any that did.
        catch_up_s: median_of(|trial| trial.catch_up_s.unwrap_or(f64::INFINITY)).filter(|s| s.is_finite()),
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
        KeepingUp { kept_up: KeptUp::NotDecided, shortfall: None, is_only_at_peak: false, ..found }
    } else {
        found
    }
}

fn held_consumers_back(phase: &Phase) -> bool {
    matches!(phase.bottleneck, Some(Bottleneck::Machine { .. } | Bottleneck::Bound { .. }))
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
    let in_closed_loops = subject.counted(phase).filter(|(trial, phase)| {
        model::consumers_fell_behind_closed_loop(trial, phase, groups) && !held_consumers_back(phase)
    });
    in_closed_loops.count() * 2 > subject.counted(phase).count()
        || shortfall(run, subject, phase) == Some(Shortfall::Consumers)
}
