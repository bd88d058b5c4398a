//! Profiles: loads described in TOML as a workload and its phases.
//!
//! [`Profile::parse`] parses a profile, fills in defaults and validates it, so its result is ready to run. Every error
//! names the line, the key and the valid values ([`ProfileError`]).
//!
//! A key is one field of [`Profile`], [`Workload`], [`Phase`] or another table's type. The comments on these fields become
//! `docs/reference/profile.md`.

use std::sync::Arc;

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use crate::clock::{self, Pacing};
use crate::envelope::Stamp;
use crate::units::{Rate, Size, Span};

mod any_case;
mod behind;
pub mod builtin;
mod consumer;
mod document;
mod error;
mod extension;
mod fault;
mod import;
mod k6;
mod keys;
mod message;
mod message_ids;
mod omb;
mod one_sided;
mod pacing;
mod payload;
mod phase;
mod rate;
mod runner_files;
mod section;
mod segments;
#[doc(hidden)]
pub mod subject_table;
mod text;
mod trace;
mod trials;
mod user;
mod validate;
mod workload;

pub(crate) use behind::BehindWatch;
pub use consumer::{Consumer, Share, Work};
pub(crate) use consumer::{EventKind, Member};
pub use error::ProfileError;
pub(crate) use error::{did_you_mean, with_suggestion};
#[doc(hidden)]
pub use extension::{EndOrder, LoadEnd};
pub use fault::{FaultAction, FaultKind, FaultTarget, ScheduledFault};
pub use keys::Keys;
pub(crate) use message::{ID_DIGITS, Values, first_id, id_of_uuid, json_in, placeholder_in, uuid_of};
#[doc(hidden)]
pub use message::{MessageOutline, MessageSet, MessageSource, is_credential};
pub use message_ids::MessageIds;
pub use payload::Payload;
pub(crate) use payload::fitted;
pub use phase::{Arrivals, Consumers, Model, Phase};
pub use rate::{RateShape, TracePace};
#[doc(hidden)]
pub use runner_files::RunnerFiles;
#[doc(hidden)]
pub use section::ProfileSection;
#[doc(hidden)]
pub use segments::CATCH_UP_MAX;
pub(crate) use trace::Recording;
pub use trace::{Trace, TraceFormat, TraceRecord, TraceSource};
pub use user::{Think, User};
pub use workload::Workload;

/// A load that can be run, with one field for each key of its TOML file.
///
/// Get one from [`load`](Self::load) or [`parse`](Self::parse). After changing a field, [`check`](Self::check) tells
/// whether the profile is still valid.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    /// Required. It is part of the name of the run's folder.
    pub name: String,
    /// One line for `queuebench profiles list`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// What an imported file asked for and did not get. The report repeats each sentence.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<String>,
    /// Search for the highest rate that each system keeps up with, and run a soak test of this length there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold_highest_rate: Option<Span>,
    /// Trials for each system, or `"auto"` to go on until the comparisons are decided. Default 3.
    #[serde(default = "default_trials", with = "trials")]
    pub trials: u32,
    /// The time limit of a run with `"auto"` trials. Default `10m`.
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
    /// The table `[workload]`: the messages, producers and consumers.
    #[serde(deserialize_with = "Workload::deserialize_with_one_body")]
    pub workload: Workload,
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
    /// The text that the profile was parsed from.
    #[serde(skip)]
    pub(crate) source: error::Source,
}

/// Room for the stamp's header, with its name and framing.
const STAMP_HEADER_BYTES: usize = 160;

/// The most windows per trial, so that the record of a load that lasts days can still be read and rendered.
const WINDOWS_MAX: u32 = 20_000;

fn default_trials() -> u32 {
    3
}

fn default_budget() -> Span {
    Span(std::time::Duration::from_secs(600))
}

fn one_shard() -> u16 {
    1
}

fn default_window() -> Span {
    Span(std::time::Duration::from_millis(500))
}

fn default_drain_deadline() -> Span {
    // A killed NATS server redelivers messages that were in flight after thirty seconds.
    Span(std::time::Duration::from_secs(45))
}

/// The cap on the default warm-up.
const WARM_UP_MAX: std::time::Duration = std::time::Duration::from_secs(60);
/// A shorter trial with a fault is a quick check, which a warm-up would more than double.
const WARM_FAULTS_FROM: std::time::Duration = std::time::Duration::from_secs(10);

