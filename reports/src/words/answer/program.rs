//! Says what became of the jobs of a user's program.

use crate::{
    facts::{Doubt, ProgramFigures},
    record::{Run, Subject, Trial},
    text::{
        and,
        figures::{count, significant},
    },
};

/// The headline if a killed or stopped worker cost jobs. A loss that breaks a promise has its own.
pub(super) fn allowed_loss(run: &Run) -> Option<String> {
    let of_subject = |subject: &Subject| {
        let lost = subject.total(|it| it.lost);
        let is_meant = subject.trials.iter().filter_map(Trial::program).any(|it| it.interrupted > 0);
        let promise = &subject.trials.first()?.delivery.promise.delivery;
        (is_meant && lost > 0 && promise == "at-most-once").then(|| {
            format!(
                "{} lost {} of {} jobs",
                subject.name,
                count(lost),
                count(subject.total(|it| it.acknowledged))
            )
        })
    };
    let losers: Vec<_> = run.subjects.iter().filter_map(of_subject).collect();
    (!losers.is_empty())
        .then(|| format!("With a worker ended during a job, {}, as at-most-once allows.", and(&losers)))
}

/// For each program that was signalled, or whose jobs were not all done once and in time.
pub(super) fn jobs(run: &Run) -> Vec<String> {
    run.subjects.iter().filter_map(jobs_of).collect()
}

fn jobs_of(subject: &Subject) -> Option<String> {
    let trials = &subject.trials;
    let figures: Vec<_> = trials.iter().map(Trial::program).collect::<Option<_>>()?;
    let sum = |of: fn(&ProgramFigures) -> u64| figures.iter().map(of).sum::<u64>();
    let of_trials = || trials.iter().zip(&figures);
    let unsettled = of_trials().filter(|(trial, _)| matches!(trial.doubt(), Some(Doubt::Unsettled(_))));
    let held: u64 = unsettled.map(|(trial, it)| it.held(trial.not_received())).sum();
    let unaccounted = trials.iter().map(Trial::not_received).sum::<u64>() - held;
    let twice: u64 = of_trials().map(|(trial, it)| it.done_twice.unwrap_or(trial.delivery.duplicated)).sum();
    let (lost, late) = (subject.total(|it| it.lost), sum(|it| it.late));
    let kills =
        trials.iter().flat_map(|trial| &trial.faults).filter(|fault| fault.hit_client()).count() as u64;
    let events = [
        (kills, "worker", "killed"),
        (sum(|it| it.stops), "worker", "stopped"),
        (sum(|it| it.stops_timed_out), "worker", "killed at the stop_timeout"),
        (sum(|it| it.restarts), "restart", "of workers that exited in a fault"),
        (sum(|it| it.failed), "attempt", "failed"),
        (sum(|it| it.hung_up), "attempt", "ended by a process that died"),
    ];
    let events: Vec<_> = events
        .into_iter()
        .filter(|(times, ..)| *times > 0)
        .map(|(times, noun, what)| {
            format!(", {} {noun}{} {what}", count(times), if times == 1 { "" } else { "s" })
        })
        .collect();
    if events.is_empty() && lost + twice + late + held + unaccounted == 0 {
        return None;
    }
    let longest_s = figures.iter().map(|it| it.longest_wait_s).fold(0.0, f64::max);
    let how_late =
        if late > 0 { format!(" (by up to {} s)", significant(longest_s, 2)) } else { String::new() };
    let rest =
        if unaccounted > 0 { format!(", {} not accounted for", count(unaccounted)) } else { String::new() };
    let [all, lost, twice, late, held] =
        [subject.total(|it| it.acknowledged), lost, twice, late, held].map(count);
    Some(format!(
        "{} ({}{}): of {all} jobs, {lost} lost, {twice} done twice, {late} late{how_late}, {held} still held{rest}.",
        subject.name,
        trials.first()?.delivery.promise.delivery,
        events.concat(),
    ))
}
