//! A load, in TOML: what is sent, by how many, in which phases.
//!
//! A profile is parsed, checked and completed with defaults in one go; what [`Profile::parse`] returns can
//! be run. Every refusal names the line, the key and what would be right ([`ProfileError`]).

use std::sync::Arc;

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use crate::clock::{self, Pacing};
use crate::units::{Size, Span};

mod any_case;
pub mod builtin;
mod document;
mod error;
mod fault;
mod import;
mod k6;
mod keys;
mod message_ids;
mod omb;
mod payload;
mod phase;
mod rate;
mod text;
mod trace;
mod trials;
mod user;
mod validate;
mod workload;

pub use error::ProfileError;
pub(crate) use error::{did_you_mean, with_suggestion};
pub(crate) use fault::Scenario;
pub use fault::{Fault, FaultKind, FaultTarget};
pub use keys::Keys;
pub use message_ids::MessageIds;
pub use payload::Payload;
pub(crate) use payload::fitted;
pub use phase::{Arrivals, Consumers, Model, Phase};
pub use rate::{RateShape, TracePace};
pub(crate) use trace::Recording;
pub use trace::{Trace, TraceFormat, TraceRecord, TraceSource};
pub use user::{Think, User};
pub use workload::Workload;

/// A load that can be run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    /// Part of the run's folder name: letters, digits, `-`, `_`, `.`.
    pub name: String,
    /// One line for `queuebench profiles`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Passes over each subject; three at least for intervals and comparisons. [`Self::AUTO_TRIALS`], written
    /// `"auto"`: until the main comparisons are decided.
    #[serde(default = "default_trials", with = "trials")]
    pub trials: u32,
    /// How long a run goes on whose trials are `"auto"`, from its start.
    #[serde(default = "default_budget")]
    pub budget: Span,
    /// How long a subject may carry load before it is measured, until it stops getting faster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warm_up: Option<Span>,
    /// Processes that load a subject at once, each with all of the workload's producers and consumers and its
    /// share of the rate and of the messages in flight.
    #[serde(default = "one_shard")]
    pub shards: u16,
    /// How producers wait for a due time.
    #[serde(default, deserialize_with = "any_case::word")]
    pub pacing: Pacing,
    /// Length of a window of the time series; longer where a trial would have more than 20,000 of them.
    #[serde(default = "default_window")]
    pub window: Span,
    /// How long consumers may take, after the last phase, to receive what was acknowledged.
    #[serde(default = "default_drain_deadline")]
    pub drain_deadline: Span,
    /// What is sent, and by how many.
    pub workload: Workload,
    /// In order of time.
    #[serde(rename = "phase")]
    pub phases: Vec<Phase>,
    /// Whether memory, open files and tasks of the subject may not grow while the load stays the same; a run
    /// whose subject grows fails its gate. For subjects whose processes can be watched.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub judge_growth: bool,
    /// Conditions like `*.steady.response_p95_us < 100ms` that every run of this load is held against, beside
    /// those of the command line.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gates: Vec<String>,
    /// Kinds of users who make the load, with time to think, in place of the plan's slots; for pipelines.
    #[serde(default, rename = "user", skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<User>,
    /// What is broken meanwhile, in any order.
    #[serde(default, rename = "fault", skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<Fault>,
    /// Settings of subjects, by name, where they differ from the subject's own defaults. `queuebench run`
    /// takes its subjects from here.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub subjects: IndexMap<String, toml::Table>,
    /// Where it was written down.
    #[serde(skip)]
    pub(crate) source: error::Source,
}

/// Windows of a trial, at most: the record of days of load still has to be read and drawn.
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
    // A killed NATS server delivers what was on its way again after thirty seconds.
    Span(std::time::Duration::from_secs(45))
}

/// The longest warm-up that nobody asked for.
const WARM_UP_MAX: std::time::Duration = std::time::Duration::from_secs(60);

impl Profile {
    /// As many trials as it takes.
    pub const AUTO_TRIALS: u32 = u32::MAX;

