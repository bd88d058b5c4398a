//! Converts each threshold to gates, or refuses it.
//!
//! k6 evaluates a metric over the whole test, while a gate evaluates each phase. A bound on a percentile, a mean or a
//! share that holds in every phase also holds overall, so such a gate is at least as strict. That is not true of a rate per
//! second, so a rate threshold becomes a gate only if it covers a single phase.

use super::scenario::Scenario;
use crate::profile::ProfileError;
use crate::profile::document::{Item, Mapping};

/// k6's operators, longest first as k6 matches them, each with the gate's operator.
const OPERATORS: [(&str, &str); 7] =
    [("===", "=="), ("<=", "<="), (">=", ">="), ("==", "=="), ("!=", "!="), ("<", "<"), (">", ">")];

const TAGS: &str = "a tag must be `expected_response:true`, or `scenario` with the name of one";
const METRICS: &str = "a run has only the percentiles, `avg`, `med` and `max` of `http_req_duration` and `iteration_duration`, \
    and the `rate` of `http_req_failed`, `http_reqs` and `iterations`";
const SEVERAL_PHASES: &str = "it is about several phases together, and a gate judges each by itself";

/// A parsed threshold like `p(95)<500`.
struct Expression<'a> {
    method: &'a str,
    operator: &'static str,
    limit: &'a str,
}

/// Converts the thresholds to gates. One that is malformed or has no counterpart is an error.
pub(super) fn gates(options: &Mapping<'_>, scenarios: &[Scenario<'_>]) -> Result<Vec<String>, ProfileError> {
    let Some(thresholds) = options.table("thresholds")? else { return Ok(Vec::new()) };
    let mut gates = Vec::new();
    for key in thresholds.keys() {
        let (metric, tags) = key.split_once('{').unwrap_or((key, ""));
        let phases = phases(tags.trim_end_matches('}'), scenarios);
        for item in thresholds.items(key)? {
            let text = match &item {
                Item::One(text) => text,
                Item::Table(threshold) => {
                    threshold.refuse_unknown(&["threshold", "abortOnFail", "delayAbortEval"])?;
                    if threshold.flag("abortOnFail")? {
                        let message =
                            "does not end the load early: a missed threshold fails the run at its end";
                        threshold.remark("abortOnFail", message);
                    }
                    threshold.text("threshold")?.ok_or_else(|| threshold.about("threshold", "is missing"))?
                }
            };
            let expression = Expression::parse(text).ok_or_else(|| {
                thresholds.about(key, &format!("has `{text}`, and wants one like `p(95)<500`"))
            })?;
            let refuse = |reason: &str| {
                thresholds.about(
                    key,
                    &format!("has `{text}`, which cannot be checked: {reason}. Take it out, or use --gate"),
                )
            };
            let phases = phases.as_deref().ok_or_else(|| refuse(TAGS))?;
            gates.extend(expression.gates(metric.trim(), phases).map_err(refuse)?);
        }
    }
    Ok(gates)
}

/// Returns the names of the measured phases that a threshold's tags select, as in `scenario:orders`. Returns `None` if
/// a tag is unsupported or no phase matches.
fn phases<'s>(tags: &str, scenarios: &'s [Scenario<'_>]) -> Option<Vec<&'s str>> {
    let mut chosen: Vec<_> = scenarios.iter().collect();
    for tag in tags.split(',').map(str::trim).filter(|tag| !tag.is_empty()) {
        match tag.split_once(':')? {
            ("scenario", name) => chosen.retain(|scenario| scenario.name == name.trim()),
            // Only acknowledged messages have a response time here, so this tag changes nothing.
            ("expected_response", "true") => {}
            _ => return None,
        }
    }
    let measured = chosen.iter().flat_map(|scenario| &scenario.phases).filter(|phase| phase.measured);
    let phases: Vec<_> = measured.map(|phase| phase.name.as_str()).collect();
    if phases.is_empty() { None } else { Some(phases) }
}

impl<'a> Expression<'a> {
    /// Parses a threshold like `p(95)<500`. Returns `None` if it is malformed.
    fn parse(text: &'a str) -> Option<Self> {
        let at = text.find(['<', '>', '=', '!'])?;
        let (sign, operator) = OPERATORS.into_iter().find(|(sign, _)| text[at..].starts_with(sign))?;
        let method = text[..at].trim();
        let limit = text[at + sign.len()..].trim();
        let is_number = limit.starts_with(|c: char| c.is_ascii_digit())
            && limit.chars().all(|c| c.is_ascii_digit() || c == '.')
            && limit.parse::<f64>().is_ok();
        let is_method = ["count", "rate", "value", "avg", "min", "max", "med"].contains(&method)
            || percentile(method).is_some_and(|percentile| (0.0..=100.0).contains(&percentile));
        if is_number && is_method { Some(Self { method, operator, limit }) } else { None }
    }

    /// Writes this threshold on k6's `metric` as one gate for each of the `phases`. The error says why no gate is
    /// at least as strict.
    fn gates(&self, metric: &str, phases: &[&str]) -> Result<Vec<String>, &'static str> {
        let Self { method, operator, limit } = self;
        let is_throughput = matches!(metric, "http_reqs" | "iterations");
        let condition = match (metric, *method) {
            ("http_req_duration" | "iteration_duration", method) => {
                format!("response_{}_us {operator} {limit}ms", statistic(method).ok_or(METRICS)?)
            }
            (_, "rate") if is_throughput => format!("throughput_per_s {operator} {limit}"),
            ("http_req_failed", "rate") => format!("error_share {operator} {limit}"),
            _ => return Err(METRICS),
        };
        if phases.len() > 1 && (is_throughput || *operator == "!=") {
            return Err(SEVERAL_PHASES);
        }
        Ok(phases.iter().map(|phase| format!("*.{phase}.{condition}")).collect())
    }
}

/// What a gate calls a method of k6's durations. `None` if gates have no such figure.
fn statistic(method: &str) -> Option<String> {
    match method {
        "avg" => Some("mean".to_owned()),
        "max" => Some("max".to_owned()),
        _ => match percentile(method)? {
            0.0 => None,
            99.9 => Some("p999".to_owned()),
            100.0 => Some("max".to_owned()),
            percentile => Some(format!("p{percentile}")),
        },
    }
}

/// The percentile of a method like `p(95)`; `med` is 50.
fn percentile(method: &str) -> Option<f64> {
    if method == "med" {
        Some(50.0)
    } else {
        method.strip_prefix("p(")?.strip_suffix(')')?.trim().parse().ok()
    }
}
