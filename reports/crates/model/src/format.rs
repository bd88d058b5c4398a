//! The format `queuebench.run/1`: the stored forms of this crate's types, as `result.json` and `trial.json` have them.
//!
//! The format has fixed keys for the first facts. It keeps each further fact in one of two maps: `Subject::settings`, and
//! `Phase::extra`. The facts of a whole trial are in its last phase. Only this module knows their keys, and how older
//! releases spelled them.

use crate::Settings;

mod keys;
mod record;
mod resources;
mod subject;
#[cfg(test)]
mod tests;
mod trial;

pub use record::{Fault, Phase, Subject, Trial};
pub use resources::{Resources, Usage};

/// The keys of a phase that this version does not know, or cannot read. They are written back as they came.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OtherKeys(Settings);

impl OtherKeys {
    /// Takes over those of another shard. Counts add up.
    pub(crate) fn absorb(&mut self, shard: Self) {
        for (key, value) in shard.0 {
            let counts = self.0.get(&key).and_then(serde_json::Value::as_u64).zip(value.as_u64());
            self.0.insert(key, counts.map_or(value, |(a, b)| (a + b).into()));
        }
    }
}

/// What only a subject from a record has.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Recorded {
    /// Its settings and the facts of its setup, by their keys and in the record's order. A report lists these.
    pub settings: Settings,
    /// Names each unreadable value that counts and verdicts rest on. With one, the subject is not verified.
    pub unreadable_proof: Vec<String>,
    /// Names each unreadable value that would only have added a figure or an explanation.
    pub unreadable_details: Vec<String>,
}
