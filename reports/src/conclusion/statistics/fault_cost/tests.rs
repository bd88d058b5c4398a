//! A server in simulated time, whose script gives the truth.

use super::*;
use crate::{record, sample};

const MS: u64 = 1_000_000;
/// The end of the open phases of the sample.
const LOAD_MS: u64 = 19_000;

/// What the server does with a message. Times are in milliseconds since the trial's start.
#[derive(Clone, Copy)]
pub(crate) enum Fate {
    Served { acknowledged: u64, delivered: u64 },
    Rejected,
    Unanswered,
}

pub(crate) fn served(at: u64) -> Fate {
    Fate::Served { acknowledged: at + 1, delivered: at + 1 }
}

/// The server is frozen in each of these periods.
pub(crate) fn frozen(periods: &[[u64; 2]]) -> impl Fn(u64) -> Fate {
    move |due| {
        served(periods.iter().fold(due, |at, [from, to]| if (*from..*to).contains(&at) { *to } else { at }))
    }
}

/// Plays a message every `spacing_ms` through three shards, and measures the faults, each a kind and a period.
pub(crate) fn play(
    trial: &mut record::Trial,
    spacing_ms: usize,
    faults: &[(&str, [u64; 2])],
    server: &dyn Fn(u64) -> Fate,
) {
    let mut merged = MessageTimes { groups: 1, ..MessageTimes::default() };
    for shard in 0..3 {
        let mut times = MessageTimes::default();
        let mut answers = Vec::new();
        for due in (0..LOAD_MS).step_by(spacing_ms).skip(shard).step_by(3) {
            times.send(due * MS);
            match server(due) {
                Fate::Served { acknowledged, delivered } => {
                    answers.push((acknowledged, due));
                    times.deliver(due * MS, delivered * MS);
                }
                Fate::Rejected => times.reject(due * MS),
                Fate::Unanswered => {}
            }
        }
        answers.sort_unstable();
        answers.into_iter().for_each(|(at, due)| times.acknowledge(due * MS, at * MS));
        merged.absorb(times);
    }
    trial.phases.retain(|phase| phase.start_s < seconds(LOAD_MS * MS) - 0.5);
    let fault = |(kind, [from, to]): &(&str, [u64; 2])| {
        sample::fault(kind, "nats", seconds(from * MS), seconds(to * MS))
    };
    trial.faults = faults.iter().map(fault).collect();
    trial.edit(|trial| {
        trial.message_times = Some(merged);
        measure_faults(trial);
    });
}

/// At 500 messages a second.
fn costs(faults: &[(&str, [u64; 2])], server: &dyn Fn(u64) -> Fate) -> Vec<FaultCost> {
    let trial = &mut sample::raw(1).0.subjects[1].trials[0];
    play(trial, 2, faults, server);
    assert!(trial.decode().message_times.is_none(), "the record keeps only the costs");
    trial.decode().fault_costs
}

#[track_caller]
fn assert_near(measured_s: impl Into<Option<f64>>, truth_ms: u64) {
    let measured_s = measured_s.into().unwrap();
    assert!((measured_s - seconds(truth_ms * MS)).abs() <= 0.0101, "{measured_s} s for {truth_ms} ms");
}

#[test]
fn a_stall_is_measured_within_10_ms_also_without_a_calm_time_before_it() {
    for (start, length) in [(5_203, 120), (5_203, 380), (5_203, 1_270), (0, 380), (15, 120)] {
        let stall = [start, start + length];
        let [cost] = &costs(&[("pause", stall)], &frozen(&[stall]))[..] else { panic!() };
        assert_near(cost.outage_s(), length);
        assert_near(cost.longest_delay_s, length);
        assert_near(cost.recovered_at_s, stall[1]);
        // Those of the last 10 ms are on time.
        assert!(cost.hit.delayed.abs_diff((length - 10) / 2) <= 1, "{cost:?}");
        assert_eq!((cost.hit.total(), cost.outlasts_load), (cost.hit.delayed, false));
    }
}

#[test]
fn refusals_and_missing_answers_are_an_outage_and_are_counted_exactly() {
    let server = |due| match due {
        4_990..5_000 => Fate::Unanswered,
        5_000..5_080 => Fate::Rejected,
        _ => served(due),
    };
    let cost = &costs(&[("restart", [5_000, 5_080])], &server)[0];
    assert_near(cost.outage_s(), 80);
    assert_eq!(cost.hit, MessagesHit { rejected: 40, unknown: 5, ..MessagesHit::default() });
    assert_near(cost.recovered_at_s, 5_080);
}

