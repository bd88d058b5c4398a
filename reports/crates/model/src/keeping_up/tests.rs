//! The rule against queues whose every message is computed.

#![expect(clippy::cast_possible_truncation, reason = "small invented figures")]

use super::*;
use crate::{Delivery, DeliveryVerdict, Latency, Promise, Slice, Waits, Window};

/// When a message was due and when it was done, in seconds.
type Message = (f64, f64);

/// Evenly spaced due times through stretches, each with its rate and its length.
fn due_times(load: &[(f64, f64)]) -> Vec<f64> {
    let mut all = Vec::new();
    let mut start_s = 0.0;
    for (per_s, length_s) in load {
        all.extend((0..(per_s * length_s).round() as u32).map(|number| start_s + f64::from(number) / per_s));
        start_s += length_s;
    }
    all
}

/// Workers that take the messages in order. `work_s` gets the number of the message and the start of its work.
fn pool(due: &[f64], workers: usize, mut work_s: impl FnMut(usize, f64) -> f64) -> Vec<Message> {
    let mut free_s = vec![0.0_f64; workers];
    let serve = |(number, due_s): (usize, &f64)| {
        let worker = free_s.iter_mut().min_by(|a, b| a.total_cmp(b)).unwrap();
        let start_s = worker.max(*due_s);
        *worker = start_s + work_s(number, start_s);
        (*due_s, *worker)
    };
    due.iter().enumerate().map(serve).collect()
}

fn track(messages: &[Message], start_s: f64, slices: &[Slice]) -> Track {
    let wait_us = |(due_s, done_s): &Message| (done_s - due_s) * 1e6;
    let mean_us = |some: &[Message]| some.iter().map(wait_us).sum::<f64>() / some.len().max(1) as f64;
    let mut ends_s = Vec::from_iter(messages.iter().map(|(_, done_s)| *done_s));
    ends_s.sort_by(f64::total_cmp);
    let done_by = |at_s: f64| ends_s.partition_point(|done_s| *done_s < at_s) as u64;
    let due_by = |at_s: f64| messages.partition_point(|(due_s, _)| *due_s < at_s - 1e-9);
    let backlog = |at_s: f64| (due_by(at_s) as u64).saturating_sub(done_by(at_s));
    let mut from_s = start_s;
    let waits = |slice: &Slice| {
        let to_s = start_s + slice.end_s;
        let own = &messages[due_by(from_s)..due_by(to_s)];
        let waits = Waits {
            count: own.len() as u64,
            min_us: own.iter().map(wait_us).reduce(f64::min).unwrap_or(0.0),
            mean_us: mean_us(own),
            p95_us: mean_us(own),
            done: done_by(to_s) - done_by(from_s),
            backlog: backlog(to_s),
            peak: backlog(to_s),
            peak_s: slice.end_s,
        };
        from_s = to_s;
        waits
    };
    let slices: Vec<Waits> = slices.iter().map(waits).collect();
    Track {
        copies: 1,
        usual_wait_us: messages
            .as_chunks::<20>()
            .0
            .iter()
            .map(|chunk| mean_us(chunk))
            .reduce(f64::min)
            .unwrap_or(mean_us(messages)),
        inherited: backlog(start_s),
        done: slices.iter().map(|waits| waits.done).sum(),
        slices,
    }
}

fn empty_trial() -> Trial {
    Trial::new(Delivery {
        attempted: 0,
        acknowledged: 0,
        rejected: 0,
        unknown: 0,
        received: 0,
        lost: 0,
        duplicated: 0,
        reordered: 0,
        corrupted: 0,
        stray: 0,
        reordered_redelivered: 0,
        resurrected: 0,
        drain_deadline_passed: false,
        promise: Promise { delivery: "at-least-once".to_owned(), ordered_per_key: false },
        verdict: DeliveryVerdict::Kept,
        violations: Vec::new(),
    })
}

