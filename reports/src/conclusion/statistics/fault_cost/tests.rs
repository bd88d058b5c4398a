//! A server in simulated time, whose script gives the truth.

use queuebench_model::{PartKind, PartRecorder, RecoveryDoubt, Route, Upgrade, UpgradeStep};

use super::*;
use crate::{record, sample};

const MS: u64 = 1_000_000;
/// The end of the open phases of the sample.
const LOAD_MS: u64 = 19_000;
/// The time of a delivery that does not come.
const NEVER: u64 = 1 << 30;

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

/// At 500 messages a second, the load alternates between two topics. At a lower rate, it has one.
pub(crate) fn topic_of(due: u64) -> u16 {
    u16::from(due % 4 == 2)
}

/// What one of three shards records. `partition_of` tells a message's partition from its due time.
fn shard(
    dues: impl Iterator<Item = u64>,
    partition_of: fn(u64) -> Option<u32>,
    server: &dyn Fn(u64) -> Fate,
) -> MessageTimes {
    let routes = [0, 1].map(|topic| [Route::Publishing { topic }, Route::Delivering { topic, group: 0 }]);
    let parts = PartRecorder::new(routes.concat(), 10_000);
    let mut times = MessageTimes::default();
    // Each is a time, a step and a due time.
    let mut events = Vec::new();
    for due in dues {
        events.push((due, "ask", due));
        match server(due) {
            Fate::Served { acknowledged, delivered } => {
                events.extend([(acknowledged, "acknowledge", due), (delivered, "deliver", due)]);
            }
            Fate::Rejected => events.push((due + 1, "reject", due)),
            Fate::Unanswered => {}
        }
    }
    events.sort_unstable();
    for (at, step, due) in events {
        let route = 2 * usize::from(topic_of(due));
        let partition = partition_of(due);
        let [at, due] = [at * MS, due * MS];
        match step {
            "ask" => {
                times.send(due);
                parts.ask(route, due);
            }
            "acknowledge" => {
                times.acknowledge(due, at);
                parts.serve(route, partition, due, at);
            }
            "reject" => {
                times.reject(due);
                parts.fail(route, partition, due, at);
            }
            _ if at == NEVER * MS => {}
            _ => {
                times.deliver(due, at);
                parts.serve(route + 1, partition, due, at);
            }
        }
    }
    MessageTimes { parts: parts.finish(), ..times }
}

/// Plays a message every `spacing_ms` through three shards, and measures the faults, each a kind and a period.
pub(crate) fn play(
    trial: &mut record::Trial,
    spacing_ms: usize,
    faults: &[(&str, [u64; 2])],
    server: &dyn Fn(u64) -> Fate,
) {
    play_partitions(trial, spacing_ms, faults, |_| None, server);
}

fn play_partitions(
    trial: &mut record::Trial,
    spacing_ms: usize,
    faults: &[(&str, [u64; 2])],
    partition_of: fn(u64) -> Option<u32>,
    server: &dyn Fn(u64) -> Fate,
) {
    play_dues(trial, &Vec::from_iter((0..LOAD_MS).step_by(spacing_ms)), faults, partition_of, server);
}

fn play_dues(
    trial: &mut record::Trial,
    dues: &[u64],
    faults: &[(&str, [u64; 2])],
    partition_of: fn(u64) -> Option<u32>,
    server: &dyn Fn(u64) -> Fate,
) {
    let mut merged = MessageTimes { groups: 1, ..MessageTimes::default() };
    for number in 0..3 {
        merged.absorb(shard(dues.iter().copied().skip(number).step_by(3), partition_of, server));
    }
    keep_open_phases(trial);
    let fault = |(kind, [from, to]): &(&str, [u64; 2])| {
        sample::fault(kind, "nats", seconds(from * MS), seconds(to * MS))
    };
    trial.faults = faults.iter().map(fault).collect();
    trial.edit(|trial| {
        trial.message_times = Some(merged);
        measure_faults(trial);
    });
}

