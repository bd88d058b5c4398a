//! Finds what held working consumers back.

use queuebench_model::{ConsumerFigures, Phase, Subject, Verdict};

use crate::{
    conclusion::{Concluded, Objective, VerdictTable, statistics::median},
    run::Run,
    text::{count, in_millis, rounded},
};

/// Workers that work for this share of a phase have no time to spare.
const SATURATED: f64 = 0.9;

/// Workers that the load keeps busy for more than this share of their time cannot work off a delay.
const NO_ROOM: f64 = 0.95;

/// Work that takes this many times its plan shows the machine and not the subject.
const STRETCHED: f64 = 1.1;

/// From this share on, most messages of a consumer find it busy.
const OFTEN_BUSY: f64 = 0.5;

/// The wait between two jobs that the way to the server explains. Some clients acknowledge first and fetch afterwards.
const ROUND_TRIPS_PER_JOB: std::ops::Range<f64> = 0.5..3.0;

/// What held a subject's consumers back, like `4 of 8 consumers had no partition`.
pub(super) fn consumer_limit(run: &Run, table: &VerdictTable, subject: &Subject) -> Option<String> {
    run.measured_phases().iter().find_map(|phase| consumer_limit_in(run, table, subject, phase))
}

pub(super) fn consumer_limit_in(
    run: &Run,
    table: &VerdictTable,
    subject: &Subject,
    phase: &str,
) -> Option<String> {
    let trials = || subject.counted(phase).map(|(_, phase)| phase);
    // If nobody had a partition, the group had not formed. That is no lack of partitions.
    if let Some((idle @ 1.., all)) = trials().filter_map(|phase| phase.unassigned).min()
        && idle < all
    {
        return Some(format!("{idle} of {all} consumers had no partition"));
    }
    let mut trials: Vec<_> = trials().filter(|_| table.row(subject, phase).consumers_fell_behind).collect();
    trials.sort_by(|a, b| a.received_per_s.total_cmp(&b.received_per_s));
    let typical = trials.get(trials.len() / 2)?;
    // A program chooses its own prefetch, and an outage leaves workers idle at any prefetch.
    let is_plain = subject.trials.iter().all(|trial| trial.program.is_none() && trial.faults.is_empty());
    let about_idling = match run.rate_varies(phase) {
        true => Some("that is the mean of the phase, and all may have been busy at its peak".to_owned()),
        false => prefetch_cap(typical).filter(|_| is_plain),
    };
    why_behind(typical.consumers.as_ref()?, about_idling)
}

/// Names the prefetch and the round trip, if they explain how few jobs were done.
///
/// A job takes a place in the prefetch during its work, and until the next job has come from the server. The fastest
/// publish stands for the round trip.
fn prefetch_cap(phase: &Phase) -> Option<String> {
    let figures = phase.consumers.as_ref().filter(|it| it.deliveries > it.cleared)?;
    let work_s = figures.work_s / (figures.deliveries - figures.cleared) as f64;
    let round_trip_s = phase.service_us.min / 1e6;
    let places = figures.busy.iter().flatten().count() as f64 * f64::from(figures.prefetch);
    let round_trips = (places / phase.received_per_s - work_s) / round_trip_s;
    ROUND_TRIPS_PER_JOB.contains(&round_trips).then(|| {
        format!(
            "a prefetch of {} and a round trip of {} capped them, so raise the prefetch",
            count(figures.prefetch.into()),
            in_millis(phase.service_us.min)
        )
    })
}

