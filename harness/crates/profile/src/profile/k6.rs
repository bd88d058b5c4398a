//! Imports k6 options, in their JSON form, as profiles.
//!
//! Scenarios become phases, and thresholds become gates. The options do not say what the script does, so one iteration
//! becomes one message. A setting that would change the load or the verdict is kept, or refused with its key and line. See
//! `docs/decisions/0008-k6-options.md`.

use std::time::Duration;

use self::scenario::Scenario;
use queuebench_messages::units::{Size, Span};

use super::document::{Document, Mapping};
use super::import::{self, Import};
use super::validate::{self, Problem, Step};
use super::{Keys, Payload, Phase, Profile, ProfileError, Workload};

mod limits;
mod overlap;
mod scenario;
mod thresholds;

/// Top-level keys that describe the load if there are no `scenarios`.
const SHORTCUTS: [&str; 4] = ["vus", "duration", "iterations", "stages"];
/// What `k6 inspect --execution-requirements` adds. Both follow from the scenarios.
const REQUIREMENTS: [&str; 2] = ["totalDuration", "maxVUs"];
/// Known keys without effect here: they configure the script, HTTP or k6's output.
const WITHOUT_EFFECT: [&str; 41] = [
    "batch",
    "batchPerHost",
    "blacklistIPs",
    "blockHostnames",
    "cloud",
    "collectors",
    "consoleOutput",
    "discardResponseBodies",
    "dns",
    "executionSegmentSequence",
    "ext",
    "features",
    "handleSummaryTimeout",
    "hosts",
    "httpDebug",
    "httpDebugRedact",
    "insecureSkipTLSVerify",
    "linger",
    "localIPs",
    "maxRedirects",
    "metricSamplesBufferSize",
    "noConnectionReuse",
    "noCookiesReset",
    "noSetup",
    "noTeardown",
    "noUsageReport",
    "noVUConnectionReuse",
    "paused",
    "setupTimeout",
    "summaryTimeUnit",
    "summaryTrendStats",
    "systemTags",
    "tags",
    "teardownTimeout",
    "throw",
    "tlsAIAFetch",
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
    let profile = profile(&document.root(), path)?;
    Ok(document.finish(profile))
}

/// Builds and validates the profile for k6's top-level `options`. The profile is named after the file at `path`.
fn profile(options: &Mapping<'_>, path: &str) -> Result<Profile, ProfileError> {
    if options.has("root_group") || options.has("results") {
        let key = if options.has("results") { "results" } else { "root_group" };
        return Err(options.about(key, "belongs to a k6 result; give the options that the test was run with"));
    }
    let mut known = [&SHORTCUTS[..], &["scenarios", "thresholds"], &limits::KEYS, &WITHOUT_EFFECT].concat();
    if has_requirements(options) {
        known.extend(REQUIREMENTS);
    }
    options.refuse_unknown(&known)?;
    options.remark_no_effect(&WITHOUT_EFFECT);
    let mut scenarios = scenarios(options)?;

    let name = import::stem(path);
    let payload = Payload::Random { size: MESSAGE, random_ratio: 1.0 };
    let workload = Workload { keys: Keys::None, ..Workload::with_payload(payload) };
    let mut profile = import::profile(&name, format!("k6 options \"{name}\""), workload);
    if overlap::exists(&scenarios) {
        overlap::into_workloads(&mut scenarios, options, &mut profile)?;
    } else {
        put_in_sequence(&mut scenarios);
        profile.phases = scenarios.iter().flat_map(|scenario| scenario.phases.clone()).collect();
    }
    limits::check(options, &scenarios)?;
    profile.differences.extend(scenarios.iter().filter_map(Scenario::difference));
    profile.gates = thresholds::gates(options, &scenarios)?;
    match validate::first_problem(&profile) {
        Some(problem) if !profile.workloads.is_empty() => Err(options
            .about("scenarios", &format!("become workloads, and one of their keys {}", problem.message))),
        Some(problem) => Err(explain_problem(&problem, &scenarios, options)),
        None => Ok(profile),
    }
}

/// Whether k6 has worked out the options' requirements. It has then turned their shortcuts into a scenario, and left both in.
fn has_requirements(options: &Mapping<'_>) -> bool {
    options.has("scenarios") && REQUIREMENTS.iter().all(|key| options.has(key))
}

/// Reads the scenarios as k6 does: the shortcut keys define one scenario and cannot be combined with `scenarios`.
fn scenarios<'a>(options: &Mapping<'a>) -> Result<Vec<Scenario<'a>>, ProfileError> {
    let Some(scenarios) = options.table("scenarios")? else {
        return Ok(vec![Scenario::from_shortcuts(options)?]);
    };
    if let Some(shortcut) = SHORTCUTS.into_iter().find(|key| options.has(key))
        && !has_requirements(options)
    {
        return Err(options.about(shortcut, "cannot be combined with `scenarios`; set it in a scenario"));
    }
    let names: Vec<_> = scenarios.keys().collect();
    if names.is_empty() {
        return Err(options.about("scenarios", "needs at least one scenario"));
    }
    names.into_iter().map(|name| Scenario::read(&scenarios, name)).collect()
}

/// Sorts scenarios that do not overlap by their start. A gap between two becomes a pause. Before the first message and after
/// the last, a pause would measure nothing.
fn put_in_sequence(scenarios: &mut [Scenario<'_>]) {
    scenarios.sort_by_key(|scenario| scenario.start);
    let mut end = Duration::ZERO;
    for scenario in scenarios.iter_mut() {
        scenario.pause_before(Span(scenario.start - end));
        end = scenario.start + scenario.length;
    }
    if let Some(Scenario { phases, .. }) = scenarios.first_mut() {
        let pauses = phases.iter().take_while(|phase| phase.only_consumes()).count();
        phases.drain(..pauses);
    }
    if let Some(Scenario { phases, .. }) = scenarios.last_mut() {
        while phases.last().is_some_and(Phase::only_consumes) {
            phases.pop();
        }
    }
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
