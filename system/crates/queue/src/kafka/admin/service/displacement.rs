//! Finds out whether a load can make a topic drop the messages of others, by compaction or at a limit.

use std::time::{Duration, Instant};

use super::{Admin, new_status};
use crate::QueueError;
use crate::kafka::KafkaConfig;
use crate::service::{DropLimit, Load, LoadKeys};

/// What a record takes beside its content, if it has a batch to itself.
const RECORD_OVERHEAD: u64 = 70;

pub(super) fn find(config: KafkaConfig, load: &Load) -> Result<Vec<String>, QueueError> {
    let until = Instant::now() + config.connect_timeout();
    let admin = Admin::find(config, new_status())?;
    let mut hazards = Vec::new();
    // The right to write a topic does not include the right to read its settings.
    let Ok(settings) = admin.describe_topic(until) else { return Ok(hazards) };
    let what = format!("the topic `{}`", load.to);
    let policy = settings.get("cleanup.policy").map_or("delete", String::as_str);
    if policy.contains("compact") && load.keys == LoadKeys::Shared {
        hazards.push(format!(
            "{what} is compacted, so the load would replace the messages of others that have its keys: put {{{{id}}}} into --key"
        ));
    }

    // No limit is -1.
    let age_ms = settings.get("retention.ms").and_then(|ms| ms.parse::<u64>().ok());
    if let Some(age_ms) = age_ms
        && policy.contains("delete")
    {
        hazards.extend(load.expiry(&what, "retention.ms", Duration::from_millis(age_ms)));
    }
    let most_bytes = settings.get("retention.bytes").and_then(|bytes| bytes.parse::<u64>().ok());
    if let Some(most_bytes) = most_bytes
        && policy.contains("delete")
    {
        // Each partition has the limit, and keys that repeat may all belong to one.
        let partitions = if load.keys == LoadKeys::Shared { 1 } else { u64::from(admin.config.partitions) };
        let limit = DropLimit {
            setting: "retention.bytes",
            value: most_bytes,
            capacity: load.count_in(most_bytes, RECORD_OVERHEAD).saturating_mul(partitions),
            unread: largest_lag(&admin, load)?.saturating_mul(partitions),
        };
        hazards.extend(load.overflow(&what, limit));
    }
    Ok(hazards)
}

/// The lag of the service's group in the partition where it is furthest behind.
fn largest_lag(admin: &Admin, load: &Load) -> Result<u64, QueueError> {
    let Some(group) = &load.group else { return Ok(0) };
    let mut largest: i64 = 0;
    for partition in admin.lag(Some(group))? {
        // Without a commit, only the group's own settings say where it begins.
        if let Some(committed) = partition.committed {
            largest = largest.max(partition.end - committed.max(partition.begin));
        }
    }
    Ok(largest.cast_unsigned())
}