fn why_behind(figures: &ConsumerFigures, about_idling: Option<String>) -> Option<String> {
    let busy: Vec<f64> = figures.busy.iter().flatten().copied().collect();
    let all = Some(busy.len()).filter(|all| *all > 0)?;
    let mean = busy.iter().sum::<f64>() / all as f64;
    let (least, most) = (busy.iter().copied().fold(1.0, f64::min), busy.iter().copied().fold(0.0, f64::max));
    Some(if mean >= SATURATED {
        match all as u64 * u64::from(figures.concurrency) {
            1 => "the only worker was busy".to_owned(),
            2 => "both workers were busy".to_owned(),
            workers => format!("all {} workers were busy", count(workers)),
        }
    } else if let Some(limit) = &figures.reached_limit {
        format!("the consumers reached the server's limit, {limit}")
    } else if most >= SATURATED && least < most * 0.75 || most >= OFTEN_BUSY && least < most * 0.25 {
        let saturated = busy.iter().filter(|share| **share >= most * SATURATED).count();
        format!("messages waited for {saturated} of {all} consumers while others had time")
    } else {
        let idle = rounded((1.0 - mean) * 100.0, 0);
        // Otherwise an outage and a slow server look alike.
        let cause = about_idling.map(|remark| format!(": {remark}")).unwrap_or_default();
        format!("workers were idle {idle} % of the time{cause}")
    })
}

/// A backlog that follows from the load and the work alone, so that no queue could avoid it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WorkersBacklog {
    /// The most messages that the workers of one consumer group can finish.
    pub(crate) limit_per_s: f64,
    /// At its largest, for one group.
    pub(crate) messages: f64,
}

/// Replays the subject's first trial on a queue that takes no time. `None` if work takes no time, or if events change
/// the workers.
pub(super) fn workers_backlog(run: &Run, subject: &Subject) -> Option<WorkersBacklog> {
    let trial = subject.trials.first().filter(|_| run.profile.work.events.is_empty())?;
    let mut waiting = 0.0_f64;
    let largest_in = |phase: &Phase| {
        let (figures, timeline) = (phase.consumers.as_ref()?, phase.timeline.as_ref()?);
        let track = timeline.deliveries.as_ref()?;
        let workers = figures.busy.iter().flatten().count() as f64 * f64::from(figures.concurrency);
        let all_per_s = workers * (figures.done + figures.dead_lettered) as f64 / figures.planned_work_s;
        if !all_per_s.is_normal() {
            return None;
        }
        // The load may have waited for the subject before this phase.
        waiting = waiting.min(track.inherited as f64);
        let mut messages = waiting;
        for (index, slice) in timeline.slices.iter().enumerate() {
            let finished = all_per_s * (slice.end_s - timeline.start_s(index));
            waiting = (waiting + (slice.due * track.copies) as f64 - finished).max(0.0);
            messages = messages.max(waiting);
        }
        let groups = track.copies.max(1) as f64;
        Some(WorkersBacklog { limit_per_s: all_per_s / groups, messages: messages / groups })
    };
    trial.phases.iter().filter_map(largest_in).max_by(|a, b| a.messages.total_cmp(&b.messages))
}

impl Concluded {
    /// Short trials can meet an objective with workers that are always busy, and a longer load then misses it.
    pub(crate) fn meets_objective_without_room(&self) -> bool {
        let lacks_room = |objective: &Objective| {
            objective
                .worker_limit_per_s
                .is_some_and(|limit_per_s| objective.rate_per_s > NO_ROOM * limit_per_s)
        };
        self.objective().is_some_and(lacks_room)
            && self.judgements().iter().any(|(_, judgement)| judgement.verdict == Verdict::Met)
    }
}

/// By which share of its plan the machine lengthened the consumers' work; `None` if the work went about as planned.
pub(super) fn work_overrun(subject: &Subject) -> Option<f64> {
    let worked = subject.consumer_figures().into_iter().filter(|figures| figures.planned_work_s > 0.0);
    let ratio = median(&Vec::from_iter(worked.map(|figures| figures.work_s / figures.planned_work_s)))?;
    (ratio > STRETCHED).then_some(ratio - 1.0)
}

