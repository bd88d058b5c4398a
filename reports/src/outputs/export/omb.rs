//! Results as the OpenMessaging Benchmark (OMB) writes them, for its chart script and its conversion to CSV.
//!
//! An OMB result covers one load and one system, so each subject and measured phase becomes one result, one per line.
//! The lists have one element per ten seconds, trial after trial. We add no keys, because the conversion rejects
//! unknown ones.

use serde_json::{Map, Value, json};

use super::ExportError;
use crate::{
    histograms::{Histograms, Key, Kind, new_histogram},
    record::{Phase, Run, Subject, Trial, Window},
};

/// OMB's reporting period; its chart script spaces the elements this far apart.
const PERIOD_S: f64 = 10.0;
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
const LATENCIES: [(&str, &str, Kind, Unit); 3] = [
    ("publishLatency", "aggregatedPublishLatency", Kind::Service, Unit::Milliseconds),
    ("publishDelayLatency", "aggregatedPublishDelayLatency", Kind::ScheduleLag, Unit::Microseconds),
    ("endToEndLatency", "aggregatedEndToEndLatency", Kind::EndToEnd, Unit::Milliseconds),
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

pub(super) fn results(run: &Run, histograms: &Histograms) -> Result<String, ExportError> {
    let phases = crate::statistics::measured_phases(run);
    let mut out = String::new();
    for subject in &run.subjects {
        for phase in &phases {
            // Results of the same workload share a chart.
            let workload = match phases.len() {
                1 => run.profile_name().to_owned(),
                _ => format!("{}/{phase}", run.profile_name()),
            };
            if let Some(result) = result(run, histograms, subject, phase, workload) {
                out += &serde_json::to_string(&result)?;
                out.push('\n');
            }
        }
    }
    Ok(out)
}

/// `None` if the subject never reached the phase.
fn result(
    run: &Run,
    histograms: &Histograms,
    subject: &Subject,
    phase: &str,
    workload: String,
) -> Option<Map<String, Value>> {
    let shape = &run.profile["workload"];
    let count = |key: &str| shape[key].as_u64().unwrap_or(1);
    let mut result = Map::new();
    result.insert("workload".to_owned(), workload.into());
    result.insert("driver".to_owned(), subject.name.clone().into());
    result.insert("messageSize".to_owned(), message_bytes(payload_of(&run.profile, phase)).into());
    result.insert("topics".to_owned(), count("topics").into());
    result.insert("partitions".to_owned(), count("partitions").into());
    result.insert("producersPerTopic".to_owned(), count("producers").into());
    result.insert("consumersPerTopic".to_owned(), count("consumers").into());

    let mut lists: Map<String, Value> = Map::new();
    for trial in &subject.trials {
        let Some(of_trial) = trial.phase(phase) else { continue };
        let latencies: Vec<(String, Value)> = LATENCIES
            .into_iter()
            .flat_map(|(key, _, kind, unit)| {
                let histogram = histograms.unpacked(&Key::new(&subject.name, trial.index, phase, kind));
                figures(key, &histogram.unwrap_or_else(new_histogram), unit)
            })
            .collect();
        for period in periods(trial, of_trial) {
            // Histograms are kept per phase, so every period reports the latencies of the whole phase.
            for (key, value) in period.into_iter().chain(latencies.iter().cloned()) {
                let list = lists.entry(key).or_insert_with(|| json!([]));
                list.as_array_mut()?.push(value);
            }
        }
    }
    if lists.is_empty() {
        return None;
    }
    result.append(&mut lists);
    for (_, key, kind, unit) in LATENCIES {
        let merged = histograms.merged(&subject.name, phase, kind).unwrap_or_else(new_histogram);
        result.extend(figures(key, &merged, unit));
        result.insert(format!("{key}Quantiles"), quantiles(&merged, unit));
    }
    Some(result)
}

/// Rates and backlog for every ten seconds of a phase, or for the whole phase if it contains no window.
fn periods(trial: &Trial, phase: &Phase) -> Vec<Vec<(String, Value)>> {
    let named = |publish: f64, errors: f64, consume: f64, backlog: u64| {
        vec![
            ("publishRate".to_owned(), json!(publish)),
            ("publishErrorRate".to_owned(), json!(errors)),
            ("consumeRate".to_owned(), json!(consume)),
            ("backlog".to_owned(), json!(backlog)),
        ]
    };
    let rate = |messages: u64, seconds: f64| messages as f64 / seconds;
    let windows: Vec<&Window> = trial.windows_within(phase).collect();
    if windows.is_empty() {
        let errors = rate(phase.errors, (phase.end_s - phase.start_s).max(f64::EPSILON));
        return vec![named(phase.achieved_per_s, errors, phase.received_per_s, 0)];
    }
    let period = |window: &Window| ((window.start_s - phase.start_s) / PERIOD_S).floor();
    windows
        .chunk_by(|a, b| period(a) == period(b))
        .map(|windows| {
            let (first, last) = (windows[0], windows[windows.len() - 1]);
            let seconds = last.start_s + trial.series.window_s - first.start_s;
            let per_s = |count: fn(&Window) -> u64| rate(windows.iter().map(|w| count(w)).sum(), seconds);
            named(
                per_s(|window| window.acknowledged),
                per_s(|window| window.errors),
                per_s(|window| window.received),
                last.backlog.unwrap_or(0),
            )
        })
        .collect()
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

/// The payload of a phase: its own, or that of the workload.
fn payload_of<'a>(profile: &'a Value, phase: &str) -> &'a Value {
    let phases = profile["phase"].as_array().into_iter().flatten();
    let mut own = phases.filter(|candidate| candidate["name"] == phase).map(|found| &found["payload"]);
    own.find(|payload| !payload.is_null()).unwrap_or(&profile["workload"]["payload"])
}

