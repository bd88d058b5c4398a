//! Converts thresholds to gates, if the run record has a matching metric.
//!
//! k6 evaluates a metric over the whole test, while a gate evaluates each phase. A bound on a percentile or a share
//! that holds in every phase also holds overall, so such a gate is at least as strict. That is not true of a rate per
//! second, so a rate threshold becomes a gate only if it covers a single phase.

use super::scenario::Scenario;
use crate::profile::ProfileError;
use crate::profile::document::{Item, Mapping};

/// k6's operators, longest first as k6 matches them, each with the gate's operator.
const OPERATORS: [(&str, &str); 7] =
    [("===", "=="), ("<=", "<="), (">=", ">="), ("==", "=="), ("!=", "!="), ("<", "<"), (">", ">")];

/// A parsed threshold like `p(95)<500`.
struct Expression<'a> {
    method: &'a str,
    operator: &'static str,
    limit: &'a str,
}

/// Converts the thresholds to gates. A threshold without a counterpart causes a remark, and a malformed one an error.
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
                    if threshold.flag("abortOnFail")? {
                        threshold
                            .remark("abortOnFail", "has no effect: gates are judged when the run is done");
                    }
                    threshold.text("threshold")?.ok_or_else(|| threshold.about("threshold", "is missing"))?
                }
            };
            let expression = Expression::parse(text).ok_or_else(|| {
                thresholds.about(key, &format!("has `{text}`, and wants one like `p(95)<500`"))
            })?;
            match phases.as_deref().and_then(|phases| expression.gates(metric.trim(), phases)) {
                Some(found) => gates.extend(found),
                None => thresholds.remark(
                    key,
                    &format!("has `{text}`, which cannot be expressed as a gate and is not checked"),
                ),
            }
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

    /// Writes this threshold on k6's `metric` as one gate for each of the `phases`. Returns `None` if no gate is
    /// equivalent.
    fn gates(&self, metric: &str, phases: &[&str]) -> Option<Vec<String>> {
        let Self { method, operator, limit } = self;
        let condition = match (metric, *method) {
            ("http_req_duration" | "iteration_duration", method) => {
                let figure = match percentile(method)? {
                    50.0 => "response_p50_us",
                    95.0 => "response_p95_us",
                    99.0 => "response_p99_us",
                    99.9 => "response_p999_us",
                    _ => return None,
                };
                format!("{figure} {operator} {limit}ms")
            }
            ("http_reqs" | "iterations", "rate") if phases.len() == 1 => {
                format!("throughput_per_s {operator} {limit}")
            }
            ("http_req_failed", "rate") => format!("error_share {operator} {limit}"),
            _ => return None,
        };
        Some(phases.iter().map(|phase| format!("*.{phase}.{condition}")).collect())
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