/// Why messages waited for workers that kept up with the load as a whole.
pub(super) fn why_waiting(subject: &Subject, phase: &str) -> Option<String> {
    let (mut mean, mut most, mut has_partitions, mut reached) = (Vec::new(), Vec::new(), false, None);
    for (trial, phase) in subject.counted(phase) {
        let figures = phase.consumers.as_ref().filter(|it| it.planned_work_s > 0.0)?;
        let busy: Vec<f64> = figures.busy.iter().flatten().copied().collect();
        most.push(busy.iter().copied().reduce(f64::max)?);
        mean.push(busy.iter().sum::<f64>() / busy.len() as f64);
        // After a fault, messages have waited for the outage.
        has_partitions = busy.len() > 1 && phase.unassigned.is_some() && trial.faults.is_empty();
        reached = figures.reached_limit.as_ref();
    }
    let is_often_busy = median(&most)? >= OFTEN_BUSY;
    let [mean, most] = [median(&mean)?, median(&most)?].map(|share| rounded(share * 100.0, 0));
    let busy = format!("workers were busy {mean} % of the time");
    Some(match reached {
        None if has_partitions && is_often_busy => format!(
            "{busy}, the busiest consumer's {most} %, and a message waits for its partition's consumer even if others are idle"
        ),
        Some(limit) => {
            format!("{busy}, and the consumers reached the server's limit, {limit}")
        }
        None => busy,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_group_that_has_not_formed_lacks_no_partitions() {
        let (mut run, _) = crate::sample::raw(1);
        for (idle, wanted) in [(1, Some("1 of 2 consumers had no partition")), (2, None)] {
            run.subjects[2].trials[0].phases[1].edit(|phase| phase.unassigned = Some((idle, 2)));
            let run = Run::decode(&run);
            assert_eq!(
                consumer_limit_in(&run, &VerdictTable::from_run(&run), &run.subjects[2], "steady-2k")
                    .as_deref(),
                wanted
            );
        }
    }

    #[test]
    fn idle_workers_are_not_cleared_if_the_rate_varies() {
        for (rate, is_doubted) in [(json!("2k/s"), false), (json!({ "trace": "own-pace" }), true)] {
            let (mut run, _) = crate::sample::raw(1);
            run.profile = json!({ "phase": [{ "name": "steady-2k", "model": "open", "rate": rate }] });
            let trial = &mut run.subjects[1].trials[0];
            trial.series.windows.clear();
            trial.phases[1].received_per_s = 800.0;
            let figures = ConsumerFigures { busy: vec![Some(0.4)], ..ConsumerFigures::default() };
            trial.phases[1].edit(|phase| phase.consumers = Some(figures));
            let run = Run::decode(&run);
            let limit = consumer_limit_in(&run, &VerdictTable::from_run(&run), &run.subjects[1], "steady-2k")
                .unwrap();
            assert_eq!(limit.contains("busy at its peak"), is_doubted, "{limit}");
        }
    }

    #[test]
    fn the_limit_follows_from_who_was_busy() {
        for (busy, wanted) in [
            ([0.99, 0.95], "all 6 workers were busy"),
            ([0.99, 0.4], "messages waited for 1 of 2 consumers while others had time"),
            ([0.5, 0.3], "workers were idle 60 % of the time"),
            ([0.8, 0.0], "messages waited for 1 of 2 consumers while others had time"),
            ([0.0, 0.0], "workers were idle 100 % of the time"),
        ] {
            let busy = busy.map(Some).into_iter().chain([None]).collect();
            let figures = ConsumerFigures { busy, concurrency: 3, prefetch: 3, ..ConsumerFigures::default() };
            assert_eq!(why_behind(&figures, None).unwrap(), wanted);
        }
    }

    #[test]
    fn the_prefetch_is_named_only_if_the_round_trip_explains_the_rate() {
        let cap = |prefetch, round_trip_us| {
            let mut phase = Run::decode(&crate::sample::raw(1).0).subjects[1].trials[0].phases[1].clone();
            (phase.received_per_s, phase.service_us.min) = (78.0, round_trip_us);
            let busy = vec![Some(0.4); 4];
            phase.consumers =
                Some(ConsumerFigures { busy, prefetch, deliveries: 100, work_s: 2.0, ..Default::default() });
            prefetch_cap(&phase)
        };
        assert!(cap(1, 30e3).unwrap().starts_with("a prefetch of 1 and a round trip of 30"));
        assert_eq!((cap(10, 30e3), cap(1, 200.0), cap(1, 0.0)), (None, None, None));
    }
}