/// The payload size in a profile: a string like `"256B"`, a `size` key, or the size of the payload file. 0 if the sizes
/// come from a trace or the file is missing.
fn message_bytes(payload: &Value) -> u64 {
    if let (Some("file"), None, Some(path)) =
        (payload["kind"].as_str(), payload["size"].as_str(), payload["path"].as_str())
    {
        return std::fs::metadata(path).map_or(0, |file| file.len());
    }
    let text = payload.as_str().or_else(|| payload["size"].as_str()).unwrap_or_default();
    let units = [("KiB", 10), ("MiB", 20), ("GiB", 30), ("B", 0)];
    units
        .into_iter()
        .find_map(|(unit, shift)| Some(text.strip_suffix(unit)?.parse::<u64>().ok()? << shift))
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use pretty_assertions::assert_eq;

    use super::*;

    #[test]
    fn quantiles_are_keyed_by_the_share_within_and_end_with_all() {
        let mut histogram = new_histogram();
        for ms in [1, 2, 3, 10] {
            histogram.record(ms * 1_000_000).unwrap();
        }
        let expected = json!({ "25.0": 1.000447, "50.0": 2.000895, "75.0": 3.000319, "100.0": 10.002431 });
        assert_eq!(quantiles(&histogram, Unit::Milliseconds), expected);
        assert_eq!(quantiles(&histogram, Unit::Microseconds)["100.0"], json!(10_002));
    }

    #[test]
    fn the_size_of_a_message_is_read_from_either_form_of_a_payload() {
        assert_eq!(message_bytes(&json!("256B")), 256);
        assert_eq!(message_bytes(&json!({ "kind": "json", "size": "4KiB" })), 4_096);
        assert_eq!(message_bytes(&json!({ "kind": "trace" })), 0);
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), [7; 512]).unwrap();
        assert_eq!(message_bytes(&json!({ "kind": "file", "path": file.path() })), 512);
        assert_eq!(message_bytes(&json!({ "kind": "file", "path": file.path(), "size": "60B" })), 60);
    }

    #[test]
    fn a_phase_may_have_messages_of_its_own_size() {
        let profile = json!({
            "workload": { "payload": "1000B" },
            "phase": [{ "name": "small" }, { "name": "large", "payload": { "kind": "random", "size": "100000B" } }],
        });
        let bytes = |phase| message_bytes(payload_of(&profile, phase));
        assert_eq!([bytes("small"), bytes("large")], [1_000, 100_000]);
    }
}
