//! Bencher Metric Format: benchmark, measure, value with its bounds.

use serde_json::{Map, Value, json};

use crate::chart::Estimate;

/// Longest name of a benchmark.
const NAME_MAX: usize = 1024;

#[derive(Debug)]
pub struct Measurement {
    pub benchmark: String,
    pub measure: String,
    pub estimate: Estimate,
}

pub fn metrics(measurements: impl Iterator<Item = Measurement>) -> serde_json::Result<String> {
    let mut benchmarks = Map::new();
    for Measurement { benchmark, measure, estimate } in measurements {
        let mut value = json!({ "value": estimate.median });
        if let Some([low, high]) = estimate.ci95 {
            value["lower_value"] = json!(low);
            value["upper_value"] = json!(high);
        }
        let name: String = benchmark.chars().take(NAME_MAX).collect();
        let benchmark = benchmarks.entry(name).or_insert_with(|| Value::Object(Map::new()));
        benchmark[measure] = value;
    }
    Ok(serde_json::to_string_pretty(&benchmarks)? + "\n")
}
