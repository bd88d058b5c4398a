//! Tests that plans are deterministic, complete and evenly spread.

use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::profile::{Payload, RateShape, Trace, TracePace};
use crate::units::{Rate, Span};

fn rate(per_second: f64) -> Rate {
    Rate::per_second(per_second)
}

fn due(shape: &RateShape, seconds: f64, shard: Shard) -> Vec<u64> {
    let schedule = Schedule::new(shape, Duration::from_secs_f64(seconds), None, None, shard);
    (0..schedule.slots()).map(|n| schedule.due_ns(n)).collect()
}

#[test]
fn a_constant_rate_is_even() {
    let due = due(&RateShape::Constant(rate(4.0)), 1.0, Shard::WHOLE);
    assert_eq!(due, [0, 250_000_000, 500_000_000, 750_000_000]);
}

#[test]
fn every_message_that_is_due_before_the_end_belongs_to_the_phase() {
    let count = |per_s, seconds| due(&RateShape::Constant(rate(per_s)), seconds, Shard::WHOLE).len();
    assert_eq!(count(0.25, 5.0), 2, "at 0 and 4 s");
    assert_eq!(count(0.25, 4.0), 1, "the second would be due at the very end");
    assert_eq!(count(1.0 / 3_600.0, 10.0), 1, "one an hour is one at the start");
    assert_eq!(count(1_000.0 / 3.0, 3.0), 1_000);
}

#[test]
fn a_ramp_sends_its_mean_rate_and_rises_linearly() {
    let due = due(&RateShape::Ramp { from: rate(1_000.0), to: rate(3_000.0) }, 2.0, Shard::WHOLE);
    assert_eq!(due.len(), 4_000);
    // By half time a quarter less than half is due: N(1) = 1000 + 1000/2.
    let by_half = due.partition_point(|&t| t < 1_000_000_000);
    assert!((1_499..=1_501).contains(&by_half), "{by_half}");
}

#[test]
fn a_spike_occurs_at_its_configured_time() {
    let shape = RateShape::Spike {
        base: rate(100.0),
        peak: rate(1_000.0),
        at: Span(Duration::from_secs(1)),
        lasts: Span(Duration::from_secs(1)),
    };
    let due = due(&shape, 3.0, Shard::WHOLE);
    assert_eq!(due.len(), 1_200);
    let within = due.iter().filter(|&&t| (1_000_000_000..2_000_000_000).contains(&t)).count();
    assert_eq!(within, 1_000);
}

#[test]
fn poisson_arrivals_have_the_rate_the_spread_and_the_seed() {
    let shape = RateShape::Constant(rate(10_000.0));
    let draw = |seed| {
        let s = Schedule::new(&shape, Duration::from_secs(10), Some(seed), None, Shard::WHOLE);
        (0..s.slots()).map(|n| s.due_ns(n)).collect::<Vec<_>>()
    };
    let first = draw(1);
    assert_eq!(first, draw(1));
    assert_ne!(first, draw(2));
    assert!(first.is_sorted());
    // 100,000 expected, standard deviation 316.
    assert!((98_500..101_500).contains(&first.len()), "{}", first.len());
    let gaps: Vec<f64> = first.windows(2).map(|w| (w[1] - w[0]) as f64).collect();
    let mean = gaps.iter().sum::<f64>() / gaps.len() as f64;
    let deviation = (gaps.iter().map(|g| (g - mean).powi(2)).sum::<f64>() / gaps.len() as f64).sqrt();
    assert!((deviation / mean - 1.0).abs() < 0.03, "an exponential gap deviates by its mean");
}

#[test]
fn a_trace_is_replayed_scaled_and_looped() {
    let record = |at_ns| crate::profile::TraceRecord { at_ns, key: 0, body: Bytes::new() };
    let trace = Trace { keys: vec![Bytes::new()], records: vec![record(0), record(1_000), record(4_000)] };
    let trace = Arc::new(Recording::from(&trace));
    let replay = |speed, repeat, ns| {
        let shape = RateShape::Trace(TracePace { speed, repeat, is_partial: false });
        let s = Schedule::new(&shape, Duration::from_nanos(ns), None, Some(&trace), Shard::WHOLE);
        (0..s.slots()).map(|n| s.due_ns(n)).collect::<Vec<_>>()
    };
    assert_eq!(replay(1.0, false, 1_000_000), [0, 1_000, 4_000]);
    assert_eq!(replay(2.0, false, 1_000_000), [0, 500, 2_000]);
    assert_eq!(replay(1.0, true, 7_000), [0, 1_000, 4_000, 5_333, 6_333]);
    assert_eq!(replay(1.0, false, 2_000), [0, 1_000]);
}

#[test]
fn zipf_keys_have_the_expected_skew() {
    let choice = KeyChoice::new(Keys::Zipf { count: 100, exponent: 1.0 }, None, 9, Shard::WHOLE);
    let mut counts = [0_u32; 100];
    for n in 0..100_000 {
        counts[choice.of_slot(n) as usize] += 1;
    }
    // The first key's share is 1 / H(100) = 0.1928.
    assert!((18_500..20_100).contains(&counts[0]), "{}", counts[0]);
    assert!(counts[0] > counts[1] && counts[1] > counts[9] && counts[9] > counts[99]);
}

