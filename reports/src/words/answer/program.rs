//! Says what became of the jobs of a user's program.

use crate::{
    conclusion::{Concluded, SubjectConclusion, jobs::ProgramJobs},
    facts::ProgramFigures,
    record::{Subject, Trial},
    text::figures::{count, significant},
};

/// For each program that was signalled, or whose jobs were not all done once and in time.
pub(super) fn jobs(run: &Concluded<'_>) -> Vec<String> {
    run.each().filter_map(|(subject, concluded)| jobs_of(subject, concluded)).collect()
}

fn jobs_of(subject: &Subject, concluded: &SubjectConclusion) -> Option<String> {
    let trials = &subject.trials;
    let figures: Vec<_> = trials.iter().map(Trial::program).collect::<Option<_>>()?;
    let sum = |of: fn(&ProgramFigures) -> u64| figures.iter().map(of).sum::<u64>();
    let ProgramJobs { done_twice: twice, held, unaccounted } = concluded.program_jobs?;
    let lost = concluded.counts.lost;
    let late = sum(|it| it.late);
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
    let [all, lost, twice, late, held] = [concluded.counts.acknowledged, lost, twice, late, held].map(count);
    Some(format!(
        "{} ({}{}): of {all} jobs, {lost} lost, {twice} done twice, {late} late{how_late}, {held} still held{rest}.",
        subject.name,
        concluded.promise.as_ref()?.delivery,
        events.concat(),
    ))
}