impl Profile {
    /// The `trials` value for `"auto"`: run until the main comparisons are decided.
    pub const AUTO_TRIALS: u32 = u32::MAX;

    /// How long a subject may warm up. Defaults to the total length of its trials, at most a minute. A run of fewer
    /// than three trials compares nothing, so by default it has no warm-up, unless it measures what a fault costs. Nor has
    /// a service, which acts on each message.
    pub fn warm_up_limit(&self) -> std::time::Duration {
        let compares = self.trials as usize >= queuebench_model::TRIALS_MIN;
        let measures_faults = self.has_faults() && self.planned_duration() >= WARM_FAULTS_FROM;
        match self.warm_up {
            Some(span) => span.0,
            None if !compares && !measures_faults || self.workload.message.is_some() => {
                std::time::Duration::ZERO
            }
            None => self.planned_duration().saturating_mul(self.trials).min(WARM_UP_MAX),
        }
    }

    /// Parses and checks a profile. `origin` names the text in errors: a path, or `profile smoke`.
    ///
    /// # Errors
    /// The first syntax error, or the first broken rule, with its line.
    pub fn parse(text: &str, origin: &str) -> Result<Self, ProfileError> {
        let mut profile: Self = toml::from_str(text).map_err(|e| ProfileError::of_toml(origin, text, &e))?;
        profile.source = error::Source::new(origin, text);
        profile.workload.adopt_trace(profile.source.has("workload", "keys"));
        if profile.workload.message.is_some() {
            profile.take_defaults_of_services();
        }
        match validate::first_problem(&profile) {
            Some(problem) => Err(ProfileError::of_problem(origin, text, &problem)),
            None => Ok(profile),
        }
    }

    /// Checks a profile that was changed after it was parsed.
    ///
    /// # Errors
    /// The first broken rule.
    pub fn check(&self) -> Result<(), ProfileError> {
        match validate::first_problem(self) {
            Some(problem) => Err(ProfileError::of_problem(&format!("profile {}", self.name), "", &problem)),
            None => Ok(()),
        }
    }

    /// Reads the profile's trace and payload files, to find errors before a run starts. Returns the length of the
    /// longest message.
    ///
    /// # Errors
    /// The first file that cannot be read, with the line where that is known.
    pub fn check_files(&self) -> Result<Size, ProfileError> {
        self.check_files_verbose(&mut |_| ()).map(|(longest, _)| longest)
    }

    /// Like `check_files`, but also returns a summary of the trace. Reports progress and warnings to `say`.
    ///
    /// # Errors
    /// As [`check_files`](Self::check_files).
    pub fn check_files_verbose(
        &self,
        say: &mut dyn FnMut(&str),
    ) -> Result<(Size, Option<String>), ProfileError> {
        let trace = self.read_trace(say)?;
        if let Some(trace) = &trace {
            self.phases.iter().filter_map(|phase| cut_note(phase, trace)).for_each(|note| say(&note));
        }
        if let Some(messages) = self.message_outline()? {
            if let Some(warning) = &messages.warning {
                say(&format!("warning: {warning}"));
            }
            return Ok((messages.longest, trace.map(|trace| trace.summary())));
        }
        let of_phases = self.phases.iter().filter_map(|phase| phase.payload.as_ref());
        let of_users = self.users.iter().filter_map(|user| user.payload.as_ref());
        let payloads = of_phases.chain(of_users).chain([self.workload.payload()]);
        let longest = payloads
            .map(|payload| payload.longest(trace.as_deref()))
            .try_fold(Size(0), |most, size| Ok(most.max(size?)))?;
        Ok((longest, trace.map(|trace| trace.summary())))
    }

    /// The longest message, without loading a shared trace again. [`check_files`](Self::check_files) reports the files
    /// that cannot be read.
    #[doc(hidden)]
    pub fn longest_message(&self) -> usize {
        let longest =
            self.source.longest.or_else(|| self.check_files().ok()).max(self.workload.payload().size());
        // Some servers count the headers too.
        let headers = if self.workload.stamp.is_in_body() { 0 } else { STAMP_HEADER_BYTES };
        longest.and_then(|size| usize::try_from(size.0).ok()).unwrap_or_default() + headers
    }

