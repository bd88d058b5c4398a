//! Imports workloads of the OpenMessaging Benchmark (OMB) as profiles.
//!
//! Keys, units and defaults follow OMB's `Workload` class, or Redpanda's fork if a file has keys that only the fork
//! knows. A setting without a counterpart causes an error or a remark with its key and line. OMB itself silently
//! ignores a misspelt key and then runs a different load. See `docs/decisions/0007-openmessaging-workloads.md`.

use std::time::Duration;

use super::document::{Document, Mapping};
use super::import::{self, Import};
use super::validate::{self, Problem, Step};
use super::{Keys, Profile, ProfileError, Workload};
use crate::units::Span;

mod payload;
mod phases;

const KEYS: [&str; 18] = [
    "name",
    "topics",
    "partitionsPerTopic",
    "keyDistributor",
    "messageSize",
    "messageSizeDistribution",
    "useRandomizedPayloads",
    "randomBytesRatio",
    "randomizedPayloadPoolSize",
    "payloadFile",
    "subscriptionsPerTopic",
    "producersPerTopic",
    "consumerPerSubscription",
    "producerRate",
    "consumerBacklogSizeGB",
    "backlogDrainRatio",
    "testDurationMinutes",
    "warmupDurationMinutes",
];
/// Keys that only Redpanda's fork knows.
const FORK_KEYS: [&str; 5] = [
    "existingTopicList",
    "existingProduceTopicList",
    "existingConsumeTopicList",
    "sampleRateMillis",
    "drainProducerRate",
];
/// OMB's distributors cycle through a pool of this many keys.
const KEY_COUNT: u32 = 10_000;

/// Imports the OMB workload in `text`, which was read from the file `path`, and locates its payload file.
pub(super) fn import(text: &str, path: &str) -> Result<Import, ProfileError> {
    let document = Document::from_yaml(text, path)?;
    let read = profile(&document.root(), path);
    document.finish(read)
}

/// Builds and validates the profile for the workload's top-level `table`.
fn profile(table: &Mapping<'_>, path: &str) -> Result<Profile, ProfileError> {
    if table.has("driverClass") {
        let message = "belongs to a driver file; give the workload file, and set the server with --at or [subjects] \
             of a profile";
        return Err(table.about("driverClass", message));
    }
    table.remark_unknown(&[&KEYS[..], &FORK_KEYS].concat());
    let name = table.text("name")?.map_or_else(|| import::stem(path), str::to_owned);
    let description = format!("OpenMessaging workload \"{name}\"");
    let mut differences = Differences { table, all: Vec::new() };
    let mut profile = import::profile(&name, description, workload(table, path, &mut differences)?);
    if let Some(period) = table.number("sampleRateMillis")? {
        profile.window = Span(Duration::from_millis(period.into()));
    }
    phases::add(table, &mut profile, &mut differences)?;
    profile.differences = differences.all;
    match validate::first_problem(&profile) {
        Some(problem) => Err(table.about(key_of(&problem), &problem.message)),
        None => Ok(profile),
    }
}

/// The settings that change the load's meaning, because they cannot be kept.
struct Differences<'t> {
    table: &'t Mapping<'t>,
    all: Vec<String>,
}

impl Differences<'_> {
    /// Notes that the setting `key` could not be kept: as a remark that the user sees at once, and in the list for the
    /// report.
    fn note(&mut self, key: &str, message: &str) {
        self.table.remark(key, message);
        self.all.push(format!("`{key}` {message}"));
    }

    /// Limits `count`, the value of `key`, to the `most` that a run can have. Notes a difference if that lowers it.
    fn at_most(&mut self, key: &str, count: u32, most: u32) -> u32 {
        if count > most {
            self.note(key, &format!("is {count}, and runs as {most}"));
        }
        count.min(most)
    }
}