#[test]
fn json_bodies_are_json_of_the_right_size() {
    let payload = Payload::Json { size: crate::units::Size(300) };
    let bodies = Bodies::new(&payload, None, 1).unwrap();
    assert_eq!(bodies.body(0).len() + crate::envelope::LEN, 300);
    for n in 0..64 {
        serde_json::from_slice::<serde_json::Value>(&bodies.body(n)).unwrap();
    }
}

#[test]
fn a_batch_of_a_mebibyte_holds_no_body_twice() {
    let size = crate::units::Size(256);
    for payload in [Payload::Random { size, random_ratio: 1.0 }, Payload::Json { size }] {
        let whole = Bodies::new(&payload, None, 1).unwrap();
        for of in [1, 2, 3, 8, 25, 64] {
            let bodies = whole.for_shard(Shard { index: 0, of });
            let distinct: std::collections::HashSet<_> = (0..4_096).map(|slot| bodies.body(slot)).collect();
            assert_eq!(distinct.len(), 4_096, "{payload:?} in {of} shards");
        }
    }
}

#[test]
fn compressible_bodies_have_the_configured_share_of_zeros() {
    let payload = Payload::Random { size: crate::units::Size(1_048), random_ratio: 0.25 };
    let bodies = Bodies::new(&payload, None, 1).unwrap();
    assert!(bodies.body(0)[250..].iter().all(|&b| b == 0));
    assert!(bodies.body(0)[..250].iter().filter(|&&b| b == 0).count() < 20);
}

#[test]
fn a_phase_may_have_a_payload_and_a_choice_of_keys_of_its_own() {
    let text = r#"
        name = "sizes"
        [workload]
        payload = "256B"
        keys = { kind = "uniform", count = 100 }
        [[phase]]
        name = "usual"
        model = "closed"
        in_flight = 1
        duration = "1s"
        [[phase]]
        name = "large"
        model = "closed"
        in_flight = 1
        duration = "1s"
        payload = "64KiB"
        keys = { kind = "uniform", count = 10 }
    "#;
    let plan = Plan::new(&Profile::parse(text, "test").unwrap(), 1, Shard::WHOLE).unwrap();
    assert_eq!(plan.keys.len(), 100);
    let sizes: Vec<_> =
        plan.phases.iter().map(|phase| phase.bodies.body(0).len() + crate::envelope::LEN).collect();
    assert_eq!(sizes, [256, 64 << 10]);
    let highest = |phase: &PhasePlan| (0..1_000).map(|slot| phase.keys.of_slot(slot)).max();
    assert!(highest(&plan.phases[0]) > Some(90) && highest(&plan.phases[1]) == Some(9));
    let refused =
        Profile::parse(&text.replace("count = 10 ", "count = 200 "), "test").unwrap_err().to_string();
    assert!(refused.contains("at most that of [workload]"), "{refused}");
}

proptest! {
    /// The shards together have exactly the whole plan's due times and keys.
    #[test]
    fn shards_add_up_to_the_whole(of in 1_u16..7, from in 1.0_f64..2_000.0, to in 1.0_f64..2_000.0, seed in any::<u64>()) {
        let shape = RateShape::Ramp { from: rate(from), to: rate(to) };
        let keys = Keys::Uniform { count: 50 };
        let slots = |shard: Shard| {
            let choice = KeyChoice::new(keys, None, seed, shard);
            due(&shape, 0.7, shard).into_iter().zip(0..).map(|(t, n)| (t, choice.of_slot(n))).collect::<Vec<_>>()
        };
        let mut parts: Vec<_> = (0..of).flat_map(|index| slots(Shard { index, of })).collect();
        let mut whole = slots(Shard::WHOLE);
        parts.sort_unstable();
        whole.sort_unstable();
        prop_assert_eq!(parts, whole);
    }

    /// Due times never go backwards and never leave the phase.
    #[test]
    fn due_times_ascend(from in 0.5_f64..5_000.0, to in 0.5_f64..5_000.0, seconds in 0.01_f64..3.0) {
        let due = due(&RateShape::Ramp { from: rate(from), to: rate(to) }, seconds, Shard::WHOLE);
        prop_assert!(due.is_sorted());
        prop_assert!(due.iter().all(|&t| Duration::from_nanos(t) <= Duration::from_secs_f64(seconds) + Duration::from_nanos(1)));
    }
}

#[test]
fn a_ramp_may_begin_or_end_at_zero() {
    let due_ms = |from, to| {
        let due_ns = due(&RateShape::Ramp { from, to }, 2.0, Shard::WHOLE);
        Vec::from_iter(due_ns.into_iter().map(|ns| ns / 1_000_000))
    };
    assert_eq!(due_ms(Rate::NONE, rate(4.0)), [0, 1_000, 1_414, 1_732]);
    assert_eq!(due_ms(rate(4.0), Rate::NONE), [0, 267, 585, 1_000]);
}