    /// How long a subject may warm up: as long as its trials, at most a minute, unless the profile says. A run of
    /// fewer than three trials compares nothing, and does not wait.
    pub fn warm_up_limit(&self) -> std::time::Duration {
        match self.warm_up {
            Some(span) => span.0,
            None if (self.trials as usize) < queuebench_reports::statistics::TRIALS_MIN => {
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
        match validate::problems(&profile).into_iter().next() {
            Some(problem) => Err(ProfileError::of_problem(origin, text, &problem)),
            None => Ok(profile),
        }
    }

    /// Checks a profile that was changed after it was parsed.
    ///
    /// # Errors
    /// The first broken rule.
    pub fn check(&self) -> Result<(), ProfileError> {
        match validate::problems(self).into_iter().next() {
            Some(problem) => Err(ProfileError::of_problem(&format!("profile {}", self.name), "", &problem)),
            None => Ok(()),
        }
    }

    /// Reads the trace and the payload files that it names, to find before a run what would end its trials. Returns
    /// the length of the longest message.
    ///
    /// # Errors
    /// The first file that cannot be read, with the line where that is known.
    pub fn check_files(&self) -> Result<Size, ProfileError> {
        self.check_files_telling(&mut |_| ()).map(|(longest, _)| longest)
    }

    /// The same, with what was found out about its trace. What takes long is told to `say`.
    ///
    /// # Errors
    /// As [`check_files`](Self::check_files).
    pub fn check_files_telling(
        &self,
        say: &mut dyn FnMut(&str),
    ) -> Result<(Size, Option<String>), ProfileError> {
        let trace = self.read_trace(say)?;
        let of_phases = self.phases.iter().filter_map(|phase| phase.payload.as_ref());
        let of_users = self.users.iter().filter_map(|user| user.payload.as_ref());
        let payloads = of_phases.chain(of_users).chain([&self.workload.payload]);
        let longest = payloads
            .map(|payload| payload.longest(trace.as_deref()))
            .try_fold(Size(0), |most, size| Ok(most.max(size?)))?;
        Ok((longest, trace.map(|trace| trace.summary())))
    }

    /// The trace that it names, if it names one. It is read once.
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
                "it has more than 4 million pairs of producer and key, whose order cannot all be proven",
            ));
        }
        let _ = self.source.trace.set((source.clone(), needs_times, Arc::clone(&trace)));
        Ok(Some(trace))
    }

    /// Writes its trace down in a form that needs no parsing, for the processes of its trials to read, and forgets it.
    ///
    /// # Errors
    /// When the trace cannot be read, or its copy not written.
    pub(crate) fn share_trace(&mut self, folder: &std::path::Path) -> Result<(), ProfileError> {
        let Some(trace) = self.read_trace(&mut |_| ())? else { return Ok(()) };
        let path = folder.join("trace.recording");
        std::fs::create_dir_all(folder).and_then(|()| trace.write(&path)).map_err(|e| {
            ProfileError::of_whole(&path.display().to_string(), format!("cannot be written: {e}"))
        })?;
        self.source.trace = Arc::default();
        if let Some(source) = &mut self.workload.trace {
            source.path = path;
        }
        Ok(())
    }

    /// A built-in profile by its name, or the profile in a file: ours, a workload of the OpenMessaging Benchmark
    /// (`.yaml`) or options of k6 (`.json`). What could not be taken over from those as it is goes to `remark`, a
    /// sentence at a time.
    ///
    /// # Errors
    /// When there is neither such a name nor such a file, or the text is not a profile.
    pub fn load(name_or_path: &str, remark: impl FnMut(&str)) -> Result<Self, ProfileError> {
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
        Ok(profile)
    }

    /// The same load from wherever its text will be read: with absolute paths.
    #[must_use]
    pub fn with_absolute_paths(mut self) -> Self {
        self.resolve_paths(std::env::current_dir().ok().as_deref());
        self
    }

    /// Paths in a profile are relative to its file.
    fn resolve_paths(&mut self, base: Option<&std::path::Path>) {
        let Some(base) = base else { return };
        let phases = self.phases.iter_mut().filter_map(|phase| phase.payload.as_mut());
        let users = self.users.iter_mut().filter_map(|user| user.payload.as_mut());
        for payload in phases.chain(users).chain([&mut self.workload.payload]) {
            if let Payload::File { path, .. } = payload {
                *path = base.join(&path);
            }
        }
        if let Some(trace) = &mut self.workload.trace {
            trace.path = base.join(&trace.path);
        }
    }

    /// The largest number of messages that any phase lets be in flight.
    pub fn max_in_flight(&self) -> u32 {
        self.phases.iter().map(Phase::in_flight).max().unwrap_or(1)
    }

    /// A subject's setting by its whole name, after the file and the line where it stands, if it does: how an error
    /// begins that is found when the profile is used.
    pub(crate) fn place_of(&self, subject: &str, keys: &[&str]) -> String {
        let path = [&["subjects", subject], keys].concat();
        if self.subjects.contains_key(subject) {
            self.source.place_of(&path)
        } else {
            format!("`{}`", path.join("."))
        }
    }

    /// Whether a fault breaks links between the members of a subject.
    pub fn cuts(&self) -> bool {
        self.faults.iter().any(|fault| fault.kind.of_links().is_some())
    }

    /// Whether a fault needs the servers' data on a disk of ours.
    pub fn breaks_disks(&self) -> bool {
        self.faults.iter().any(|fault| fault.kind.of_disk().is_some() || fault.kind.cuts_power())
    }

    /// Whether a fault needs proxies between members: taking a container off its network only cuts it off alone.
    pub(crate) fn degrades_links(&self) -> bool {
        self.faults.iter().any(|fault| match fault.kind {
            FaultKind::Cut => matches!(fault.target, Some(FaultTarget::Minority | FaultTarget::Majority)),
            other => other.of_links().is_some(),
        })
    }

    /// Length of a window of the time series in nanoseconds.
    pub fn window_ns(&self) -> u64 {
        let least = self.planned_duration() / WINDOWS_MAX;
        clock::nanos(self.window.0.max(least))
    }

    /// How long the phases last by plan.
    pub fn planned_duration(&self) -> std::time::Duration {
        self.phases.iter().map(|p| p.duration.0).sum()
    }
}

#[cfg(test)]
mod tests;
