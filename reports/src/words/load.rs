//! Names a run's load, and chooses the units and columns that all tables share.

use queuebench_model::{Interval, Metric, spelling};
use serde_json::Value;

use super::sizes::size_words;
use crate::{
    conclusion::{Concluded, Subject},
    run::{Counted, mean_of_mixed_sizes, mixed_sizes},
    text::{Scale, significant},
};

/// The unit of a metric in every table, so that a figure is rounded the same everywhere. All percentiles share one unit,
/// and so do the phases of a replay, because readers compare them.
pub(crate) fn column_scale(run: &Concluded, phase: &str, metric: Metric) -> Scale {
    let tail = [Metric::ResponseP95, Metric::ResponseP99, Metric::EndToEndP95, Metric::EndToEndP99];
    let metric = if matches!(metric, Metric::ResponseP50 | Metric::EndToEndP50) { tail[0] } else { metric };
    let metrics = if tail.contains(&metric) { &tail[..] } else { &[metric] };
    let mut phases = vec![phase];
    if let Some(replay) = run.replay.as_ref().filter(|_| tail.contains(&metric)) {
        phases.extend(replay.shown.iter().map(String::as_str));
    }
    let mut medians = Vec::new();
    for subject in &run.subjects {
        for phase in &phases {
            medians.extend(metrics.iter().filter_map(|metric| subject.median(phase, *metric)));
        }
    }
    // Where all of those have failed, the p50 may be the only number.
    if medians.is_empty() && tail.contains(&metric) {
        for subject in &run.subjects {
            medians.extend(
                [Metric::ResponseP50, Metric::EndToEndP50]
                    .map(|p50| subject.median(phase, p50))
                    .into_iter()
                    .flatten(),
            );
        }
    }
    Scale::for_values(metric.unit(), medians)
}

/// What stands in place of a percentile that reaches the failed messages.
pub(crate) const FAILED: &str = "failed";

/// What stands below a median in place of its range, if some trials have no number.
pub(crate) fn failed_note(subject: &Subject, phase: &str, metric: Metric) -> Option<&'static str> {
    subject.has_failed_trials(phase, metric).then_some("failed in some trials")
}

/// A latency that is no single number, in the unit of its column: `12.0–5,020`, `≥12.0` or `failed`.
pub(crate) fn range_cell(run: &Concluded, subject: &Subject, phase: &str, metric: Metric) -> Option<String> {
    if subject.has_failed(phase, metric) {
        return Some(FAILED.to_owned());
    }
    let scale = column_scale(run, phase, metric);
    let number = |median| scale.figure(&Interval { median, ci95: None, trials: 1 }).value;
    Some(match subject.row(phase).range(metric)? {
        [..1.0, f64::INFINITY] => "?".to_owned(),
        [..1.0, highest] => format!("≤{}", number(highest)),
        [lowest, f64::INFINITY] => format!("≥{}", number(lowest)),
        [lowest, highest] if number(lowest) == number(highest) => number(highest),
        [lowest, highest] => format!("{}–{}", number(lowest), number(highest)),
    })
}

/// Whether a metric is the latency or the rate that a user gets in a phase.
pub(crate) fn is_leading(run: &Concluded, phase: &str, metric: Metric) -> bool {
    metric == run.latency_metric(phase) || metric == run.rate_metric(phase)
}

/// The same for a short line: "at 2,000/s".
pub(crate) fn brief_load(run: &Concluded, phase: &str) -> String {
    run.load_of(phase).replace(" messages/s", "/s")
}

/// The payload of a phase, or of all phases, as the profile writes it. `None` if the phases may differ.
fn payload<'r>(run: &'r Concluded, phase: Option<&str>) -> Option<&'r Value> {
    match phase {
        Some(phase) => Some(run.profile.payload_in(phase)),
        None if run.profile.phases.iter().any(|planned| planned.as_written.get("payload").is_some()) => None,
        None => Some(&run.profile.as_written["workload"]["payload"]),
    }
}

/// The size of every message of a payload, as a number and its unit. `None` if it states none.
fn single_size(payload: &Value) -> Option<(f64, &str)> {
    let size = payload.get("size").unwrap_or(payload).as_str()?;
    let (number, unit) = size.split_at(size.find(char::is_alphabetic)?);
    Some((number.parse().ok()?, unit))
}

/// Like `1 KiB to 200 KiB`. `None` unless the payload has `sizes`.
pub(crate) fn range_of_sizes(payload: &Value) -> Option<String> {
    match &mixed_sizes(payload)[..] {
        [] => None,
        [(only, _)] => Some(size_words(*only)),
        [(smallest, _), .., (largest, _)] => {
            Some(format!("{} to {}", size_words(*smallest), size_words(*largest)))
        }
    }
}

/// The size of the messages of all phases, like `256 B`. `None` if the profile states none, or the phases may differ.
pub(crate) fn message_size(run: &Concluded) -> Option<String> {
    let payload = payload(run, None)?;
    single_size(payload).map(|(number, unit)| format!("{number} {unit}")).or_else(|| range_of_sizes(payload))
}

/// A rate of messages as one of bytes, like `12.8 MB/s`.
pub(crate) fn megabytes_per_s(run: &Concluded, phase: Option<&str>, per_s: f64) -> Option<String> {
    if run.counted != Counted::Messages {
        return None;
    }
    let payload = payload(run, phase)?;
    let bytes = match single_size(payload) {
        Some((number, unit)) => number * spelling::bytes(unit)?,
        None => mean_of_mixed_sizes(payload)?,
    };
    Some(in_megabytes(per_s * bytes))
}

/// The same for a subject's own rate. With mixed sizes, it counts the messages that were drawn and served.
pub(crate) fn megabytes_served(
    run: &Concluded,
    subject: &Subject,
    phase: &str,
    per_s: f64,
) -> Option<String> {
    match run.mean_bytes_served(subject, phase) {
        Some(bytes) => Some(in_megabytes(per_s * bytes)),
        None => megabytes_per_s(run, Some(phase), per_s),
    }
}

fn in_megabytes(bytes_per_s: f64) -> String {
    format!("{} MB/s", significant(bytes_per_s / 1e6, 3))
}

/// The unit of the run's rates: `messages/s`, `put operations/s`, or `operations/s` if there are several kinds.
pub(crate) fn rate_unit(run: &Concluded) -> String {
    match run.counted {
        Counted::Operations if let Some(name) = only_operation(run) => format!("{name} operations/s"),
        counted => format!("{}/s", counted.many()),
    }
}

/// The operation of a run of stores or clusters, if it measured only one.
pub(crate) fn only_operation(run: &Concluded) -> Option<&str> {
    run.kind.terms.default_operation?;
    let mut phases: Vec<_> = run.profile.phases.iter().filter(|phase| phase.is_measured).collect();
    // A search repeats the first open phase, or else the first phase.
    if run.capacity.is_some() {
        phases = vec![phases.into_iter().min_by_key(|phase| !phase.is_open)?];
    }
    let names = run.subjects.iter().flat_map(|subject| {
        let default = subject.kind.terms.default_operation;
        phases.iter().map(move |&phase| phase.operation.as_deref().or(default))
    });
    let names: Vec<&str> = names.collect::<Option<_>>()?;
    names.first().copied().filter(|first| names.iter().all(|name| name == first))
}