/// Converts OMB's topics, clients, keys and payload to a `[workload]`. Counts above our limits are lowered, and each
/// such change is noted in `differences`.
fn workload(
    table: &Mapping<'_>,
    path: &str,
    differences: &mut Differences<'_>,
) -> Result<Workload, ProfileError> {
    for key in ["existingProduceTopicList", "existingConsumeTopicList"] {
        if !table.items(key)?.is_empty() {
            let message =
                "has no counterpart, as each topic has both producers and consumers; say `topics: 1`";
            return Err(table.about(key, message));
        }
    }
    let mut topics = count(table, "topics")?;
    let existing = table.items("existingTopicList")?.len();
    if existing > 0 {
        topics = u32::try_from(existing).unwrap_or(u32::MAX);
        let message = format!("is taken as `topics: {existing}`, since every trial makes topics of its own");
        differences.note("existingTopicList", &message);
    }
    for key in ["subscriptionsPerTopic", "consumerPerSubscription"].into_iter().filter(|key| !table.has(key))
    {
        table.remark(key, "is missing, so the load only publishes");
    }
    let consumers = count(table, "consumerPerSubscription")?;
    let groups = if consumers == 0 { 0 } else { count(table, "subscriptionsPerTopic")? };
    // Lowering these counts does not lower the load, since the remaining clients share the whole rate.
    let groups = differences.at_most("subscriptionsPerTopic", groups, validate::MAX_GROUPS);
    let topics = differences.at_most("topics", topics, validate::MAX_CLIENTS / groups.max(1));
    let for_topic = validate::MAX_CLIENTS / topics.max(1);
    let producers = differences.at_most("producersPerTopic", count(table, "producersPerTopic")?, for_topic);
    let consumers =
        differences.at_most("consumerPerSubscription", consumers.max(1), for_topic / groups.max(1));
    let most_keys = validate::MAX_PRODUCER_KEYS / u64::from(topics * producers).max(1);
    let keys = u32::try_from(most_keys).unwrap_or(u32::MAX).min(KEY_COUNT);
    let payload = payload::read(table, path, differences)?;
    Ok(Workload {
        topics: narrow(topics),
        producers: narrow(producers),
        consumers: narrow(consumers),
        groups: narrow(groups),
        // Zero, as used for servers without partitions, becomes one.
        partitions: narrow(count(table, "partitionsPerTopic")?.max(1)),
        keys: match table.text("keyDistributor")?.unwrap_or("NO_KEY").to_ascii_uppercase().as_str() {
            "NO_KEY" => Keys::None,
            "KEY_ROUND_ROBIN" | "RANDOM_NANO" => {
                if keys < KEY_COUNT {
                    differences
                        .note("keyDistributor", &format!("has {KEY_COUNT} keys, and runs with {keys}"));
                }
                Keys::Uniform { count: keys }
            }
            _ => {
                let message = "must be NO_KEY, KEY_ROUND_ROBIN or RANDOM_NANO";
                return Err(table.about("keyDistributor", message));
            }
        },
        ..Workload::with_payload(payload)
    })
}

/// Reads a count. As in OMB, a missing one is zero.
fn count(table: &Mapping<'_>, key: &str) -> Result<u32, ProfileError> {
    Ok(table.number(key)?.unwrap_or(0))
}

/// Converts a count to `u16`. One that is too large becomes the maximum, which the profile's validation then refuses.
fn narrow(count: u32) -> u16 {
    u16::try_from(count).unwrap_or(u16::MAX)
}

/// The OMB key that corresponds to a broken profile rule.
fn key_of(problem: &Problem) -> &'static str {
    let last = problem.path.iter().rev().find_map(|step| match step {
        Step::Key(key) => Some(key.as_str()),
        Step::Index(_) => None,
    });
    match last.unwrap_or_default() {
        "topics" => "topics",
        "partitions" => "partitionsPerTopic",
        "groups" => "subscriptionsPerTopic",
        "producers" => "producersPerTopic",
        "consumers" => "consumerPerSubscription",
        "payload" => "messageSize",
        "window" => "sampleRateMillis",
        "keys" => "keyDistributor",
        "phase" | "duration" => "testDurationMinutes",
        _ => "producerRate",
    }
}

#[cfg(test)]
mod tests;