/// A queue that acknowledges at once, in phases of these lengths. A message that is done at infinity never arrives.
fn trial(messages: &[Message], lengths_s: &[f64]) -> Trial {
    let acknowledged: Vec<Message> = messages.iter().map(|(due_s, _)| (*due_s, due_s + 1e-4)).collect();
    let delivered: Vec<Message> = messages.iter().copied().filter(|(_, done_s)| done_s.is_finite()).collect();
    let mut trial = empty_trial();
    let mut start_s = 0.0;
    for length_s in lengths_s {
        let count = ((length_s * 10.0) as u32).clamp(12, 240);
        let due_by = |number: u32| {
            let at_s = start_s + length_s * f64::from(number) / f64::from(count);
            messages.partition_point(|(due_s, _)| *due_s < at_s - 1e-9) as u64
        };
        let slice = |number: u32| Slice {
            end_s: length_s * f64::from(number) / f64::from(count),
            due: due_by(number) - due_by(number - 1),
        };
        let slices: Vec<Slice> = (1..=count).map(slice).collect();
        let due = due_by(count) - due_by(0);
        let timeline = Timeline {
            responses: track(&acknowledged, start_s, &slices),
            deliveries: Some(track(&delivered, start_s, &slices)),
            taken: None,
            slices,
            is_unread: false,
        };
        let mut phase = Phase {
            name: format!("from {start_s}"),
            start_s,
            end_s: start_s + length_s,
            offered_per_s: Some(due as f64 / length_s),
            response_us: Latency { count: due, ..Latency::default() },
            timeline: Some(timeline),
            ..Phase::default()
        };
        phase.allow_for_slower_work(trial.phases.last(), false);
        phase.take_rates_from_timeline();
        trial.phases.push(phase);
        start_s += length_s;
    }
    trial
}

fn judge(trial: &Trial, phase: usize) -> KeepingUp {
    keeping_up(trial, &trial.phases[phase], Some(1)).unwrap()
}

/// One phase with this load.
fn one_phase(load: &[(f64, f64)], workers: usize, work_s: impl FnMut(usize, f64) -> f64) -> KeepingUp {
    let length_s = load.iter().map(|(_, length_s)| length_s).sum();
    judge(&trial(&pool(&due_times(load), workers, work_s), &[length_s]), 0)
}

/// Numbers between 0 and 1.
fn draws(seed: u64) -> impl FnMut() -> f64 {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    move || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 11) as f64 / (1_u64 << 53) as f64
    }
}

/// Work of a millisecond, on a server that stands still during a period.
fn stalled(period_s: Range<f64>) -> impl Fn(usize, f64) -> f64 {
    move |_, at_s| 0.001 + if period_s.contains(&at_s) { period_s.end - at_s } else { 0.0 }
}

#[test]
fn an_overload_of_five_percent_is_caught_and_a_load_just_below_the_limit_is_kept() {
    for (capacity_per_s, length_s) in [(200.0, 1.0), (50.0, 8.0), (5_000.0, 1.0), (200.0, 60.0)] {
        let at =
            |share: f64| one_phase(&[(share * capacity_per_s, length_s)], 2, |_, _| 2.0 / capacity_per_s);
        assert_eq!(at(1.05).shortfall, Some(Shortfall::Consumers), "{capacity_per_s}/s for {length_s} s");
        assert!((at(1.05).delivered_per_s / capacity_per_s - 1.0).abs() < 0.02);
        assert_eq!(at(0.98).kept_up, KeptUp::Yes);
    }
}

#[test]
fn waits_that_rise_slowly_are_not_taken_for_slower_work() {
    for length_s in [3.0, 4.0, 4.5, 5.0] {
        let found = one_phase(&[(210.0, length_s)], 4, |_, _| 0.02);
        assert_eq!((found.kept_up, found.catch_up_s), (KeptUp::No, None), "for {length_s} s");
    }
}

#[test]
fn half_a_percent_is_caught_once_it_has_added_up_to_a_second() {
    let after = |length_s| one_phase(&[(20.1, length_s)], 1, |_, _| 0.05).kept_up;
    assert_eq!([after(20.0), after(300.0)], [KeptUp::Yes, KeptUp::No]);
}