/// A record has the facts of a trial in its last phase, so add those only afterwards.
fn keep_open_phases(trial: &mut record::Trial) {
    trial.phases.retain(|phase| phase.start_s < seconds(LOAD_MS * MS) - 0.5);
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
fn a_stall_is_measured_within_10_ms() {
    for (start, length) in [(5_203, 120), (5_203, 380), (5_203, 1_270)] {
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
fn a_slow_start_does_not_shorten_the_recovery() {
    let fault = [10_000, 14_000];
    let cost = &costs(&[("pause", fault)], &frozen(&[[6_000, 8_500], fault]))[0];
    assert_near(cost.delayed_after_s, 10);
    assert_near(cost.outage_s(), 4_000);
    assert_near(cost.recovered_at_s, 14_000);
}

#[test]
fn without_a_calm_time_the_outage_is_measured_and_the_recovery_is_not_decided() {
    for (slow_until, fault) in [(0, [0, 380]), (0, [15, 135]), (4_950, [5_000, 9_000])] {
        let cost = &costs(&[("pause", fault)], &frozen(&[[0, slow_until], fault]))[0];
        assert_near(cost.outage_s(), fault[1] - fault[0]);
        assert_eq!((cost.recovered_at_s, cost.recovery_doubt), (None, Some(RecoveryDoubt::NoCalmTime)));
    }
}

#[test]
fn the_outage_is_that_of_the_worst_topic_and_each_side_has_one() {
    let server = |due: u64| match (topic_of(due), due) {
        (0, 5_000..7_000) => served(7_000),
        (1, 5_000..8_000) => Fate::Served { acknowledged: due + 1, delivered: 8_000 },
        _ => served(due),
    };
    let cost = &costs(&[("kill", [5_000, 6_000])], &server)[0];
    let [publishing, delivering] = [cost.publishing, cost.delivering].map(Option::unwrap);
    assert_near(publishing.length_s, 2_000);
    assert_eq!(publishing.part, Some(PartKind::Topic));
    assert!((publishing.load_share - 0.5).abs() < 0.01, "{cost:?}");
    assert_near(delivering.length_s, 3_000);
    assert_near(cost.outage_s(), 3_000);
    assert_near(cost.recovered_at_s, 8_000);
}

#[test]
fn sparse_partitions_have_only_the_outage_that_their_requests_met() {
    // Each of 2,000 partitions gets a message every 4 s.
    let partition_of = |due: u64| u32::try_from(due / 2 % 2_000).ok();
    let cost_with = |server: &dyn Fn(u64) -> Fate| {
        let trial = &mut sample::raw(1).0.subjects[1].trials[0];
        play_partitions(trial, 2, &[("kill", [5_000, 12_000])], partition_of, server);
        trial.decode().fault_costs.remove(0)
    };
    let unharmed = cost_with(&served);
    assert_eq!(unharmed.outage_s(), 0.0);
    assert!((3.5..5.0).contains(&unharmed.resolution_s), "{unharmed:?}");

    let refused = cost_with(&|due| if (5_000..5_300).contains(&due) { Fate::Rejected } else { served(due) });
    assert_near(refused.outage_s(), 300);

    let is_away = |due| partition_of(due) == Some(500) && (5_000..11_000).contains(&due);
    let one_away = cost_with(&|due| served(if is_away(due) { 11_000 } else { due }));
    assert_near(one_away.outage_s(), 6_000);
    assert_near(one_away.recovered_at_s, 11_000);
    assert_eq!(one_away.publishing.unwrap().part, Some(PartKind::Partition));
}

#[test]
fn a_topic_that_delivers_no_more_has_a_lower_bound() {
    let trial = &mut sample::raw(1).0.subjects[1].trials[0];
    keep_open_phases(trial);
    trial.edit(|trial| trial.not_received = 2_250);
    play(trial, 2, &[("kill", [10_000, 11_000])], &|due| match (topic_of(due), due) {
        (1, 10_000..) => Fate::Served { acknowledged: due + 1, delivered: NEVER },
        _ => served(due),
    });
    let cost = &trial.decode().fault_costs[0];
    assert!(cost.outlasts_load);
    assert_near(cost.outage_s(), 9_000);
}

#[test]
fn each_step_of_an_upgrade_has_its_own_worst_topic() {
    let trial = &mut sample::raw(1).0.subjects[1].trials[0];
    let steps = [4.0, 7.0].map(|start_s| UpgradeStep { start_s, end_s: start_s + 2.0, ..Default::default() });
    keep_open_phases(trial);
    trial.edit(|trial| trial.upgrades = vec![Upgrade { steps: steps.to_vec(), ..Upgrade::default() }]);
    let stalls = [[4_000, 6_000], [7_000, 7_300]];
    let server = |due| frozen(&[stalls[usize::from(topic_of(due))]])(due);
    play(trial, 2, &[("upgrade", [4_000, 9_000])], &server);
    let measured = trial.decode().upgrades.remove(0).steps;
    assert_near(measured[0].outage_s, 2_000);
    assert_near(measured[1].outage_s, 300);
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
fn a_recovery_does_not_include_the_faults_that_follow_it() {
    let pauses = [3_000, 4_400, 5_800].map(|start| [start, start + 600]);
    let found = costs(&pauses.map(|period| ("pause", period)), &frozen(&pauses));
    assert_eq!(found.len(), 3);
    for (cost, [_, end]) in found.iter().zip(pauses) {
        assert_near(cost.recovered_at_s, end);
    }
}

#[test]
fn a_short_calm_time_does_not_make_a_steady_load_a_rising_one() {
    // After a pause of 2 s, the backlog shrinks as fast as it grew.
    let server = |due| served(if (300..4_300).contains(&due) { 2_300 + (due - 300) / 2 } else { due });
    let cost = &costs(&[("pause", [300, 2_300])], &server)[0];
    assert_eq!(cost.recovery_doubt, None);
    assert!((cost.recovered_at_s.unwrap() - 4.3).abs() < 0.05, "{cost:?}");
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
fn a_distant_server_is_not_away_between_its_responses_or_after_a_lull_in_the_load() {
    let outage_s = |lull: std::ops::Range<u64>, stalls: &[[u64; 2]]| {
        let trial = &mut sample::raw(1).0.subjects[1].trials[0];
        let dues = Vec::from_iter((0..LOAD_MS).step_by(2).filter(|due| !lull.contains(due)));
        let server = |due| frozen(stalls)(due + 205);
        play_dues(trial, &dues, &[("slow-link", [6_000, 10_000])], |_| None, &server);
        trial.decode().fault_costs[0].outage_s()
    };
    assert_near(outage_s(0..0, &[]), 0);
    assert_near(outage_s(7_000..7_300, &[]), 0);
    // No message is hit by this stall, but the server is silent.
    assert!((0.3..0.32).contains(&outage_s(0..0, &[[7_000, 7_300]])));
}

#[test]
fn short_outages_add_up_and_the_recovery_waits_for_the_last() {
    let stalls = [4_000, 6_000, 8_000, 10_000, 12_000].map(|start| [start, start + 400]);
    let cost = &costs(&[("slow-disk", [4_000, 14_000])], &frozen(&stalls))[0];
    assert_near(cost.outage_s(), 2_000);
    assert_near(cost.recovered_at_s, 12_400);
}

#[test]
fn a_few_late_messages_when_a_follower_rejoins_do_not_prolong_the_recovery() {
    let cost = &costs(&[("kill", [3_000, 11_000])], &frozen(&[[11_200, 11_290], [11_900, 11_950]]))[0];
    assert_near(cost.outage_s(), 90);
    assert_near(cost.recovered_at_s, 3_090);
}

#[test]
fn lasting_gaps_add_up_and_brief_or_much_later_ones_do_not() {
    let stalls = [[4_000, 4_700], [6_000, 6_600], [8_000, 8_060], [15_000, 16_000]];
    let cost = &costs(&[("rolling-restart", [4_000, 9_000])], &frozen(&stalls))[0];
    assert_near(cost.outage_s(), 1_300);
    assert_near(cost.recovered_at_s, 6_600);
}

#[test]
fn a_phase_without_calm_time_is_held_against_the_phase_before() {
    // The last phase begins at 11 s. Its messages take 3 s, which must not pass for usual and hide the stall.
    let server = |due| match due {
        ..11_000 => served(due),
        _ => Fate::Served {
            acknowledged: due + 1,
            delivered: if (12_000..14_000).contains(&due) { 17_000 } else { due + 3_000 },
        },
    };
    assert_near(costs(&[("pause", [15_000, 17_000])], &server)[0].delayed_after_s, 10);
}

#[test]
fn a_late_message_after_the_load_is_no_outage() {
    let server =
        |due| Fate::Served { acknowledged: due + 1, delivered: due + if due == 18_200 { 30_000 } else { 1 } };
    assert_eq!(costs(&[("kill", [18_000, 18_500])], &server)[0].outage_s(), 0.0);
}

#[test]
fn the_messages_of_a_sparse_partition_are_hit_for_as_long_as_it_is_away() {
    let partition_of = |due: u64| u32::try_from(due / 2 % 2_000).ok();
    let is_away = |due| partition_of(due) == Some(500) && (5_000..11_000).contains(&due);
    let trial = &mut sample::raw(1).0.subjects[1].trials[0];
    play_partitions(trial, 2, &[("kill", [5_000, 6_000])], partition_of, &|due| {
        served(if is_away(due) { 11_000 } else { due })
    });
    assert_eq!(trial.decode().fault_costs[0].hit.delayed, 2);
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
