//! Imports workloads of the OpenMessaging Benchmark (OMB) as profiles.
//!
//! Keys, units and defaults follow OMB's `Workload` class, or Redpanda's fork if a file has keys that only the fork
//! knows. A setting without a counterpart causes an error or a remark with its key and line. OMB itself silently
//! ignores a misspelt key and then runs a different load. See `docs/decisions/0007-openmessaging-workloads.md`.

use std::time::Duration;

use super::document::{Document, Table};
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

/// Reads the workload in the file `path` and locates its payload file.
pub(super) fn import(text: &str, path: &str) -> Result<Import, ProfileError> {
    let document = Document::parse(text, path, "YAML")?;
    let read = profile(&document.root(), path);
    document.finish(read)
}

fn profile(table: &Table<'_>, path: &str) -> Result<Profile, ProfileError> {
    if table.has("driverClass") {
        let message = "belongs to a driver file; give the workload file, and set the server with --at or [subjects] \
             of a profile";
        return Err(table.about("driverClass", message));
    }
    table.remark_unknown(&[&KEYS[..], &FORK_KEYS].concat());
    let name = table.text("name")?.map_or_else(|| import::stem(path), str::to_owned);
    let description = format!("OpenMessaging workload \"{name}\"");
    let mut profile = import::profile(&name, description, workload(table, path)?);
    if let Some(period) = table.number("sampleRateMillis")? {
        profile.window = Span(Duration::from_millis(period.into()));
    }
    phases::add(table, &mut profile)?;
    match validate::first_problem(&profile) {
        Some(problem) => Err(table.about(key_of(&problem), &problem.message)),
        None => Ok(profile),
    }
}

fn workload(table: &Table<'_>, path: &str) -> Result<Workload, ProfileError> {
    // Profile validation rejects out-of-range values later.
    let count = |key| table.number(key).map(|count| count.unwrap_or(0));
    let narrow = |count: u32| u16::try_from(count).unwrap_or(u16::MAX);
    // Clients are threads here, so their number is capped. The remaining clients share the workload's messages.
    let shared = |key, count: u32, most: u32, what: &str| {
        if count > most {
            let message = format!("is {count}, and {most} {what}: the rate and the messages stay the same");
            table.remark(key, &message);
        }
        count.min(most)
    };
    for key in ["existingProduceTopicList", "existingConsumeTopicList"] {
        if !table.items(key)?.is_empty() {
            let message =
                "has no counterpart, as each topic has both producers and consumers; say `topics: 1`";
            return Err(table.about(key, message));
        }
    }
    let mut topics = count("topics")?;
    let existing = table.items("existingTopicList")?.len();
    if existing > 0 {
        topics = u32::try_from(existing).unwrap_or(u32::MAX);
        let message = format!("is taken as `topics: {existing}`, since every trial makes topics of its own");
        table.remark("existingTopicList", &message);
    }
    let topics = shared("topics", topics, validate::MAX_PRODUCERS, "topics are loaded at once");
    let groups = count("subscriptionsPerTopic")?;
    let each = validate::MAX_PRODUCERS / topics.max(1);
    let producers =
        shared("producersPerTopic", count("producersPerTopic")?, each, "clients send to each topic");
    let each = (validate::MAX_CONSUMERS / topics.saturating_mul(groups).max(1)).max(1);
    let consumers = count("consumerPerSubscription")?;
    let consumers =
        shared("consumerPerSubscription", consumers, each, "clients receive for each subscription");
    Ok(Workload {
        payload: payload::read(table, path)?,
        topics: narrow(topics),
        producers: narrow(producers),
        consumers: narrow(consumers),
        groups: narrow(groups),
        // Zero, as used for servers without partitions, becomes one.
        partitions: narrow(count("partitionsPerTopic")?.max(1)),
        keys: match table.text("keyDistributor")?.unwrap_or("NO_KEY").to_ascii_uppercase().as_str() {
            "NO_KEY" => Keys::None,
            "KEY_ROUND_ROBIN" | "RANDOM_NANO" => Keys::Uniform { count: KEY_COUNT },
            _ => {
                let message = "must be NO_KEY, KEY_ROUND_ROBIN or RANDOM_NANO";
                return Err(table.about("keyDistributor", message));
            }
        },
        message_ids: None,
        trace: None,
    })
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
