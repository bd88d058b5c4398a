//! Whether a subject kept up with a phase, over all its trials. The model has the rule for one.

use queuebench_model::{
    self as model, BacklogPeak, Bottleneck, KeepingUp, KeptUp, LoadVerdict, Phase, Shortfall, Side, Subject,
    Trial, UnplannedOutage,
};

use crate::{
    conclusion::statistics::{Vote, kept_up_in_most, median, reading_groups},
    run::Run,
};

/// A service has no chance to catch up if its broker comes back later than this before the end.
const CATCHING_UP_S: f64 = 1.0;

/// The phase of each trial that counts, with the rule's verdict, whoever is to blame. A closed phase has none.
pub(super) struct Trials<'r>(Vec<(&'r Phase, Option<KeepingUp>)>);

impl<'r> Trials<'r> {
    pub(super) fn with_phase(run: &Run, subject: &'r Subject, phase: &str) -> Self {
        let groups = reading_groups(run, phase);
        Self(subject.counted(phase).map(|(trial, phase)| (phase, judge(trial, phase, groups))).collect())
    }

    pub(super) fn each(&self) -> impl Iterator<Item = (&'r Phase, Option<KeepingUp>)> {
        self.0.iter().copied()
    }

    pub(super) fn lasting_backlog(&self) -> Option<Shortfall> {
        let lasting = || {
            self.each().map(|(_, found)| found.filter(|found| found.fell_behind() && !found.is_only_at_peak))
        };
        let of_producers = Vote::among(lasting(), |found| {
            found.and_then(|found| found.shortfall) == Some(Shortfall::Producers)
        });
        let side = if of_producers.is_most() { Shortfall::Producers } else { Shortfall::Consumers };
        Vote::among(lasting(), |found| found.is_some()).is_most().then_some(side)
    }

    /// The verdict of most trials, with the medians of their figures.
    pub(super) fn verdict(&self) -> Option<KeepingUp> {
        let trials =
            Vec::from_iter(self.each().filter_map(|(phase, found)| Some(without_our_share(found?, phase))));
        let kept_up = kept_up_in_most(&Vec::from_iter(trials.iter().map(|trial| trial.kept_up)));
        let shortfalls =
            || trials.iter().filter_map(|trial| trial.shortfall).filter(|_| kept_up == KeptUp::No);
        let shortfall = shortfalls().max_by_key(|one| shortfalls().filter(|other| other == one).count());
        let peak =
            |trial: &KeepingUp| BacklogPeak { messages: trial.largest_backlog, catch_up_s: trial.catch_up_s };
        let largest = median_peak(&Vec::from_iter(trials.iter().map(peak)))?;
        let behind_by = median_peak(&Vec::from_iter(trials.iter().filter_map(|trial| trial.behind_by)));
        Some(KeepingUp {
            kept_up,
            shortfall,
            is_only_at_peak: Vote::among(&trials, |trial| trial.is_only_at_peak).is_most(),
            delivered_per_s: median(&Vec::from_iter(trials.iter().map(|trial| trial.delivered_per_s)))?,
            largest_backlog: largest.messages,
            catch_up_s: largest.catch_up_s,
            behind_by: behind_by
                .filter(|_| shortfall.is_some_and(|shortfall| shortfall != Shortfall::Failures)),
        })
    }
}

/// The verdict on one trial alone, such as a hold. `None` for a closed phase.
pub(in crate::conclusion) fn keeping_up_in_trial(
    run: &Run,
    trial: &Trial,
    phase: &Phase,
) -> Option<KeepingUp> {
    Some(without_our_share(judge(trial, phase, reading_groups(run, &phase.name))?, phase))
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
    if is_ours { not_decided(found) } else { found }
}

/// A service is not to blame for what is left when a phase ends in an outage of its broker. And a subject that loses
/// messages against its guarantee has no backlog of those, which proves nothing.
fn judge(trial: &Trial, phase: &Phase, groups: Option<u64>) -> Option<KeepingUp> {
    let found = model::keeping_up(trial, phase, groups)?;
    let ends_phase = |outage: &UnplannedOutage| {
        outage.side == Side::Publishing
            && outage.start_s < phase.end_s
            && outage.end_s() + CATCHING_UP_S >= phase.end_s
    };
    let is_excused =
        trial.service.is_some() && found.kept_up == KeptUp::No && trial.outages.iter().any(ends_phase);
    // A group that has got fewer messages than the URL has accepted requests seems to lag behind by the rest.
    let lacks_input = trial.service.as_ref().is_some_and(|service| {
        service.http.is_some() && service.results.is_none() && service.has_gap && service.may_be_done
    });
    let is_excused = is_excused || lacks_input && found.shortfall == Some(Shortfall::Consumers);
    let has_expired = found.kept_up == KeptUp::No && trial.refused_after_expiry() > 0;
    let is_unproven = found.kept_up == KeptUp::Yes && trial.is_broken() && trial.delivery.lost > 0;
    Some(if is_excused || has_expired || is_unproven { not_decided(found) } else { found })
}

fn not_decided(found: KeepingUp) -> KeepingUp {
    KeepingUp {
        kept_up: KeptUp::NotDecided,
        shortfall: None,
        is_only_at_peak: false,
        behind_by: None,
        ..found
    }
}

pub(crate) fn held_consumers_back(phase: &Phase) -> bool {
    phase.bottleneck.as_ref().is_some_and(Bottleneck::holds_consumers_back)
}

pub(super) fn consumers_fell_behind_closed_loop(run: &Run, subject: &Subject, phase: &str) -> bool {
    let Some(groups) = reading_groups(run, phase) else { return false };
    let fell_behind = |trial: &Trial, phase: &Phase| {
        model::consumers_fell_behind_closed_loop(trial, phase, groups) && !held_consumers_back(phase)
    };
    Vote::in_phase(subject, phase, fell_behind).is_most()
}