    /// The profile's trace, if it has one. The first read is cached.
    pub(crate) fn read_trace(
        &self,
        say: &mut dyn FnMut(&str),
    ) -> Result<Option<Arc<Recording>>, ProfileError> {
        let Some(source) = &self.workload.trace else { return Ok(None) };
        let needs_times = self.phases.iter().any(|phase| matches!(phase.rate, Some(RateShape::Trace(_))));
        if let Some((of, with_times, trace)) = self.source.trace.get()
            && (of, *with_times) == (source, needs_times)
        {
            return Ok(Some(Arc::clone(trace)));
        }
        let trace = Arc::new(Recording::read(source, needs_times, say)?);
        let keys = if self.workload.keys == Keys::Trace { trace.keys.len() as u64 } else { 0 };
        if keys * u64::from(self.workload.all_producers()) > validate::MAX_PRODUCER_KEYS {
            return Err(ProfileError::unreadable(
                &source.path.display().to_string(),
                "it has more than 10 million pairs of producer and key, whose order cannot all be proven",
            ));
        }
        let _ = self.source.trace.set((source.clone(), needs_times, Arc::clone(&trace)));
        Ok(Some(trace))
    }

    /// Writes the trace to `folder` in a binary form that the trials' processes load without parsing. Points the
    /// profile at that file and drops the cached trace.
    ///
    /// # Errors
    /// When the trace cannot be read or the copy cannot be written.
    #[doc(hidden)]
    pub fn share_trace(&mut self, folder: &std::path::Path) -> Result<(), ProfileError> {
        let Some(trace) = self.read_trace(&mut |_| ())? else { return Ok(()) };
        let path = folder.join("trace.recording");
        std::fs::create_dir_all(folder).and_then(|()| trace.write(&path)).map_err(|e| {
            ProfileError::without_line(&path.display().to_string(), format!("cannot be written: {e}"))
        })?;
        self.source.longest = self.check_files().ok();
        self.source.trace = Arc::default();
        if let Some(source) = &mut self.workload.trace {
            source.path = path;
        }
        Ok(())
    }

    /// Loads a built-in profile by name, or a file: a TOML profile, an OpenMessaging Benchmark workload (`.yaml`) or k6
    /// options (`.json`). `remark` gets one sentence for each setting that an import ignored or changed.
    ///
    /// # Errors
    /// When there is neither such a name nor such a file, or the text is not a profile.
    pub fn load(name_or_path: &str, mut remark: impl FnMut(&str)) -> Result<Self, ProfileError> {
        if let Some(text) = builtin::text(name_or_path) {
            return Self::parse(text, &format!("profile {name_or_path}"));
        }
        let text = text::read(std::path::Path::new(name_or_path)).map_err(|e| {
            ProfileError::unreadable(
                name_or_path,
                &format!("{e}; built-in profiles are {}", builtin::names().collect::<Vec<_>>().join(", ")),
            )
        })?;
        if let Some(imported) = import::import(&text, name_or_path) {
            let imported = imported?;
            imported.remarks.iter().map(String::as_str).for_each(remark);
            return Ok(imported.profile);
        }
        let mut profile = Self::parse(&text, name_or_path)?;
        profile.resolve_paths(std::path::Path::new(name_or_path).parent());
        // Only a field that the profile names itself must be there.
        let has_default_fields = !profile.source.has("workload", "trace");
        if let Some(trace) =
            profile.workload.trace.as_mut().filter(|trace| has_default_fields && trace.lacks_key())
        {
            remark(&format!(
                "{} begins without a field `key`, so its messages have no keys",
                trace.path.display()
            ));
            (trace.key, profile.workload.keys) = (None, Keys::None);
            profile.check()?;
        }
        Ok(profile)
    }

    /// Makes all paths absolute, so that the profile works wherever its text is saved.
    #[must_use]
    pub fn with_absolute_paths(mut self) -> Self {
        let of_runner = RunnerFiles::of_process().map(|files| files.current.clone());
        self.resolve_paths(of_runner.or_else(|| std::env::current_dir().ok()).as_deref());
        self
    }

    /// Whether each shard sees what becomes of its own messages, as with a service. Otherwise any shard may receive them.
    #[doc(hidden)]
    pub fn shards_follow_own_messages(&self) -> bool {
        self.workload.message.is_some()
    }

