//! Imports workloads of the OpenMessaging Benchmark (OMB) as profiles.
//!
//! Keys, units and defaults follow OMB's `Workload` class, or Redpanda's fork if a file has keys that only the fork
//! knows. A setting that cannot be kept is refused with its key and line. OMB itself silently
//! ignores a misspelt key and then runs a different load. See `docs/decisions/0007-openmessaging-workloads.md`.

use std::time::Duration;

use queuebench_messages::units::Span;

use super::document::{Document, Mapping};
use super::import::{self, Import};
use super::validate::{self, Problem, Step};
use super::{Keys, Profile, ProfileError, Workload};

mod payload;
mod phases;
mod sizes;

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
    let profile = profile(&document.root(), path)?;
    Ok(document.finish(profile))
}

/// Builds and validates the profile for the workload's top-level `table`.
fn profile(table: &Mapping<'_>, path: &str) -> Result<Profile, ProfileError> {
    if table.has("driverClass") {
        let message = "belongs to a driver file; give the workload file, and set the server with --at or [subjects] \
             of a profile";
        return Err(table.about("driverClass", message));
    }
    table.refuse_unknown(&[&KEYS[..], &FORK_KEYS].concat())?;
    let name = table.text("name")?.map_or_else(|| import::stem(path), str::to_owned);
    let description = format!("OpenMessaging workload \"{name}\"");
    let mut profile = import::profile(&name, description, workload(table, path)?);
    if let Some(period) = table.number("sampleRateMillis")? {
        profile.window = Span(Duration::from_millis(period.into()));
    }
    profile.differences.extend(payload::difference(table, profile.workload.payload.as_ref())?);
    profile.differences.extend(sizes::difference(table)?);
    phases::add(table, &mut profile)?;
    match validate::first_problem(&profile) {
        Some(problem) => Err(table.about(key_of(&problem, table), &problem.message)),
        None => Ok(profile),
    }
}

/// Converts OMB's topics, clients, keys and payload to a `[workload]`.
fn workload(table: &Mapping<'_>, path: &str) -> Result<Workload, ProfileError> {
    for key in ["existingProduceTopicList", "existingConsumeTopicList"] {
        if !table.items(key)?.is_empty() {
            let message =
                "has no counterpart, as each topic has both producers and consumers; say `topics: 1`";
            return Err(table.about(key, message));
        }
    }
    let existing = table.items("existingTopicList")?.len();
    if existing > 0 {
        let message =
            format!("cannot be kept, since every trial makes topics of its own; say `topics: {existing}`");
        return Err(table.about("existingTopicList", &message));
    }
    for key in ["subscriptionsPerTopic", "consumerPerSubscription"].into_iter().filter(|key| !table.has(key))
    {
        table.remark(key, "is missing, so the load only publishes");
    }
    let consumers = count(table, "consumerPerSubscription")?;
    let groups = if consumers == 0 { 0 } else { count(table, "subscriptionsPerTopic")? };
    let groups = at_most(table, "subscriptionsPerTopic", groups, validate::MAX_GROUPS)?;
    let topics = at_most(table, "topics", count(table, "topics")?, validate::MAX_CLIENTS / groups.max(1))?;
    let for_topic = validate::MAX_CLIENTS / topics.max(1);
    let producers = at_most(table, "producersPerTopic", count(table, "producersPerTopic")?, for_topic)?;
    let consumers = if groups == 0 { 1 } else { consumers };
    let consumers = at_most(table, "consumerPerSubscription", consumers, for_topic / groups.max(1))?;
    let payload = payload::read(table, path)?;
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
                let most = validate::MAX_PRODUCER_KEYS / u64::from(KEY_COUNT);
                if u64::from(topics * producers) > most {
                    let message = format!(
                        "has {KEY_COUNT} keys, whose order can be proven for {most} producers in all; lower them, or say NO_KEY"
                    );
                    return Err(table.about("keyDistributor", &message));
                }
                Keys::Uniform { count: KEY_COUNT }
            }
            _ => {
                let message = "must be NO_KEY, KEY_ROUND_ROBIN or RANDOM_NANO";
                return Err(table.about("keyDistributor", message));
            }
        },
        ..Workload::with_payload(payload)
    })
}

/// Returns `count`, the value of `key`, unless it exceeds the `most` that a run can have.
fn at_most(table: &Mapping<'_>, key: &str, count: u32, most: u32) -> Result<u32, ProfileError> {
    if count <= most {
        return Ok(count);
    }
    let message = format!(
        "is {count}; lower it to {most}, since a process has at most {} producers and consumers each, in {} groups",
        validate::MAX_CLIENTS,
        validate::MAX_GROUPS
    );
    Err(table.about(key, &message))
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
fn key_of(problem: &Problem, table: &Mapping<'_>) -> &'static str {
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
        "payload" if table.has(sizes::KEY) => sizes::KEY,
        "payload" => "messageSize",
        "window" => "sampleRateMillis",
        "keys" => "keyDistributor",
        "phase" | "duration" => "testDurationMinutes",
        _ => "producerRate",
    }
}

#[cfg(test)]
mod tests;
