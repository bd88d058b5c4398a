//! Imports k6 options, in their JSON form, as profiles.
//!
//! Scenarios become phases, and thresholds become gates. The options do not say what the script does, so one iteration
//! becomes one message. A setting without a counterpart causes an error or a remark with its key and line. See
//! `docs/decisions/0008-k6-options.md`.

use std::time::Duration;

use self::scenario::Scenario;
use super::document::{Document, Mapping};
use super::import::{self, Import};
use super::validate::{self, Problem, Step};
use super::{Keys, Payload, Profile, ProfileError, Workload};
use crate::units::{Size, Span};

mod scenario;
mod thresholds;

/// Top-level keys that describe the load if there are no `scenarios`.
const SHORTCUTS: [&str; 4] = ["vus", "duration", "iterations", "stages"];
/// Known keys without effect here: they configure the script, HTTP or k6's output.
const WITHOUT_EFFECT: [&str; 36] = [
    "batch",
    "batchPerHost",
    "blacklistIPs",
    "blockHostnames",
    "cloud",
    "collectors",
    "discardResponseBodies",
    "dns",
    "executionSegment",
    "executionSegmentSequence",
    "ext",
    "hosts",
    "httpDebug",
    "insecureSkipTLSVerify",
    "linger",
    "localIPs",
    "maxRedirects",
    "minIterationDuration",
    "noConnectionReuse",
    "noCookiesReset",
    "noUsageReport",
    "noVUConnectionReuse",
    "paused",
    "rps",
    "setupTimeout",
    "summaryTimeUnit",
    "summaryTrendStats",
    "systemTags",
    "tags",
    "teardownTimeout",
    "throw",
    "tlsAuth",
    "tlsCipherSuites",
    "tlsVersion",
    "userAgent",
    "vusMax",
];
/// The message size, as in the built-in profiles.
const MESSAGE: Size = Size(256);

/// Imports the k6 options in `text`, which was read from the file `path`.
pub(super) fn import(text: &str, path: &str) -> Result<Import, ProfileError> {
    let document = Document::from_json(text, path)?;
    let read = profile(&document.root(), path);
    document.finish(read)
}

/// Builds and validates the profile for k6's top-level `options`. The profile is named after the file at `path`.
fn profile(options: &Mapping<'_>, path: &str) -> Result<Profile, ProfileError> {
    if options.has("root_group") || options.has("results") {
        let key = if options.has("results") { "results" } else { "root_group" };
        return Err(options.about(key, "belongs to a k6 result; give the options that the test was run with"));
    }
    options.remark_unknown(&[&SHORTCUTS[..], &["scenarios", "thresholds"], &WITHOUT_EFFECT].concat());
    options.remark_no_effect(&WITHOUT_EFFECT);
    let scenarios = in_sequence(scenarios(options)?)?;

    let name = import::stem(path);
    let payload = Payload::Random { size: MESSAGE, random_ratio: 1.0 };
    let workload = Workload { keys: Keys::None, ..Workload::with_payload(payload) };
    let mut profile = import::profile(&name, format!("k6 options \"{name}\""), workload);
    profile.phases = scenarios.iter().flat_map(|scenario| scenario.phases.clone()).collect();
    profile.gates = thresholds::gates(options, &scenarios)?;
    match validate::first_problem(&profile) {
        Some(problem) => Err(explain_problem(&problem, &scenarios, options)),
        None => Ok(profile),
    }
}

/// Reads the scenarios as k6 does: the shortcut keys define one scenario and cannot be combined with `scenarios`.
fn scenarios<'a>(options: &Mapping<'a>) -> Result<Vec<Scenario<'a>>, ProfileError> {
    let Some(scenarios) = options.table("scenarios")? else {
        return Ok(vec![Scenario::from_shortcuts(options)?]);
    };
    // The first shortcut, `vus`, is skipped here because it only causes the remark below.
    if let Some(shortcut) = SHORTCUTS.into_iter().skip(1).find(|key| options.has(key)) {
        return Err(options.about(shortcut, "cannot be combined with `scenarios`; set it in a scenario"));
    }
    if options.has("vus") {
        let message = "is ignored, since `scenarios` define the load; k6 runs that many iterations instead of them \
             since version 2.1";
        options.remark("vus", message);
    }
    let names: Vec<_> = scenarios.keys().collect();
    if names.is_empty() {
        return Err(options.about("scenarios", "needs at least one scenario"));
    }
    names.into_iter().map(|name| Scenario::read(&scenarios, name)).collect()
}

/// Sorts the scenarios by their start and rejects overlaps, because phases run one after another. A gap between two
/// scenarios becomes an idle phase, or is left out with a remark.
fn in_sequence(mut scenarios: Vec<Scenario<'_>>) -> Result<Vec<Scenario<'_>>, ProfileError> {
    scenarios.sort_by_key(|scenario| scenario.start);
    let mut end = Duration::ZERO;
    let mut last = String::new();
    let mut last_model = None;
    for scenario in &mut scenarios {
        if scenario.start < end {
            let message = format!(
                "is {}, when scenario `{last}` runs until {}: phases follow one another, so start it then, or put \
                 it into a file of its own",
                Span(scenario.start),
                Span(end)
            );
            return Err(scenario.table.about("startTime", &message));
        }
        let pause = Span(scenario.start - end);
        if !pause.0.is_zero() && !scenario.keep_pause_before(pause, last_model) {
            let message = format!("leaves a pause of {pause}, which is left out: phases follow one another");
            scenario.table.remark("startTime", &message);
        }
        end = scenario.start + scenario.length;
        last.clone_from(&scenario.name);
        last_model = scenario.phases.last().map(|phase| phase.model);
    }
    Ok(scenarios)
}

/// Converts a broken rule of the imported profile to an error about the k6 key that caused it.
fn explain_problem(problem: &Problem, scenarios: &[Scenario<'_>], options: &Mapping<'_>) -> ProfileError {
    let message = &problem.message;
    let mut phases =
        scenarios.iter().flat_map(|scenario| scenario.phases.iter().map(move |phase| (scenario, phase)));
    // A path like `phase[2].rate` leads to one phase, and so to the scenario that made it.
    if let [Step::Key(_), Step::Index(index), Step::Key(key)] = &problem.path[..]
        && let Some((scenario, phase)) = phases.nth(*index)
    {
        let message = format!("makes a phase `{}`, whose `{key}` {message}", phase.name);
        return scenario.table.about(scenario.load_key, &message);
    }
    let key = if options.has("scenarios") { "scenarios" } else { scenarios[0].load_key };
    options.about(key, &format!("makes a profile whose `phase` {message}"))
}

#[cfg(test)]
mod tests;