#[test]
fn slow_is_not_behind_and_lowers_no_rate() {
    // These 64 workers carry 615 messages a second.
    let mix = |number: usize, _| if number.is_multiple_of(5) { 0.5 } else { 0.005 };
    for (per_s, length_s) in [(50.0, 4.0), (100.0, 2.0), (200.0, 1.0), (500.0, 1.0), (600.0, 10.0)] {
        let found = one_phase(&[(per_s, length_s)], 64, mix);
        assert_eq!((found.kept_up, found.catch_up_s), (KeptUp::Yes, Some(0.0)), "{per_s}");
        assert!((found.delivered_per_s - per_s).abs() < 1e-6);
    }
    let straggler = one_phase(&[(100.0, 0.5)], 64, |number, _| if number == 45 { 3.0 } else { 0.001 });
    assert!((straggler.delivered_per_s - 100.0).abs() < 1e-6, "{straggler:?}");
    assert_eq!(one_phase(&[(646.0, 10.0)], 64, mix).kept_up, KeptUp::No);
    assert_eq!(one_phase(&[(1_000.0, 1.0)], 64, mix).kept_up, KeptUp::No);
    assert_eq!(
        one_phase(&[(100.0, 1.0)], 1_000, |_, _| 4.0).kept_up,
        KeptUp::Yes,
        "the work outlasts the phase"
    );
}

#[test]
fn a_phase_that_is_shorter_than_the_latency_of_a_service_is_not_decided() {
    let mut slow = trial(&pool(&due_times(&[(100.0, 1.0)]), 1_000, |_, _| 4.0), &[1.0]);
    slow.phases[0].end_to_end_us.p99 = 4e6;
    assert_eq!(judge(&slow, 0).kept_up, KeptUp::Yes);
    slow.service = Some(crate::ServiceFigures::default());
    assert_eq!(judge(&slow, 0).kept_up, KeptUp::NotDecided);
}

#[test]
fn work_that_becomes_slower_is_no_backlog_and_a_stall_is_one() {
    let due = due_times(&[(20.0, 15.0), (60.0, 5.0)]);
    let slower = trial(&pool(&due, 1_000, |_, at_s| if at_s < 5.0 { 0.02 } else { 2.0 }), &[5.0, 10.0, 5.0]);
    for (phase, per_s) in [(1, 20.0), (2, 60.0)] {
        let found = judge(&slower, phase);
        assert_eq!((found.kept_up, found.catch_up_s), (KeptUp::Yes, Some(0.0)), "{found:?}");
        assert!((found.delivered_per_s - per_s).abs() < 0.1, "{found:?}");
    }
    let frozen = trial(&pool(&due, 1_000, stalled(5.0..30.0)), &[5.0, 10.0, 5.0]);
    assert_eq!(judge(&frozen, 1).kept_up, KeptUp::No);
}

#[test]
fn the_backlog_that_puts_a_subject_behind_is_not_that_of_a_stall_which_is_over() {
    let found = one_phase(&[(30.0, 25.0), (115.0, 3.0)], 1, |_, at_s| {
        0.01 + if (4.0..12.0).contains(&at_s) { 12.0 - at_s } else { 0.0 }
    });
    assert_eq!(found.largest_backlog, 240);
    let behind_by = found.behind_by.unwrap();
    assert!((44..=47).contains(&behind_by.messages) && behind_by.catch_up_s.is_none(), "{found:?}");
}

#[test]
fn jobs_that_begin_at_once_fall_behind_only_if_they_queue_inside_their_workers() {
    let due = due_times(&[(100.0, 10.0)]);
    let with_jobs = |done: Vec<Message>| {
        let mut trial = trial(&done, &[10.0]);
        let timeline = trial.phases[0].timeline.as_mut().unwrap();
        timeline.taken = Some(timeline.responses.clone());
        trial.phases[0].take_rates_from_timeline();
        judge(&trial, 0)
    };
    let slower = with_jobs(pool(&due, 1_000, |_, at_s| if at_s < 9.5 { 0.01 } else { 2.0 }));
    assert_eq!((slower.kept_up, slower.largest_backlog), (KeptUp::Yes, 0));
    let on_one_connection = with_jobs(pool(&due, 1, |_, _| 0.02));
    assert_eq!(on_one_connection.shortfall, Some(Shortfall::Consumers));
    assert!((on_one_connection.delivered_per_s - 50.0).abs() < 1.0, "{on_one_connection:?}");
}

