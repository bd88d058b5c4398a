//! Profiles: loads described in TOML as a workload and its phases.
//!
//! [`Profile::parse`] parses a profile, fills in defaults and validates it, so its result is ready to run. Every error
//! names the line, the key and the valid values ([`ProfileError`]).
//!
//! A key is one field of [`Profile`], [`Workload`], [`Phase`] or another table's type. The comments on these fields become
//! `docs/reference/profile.md`.

use std::path::Path;
use std::time::Duration;

use indexmap::IndexMap;
use queuebench_messages::clock::{self, Pacing};
use queuebench_messages::units::{Rate, Span};
use queuebench_messages::{any_case, text};
use serde::{Deserialize, Serialize};

mod behind;
pub mod builtin;
mod consumer;
mod document;
mod error;
mod extension;
mod fault;
mod files;
mod import;
mod inline_values;
mod input;
mod k6;
mod keys;
mod message_ids;
mod omb;
mod one_sided;
mod pacing;
mod payload;
mod phase;
mod replay;
mod section;
mod segments;
mod service_messages;
mod stamp;
pub mod subject_table;
mod trials;
mod url_secrets;
mod user;
mod validate;
mod volume;
mod workload;
mod workloads;

pub use behind::BehindWatch;
pub use consumer::{Consumer, Share, Work};
pub use consumer::{EventKind, Member};
pub use error::ProfileError;
pub(crate) use error::with_suggestion;
pub use extension::{EndOrder, LoadEnd};
pub use fault::{FaultAction, FaultKind, FaultTarget, ScheduledFault};
pub use inline_values::{EXPECT, HIDDEN, hide_expectation};
pub use input::InputFile;
pub use keys::Keys;
pub use message_ids::MessageIds;
pub use payload::fitted;
pub use payload::{Mix, Payload};
pub use phase::{Arrivals, Consumers, Model, Phase};
pub use queuebench_messages::RunnerFiles;
pub use queuebench_messages::message::{
    ID_DIGITS, PathTemplate, Values, first_id, id_of_uuid, json_in, placeholder_in, uuid_of,
};
pub use queuebench_messages::message::{
    MessageOutline, MessageSet, MessageSource, is_credential, message_files,
};
pub use queuebench_messages::rate::{RateShape, TracePace};
pub use queuebench_messages::series::{Series, SeriesValues};
pub use queuebench_messages::spelling::did_you_mean;
pub use queuebench_messages::trace::{Recording, Trace, TraceFormat, TraceRecord, TraceSource};
pub use section::ProfileSection;
pub use segments::CATCH_UP_MAX;
pub use url_secrets::{hide_in_url, is_of_http};
pub use user::{Think, User};
pub use workload::Workload;
pub use workloads::Among;

/// A load that can be run, with one field for each key of its TOML file.
///
/// Get one from [`load`](Self::load) or [`parse`](Self::parse). After changing a field, [`check`](Self::check) tells
/// whether the profile is still valid.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[warn(missing_docs)]
pub struct Profile {
    /// Required. It is part of the name of the run's folder.
    pub name: String,
    /// One line for `queuebench profiles list`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Where an import only comes near its file, as for k6's ramps of users. The report repeats each sentence.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<String>,
    /// Search for the highest rate that each system keeps up with, and run a soak test of this length there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold_highest_rate: Option<Span>,
    /// Trials for each system, or `"auto"` to go on until the comparisons are decided. Default 3.
    #[serde(default = "default_trials", with = "trials")]
    pub trials: u32,
    /// The time limit for `"auto"` trials and for trials that are repeated. Default `10m`.
    #[serde(default = "default_budget")]
    pub budget: Span,
    /// The time limit of the warm-up before a system's first trial; `0s` for none. By default up to a minute, and usually
    /// none with fewer than three trials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warm_up: Option<Span>,
    /// Processes that send the load together. Default 1.
    #[serde(default = "one_shard")]
    pub shards: u16,
    /// `sleep` (default), or `spin`, which is exact to microseconds but takes a core for each producer.
    #[serde(default, deserialize_with = "any_case::word")]
    pub pacing: Pacing,
    /// How long a message may wait at a high rate, so that several go out together: `0s` to `10ms`. The default follows from
    /// the cost of a wake-up on this machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pacing_slack: Option<Span>,
    /// The rate of a shard above which that slack applies, like `20k/s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pacing_slack_above: Option<Rate>,
    /// End a trial after an open phase in which the system fell far behind.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stop_when_behind: bool,
    /// The time that one point covers in charts over time. Default `500ms`.
    #[serde(default = "default_window")]
    pub window: Span,
    /// How long consumers may take after the load. Default `45s`, or `60s` if a Kafka consumer is killed.
    #[serde(default = "default_drain_deadline")]
    pub drain_deadline: Span,
    /// Read a service's results for its `timeout` after the last one, to count late repeats. A gate on `duplicated` sets it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub await_repeats: bool,
    /// The table `[workload]`: the messages, producers and consumers.
    #[serde(
        default = "Workload::absent",
        skip_serializing_if = "Workload::is_absent",
        deserialize_with = "Workload::deserialize_with_one_body"
    )]
    pub workload: Workload,
    /// In place of `[workload]`, the tables `[workloads.NAME]`: up to 16 kinds of traffic that run at the same time. Each has the
    /// keys of `[workload]`.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub workloads: IndexMap<String, Workload>,
    /// A run writes this into the record of each of several workloads: its `name`, and those of `all`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub among: Option<Among>,
    /// The table `[consumer]`. Without it, consumers acknowledge each message at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer: Option<Consumer>,
    /// The tables `[[phase]]`, in time order.
    #[serde(rename = "phase")]
    pub phases: Vec<Phase>,
    /// Fail the run if memory, open files or tasks grow by over 10 % from the first third of the load to the last.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub judge_growth: bool,
    /// A list of gates that every run must pass.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gates: Vec<String>,
    /// The tables `[[user]]`: kinds of simulated users, who send the load in place of the pacer. For pipelines only.
    #[serde(rename = "user", default, skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<User>,
    /// The tables `[[fault]]`, in any order.
    #[serde(rename = "fault", default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<ScheduledFault>,
    /// The tables `[subjects.NAME]`: each system's settings, where they differ from its defaults.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub subjects: IndexMap<String, toml::Table>,
    /// The tables `[[input]]`: the files that a run has read, with their hashes.
    #[serde(rename = "input", default, skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<InputFile>,
    /// The text that the profile was parsed from.
    #[serde(skip)]
    pub source: error::Source,
}

