//! The rules by which the shards of one trial add up.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use pretty_assertions::assert_eq;
use queuebench_model::{DeliveryVerdict, Holding, Latency, LoadVerdict, Trial};
use queuebench_reports::histograms::{Histograms, Key, Kind, new_histogram};
use serde_json::Value;

use crate::sample;

/// The sample's trial of NATS.
fn shard() -> Trial {
    sample::raw(1).0.subjects[1].trials[0].decode()
}

fn merged(shards: impl IntoIterator<Item = Trial>) -> Trial {
    let mut shards = shards.into_iter();
    let mut whole = shards.next().unwrap();
    for shard in shards {
        whole.absorb(shard);
    }
    whole
}

fn ten_times_slower(histograms: &Histograms) -> Histograms {
    let mut slower = Histograms::default();
    for (key, span, histogram) in histograms.iter() {
        let mut scaled = new_histogram();
        for value in histogram.iter_recorded() {
            scaled.record_n(value.value_iterated_to() * 10, value.count_at_value()).unwrap();
        }
        slower.add(key.clone(), span, &scaled).unwrap();
    }
    slower
}

/// Sums of floats depend on their order in the last bit.
fn rounded(value: Value) -> Value {
    match value {
        Value::Number(number) if number.is_f64() => Value::from(format!("{:.6e}", number.as_f64().unwrap())),
        Value::Array(items) => Value::Array(items.into_iter().map(rounded).collect()),
        Value::Object(fields) => {
            Value::Object(fields.into_iter().map(|(key, value)| (key, rounded(value))).collect())
        }
        other => other,
    }
}

#[test]
fn counts_and_rates_add_up_and_percentiles_come_from_merged_histograms() {
    let one = shard();
    let mut histograms = sample::raw(1).1;
    histograms.merge(&ten_times_slower(&histograms)).unwrap();
    let mut whole = merged([shard(), shard()]);
    whole.take_latencies("nats", &histograms);
    let before = &one.phases[1];
    let after = &whole.phases[1];
    assert_eq!(after.response_us.count, 2 * before.response_us.count);
    assert!((after.achieved_per_s - 2.0 * before.achieved_per_s).abs() < 1e-6);
    assert!((after.offered_per_s.unwrap() - 4_000.0).abs() < 1e-6);
    // Half of the messages took ten times as long, so the median of the whole is the slowest of the fast half.
    assert!((after.response_us.p50 - before.response_us.max).abs() / after.response_us.p50 < 0.9);
    assert!(after.response_us.p95 > 5.0 * before.response_us.p50, "neither shard's own, nor an average");
    let key = Key::new("nats", 0, "steady-2k", Kind::Response);
    assert_eq!(Latency::from_nanoseconds(histograms.get(&key).unwrap()), after.response_us);
    assert_eq!(whole.series.windows.len(), one.series.windows.len());
}

#[test]
fn a_latency_without_its_histogram_is_named() {
    assert_eq!(shard().missing_histogram("nats", &sample::raw(1).1), None);
    let missing = shard().missing_histogram("nats", &Histograms::default());
    assert_eq!(missing, Some(Key::new("nats", 0, "warmup", Kind::Response)));
}

#[test]
fn the_ledger_adds_up_and_one_broken_promise_breaks_the_whole() {
    let mut lossy = sample::raw(1).0.subjects[1].trials[0].clone();
    lossy.delivery.lost = 5;
    lossy.delivery.verdict = DeliveryVerdict::Violated;
    lossy.delivery.violations.push("5 acknowledged messages never arrived".to_owned());
    let whole = merged([shard(), lossy.decode()]).delivery;
    assert_eq!((whole.acknowledged, whole.lost), (2 * lossy.delivery.acknowledged, 5));
    assert_eq!(whole.verdict, DeliveryVerdict::Violated);
}

#[test]
fn a_subject_that_all_shards_watch_is_counted_once_and_the_harness_as_often_as_it_ran() {
    let one = shard().resources;
    let two = merged([shard(), shard()]).resources;
    assert!((two.subject.cpu_s.unwrap() - one.subject.cpu_s.unwrap()).abs() < 1e-9);
    assert!((two.harness.cpu_s.unwrap() - 2.0 * one.harness.cpu_s.unwrap()).abs() < 1e-9);
    let half = one.subject.cpu_us_per_message.unwrap() / 2.0;
    assert!((two.subject.cpu_us_per_message.unwrap() - half).abs() < 1e-6);
}

#[test]
fn merging_does_not_depend_on_the_order_of_shards() {
    let mut shards = [shard(), shard(), shard()];
    shards[1].delivery.duplicated = 7;
    shards[2].phases[1].load_verdict = LoadVerdict::GeneratorLimited;
    let forth = merged(shards.clone());
    shards.reverse();
    let back = merged(shards);
    let [forth, back] = [forth, back].map(queuebench_model::format::Trial::from);
    assert_eq!(rounded(serde_json::json!(forth)), rounded(serde_json::json!(back)));
}

#[test]
fn a_window_keeps_the_highest_storage_sample_of_any_shard() {
    let shards =
        [(Some(900), Some(5)), (Some(800), Some(7)), (None, None)].map(|(stored_bytes, dead_rows)| {
            let mut trial = shard();
            trial.series.windows[0].stored_bytes = stored_bytes;
            trial.series.windows[0].dead_rows = dead_rows;
            trial
        });
    let window = merged(shards).series.windows[0];
    assert_eq!((window.stored_bytes, window.dead_rows), (Some(900), Some(7)));
}

#[test]
fn what_a_child_holds_is_summed_over_the_shards() {
    let child = |holds, missing| Holding { child: "redis".to_owned(), holds, missing, ..Holding::default() };
    let whole =
        merged([child(90, 10), child(100, 0)].map(|holding| Trial { holdings: vec![holding], ..shard() }));
    assert_eq!(whole.holdings, [child(190, 10)]);
}