#[test]
fn a_rush_that_ebbs_is_an_overload_and_a_stall_within_a_rush_is_none() {
    let ebbs = one_phase(&[(20.0, 5.0), (200.0, 1.0), (90.0, 4.0), (20.0, 10.0)], 1, |_, _| 0.01);
    assert!(ebbs.fell_behind() && ebbs.is_only_at_peak, "{ebbs:?}");
    let stall = one_phase(&[(100.0, 2.0), (400.0, 4.0), (100.0, 6.0)], 1, stalled(4.0..6.5));
    assert_eq!(stall.kept_up, KeptUp::Yes);
}

#[test]
fn work_of_random_length_seldom_passes_for_a_backlog_and_hides_none() {
    let behind = |per_s: f64, length_s: f64, workers: usize| {
        let is_behind = |seed: &u64| {
            let mut draw = draws(*seed);
            // The mean is 100 ms.
            one_phase(&[(per_s, length_s)], workers, |_, _| -0.1 * (1.0 - draw()).ln()).fell_behind()
        };
        (0..100).filter(is_behind).count()
    };
    assert!(behind(100.0, 2.0, 1_000) <= 2);
    assert!(behind(100.0, 2.0, 16) <= 2);
    assert!(behind(220.0, 10.0, 20) >= 98);
}

#[test]
fn one_overloaded_partition_of_four_is_caught() {
    let due = due_times(&[(400.0, 5.0)]);
    let hot: Vec<f64> = due.iter().copied().step_by(4).collect();
    let mut messages: Vec<Message> = due.iter().map(|due_s| (*due_s, due_s + 0.001)).collect();
    for (message, of_hot) in messages.iter_mut().step_by(4).zip(pool(&hot, 1, |_, _| 0.012)) {
        *message = of_hot;
    }
    assert_eq!(judge(&trial(&messages, &[5.0]), 0).kept_up, KeptUp::No);
}

#[test]
fn a_backlog_that_is_inherited_and_shrinks_is_kept_up_with_and_takes_its_time() {
    let messages = pool(&due_times(&[(80.0, 3.0), (400.0, 3.0), (80.0, 7.0)]), 2, |_, _| 0.01);
    let lunch = trial(&messages, &[3.0, 3.0, 7.0]);
    let [morning, rush, afternoon] = [0, 1, 2].map(|phase| judge(&lunch, phase));
    assert_eq!([morning.kept_up, rush.kept_up, afternoon.kept_up], [KeptUp::Yes, KeptUp::No, KeptUp::Yes]);
    assert_eq!(morning.catch_up_s, Some(0.0));
    for (found, per_s) in [(rush, 200.0), (afternoon, 1_160.0 / 7.0)] {
        assert!((found.delivered_per_s - per_s).abs() < 2.0, "{found:?}");
        assert!((580..=605).contains(&found.largest_backlog), "{found:?}");
        assert!((found.catch_up_s.unwrap() - 5.0).abs() < 0.15, "{found:?}");
    }

    let whole = judge(&trial(&messages, &[13.0]), 0);
    assert!(whole.fell_behind() && whole.is_only_at_peak, "the same load as one phase: {whole:?}");
    assert!((whole.catch_up_s.unwrap() - 5.0).abs() < 0.15, "{whole:?}");

    let ends_early = trial(&messages[..240 + 1_200 + 160], &[3.0, 3.0, 2.0]);
    assert_eq!(judge(&ends_early, 1).catch_up_s, None, "the load ended first");
}

#[test]
fn a_ramp_that_passes_the_limit_late_falls_behind() {
    let ramp =
        |top_per_s: f64| Vec::from_iter((1..=20).map(|step| (top_per_s * f64::from(step) / 20.0, 0.5)));
    let found = [140.0, 200.0].map(|top_per_s| one_phase(&ramp(top_per_s), 1, |_, _| 1.0 / 150.0).kept_up);
    assert_eq!(found, [KeptUp::Yes, KeptUp::No]);
}