#[test]
fn failed_requests_show_an_outage_that_is_shorter_than_the_usual_response() {
    let server = |due| if (5_000..5_300).contains(&due) { Fate::Rejected } else { served(due + 200) };
    let cost = &costs(&[("kill", [5_000, 5_300])], &server)[0];
    assert!(cost.resolution_s > 0.4, "{cost:?}");
    assert_near(cost.outage_s(), 300);
}

#[test]
fn a_message_that_is_held_back_is_hit_and_makes_no_outage() {
    let server = |due| match due {
        4_800 | 5_400 => Fate::Served { acknowledged: due + 1, delivered: due + 30_000 },
        _ => served(due),
    };
    let cost = &costs(&[("kill", [5_000, 6_000])], &server)[0];
    assert_eq!((cost.outage_s(), cost.hit.delayed, cost.longest_delay_s), (0.0, 2, Some(30.0)));
    assert_near(cost.recovered_at_s, 5_000);
}

#[test]
fn recovery_waits_for_messages_that_arrive_late_or_never() {
    for (arrival, wanted) in [(12_000, Some(11_990)), (40_000, None)] {
        let server = |due| match due {
            5_000.. => Fate::Served { acknowledged: due + 1, delivered: (due + 1).max(arrival) },
            _ => served(due),
        };
        let cost = &costs(&[("upgrade", [5_000, 5_700])], &server)[0];
        assert_near(cost.longest_delay_s, arrival - 5_000);
        match wanted {
            Some(at) => assert_near(cost.recovered_at_s, at),
            None => assert_eq!(cost.recovered_at_s, None),
        }
    }
}

#[test]
fn time_that_two_faults_share_counts_once() {
    let overlapping = [[4_000, 8_500], [4_010, 9_000]];
    let [both] = &costs(&overlapping.map(|period| ("kill", period)), &frozen(&overlapping))[..] else {
        panic!()
    };
    assert_eq!(both.faults, [0, 1]);
    assert_near(both.outage_s(), 5_000);

    // The first outage lasts into the second fault.
    let faults = [("kill", [4_000, 5_000]), ("kill", [8_000, 8_500])];
    let [first, second] = &costs(&faults, &frozen(&[[4_000, 9_000]]))[..] else { panic!() };
    assert_near(first.outage_s(), 4_000);
    assert_near(second.outage_s(), 1_000);
    assert!((first.hit.delayed + second.hit.delayed).abs_diff(2_495) <= 1);
    assert_near(first.recovered_at_s, 9_000);
}

#[test]
fn a_server_that_answers_in_bursts_is_slow_and_not_away() {
    let server =
        |due: u64| served(if (4_000..8_000).contains(&due) { due.next_multiple_of(50) } else { due });
    let cost = &costs(&[("slow-disk", [4_000, 8_000])], &server)[0];
    assert_near(cost.outage_s(), 50);
    assert_near(cost.recovered_at_s, 8_000);
}

#[test]
fn each_outage_of_a_rolling_fault_counts_and_a_much_later_one_does_not() {
    let stalls = [[4_000, 4_100], [6_000, 6_300], [8_000, 8_060], [15_000, 16_000]];
    let cost = &costs(&[("rolling-restart", [4_000, 9_000])], &frozen(&stalls))[0];
    assert_near(cost.outage_s(), 460);
    assert_near(cost.recovered_at_s, 8_060);
}

#[test]
fn an_outage_without_an_end_is_a_lower_bound() {
    let server = |due| if due < 14_000 { served(due) } else { Fate::Unanswered };
    let cost = &costs(&[("kill", [14_000, 15_000])], &server)[0];
    assert_eq!((cost.outlasts_load, cost.recovered_at_s, cost.hit.unknown), (true, None, 2_500));
    assert_near(cost.outage_s(), 5_000);
}

#[test]
fn the_resolution_is_the_spacing_of_the_messages() {
    let trial = &mut sample::raw(1).0.subjects[1].trials[0];
    play(trial, 200, &[("pause", [5_010, 5_150])], &frozen(&[[5_010, 5_150]]));
    let cost = &trial.decode().fault_costs[0];
    assert_eq!((cost.outage_s(), cost.hit.total()), (0.0, 0));
    assert_near(cost.resolution_s, 200);
}
