//! The load and the rates of a run, cut up as the OpenMessaging Benchmark (OMB) reports them.

use hdrhistogram::Histogram;
use queuebench_model::{Phase, Window};
use queuebench_outputs::export::omb::{self, Latencies, Load, Period};
use serde_json::Value;

use crate::{
    conclusion::{Concluded, Subject, TrialSeries},
    histograms::{Histograms, Key, Kind, new_histogram},
    run::Profile,
};

mod over_time;

/// OMB's reporting period; its chart script spaces the elements this far apart.
const PERIOD_S: f64 = 10.0;

/// A load has the unpacked histograms of all its trials, so each is made only when it is asked for.
pub(crate) fn loads(run: &Concluded, histograms: &Histograms) -> impl Iterator<Item = Load> {
    let all = run.subjects.iter().flat_map(move |subject| {
        run.measured_phases().into_iter().map(move |phase| load(run, subject, &phase, histograms))
    });
    all.filter(|load| !load.trials.is_empty())
}

fn load(run: &Concluded, subject: &Subject, phase: &str, histograms: &Histograms) -> Load {
    let Profile { name, as_written: profile, .. } = &run.profile;
    let number = |key: &str| profile["workload"][key].as_u64().unwrap_or(1);
    let of_trial = |trial: &TrialSeries| {
        let latencies = latencies(
            &|kind| histograms.unpacked(&Key::new(&subject.name, trial.index, phase, kind)),
            &|histogram, kind| subject.add_failures(histogram, phase, kind, |round| round == trial.index),
        );
        Some(omb::Trial { periods: periods(trial, trial.phase(phase)?, &latencies), latencies })
    };
    Load {
        workload: if run.measured_phases().len() == 1 { name.clone() } else { format!("{name}/{phase}") },
        subject: subject.name.clone(),
        message_bytes: message_bytes(payload_of(profile, phase)),
        topics: number("topics"),
        partitions: number("partitions"),
        producers: number("producers"),
        consumers: number("consumers"),
        trials: subject.trials.iter().filter_map(of_trial).collect(),
        latencies: latencies(&|kind| histograms.merged(&subject.name, phase, kind), &|histogram, kind| {
            subject.add_failures(histogram, phase, kind, |_| true);
        }),
    }
}

fn latencies(
    find: &dyn Fn(Kind) -> Option<Histogram<u64>>,
    add_failures: &dyn Fn(&mut Histogram<u64>, Kind),
) -> Latencies {
    let of = |kind| {
        let mut histogram = find(kind).unwrap_or_else(new_histogram);
        add_failures(&mut histogram, kind);
        histogram
    };
    Latencies {
        service: of(Kind::Service),
        schedule_lag: of(Kind::ScheduleLag),
        end_to_end: of(Kind::EndToEnd),
    }
}

/// One for every ten seconds of a phase, or for the whole phase if it contains no window.
fn periods(trial: &TrialSeries, phase: &Phase, of_phase: &Latencies) -> Vec<Period> {
    let windows: Vec<&Window> = trial.windows_within(phase).collect();
    let whole_phase = |backlog| Period {
        acknowledged_per_s: phase.achieved_per_s,
        errors_per_s: phase.errors as f64 / phase.length_s().max(f64::EPSILON),
        received_per_s: phase.received_per_s,
        backlog,
        latencies: Vec::new(),
    };
    let period = |windows: &[&Window]| {
        let last = windows[windows.len() - 1];
        let seconds = last.start_s + trial.series.window_s - windows[0].start_s;
        let per_s = |of: fn(&Window) -> u64| windows.iter().copied().map(of).sum::<u64>() as f64 / seconds;
        Period {
            acknowledged_per_s: per_s(|window| window.acknowledged),
            errors_per_s: per_s(|window| window.errors),
            received_per_s: per_s(|window| window.received),
            backlog: last.backlog.unwrap_or(0),
            latencies: over_time::latencies(windows, of_phase),
        }
    };
    let number = |window: &Window| ((window.start_s - phase.start_s) / PERIOD_S).floor();
    let periods = Vec::from_iter(windows.chunk_by(|a, b| number(a) == number(b)).map(period));
    // The phase's own figures are exact, and its windows may cover only a part of it.
    match &periods[..] {
        [] => vec![whole_phase(0)],
        [only] => vec![whole_phase(only.backlog)],
        _ => periods,
    }
}

/// The payload of a phase: its own, or that of the workload.
fn payload_of<'a>(profile: &'a Value, phase: &str) -> &'a Value {
    let phases = profile["phase"].as_array().into_iter().flatten();
    let mut own = phases.filter(|candidate| candidate["name"] == phase).map(|found| &found["payload"]);
    own.find(|payload| !payload.is_null()).unwrap_or(&profile["workload"]["payload"])
}

/// The payload size in a profile: a string like `"256B"`, a `size` key, the mean of `sizes`, or the size of the payload
/// file. 0 if the sizes come from a trace or the file is missing.
#[expect(clippy::cast_possible_truncation, reason = "a number of bytes")]
fn message_bytes(payload: &Value) -> u64 {
    if let Some(mean) = crate::run::mean_of_mixed_sizes(payload) {
        return mean.round() as u64;
    }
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
    use serde_json::json;

    use super::*;

    #[test]
    fn the_size_of_a_message_is_read_from_either_form_of_a_payload() {
        assert_eq!(message_bytes(&json!("256B")), 256);
        assert_eq!(message_bytes(&json!({ "kind": "json", "size": "4KiB" })), 4_096);
        assert_eq!(message_bytes(&json!({ "kind": "trace" })), 0);
        assert_eq!(message_bytes(&json!({ "sizes": { "1KiB": "75%", "2000B": "25%" } })), 1_268);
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