#[test]
fn a_stall_is_behind_only_if_its_backlog_is_left_at_the_end() {
    let load = [(200.0, 10.0)];
    let over = one_phase(&load, 1, stalled(3.0..5.0));
    assert_eq!((over.kept_up, over.largest_backlog), (KeptUp::Yes, 400));
    assert!((over.catch_up_s.unwrap() - 0.5).abs() < 0.1, "{over:?}");
    assert_eq!(one_phase(&load, 1, stalled(8.0..10.0)).kept_up, KeptUp::No);
    assert_eq!(one_phase(&[(500.0, 1.0)], 1, stalled(0.97..1.0)).kept_up, KeptUp::Yes, "a pause");
}

#[test]
fn the_backlog_of_a_stall_across_the_end_of_a_phase_is_followed_to_its_peak() {
    let trial = trial(&pool(&due_times(&[(200.0, 20.0)]), 1, stalled(8.5..11.5)), &[10.0, 10.0]);
    let behind_by = judge(&trial, 0).behind_by.unwrap();
    assert_eq!((judge(&trial, 0).largest_backlog, behind_by.messages), (300, 600));
    assert_eq!(behind_by.catch_up_s, judge(&trial, 1).catch_up_s);
}

#[test]
fn a_backlog_that_begins_just_before_the_end_proves_nothing() {
    assert_eq!(one_phase(&[(200.0, 10.0)], 1, stalled(9.6..10.0)).kept_up, KeptUp::NotDecided);
}

#[test]
fn a_burst_at_the_very_end_is_no_overload_if_it_is_taken_soon() {
    assert_eq!(one_phase(&[(100.0, 3.99), (20_000.0, 0.01)], 1, |_, _| 0.001).kept_up, KeptUp::Yes);
}

#[test]
fn the_time_to_catch_up_is_finer_than_a_slice() {
    // A slice lasts 2.5 s. The 530 messages of the rush shrink by 50 a second.
    let found = one_phase(&[(50.0, 100.0), (153.0, 10.0), (50.0, 490.0)], 1, |_, _| 0.01);
    assert!((found.catch_up_s.unwrap() - 10.6).abs() < 0.1, "{found:?}");
}

#[test]
fn a_burst_within_one_slice_is_a_backlog_unless_the_workers_take_it_at_once() {
    let load = [(25.0, 4.0), (5_000.0, 0.02), (0.0, 4.98)];
    // Three workers finish 50 a second, so the 100 messages take them 2 s.
    let swamped = one_phase(&load, 3, |_, _| 0.06);
    assert!(swamped.fell_behind() && swamped.is_only_at_peak, "{swamped:?}");
    assert!(swamped.catch_up_s.is_some_and(|s| (1.6..2.1).contains(&s)), "{swamped:?}");
    let ample = one_phase(&load, 100, |_, _| 0.2);
    assert_eq!((ample.kept_up, ample.catch_up_s), (KeptUp::Yes, Some(0.0)), "{ample:?}");
}

#[test]
fn too_little_evidence_is_not_decided() {
    assert_eq!(one_phase(&[(2.0, 5.0)], 1, |_, _| 0.001).kept_up, KeptUp::NotDecided);
    assert_eq!(one_phase(&[(10.5, 4.0)], 1, |_, _| 0.1).kept_up, KeptUp::NotDecided, "two messages wait");
}

#[test]
fn messages_that_the_subject_still_holds_are_a_backlog_and_lost_ones_are_not() {
    let half = |due_s: &f64| (*due_s, if *due_s < 2.0 { due_s + 0.001 } else { f64::INFINITY });
    let mut trial = trial(&Vec::from_iter(due_times(&[(100.0, 4.0)]).iter().map(half)), &[4.0]);
    assert!(!judge(&trial, 0).fell_behind());
    trial.not_received = 200;
    assert_eq!(
        (judge(&trial, 0).shortfall, judge(&trial, 0).largest_backlog),
        (Some(Shortfall::Consumers), 200)
    );
}

