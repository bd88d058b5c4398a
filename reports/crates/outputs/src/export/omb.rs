//! Results as the OpenMessaging Benchmark (OMB) writes them, for its chart script and its conversion to CSV.
//!
//! An OMB result covers one load and one system, so each subject and measured phase becomes one result. Its
//! tools read one result from each file.
//! The lists have one element per ten seconds, trial after trial. We add no keys, because the conversion rejects
//! unknown ones.

use indexmap::IndexMap;
use serde_json::{Map, Value, json};

/// One subject in one measured phase.
#[derive(Debug)]
pub struct Load {
    /// Results of the same workload share a chart.
    pub workload: String,
    pub subject: String,
    pub message_bytes: u64,
    pub topics: u64,
    pub partitions: u64,
    pub producers: u64,
    pub consumers: u64,
    pub trials: Vec<Trial>,
    /// Those of all trials.
    pub latencies: Latencies,
}

#[derive(Debug)]
pub struct Trial {
    pub periods: Vec<Period>,
    /// Those of the whole phase.
    pub latencies: Latencies,
}

/// In nanoseconds.
#[derive(Debug)]
pub struct Latencies {
    pub service: Histogram,
    pub schedule_lag: Histogram,
    pub end_to_end: Histogram,
}

#[derive(Debug)]
pub struct Period {
    pub acknowledged_per_s: f64,
    pub errors_per_s: f64,
    pub received_per_s: f64,
    pub backlog: u64,
    /// The latencies that are known for this period, under their keys and in OMB's units. The others are those of the phase.
    pub latencies: Vec<(&'static str, Value)>,
}

/// Percentile steps per halving of the distance to 100 %, as in OMB.
const TICKS_PER_HALF_DISTANCE: u32 = 100;

/// In which of OMB's two units a latency is stated.
#[derive(Clone, Copy)]
enum Unit {
    Milliseconds,
    /// Whole microseconds, except for averages.
    Microseconds,
}

/// Key of the per-period list, key of the aggregate, kind of latency, and unit. OMB's publish latency starts at the
/// actual send, so it is our service time. OMB has no field for response time.
const LATENCIES: [(&str, &str, Pick, Unit); 3] = [
    ("publishLatency", "aggregatedPublishLatency", |all| &all.service, Unit::Milliseconds),
    ("publishDelayLatency", "aggregatedPublishDelayLatency", |all| &all.schedule_lag, Unit::Microseconds),
    ("endToEndLatency", "aggregatedEndToEndLatency", |all| &all.end_to_end, Unit::Milliseconds),
];
/// Key suffixes of the percentiles.
const PERCENTILES: [(&str, f64); 6] = [
    ("50pct", 0.5),
    ("75pct", 0.75),
    ("95pct", 0.95),
    ("99pct", 0.99),
    ("999pct", 0.999),
    ("9999pct", 0.9999),
];

type Histogram = hdrhistogram::Histogram<u64>;
type Pick = fn(&Latencies) -> &Histogram;

/// One line of JSON.
pub fn document(load: &Load) -> String {
    format!("{}\n", Value::Object(result(load)))
}

fn result(load: &Load) -> Map<String, Value> {
    let mut lists = IndexMap::<String, Vec<Value>>::new();
    for trial in &load.trials {
        let latencies = LATENCIES.map(|(key, _, pick, unit)| figures(key, pick(&trial.latencies), unit));
        for period in &trial.periods {
            let rates = [
                ("publishRate", json!(period.acknowledged_per_s)),
                ("publishErrorRate", json!(period.errors_per_s)),
                ("consumeRate", json!(period.received_per_s)),
                ("backlog", json!(period.backlog)),
            ];
            for (key, value) in rates {
                lists.entry(key.to_owned()).or_default().push(value);
            }
            for (key, of_phase) in latencies.concat() {
                let own = period.latencies.iter().find(|(known, _)| *known == key);
                lists.entry(key).or_default().push(own.map_or(of_phase, |(_, value)| value.clone()));
            }
        }
    }
    let head = [
        ("workload", json!(load.workload)),
        ("driver", json!(load.subject)),
        ("messageSize", json!(load.message_bytes)),
        ("topics", json!(load.topics)),
        ("partitions", json!(load.partitions)),
        ("producersPerTopic", json!(load.producers)),
        ("consumersPerTopic", json!(load.consumers)),
    ];
    let mut result = Map::from_iter(head.map(|(key, value)| (key.to_owned(), value)));
    result.extend(lists.into_iter().map(|(key, list)| (key, list.into())));
    for (_, key, pick, unit) in LATENCIES {
        let merged = pick(&load.latencies);
        result.extend(figures(key, merged, unit));
        result.insert(format!("{key}Quantiles"), quantiles(merged, unit));
    }
    result
}

/// Average, percentiles and maximum, each under `key` plus a suffix.
fn figures(key: &str, histogram: &Histogram, unit: Unit) -> Vec<(String, Value)> {
    let average = match unit {
        Unit::Milliseconds => histogram.mean() / 1e6,
        Unit::Microseconds => histogram.mean() / 1e3,
    };
    let mut figures = vec![(format!("{key}Avg"), json!(average))];
    figures.extend(PERCENTILES.map(|(ending, quantile)| {
        (format!("{key}{ending}"), stated(histogram.value_at_quantile(quantile), unit))
    }));
    figures.push((format!("{key}Max"), stated(histogram.max(), unit)));
    figures
}

fn stated(ns: u64, unit: Unit) -> Value {
    match unit {
        Unit::Milliseconds => json!(ns as f64 / 1e6),
        Unit::Microseconds => json!(ns / 1_000),
    }
}

/// Maps each percentile, as text, to its latency.
fn quantiles(histogram: &Histogram, unit: Unit) -> Value {
    let steps = histogram.iter_quantiles(TICKS_PER_HALF_DISTANCE);
    // `{:?}` writes whole numbers with a decimal point, as OMB does.
    steps
        .map(|step| (format!("{:?}", step.quantile() * 100.0), stated(step.value_iterated_to(), unit)))
        .collect::<Map<_, _>>()
        .into()
}

#[cfg(test)]
mod tests {
    use pretty_assertions::assert_eq;

    use super::*;

    #[test]
    fn quantiles_are_keyed_by_the_share_within_and_end_with_all() {
        let mut histogram = Histogram::new(3).unwrap();
        for ms in [1, 2, 3, 10] {
            histogram.record(ms * 1_000_000).unwrap();
        }
        let expected = json!({ "25.0": 1.000447, "50.0": 2.000895, "75.0": 3.000319, "100.0": 10.002431 });
        assert_eq!(quantiles(&histogram, Unit::Milliseconds), expected);
        assert_eq!(quantiles(&histogram, Unit::Microseconds)["100.0"], json!(10_002));
    }
}
