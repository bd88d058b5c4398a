//! Says what limited working consumers, what became of failed messages, and what the timeline did.

use indexmap::IndexMap;
use queuebench_model::Metric;

use crate::{
    conclusion::{Concluded, LimitedJobs, Subject, SubjectConclusion},
    text::{and, capitalized, count, in_millis, rounded, span},
};

pub(super) fn findings(run: &Concluded) -> Vec<String> {
    let mut all = Vec::from_iter(run.conclusion().subjects.iter().filter_map(delivery_limit));
    for phase in run.measured_phases() {
        all.extend(limits_in(run, &phase));
    }
    // Short summaries keep the first findings, so the subject that the timeline hurt most goes first.
    let worst = |subject: &Subject| {
        subject.by_period(|period| period.end_to_end_us.p99).iter().map(|(_, us)| *us).fold(0.0, f64::max)
    };
    let mut subjects = Vec::from_iter(&run.subjects);
    subjects.sort_by(|a, b| worst(b).total_cmp(&worst(a)));
    for subject in subjects {
        if !run.measured_phases().iter().any(|phase| subject.row(phase).consumers_fell_behind) {
            let limit = run.measured_phases().iter().find_map(|phase| subject.consumer_limit_in(phase));
            all.extend(limit.map(|limit| format!("In {}, {limit}.", subject.name)));
        }
        all.extend(
            [
                timeline(subject),
                stranded(subject),
                failures(run, subject),
                lateness(run, subject, run.about(subject)),
            ]
            .into_iter()
            .flatten(),
        );
    }
    all.extend(stretch(run).into_iter().chain(order(run)));
    all
}

/// A sentence for each limit that kept consumers behind in a phase.
fn limits_in(run: &Concluded, phase: &str) -> Vec<String> {
    let mut by_limit: IndexMap<String, Vec<&str>> = IndexMap::new();
    for subject in run.subjects.iter().filter(|subject| subject.row(phase).consumers_fell_behind) {
        let Some(limit) = subject.consumer_limit_in(phase) else { continue };
        by_limit.entry(limit).or_default().push(&subject.name);
    }
    let load = capitalized(&run.load_of(phase));
    let sentence = |(limit, names): (&String, &Vec<&str>)| {
        format!("{load} the consumers of {} fell behind: {limit}.", and(names))
    };
    by_limit.iter().map(sentence).collect()
}

fn delivery_limit(concluded: &SubjectConclusion) -> Option<String> {
    let LimitedJobs { setting, early, dropped } = concluded.limited_jobs.as_ref()?;
    let effects = [(*early, "dead-lettered with attempts left"), (*dropped, "dropped")].into_iter();
    let effects: Vec<_> =
        effects.filter(|(jobs, _)| *jobs > 0).map(|(jobs, what)| format!("{} {what}", count(jobs))).collect();
    let name = &concluded.name;
    Some(format!(
        "{name} enforced {setting}, which also counts deliveries that no worker finished: {}.",
        and(&effects)
    ))
}

fn failures(run: &Concluded, subject: &Subject) -> Option<String> {
    let first = *subject.consumer_figures().first()?;
    let method = first.retry_method.as_ref()?;
    let mover = if first.server_moved_dead_letters { "the server" } else { "the consumers" };
    let SubjectConclusion { name, consumer_jobs, .. } = run.about(subject);
    let jobs = consumer_jobs.as_ref()?;
    let [done, dead, retries] = [jobs.done, jobs.dead_lettered, jobs.retries].map(count);
    Some(format!(
        "{name}: {done} done, {dead} moved to a dead-letter queue by {mover}; {retries} retries, each by {method}."
    ))
}

fn timeline(subject: &Subject) -> Option<String> {
    let pause =
        subject.by_period(|period| period.longest_pause_us).into_iter().map(|(_, us)| us).reduce(f64::max)?;
    let periods = subject.by_period(|period| period.end_to_end_us.p99);
    let times: Vec<_> = periods.iter().map(|(what, us)| format!("{} {what}", in_millis(*us))).collect();
    Some(format!(
        "{}: p99 until done was {}; deliveries paused for up to {}.",
        subject.name,
        and(&times),
        in_millis(pause)
    ))
}

fn stranded(subject: &Subject) -> Option<String> {
    let wait_s = subject.consumer_figures().iter().find_map(|figures| figures.stranded_s)?;
    Some(format!(
        "The client of {} cannot return the messages on their way to a consumer that leaves, so they waited {}.",
        subject.name,
        span(wait_s)
    ))
}

fn lateness(run: &Concluded, subject: &Subject, concluded: &SubjectConclusion) -> Option<String> {
    let early = concluded.consumer_jobs?.early?;
    let phase = run.headline_phase()?;
    let late = |metric| subject.median(&phase, metric).map(in_millis);
    Some(format!(
        "{}: delayed messages were {} late at p50 and {} at p99, and {} came early.",
        subject.name,
        late(Metric::WaitingP50)?,
        late(Metric::WaitingP99)?,
        if early == 0 { "none".to_owned() } else { count(early) },
    ))
}

fn stretch(run: &Concluded) -> Option<String> {
    let of_subject = |subject: &Subject| {
        Some(format!("{} % for {}", rounded(subject.work_overrun()? * 100.0, 0), subject.name))
    };
    let subjects: Vec<_> = run.subjects.iter().filter_map(of_subject).collect();
    (!subjects.is_empty()).then(|| {
        format!("This machine woke the workers late, which lengthened the work by {}.", and(&subjects))
    })
}

fn order(run: &Concluded) -> Option<String> {
    let of_subject = |subject: &SubjectConclusion| {
        let jobs = subject.consumer_jobs?;
        let late = jobs.done_out_of_order.filter(|late| *late > 0)?;
        Some(format!("{} of {} in {}", count(late), count(jobs.done), subject.name))
    };
    let subjects: Vec<_> = run.conclusion().subjects.iter().filter_map(of_subject).collect();
    (!subjects.is_empty())
        .then(|| format!("Messages done after a later one of their key: {}.", and(&subjects)))
}

#[cfg(test)]
mod tests {
    use queuebench_model::{ConsumerFigures, ConsumerPeriod, Latency};

    use super::*;

    #[test]
    fn the_subject_that_the_timeline_hurt_most_comes_first() {
        let (mut run, _) = crate::sample::raw(1);
        for (subject, p99) in run.subjects.iter_mut().zip([1e3, 2e3, 3e6]) {
            let trial = &mut subject.trials[0];
            trial.edit(|trial| {
                trial.consumer_periods = vec![ConsumerPeriod {
                    what: "at first".to_owned(),
                    start_s: 0.0,
                    end_to_end_us: Latency { p99, ..trial.phases[1].end_to_end_us },
                    longest_pause_us: 0.0,
                }]
            });
        }
        assert!(
            findings(&Concluded::of_record(&run))[0].starts_with("kafka: p99 until done"),
            "{:?}",
            findings(&Concluded::of_record(&run))
        );
    }

    #[test]
    fn messages_that_the_client_stranded_are_put_down_to_it() {
        let (mut run, _) = crate::sample::raw(1);
        let figures = ConsumerFigures { stranded_s: Some(30.0), ..ConsumerFigures::default() };
        run.subjects[1].trials[0].phases[1].edit(|phase| phase.consumers = Some(figures.clone()));
        let wanted = "The client of nats cannot return the messages on their way to a consumer that leaves, so they \
                      waited 30 s.";
        assert_eq!(findings(&Concluded::of_record(&run)), [wanted]);
    }
}
