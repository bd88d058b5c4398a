//! The keys of a trial: those of its profile, and after them those that the check adds.

use std::ops::{Index, Range};

use queuebench_harness::plan::Plan;

/// Keys that are written once and read only after the load. They are the oldest data that a fault can destroy.
const COLD: u32 = 1_000;
/// So many of those are written before the load.
const COLD_BEFORE_LOAD: u32 = 8;
/// Keys for a store that is too slow to have each write read before the profile's keys come round again.
pub(super) const EXTRA: u32 = 1_000;
/// Keys that are written only after the load.
const LAST: u32 = 8;

/// The names of all keys, by index.
#[derive(Debug)]
pub(super) struct KeyNames {
    all: Vec<String>,
    of_profile: u32,
    /// What a run's files call the profile's keys. Empty unless those are the user's own.
    in_files: Vec<String>,
}

impl KeyNames {
    pub(super) fn new(prefix: &str, plan: &Plan) -> Self {
        let mut all: Vec<String> =
            plan.keys.iter().map(|key| format!("{prefix}/{}", String::from_utf8_lossy(key))).collect();
        let of_profile = u32::try_from(all.len()).unwrap_or(u32::MAX);
        for (kind, count) in [("extra", EXTRA), ("cold", COLD), ("after", LAST)] {
            all.extend((0..count).map(|number| format!("{prefix}/{kind}-{number:03}")));
        }
        let mut in_files = Vec::new();
        if plan.has_keys_of_trace {
            for index in 0..plan.keys.len() {
                in_files.push(format!("{prefix}/{}", plan.key_for_files(index).unwrap_or_default()));
            }
        }
        Self { all, of_profile, in_files }
    }

    /// The name of a key in the history and in errors. Only the store gets the true name of a trace's key.
    pub(super) fn in_files(&self, key: u32) -> &str {
        self.in_files.get(key as usize).unwrap_or(&self.all[key as usize])
    }

    pub(super) fn all(&self) -> &[String] {
        &self.all
    }

    /// The extra keys follow these directly.
    pub(super) fn of_profile(&self) -> Range<u32> {
        0..self.of_profile
    }

    pub(super) fn cold_before_load(&self) -> Range<u32> {
        let first = self.of_profile + EXTRA;
        first..first + COLD_BEFORE_LOAD
    }

    pub(super) fn cold_during_load(&self) -> Range<u32> {
        self.cold_before_load().end..self.after_load().start
    }

    pub(super) fn after_load(&self) -> Range<u32> {
        let first = self.of_profile + EXTRA + COLD;
        first..first + LAST
    }
}

impl Index<u32> for KeyNames {
    type Output = str;

    fn index(&self, key: u32) -> &str {
        &self.all[key as usize]
    }
}