/// The most windows per trial, so that the record of a load that lasts days can still be read and rendered.
const WINDOWS_MAX: u32 = 20_000;

fn default_trials() -> u32 {
    3
}

fn default_budget() -> Span {
    Span(Duration::from_secs(600))
}

fn one_shard() -> u16 {
    1
}

fn default_window() -> Span {
    Span(Duration::from_millis(500))
}

fn default_drain_deadline() -> Span {
    // A killed NATS server redelivers messages that were in flight after thirty seconds.
    Span(Duration::from_secs(45))
}

/// The cap on the default warm-up.
const WARM_UP_MAX: Duration = Duration::from_secs(60);
/// A shorter trial with a fault is a quick check, which a warm-up would more than double.
const WARM_FAULTS_FROM: Duration = Duration::from_secs(10);

impl Profile {
    /// The `trials` value for `"auto"`: run until the main comparisons are decided.
    pub const AUTO_TRIALS: u32 = u32::MAX;

    /// Returns how long a subject may warm up before its first trial; zero means no warm-up.
    ///
    /// Unless the profile sets `warm_up`, this is the total length of the trials, at most a minute. Two kinds of run
    /// get no warm-up by default: a load on a user's service, which acts on every message, and a run with too few
    /// trials to compare anything, unless that run measures what a fault costs.
    pub fn warm_up_limit(&self) -> Duration {
        if let Some(Span(given)) = self.warm_up {
            return given;
        }
        let is_for_service = self.workload.message.is_some();
        let compares = self.trials as usize >= queuebench_model::TRIALS_MIN;
        let measures_faults = self.has_faults() && self.planned_duration() >= WARM_FAULTS_FROM;
        if is_for_service || !(compares || measures_faults) {
            return Duration::ZERO;
        }
        self.planned_duration().saturating_mul(self.trials).min(WARM_UP_MAX)
    }

    /// Parses and checks a profile. `origin` names the text in errors: a path, or `profile smoke`.
    ///
    /// # Errors
    /// The first syntax error, or the first broken rule, with its line.
    pub fn parse(text: &str, origin: &str) -> Result<Self, ProfileError> {
        let mut profile: Self =
            toml::from_str(text).map_err(|error| ProfileError::from_toml(origin, text, &error))?;
        profile.source = error::Source::new(origin, text);
        let sets_keys = profile.source.has(&["workload", "keys"]);
        // A trace that `payload` names by its path alone becomes the table `[workload.trace]`.
        profile.workload.adopt_trace(sets_keys);
        profile.adopt_traces_of_workloads();
        if profile.workload.message.is_some() {
            // A load on a service defaults to one trial and no keys.
            profile.take_defaults_of_services();
        }
        match validate::first_problem(&profile) {
            Some(problem) => Err(ProfileError::from_problem(origin, text, &problem)),
            None => Ok(profile),
        }
    }

    /// Checks a profile that was changed after it was parsed.
    ///
    /// # Errors
    /// The first broken rule.
    pub fn check(&self) -> Result<(), ProfileError> {
        match validate::first_problem(self) {
            Some(problem) => Err(ProfileError::from_problem(&format!("profile {}", self.name), "", &problem)),
            None => Ok(()),
        }
    }

