//! Imports other tools' load descriptions as profiles.

use std::path::Path;

use indexmap::IndexMap;
use queuebench_messages::clock::Pacing;
use queuebench_messages::units::Span;

use super::{
    Arrivals, Consumers, Model, Phase, Profile, ProfileError, RateShape, Workload, k6, omb, validate,
};

/// Another tool's load as a profile.
#[derive(Debug)]
pub(super) struct Import {
    pub(super) profile: Profile,
    /// What the user should know about single settings, each with its key and line.
    pub(super) remarks: Vec<String>,
}

/// Imports `text` if the extension of `path` belongs to another tool. Returns `None` for our own TOML profiles.
pub(super) fn import(text: &str, path: &str) -> Option<Result<Import, ProfileError>> {
    match Path::new(path).extension()?.to_str()?.to_ascii_lowercase().as_str() {
        "yaml" | "yml" => Some(omb::import(text, path)),
        "json" => Some(k6::import(text, path)),
        _ => None,
    }
}

/// Builds a profile to which the importer adds the phases. It has one trial, because the other tools run a load once;
/// `--trials` asks for more.
pub(super) fn profile(name: &str, description: String, workload: Workload) -> Profile {
    Profile {
        name: slug(name, 60),
        description: Some(description),
        differences: Vec::new(),
        hold_highest_rate: None,
        trials: 1,
        budget: super::default_budget(),
        warm_up: None,
        shards: 1,
        pacing: Pacing::default(),
        pacing_slack: None,
        pacing_slack_above: None,
        stop_when_behind: false,
        window: super::default_window(),
        drain_deadline: super::default_drain_deadline(),
        workload,
        workloads: IndexMap::new(),
        among: None,
        consumer: None,
        phases: Vec::new(),
        await_repeats: false,
        judge_growth: false,
        gates: Vec::new(),
        users: Vec::new(),
        faults: Vec::new(),
        subjects: IndexMap::new(),
        inputs: Vec::new(),
        source: super::error::Source::default(),
    }
}

pub(super) fn open_phase(name: &str, rate: RateShape, duration: Span) -> Phase {
    Phase { rate: Some(rate), ..phase(name, Model::Open, duration) }
}

pub(super) fn closed_phase(name: &str, in_flight: u32, duration: Span) -> Phase {
    Phase { in_flight: Some(in_flight), ..phase(name, Model::Closed, duration) }
}

fn phase(name: &str, model: Model, duration: Span) -> Phase {
    Phase {
        name: name.to_owned(),
        model,
        rate: None,
        rates: IndexMap::new(),
        closed: IndexMap::new(),
        arrivals: Arrivals::Constant,
        in_flight: None,
        duration,
        measured: true,
        drain_first: false,
        consumers: Consumers::Running,
        end_after_drain: None,
        operation: None,
        payload: None,
        keys: None,
    }
}

/// The file's name without its folder and extension.
pub(super) fn stem(path: &str) -> String {
    Path::new(path).file_stem().unwrap_or_default().to_string_lossy().into_owned()
}

/// Turns `1 topic / 16 partitions` into `1-topic-16-partitions`, because names appear in folder names and gates. The
/// result has at most `most` characters.
pub(super) fn slug(name: &str, most: usize) -> String {
    let words: Vec<&str> =
        name.split(|c| c == '-' || !validate::is_name_char(c)).filter(|word| !word.is_empty()).collect();
    let name: String = words.join("-").trim_start_matches('.').chars().take(most).collect();
    if name.is_empty() { "imported".to_owned() } else { name }
}
