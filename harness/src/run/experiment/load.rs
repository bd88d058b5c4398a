//! What the user changes in the profile, and the defaults that follow from it.

use std::str::FromStr;
use std::time::Duration;

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::SubjectRequest;
use queuebench_harness::units::{Rate, Span};

use super::assignment::{self, Assignment, Origin};
use super::command_line::Flags;
use super::key::Key;
use super::key_flags::{KeyFlag, Scope, SystemKind};
use super::scenario::Scenario;
use super::secrets;
use super::usage::{Remarks, Usage};

/// A p99 needs about so many messages in a trial.
const MESSAGES_MIN: f64 = 1_000.0;
/// A worker should finish about so many messages in a trial.
const TURNS_MIN: f64 = 20.0;
/// So much prefetched work hides the round trip to a server.
const PREFETCHED_WORK: Duration = Duration::from_millis(10);
const PREFETCH_FOR_A_WORKER_MAX: u16 = 1_000;
/// The partitions of the built-in profiles.
const USUAL_PARTITIONS: u16 = 4;
/// The length of a measured phase in the built-in profiles for a rate, and the most that follows from the other flags.
const USUAL_DURATION_S: f64 = 5.0;
const DERIVED_DURATION_MAX_S: f64 = 60.0;
/// The trials of each point of a sweep, where the profile says `auto`. A fixed number lets the sweep state its time.
const SWEEP_TRIALS: u32 = 5;

#[derive(Clone, Debug, Default)]
pub(crate) struct LoadOptions {
    /// Those of flags and methods, with at most one for each key.
    assignments: Vec<Assignment>,
    /// Those of `--set`.
    pub(crate) set: Vec<Assignment>,
    /// The `KEY=VALUES` of each `--sweep`.
    pub(crate) sweep: Vec<String>,
    /// In the order in which they happen.
    pub(crate) faults: Vec<Scenario>,
    pub(crate) upgrade_to: Option<String>,
    /// Whether the request names no profile, so that some flags follow from the others.
    pub(super) is_whole_load: bool,
}

impl LoadOptions {
    /// Adds what a flag or a method sets. It replaces an earlier value of that key.
    pub(crate) fn assign(&mut self, assignment: Assignment) {
        self.unassign(&assignment.key);
        self.assignments.push(assignment);
    }

    pub(crate) fn unassign(&mut self, key: &str) {
        self.assignments.retain(|known| known.key != key);
    }