    /// Loads a built-in profile by name, or a file: a TOML profile, an OpenMessaging Benchmark workload (`.yaml`) or k6
    /// options (`.json`). `remark` gets one sentence for each setting that the user should know more about.
    ///
    /// # Errors
    /// When there is neither such a name nor such a file, or the text is not a profile.
    pub fn load(name_or_path: &str, mut remark: impl FnMut(&str)) -> Result<Self, ProfileError> {
        if let Some(text) = builtin::text(name_or_path) {
            return Self::parse(text, &format!("profile {name_or_path}"));
        }
        let path = Path::new(name_or_path);
        let text = text::read(path).map_err(|error| {
            if error.kind() == std::io::ErrorKind::FileTooLarge {
                let message = format!(
                    "{error}, which is too much for a profile; a profile names a trace in [workload.trace]"
                );
                return ProfileError::unreadable(name_or_path, &message);
            }
            let built_in: Vec<_> = builtin::names().collect();
            ProfileError::unreadable(
                name_or_path,
                &format!("{error}; built-in profiles are {}", built_in.join(", ")),
            )
        })?;
        // `None` means that the file's extension is not that of another tool, so the file is a TOML profile.
        if let Some(imported) = import::import(&text, name_or_path) {
            let imported = imported?;
            for sentence in &imported.remarks {
                remark(sentence);
            }
            return Ok(imported.profile);
        }
        let mut profile = Self::parse(&text, name_or_path)?;
        if let Some(folder) = path.parent() {
            profile.resolve_paths(folder);
        }
        profile.take_inline_values(path, &text)?;
        profile.drop_keys_that_trace_lacks(&mut remark);
        profile.take_lengths_from_files()?;
        match validate::first_problem(&profile) {
            Some(problem) => Err(profile.source.error_of(&profile.name, &problem)),
            None => Ok(profile),
        }
    }

    /// Turns keys off, and tells `remark` so, if the trace's first record has no field `key`.
    ///
    /// This applies only to a trace that `payload` names by its path alone, where that field's name is our guess. If
    /// the user has named the field in `[workload.trace]`, its absence stays an error.
    fn drop_keys_that_trace_lacks(&mut self, remark: &mut dyn FnMut(&str)) {
        let Some(trace) = &mut self.workload.trace else { return };
        if self.source.has(&["workload", "trace"]) || !trace.lacks_key() {
            return;
        }
        remark(&format!(
            "{} begins without a field `key`, so its messages have no keys",
            trace.path.display()
        ));
        trace.key = None;
        self.workload.keys = Keys::None;
    }

    /// Whether each shard observes the results of the messages that it sent itself, which is so in a load on a service.
    /// In any other load, a message may be received by any shard.
    pub fn shards_follow_own_messages(&self) -> bool {
        self.workload.message.is_some()
    }

    /// Whether so many `shards` may receive each other's messages, so that none knows alone what is outstanding.
    pub fn shares_messages_among(&self, shards: u16) -> bool {
        shards > 1 && !self.shards_follow_own_messages()
    }

    /// Returns the largest bound on messages in flight among the phases.
    pub fn max_in_flight(&self) -> u32 {
        self.phases.iter().map(Phase::in_flight).max().unwrap_or(1)
    }

    /// Returns the start of an error message about the setting at `keys` in `[subjects.NAME]`: the setting's full path,
    /// preceded by file and line if the profile has a table for this subject.
    pub fn place_of(&self, subject: &str, keys: &[&str]) -> String {
        let path = [&["subjects", subject], keys].concat();
        if self.subjects.contains_key(subject) {
            self.source.place_of(&path)
        } else {
            format!("`{}`", path.join("."))
        }
    }

    /// Whether the profile has a `[[fault]]`.
    #[inline]
    pub fn has_faults(&self) -> bool {
        !self.faults.is_empty()
    }

    /// Whether the profile has a fault of this kind.
    pub fn has_fault(&self, kind: FaultKind) -> bool {
        self.faults.iter().any(|fault| fault.is(kind))
    }

    /// Whether any fault cuts or degrades links between a subject's members.
    pub fn cuts(&self) -> bool {
        self.faults.iter().any(|fault| fault.link_fault().is_some())
    }

    /// Whether any fault needs the servers' data on a fault-injecting disk.
    pub fn breaks_disks(&self) -> bool {
        self.faults.iter().any(|fault| fault.disk_fault().is_some() || fault.cuts_power())
    }

    /// Whether any fault needs proxies between a cluster's members, to slow or cut the links between them.
    pub fn degrades_links(&self) -> bool {
        self.faults.iter().any(ScheduledFault::needs_proxies)
    }

    /// Returns the time that one point of the time series covers, in nanoseconds. This is the profile's `window`,
    /// widened if the load would otherwise have more than `WINDOWS_MAX` points.
    pub fn window_ns(&self) -> u64 {
        let least = self.planned_duration() / WINDOWS_MAX;
        clock::nanos(self.window.0.max(least))
    }

    /// The planned duration of all phases together.
    pub fn planned_duration(&self) -> Duration {
        self.phases.iter().map(|phase| phase.duration.0).sum()
    }
}

#[cfg(test)]
mod series_tests;
#[cfg(test)]
mod tests;
