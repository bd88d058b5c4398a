//! Typed access to the profile of a record: its phases, its workload and the table `[consumer]`.

use serde::Deserialize;

use crate::record::{Phase, Run};

/// What the profile lets consumers do with a message. Times and shares are as the profile writes them.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Work {
    #[serde(rename = "work")]
    pub(crate) time: Option<WorkTime>,
    pub(crate) concurrency: u32,
    pub(crate) fail: Option<String>,
    pub(crate) always_fail: Option<String>,
    pub(crate) delay: Option<String>,
    #[serde(rename = "event")]
    pub(crate) events: Vec<ConsumerEvent>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum WorkTime {
    Fixed(String),
    Spread { median: String, p99: String },
}

#[derive(Debug, Deserialize)]
pub(crate) struct ConsumerEvent {
    at: String,
    duration: Option<String>,
    kind: String,
    count: Option<u16>,
}

impl ConsumerEvent {
    /// Its start and its end, in seconds of the trial.
    pub(crate) fn period_s(&self) -> Option<(f64, f64)> {
        let seconds = |text: &str| Some(text.parse::<jiff::SignedDuration>().ok()?.as_secs_f64());
        let start_s = seconds(&self.at)?;
        Some((start_s, start_s + self.duration.as_deref().and_then(seconds).unwrap_or(0.0)))
    }

    /// Like `2 join`.
    pub(crate) fn label(&self) -> String {
        match (self.kind.as_str(), self.count.unwrap_or(1)) {
            (kind @ ("join" | "leave"), 1) => format!("1 {kind}s"),
            (kind @ ("join" | "leave" | "slow"), count) => format!("{count} {kind}"),
            (kind, _) => kind.replace('-', " "),
        }
    }
}

impl Run {
    /// The consumers' work. A time or a share of zero is `None`.
    pub(crate) fn work(&self) -> Work {
        let mut work = Work::deserialize(&self.profile["consumer"]).unwrap_or_default();
        let is_zero = |text: &str| !text.contains(|digit| ('1'..='9').contains(&digit));
        work.time.take_if(|time| matches!(time, WorkTime::Fixed(text) if is_zero(text)));
        for amount in [&mut work.fail, &mut work.always_fail, &mut work.delay] {
            amount.take_if(|text| is_zero(text));
        }
        work
    }
}

impl Run {
    /// A phase's definition in the profile.
    pub(crate) fn planned(&self, phase: &str) -> Option<&serde_json::Value> {
        self.profile["phase"].as_array()?.iter().find(|planned| planned["name"] == phase)
    }

    /// How long the profile lets a phase last.
    pub(crate) fn planned_length(&self, phase: &str) -> Option<jiff::SignedDuration> {
        self.planned(phase)?["duration"].as_str()?.parse().ok()
    }

    /// How long a phase offered its load. Late acknowledgements do not count.
    pub(crate) fn length_s(&self, phase: &Phase) -> f64 {
        self.planned_length(&phase.name).map_or(f64::INFINITY, |it| it.as_secs_f64()).min(phase.length_s())
    }

    /// Whether the profile lets consumers run in a phase.
    pub(crate) fn consumes_in(&self, phase: &str) -> bool {
        self.planned(phase)
            .and_then(|planned| planned["consumers"].as_str())
            .is_none_or(|state| state == "running")
    }

    /// The number of consumer groups, each of which receives every message.
    pub(crate) fn consumer_groups(&self) -> u64 {
        self.profile["workload"]["groups"].as_u64().unwrap_or(1)
    }

    /// Whether several consumers of a group share its messages.
    pub(crate) fn consumers_compete(&self) -> bool {
        [&self.profile["workload"]["consumers"], &self.profile["shards"]]
            .iter()
            .any(|count| count.as_u64() > Some(1))
    }
}