    /// Returns the assignment of a flag or a method to this key, if there is one. Those of `--set` do not count.
    pub(super) fn get(&self, key: &str) -> Option<&Assignment> {
        self.assignments.iter().find(|known| known.key == key)
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    /// Parses the value that a flag or a method gives this key. Returns `None` if there is none, or if it is no `T`.
    pub(super) fn value<T: FromStr>(&self, key: &str) -> Option<T> {
        self.get(key)?.text.parse().ok()
    }

    /// Whether the user has chosen how long or how often the load is sent.
    pub(super) fn has_own_length(&self) -> bool {
        self.has("trials") || self.has("duration")
    }

    /// The assignments to keys that have a flag of this scope, in the order of those flags.
    pub(super) fn flags(&self, scope: Scope) -> Vec<Assignment> {
        KeyFlag::in_scope(scope).filter_map(|flag| self.get(flag.key)).cloned().collect()
    }

    /// Writes each assignment into `flags`, as its own flag or as a `--set`.
    pub(super) fn write_into(&self, flags: &mut Flags) {
        for assignment in [self.flags(Scope::Load), self.flags(Scope::Run)].concat() {
            flags.replace(&assignment.key, [&assignment.text]);
        }
        flags.replace("set", self.set.iter().map(Assignment::word));
    }

    /// Returns the assignments to keys that have no flag, which only a method of `LoadTest` makes.
    pub(super) fn without_flag(&self) -> Vec<Assignment> {
        self.assignments.iter().filter(|it| KeyFlag::named(&it.key).is_none()).cloned().collect()
    }

    /// Returns the first given flag that would have no effect on this kind of system, if there is one.
    pub(crate) fn useless_for(&self, kind: SystemKind) -> Option<&Assignment> {
        let mut useless = KeyFlag::in_scope(Scope::Load).filter(|flag| flag.is_useless_for(kind));
        useless.find_map(|flag| self.get(flag.key))
    }

    /// The keys of `--sweep`, as they were written.
    pub(super) fn swept_keys(&self) -> Vec<&str> {
        self.sweep.iter().filter_map(|text| text.split_once('=')).map(|(key, _)| key.trim()).collect()
    }

    /// The values of `--set` and `--sweep`, and each text within a list or a table among them.
    pub(super) fn values_of_keys(&self) -> Vec<String> {
        let swept = self.sweep.iter().filter_map(|text| Some(text.split_once('=')?.1));
        let mut values = Vec::new();
        for text in self.set.iter().map(|assignment| assignment.text.as_str()).chain(swept) {
            values.push(text.to_owned());
            values.extend(text.split([',', '"', '\'']).map(str::to_owned));
        }
        values
    }

    /// Refuses a `--set` that is malformed, holds a secret, or repeats a flag. Turns one like `--set rate=500/s` into
    /// `--rate 500/s`, so that the same profile and defaults follow from it.
    pub(super) fn take_flags_from_set(&mut self) -> Result<(), Usage> {
        for assignment in std::mem::take(&mut self.set) {
            let key = &assignment.key;
            if key.is_empty() || assignment.text.is_empty() {
                return Err(Usage::new("--set: want a key and its value, like kafka.linger_ms=0"));
            }
            if secrets::is_secret(key, assignment.value()) {
                return Err(assignment.refuse("the report would show a secret; put it in a profile"));
            }
            let flag = KeyFlag::in_scope(Scope::Load).find(|flag| flag.key == key);
            if flag.is_some() && self.has(key) {
                return Err(
                    assignment.refuse(&format!("--{key} or another --set sets the same key; give only one"))
                );
            }
            match flag.and_then(|flag| assignment.as_flag(flag)) {
                Some(as_flag) => self.assign(as_flag),
                None => self.set.push(assignment),
            }
        }
        Ok(())
    }

    /// Reads a built-in profile or a file, and gives it the trials, the budget and the shards of the flags.
    pub(super) fn profile(&self, name: &str, remarks: Remarks<'_>) -> anyhow::Result<Profile> {
        let mut profile = read_profile(name, remarks)?;
        self.apply_flags_of_run(&mut profile)?;
        Ok(profile)
    }

    /// Gives the profile the values of `--shards`, `--trials` and `--budget`. In a sweep, a fixed number of trials
    /// replaces `auto`.
    pub(super) fn apply_flags_of_run(&self, profile: &mut Profile) -> anyhow::Result<()> {
        let flags = self.flags(Scope::Run);
        assignment::apply_keeping_lines(&flags, profile, &mut [])?;
        if !self.sweep.is_empty() && profile.trials == Profile::AUTO_TRIALS {
            profile.trials = SWEEP_TRIALS;
        }
        if !flags.is_empty() {
            profile.check()?;
        }
        Ok(())
    }

    /// Returns the flags that describe the load of one point: those that the user gave, those that the `keys` of
    /// `--set` and `--sweep` stand for, and, if no profile was named, the defaults that follow from them.
    pub(super) fn flags_of_point(
        &self,
        keys: &[Assignment],
        profile: &Profile,
        subjects: &[SubjectRequest],
    ) -> Vec<Assignment> {
        let mut load = self.clone();
        for assignment in keys {
            if let Some(as_flag) = counts_as_flag(assignment, profile, subjects) {
                load.assign(as_flag);
            }
        }
        if self.is_whole_load {
            load.assign_default("partitions", load.default_partitions(profile));
            load.assign_default("prefetch", load.default_prefetch());
            load.assign_default("duration", load.default_duration().map(|span| span.to_string()));
        }
        load.flags(Scope::Load)
    }

    fn assign_default(&mut self, key: &str, default: Option<impl Into<toml::Value>>) {
        if !self.has(key)
            && let Some(value) = default
        {
            self.assign(Assignment::new(key, value.into(), Origin::Flag));
        }
    }

    /// Returns one partition for each consumer, so that no consumer is idle. Returns `None`, which keeps the profile's
    /// number, if the flags lead to no more consumers than `USUAL_PARTITIONS`.
    fn default_partitions(&self, profile: &Profile) -> Option<u32> {
        let given: Option<u16> = self.value("consumers");
        // With `--work`, the consumers of all shards count, since each needs a partition to do its share.
        let consumers = if self.has("work") && profile.shards > 1 {
            given.unwrap_or(profile.workload.consumers).saturating_mul(profile.shards)
        } else {
            given?
        };
        (consumers > USUAL_PARTITIONS).then_some(consumers.into())
    }

    /// Returns a prefetch that gives each worker about `PREFETCHED_WORK` to do, or `None` without `--work`. With more,
    /// messages wait behind a busy consumer while others are idle, and the queue gets the blame.
    fn default_prefetch(&self) -> Option<u32> {
        let Span(work) = self.value("work")?;
        let messages = PREFETCHED_WORK.as_nanos().div_ceil(work.as_nanos().max(1));
        let for_a_worker = u16::try_from(messages).unwrap_or(u16::MAX).min(PREFETCH_FOR_A_WORKER_MAX);
        Some(for_a_worker.saturating_mul(self.value("concurrency").unwrap_or(1)).into())
    }

    /// Returns a phase length that gives enough messages at a low rate or with slow work. Returns `None`, which keeps
    /// the profile's length, without `--rate` or if the usual length is enough.
    fn default_duration(&self) -> Option<Span> {
        let rate: Rate = self.value("rate")?;
        let work_s = self.value("work").map_or(0.0, |Span(work)| work.as_secs_f64());
        let needed_s = (MESSAGES_MIN / rate.get()).max(TURNS_MIN * work_s);
        if needed_s <= USUAL_DURATION_S {
            return None;
        }
        Some(Span(Duration::from_secs_f64(needed_s.min(DERIVED_DURATION_MAX_S).ceil())))
    }
}

/// Turns an assignment like `workload.consumers=8` into that of the flag for the same key, `--consumers 8`. Returns
/// `None` if no flag sets exactly that key, if the flag lacks `follows_key`, or if it refuses the value.
fn counts_as_flag(
    assignment: &Assignment,
    profile: &Profile,
    subjects: &[SubjectRequest],
) -> Option<Assignment> {
    let key = Key::find(&assignment.key, profile, subjects).ok()?;
    let flag = KeyFlag::named(key.path.last()?)?;
    let is_same_key = Key::find(flag.key, profile, &[]) == Ok(key);
    if flag.follows_key && is_same_key { assignment.as_flag(flag) } else { None }
}

/// Reads a built-in profile or a file. Refuses one with a fault that only a load test's function could inject.
pub(super) fn read_profile(name: &str, remarks: Remarks<'_>) -> anyhow::Result<Profile> {
    let profile = Profile::load(name, |text| remarks.warn(text))?;
    if let Some(fault) = profile.faults.iter().find(|fault| fault.is_own()) {
        let text =
            format!("{name}: take out the fault `{fault}`; only `LoadTest::fault_with` can add its kind");
        return Err(Usage::new(text).into());
    }
    Ok(profile)
}