#[test]
fn a_subject_does_not_keep_up_by_rejecting_or_by_holding_the_sender_back() {
    let changed = |change: fn(&mut Phase)| {
        let mut trial = trial(&pool(&due_times(&[(1_000.0, 1.0)]), 1, |_, _| 1e-4), &[1.0]);
        change(&mut trial.phases[0]);
        judge(&trial, 0).shortfall
    };
    assert_eq!(changed(|phase| phase.errors = 5), None);
    assert_eq!(changed(|phase| phase.errors = 20), Some(Shortfall::Failures));
    assert_eq!(changed(|phase| phase.unsent = 1), Some(Shortfall::Producers));
}

#[test]
fn two_shards_give_the_answer_of_one() {
    let messages = pool(&due_times(&[(400.0, 3.0), (80.0, 7.0)]), 2, |_, _| 0.01);
    let shard =
        |first: usize| trial(&Vec::from_iter(messages.iter().copied().skip(first).step_by(2)), &[3.0, 7.0]);
    let mut merged = shard(0);
    merged.absorb(shard(1));
    let whole = trial(&messages, &[3.0, 7.0]);
    for phase in [0, 1] {
        let [of_two, of_one] = [&merged, &whole].map(|trial| judge(trial, phase));
        assert_eq!((of_two.kept_up, of_two.largest_backlog), (of_one.kept_up, of_one.largest_backlog));
        assert!((of_two.delivered_per_s - of_one.delivered_per_s).abs() < 1e-6);
        assert!((of_two.catch_up_s.unwrap() - of_one.catch_up_s.unwrap()).abs() < 0.1);
    }
}

/// The trial as 0.1.5 recorded it: no timeline, and windows of half a second by arrival.
fn as_stored(messages: &[Message], length_s: f64) -> Trial {
    let mut trial = trial(messages, &[length_s]);
    let p95_us = |some: &[Message]| {
        let mut waits_us = Vec::from_iter(some.iter().map(|(due_s, done_s)| (done_s - due_s) * 1e6));
        waits_us.sort_by(f64::total_cmp);
        waits_us.get(waits_us.len() * 95 / 100).copied()
    };
    let window = |number: u32| {
        let time_s = f64::from(number) / 2.0..f64::from(number + 1) / 2.0;
        let sent = messages.iter().filter(|(due_s, _)| time_s.contains(due_s)).count() as u64;
        let arrived = Vec::from_iter(messages.iter().copied().filter(|(_, done_s)| time_s.contains(done_s)));
        Window {
            start_s: time_s.start,
            sent,
            acknowledged: sent,
            received: arrived.len() as u64,
            response_p95_us: Some(100.0),
            end_to_end_p95_us: p95_us(&arrived),
            ..Window::default()
        }
    };
    trial.series = Series { window_s: 0.5, windows: (0..(length_s * 2.0) as u32).map(window).collect() };
    trial.series.count_backlog(1);
    let phase = &mut trial.phases[0];
    phase.timeline = None;
    phase.end_to_end_us.p95 = p95_us(messages).unwrap();
    phase.end_to_end_us.min =
        messages.iter().map(|(due_s, done_s)| (done_s - due_s) * 1e6).fold(1e9, f64::min);
    trial
}

#[test]
fn a_stored_record_without_a_timeline_is_judged_by_its_windows() {
    let stored = |per_s: f64, length_s: f64, workers: usize, work_s: fn(usize, f64) -> f64| {
        judge(&as_stored(&pool(&due_times(&[(per_s, length_s)]), workers, work_s), length_s), 0).kept_up
    };
    assert_eq!(stored(190.0, 8.0, 2, |_, _| 0.01), KeptUp::Yes);
    assert_eq!(stored(210.0, 8.0, 2, |_, _| 0.01), KeptUp::No);
    assert_eq!(stored(200.0, 8.0, 64, |number, _| if number % 5 == 0 { 0.5 } else { 0.005 }), KeptUp::Yes);
    assert_eq!(stored(200.0, 1.0, 1_000, |_, _| 0.3), KeptUp::Yes);
    assert_eq!(stored(400.0, 1.0, 2, |_, _| 0.01), KeptUp::No);
    assert_eq!(stored(215.0, 1.0, 2, |_, _| 0.01), KeptUp::NotDecided, "two windows show no trend");
}