    /// The paths of its payload, message and trace files.
    #[doc(hidden)]
    pub fn input_files_mut(&mut self) -> Vec<&mut std::path::PathBuf> {
        let phases = self.phases.iter_mut().filter_map(|phase| phase.payload.as_mut());
        let users = self.users.iter_mut().filter_map(|user| user.payload.as_mut());
        let mut paths = Vec::new();
        for payload in phases.chain(users).chain(&mut self.workload.payload) {
            if let Payload::File { path, .. } = payload {
                paths.push(path);
            }
        }
        if let Some(trace) = &mut self.workload.trace {
            paths.push(&mut trace.path);
        }
        if let Some(message) = &mut self.workload.message {
            paths.push(&mut message.path);
        }
        paths
    }

    /// Paths in a profile are relative to its file.
    fn resolve_paths(&mut self, base: Option<&std::path::Path>) {
        let Some(base) = base else { return };
        for path in self.input_files_mut() {
            *path = base.join(&path);
        }
        for (name, subject) in &mut self.subjects {
            subject_table::resolve_directory(name, subject, base);
            subject_table::resolve_server_file(subject, base);
        }
    }

    /// The key `workload.stamp`: where a message carries what identifies it.
    pub fn stamp(&self) -> Stamp {
        self.workload.stamp
    }

    /// Sets the key `workload.stamp`.
    pub fn set_stamp(&mut self, stamp: Stamp) {
        self.workload.stamp = stamp;
    }

    /// The key `hold_highest_rate`: the run searches for the highest rate that each subject keeps up with, and holds it for so long.
    pub fn hold_highest_rate(&self) -> Option<Span> {
        self.hold_highest_rate
    }

    /// The largest in-flight bound of any phase.
    pub fn max_in_flight(&self) -> u32 {
        self.phases.iter().map(Phase::in_flight).max().unwrap_or(1)
    }

    /// The prefix for an error about a subject's setting: the key's full path, preceded by file and line if the profile
    /// has them.
    pub(crate) fn place_of(&self, subject: &str, keys: &[&str]) -> String {
        let path = [&["subjects", subject], keys].concat();
        if self.subjects.contains_key(subject) {
            self.source.place_of(&path)
        } else {
            format!("`{}`", path.join("."))
        }
    }

    /// A copy of [`faults`](Self::faults).
    pub fn timeline(&self) -> Vec<ScheduledFault> {
        self.faults.clone()
    }

    /// Replaces [`faults`](Self::faults).
    pub fn set_timeline(&mut self, faults: Vec<ScheduledFault>) {
        self.faults = faults;
    }

    /// Whether it has a `[[fault]]`.
    pub fn has_faults(&self) -> bool {
        !self.faults.is_empty()
    }

    /// Whether any fault cuts or degrades links between a subject's members.
    pub fn cuts(&self) -> bool {
        self.faults.iter().any(|fault| fault.of_links().is_some())
    }

    /// Whether any fault needs the servers' data on a fault-injecting disk.
    pub fn breaks_disks(&self) -> bool {
        self.faults.iter().any(|fault| fault.of_disk().is_some() || fault.cuts_power())
    }

    /// Whether any fault needs proxies between members. Disconnecting a container from its network can only isolate
    /// that one member.
    #[doc(hidden)]
    pub fn degrades_links(&self) -> bool {
        self.faults.iter().any(|fault| {
            if fault.is(FaultKind::Cut) {
                matches!(fault.target, Some(FaultTarget::Minority | FaultTarget::Majority))
            } else {
                fault.of_links().is_some()
            }
        })
    }

    /// Length of a window of the time series in nanoseconds.
    pub fn window_ns(&self) -> u64 {
        let least = self.planned_duration() / WINDOWS_MAX;
        clock::nanos(self.window.0.max(least))
    }

    /// The planned duration of all phases together.
    pub fn planned_duration(&self) -> std::time::Duration {
        self.phases.iter().map(|p| p.duration.0).sum()
    }
}

/// Says so if the phase ends before its trace does. The rush may be in the part that nobody sends.
fn cut_note(phase: &Phase, trace: &Recording) -> Option<String> {
    let Some(RateShape::Trace(pace)) = &phase.rate else { return None };
    let due = trace.due_before(clock::nanos(phase.duration.0), pace.speed);
    let all = trace.len();
    let whole_s = trace.period_ns(pace.speed).div_ceil(1_000_000_000);
    (due < all).then(|| {
        let name = &phase.name;
        format!("note: phase {name} ends after {due} of the trace's {all} messages; all take a `duration` of {whole_s}s")
    })
}

#[cfg(test)]
mod tests;
