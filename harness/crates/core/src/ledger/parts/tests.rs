//! Holds the rule for parts against simulated latencies, in which we know who is slow.

#![expect(clippy::cast_possible_truncation, reason = "small invented figures")]

use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64Mcg;

use super::*;
use crate::ledger::latencies::SLICES;

const PHASE_S: f64 = 8.0;

/// So many messages for each of so many parts, which take turns. `latency_s` gets the part and the due time.
fn load(
    parts: u16,
    each: u32,
    random: &mut Pcg64Mcg,
    mut latency_s: impl FnMut(u16, f64) -> f64,
) -> Vec<PhaseLatencies> {
    let mut all = vec![PhaseLatencies::default(); parts.into()];
    let mut order = Vec::from_iter(0..parts);
    for round in 0..each {
        order.shuffle(random);
        for (place, part) in (0..).zip(&order) {
            let due_s = (f64::from(round) + f64::from(place) / f64::from(parts)) / f64::from(each) * PHASE_S;
            let slice_ns = (PHASE_S * 1e9) as u64 / SLICES;
            all[usize::from(*part)].note(
                slice_ns,
                (due_s * 1e9) as u64,
                (latency_s(*part, due_s) * 1e6) as u64,
            );
        }
    }
    all
}

/// Parts that are alike: a heavy tail, stalls of the server and of single threads, and retransmissions on single connections.
fn alike(seed: u64) -> Vec<PhaseLatencies> {
    let mut random = Pcg64Mcg::seed_from_u64(seed);
    let (parts, each) =
        [(2, 2_000), (32, 160), (1_000, 8), (1_000, 32), (10_000, 2), (10_000, 5)][(seed % 6) as usize];
    let usual_s = 10_f64.powf(random.random_range(-4.0..-1.0));
    let tail = random.random_range(1.0..3.0);
    let mut stall = |longest_s: f64, among: u16| {
        let start_s = random.random_range(0.0..PHASE_S);
        (start_s..start_s + longest_s * random.random::<f64>().powi(3), among, random.random_range(0..among))
    };
    let mut stalls = Vec::from_iter((0..seed % 5).map(|_| stall(3.0, 1)));
    stalls.extend((0..seed % 7).map(|_| stall(0.3, 8)));
    stalls.extend((0..seed % 11).map(|_| stall(0.6, parts)));
    let mut noise = Pcg64Mcg::seed_from_u64(!seed);
    load(parts, each, &mut random, |part, due_s| {
        let hits = stalls.iter().filter(|(time, among, hit)| time.contains(&due_s) && part % among == *hit);
        let wait_s = hits.map(|(time, ..)| time.end - due_s).fold(0.0, f64::max);
        wait_s + usual_s * (1.0 - noise.random::<f64>()).powf(-1.0 / tail)
    })
}

fn false_alarms(seeds: std::ops::Range<u64>) -> Vec<u64> {
    seeds.filter(|seed| standing_out(&Vec::from_iter(&alike(*seed))).contains(&true)).collect()
}

#[test]
fn chance_singles_no_part_out() {
    assert_eq!(false_alarms(0..24), [0_u64; 0]);
}

/// `docs/figures.md` has its figure.
#[test]
#[ignore = "needs a minute"]
fn long_check_chance_seldom_singles_a_part_out() {
    let alarms = false_alarms(1_000..4_000);
    println!("{} of 3000 phases had a false alarm: seeds {alarms:?}", alarms.len());
    // With two parts, up to ten stalls of single connections may all hit the same one.
    assert!(alarms.len() <= 15 && alarms.iter().all(|seed| alike(*seed).len() == 2));
}

/// Part 1 has this further latency.
fn with_late_part(parts: u16, each: u32, late_s: impl Fn(f64) -> f64) -> Breakdown {
    let mut random = Pcg64Mcg::seed_from_u64(1);
    let mut noise = random.clone();
    let latency_s =
        |part, due_s| noise.random_range(0.001..0.004) + if part == 1 { late_s(due_s) } else { 0.0 };
    let all = load(parts, each, &mut random, latency_s);
    breakdown(
        &(0..).map(|group| PartId { topic: None, group: Some(group) }).zip(all).collect(),
        Until::Consumed,
        true,
        1,
    )
    .unwrap()
}

#[test]
fn one_late_part_is_found_among_few_and_among_many() {
    for (parts, each, late_s) in [(2, 100, 0.02), (32, 160, 2.0), (10_000, 5, 0.1)] {
        let found = with_late_part(parts, each, |_| late_s);
        let worst = &found.slowest[0];
        assert_eq!((found.standing_out, worst.group, worst.falls_behind), (1, Some(2), false), "{parts}");
        assert!(worst.latency_us.p50 > late_s * 1e6 && found.others_us.max < 5e3);
    }
}

#[test]
fn a_long_pause_of_one_part_is_found_and_a_short_one_is_not() {
    let found = |pause_s: f64| {
        with_late_part(32, 160, |due_s| if due_s < 2.0 { 0.0 } else { (2.0 + pause_s - due_s).max(0.0) })
    };
    assert_eq!([0.5, 2.5].map(|pause_s| found(pause_s).standing_out), [0, 1]);
}

#[test]
fn a_part_has_the_backlog_that_arithmetic_gives() {
    // At 20 messages a second, 2 s are 40 messages.
    assert!((38..=42).contains(&with_late_part(32, 160, |_| 2.0).slowest[0].largest_backlog));
    // It serves half of them, so 75 wait when the last slice begins.
    let slow = with_late_part(32, 160, |due_s| due_s).slowest.remove(0);
    assert!(slow.falls_behind && (70..=80).contains(&slow.largest_backlog), "{slow:?}");
}

#[test]
fn one_group_of_one_topic_is_found_although_neither_stands_out() {
    let mut random = Pcg64Mcg::seed_from_u64(1);
    let all = load(32 * 32, 16, &mut random, |part, _| if part == 33 { 0.1 } else { 0.002 });
    let clients =
        Vec::from_iter((0..).map(|part| PartId { topic: Some(part / 32), group: Some(part % 32) }).zip(&all));
    let found = breakdowns(&clients, Until::Consumed, true);
    let named = found.iter().flat_map(Breakdown::outliers).map(|part| (part.topic, part.group));
    assert_eq!(Vec::from_iter(named), [(Some(2), Some(2))]);
}

/// The rule compares chances as small as 1e-8, so the tail must keep its digits there.
#[test]
fn the_chance_of_slow_slices_is_the_sum_of_the_binomial_terms() {
    for tries in 1..=20 {
        for each in [0.002_f64, 0.02, 0.1, 0.5, 0.9, 1.0] {
            let mut sum = 0.0;
            for hits in (0..=tries).rev() {
                let ways: f64 = (0..hits).map(|taken| (tries - taken) as f64 / (taken + 1) as f64).product();
                sum += ways * each.powf(hits as f64) * (1.0 - each).powf((tries - hits) as f64);
                let chance = chance_of_at_least(hits, tries, each);
                assert!(
                    (chance / sum - 1.0).abs() < 1e-9,
                    "{hits} of {tries} at {each}: {chance}, not {sum}"
                );
            }
        }
    }
}