#[test]
fn a_damaged_timeline_is_left_aside() {
    let mut trial = as_stored(&pool(&due_times(&[(100.0, 4.0)]), 1, |_, _| 0.001), 4.0);
    trial.phases[0].timeline = Some(Timeline { slices: vec![Slice::default()], ..Timeline::default() });
    assert_eq!(judge(&trial, 0).kept_up, KeptUp::Yes);
}

/// A service that commits at once all that it has, every `period_s`.
fn in_cycles(per_s: f64, length_s: f64, period_s: f64, offset_s: f64) -> Vec<Message> {
    let commit_s = |due_s: f64| ((due_s + offset_s + 0.01) / period_s).ceil() * period_s - offset_s;
    due_times(&[(per_s, length_s)]).into_iter().map(|due_s| (due_s, commit_s(due_s))).collect()
}

#[test]
fn a_backlog_that_rises_and_empties_in_a_cycle_does_not_grow_wherever_the_phase_ends() {
    for (period_s, length_s) in [(3.0, 21.0), (3.0, 12.0), (5.0, 20.0), (1.0, 7.0), (5.0, 63.0), (2.0, 300.0)]
    {
        for tenth in 0..10 {
            let messages = in_cycles(100.0, length_s, period_s, period_s * f64::from(tenth) / 10.0);
            let found = judge(&trial(&messages, &[length_s]), 0);
            assert_eq!(found.kept_up, KeptUp::Yes, "every {period_s} s for {length_s} s, from {tenth}");
            assert!((found.delivered_per_s - 100.0).abs() < 1.0, "{found:?}");
        }
    }
}

#[test]
fn cycles_hide_neither_an_overload_nor_a_stall_at_the_end() {
    let verdict = |done_s: fn(f64, f64) -> f64| {
        let messages =
            in_cycles(100.0, 21.0, 3.0, 2.4).into_iter().map(|(due_s, at_s)| (due_s, done_s(due_s, at_s)));
        judge(&trial(&Vec::from_iter(messages), &[21.0]), 0).kept_up
    };
    // Each commit has only what a service of 80 messages a second has done by then.
    assert_eq!(verdict(|due_s, _| (due_s * 1.25 / 3.0).ceil() * 3.0), KeptUp::No);
    assert_eq!(verdict(|_, at_s| if at_s > 21.0 { 35.0 } else { at_s }), KeptUp::No);
    assert_eq!(verdict(|_, at_s| if at_s > 15.0 { 21.6 } else { at_s }), KeptUp::No);
}

#[test]
fn a_service_whose_commits_leave_more_and_more_behind_does_not_keep_up_and_has_its_true_rate() {
    for (per_s, finished_per_s, length_s) in
        [(100.0, 94.0, 21.0), (100.0, 84.0, 11.0), (20.0, 17.9, 10.0), (100.0, 98.0, 40.0)]
    {
        for tenth in 0..10 {
            let offset_s = 0.3 * f64::from(tenth);
            let commit_s = |due_s: f64| {
                ((due_s * per_s / finished_per_s + offset_s + 0.01) / 3.0).ceil() * 3.0 - offset_s
            };
            let messages = due_times(&[(per_s, length_s)]).into_iter().map(|due_s| (due_s, commit_s(due_s)));
            let found = judge(&trial(&Vec::from_iter(messages), &[length_s]), 0);
            let about = format!("{finished_per_s}/s for {length_s} s, from {tenth}: {found:?}");
            assert!(
                found.kept_up == KeptUp::No || found.kept_up == KeptUp::NotDecided && length_s < 12.0,
                "{about}"
            );
            assert!((found.delivered_per_s / finished_per_s - 1.0).abs() < 0.03, "{about}");
        }
    }
}
