//! Finds out whether a load can fill a stream, or make it discard messages that a consumer has not acknowledged.

use std::time::Duration;

use super::link::Link;
use super::streams::{Progress, Settings, State};
use crate::QueueError;
use crate::nats::NatsConfig;
use crate::service::{DropLimit, Load, RefusalLimit};

/// What a stream in files adds to a message, beside its subject.
const RECORD_OVERHEAD: u64 = 34;
const PER_SUBJECT: &str = "max_msgs_per_subject";

pub(super) async fn find(config: &NatsConfig, load: &Load) -> Result<Vec<String>, QueueError> {
    let mut link = Link::open(config, 64).await?;
    let mut hazards = Vec::new();
    for stream in link.streams_that_store(&load.to).await?.unwrap_or_default() {
        let name = &stream.config.name;
        let what = format!("the stream `{name}`");
        if stream.config.max_age > 0 {
            hazards.extend(load.expiry(&what, "max_age", Duration::from_nanos(stream.config.max_age)));
        }
        for limit in refusal_limits(&stream.config, &stream.state, load) {
            hazards.extend(load.filling(&what, limit));
        }
        let limits = drop_limits(&stream.config, load);
        if limits.is_empty() {
            continue;
        }
        let unread = match link.consumers(name).await? {
            Some(consumers) => unread(&stream.state, &consumers),
            None => 0,
        };
        for mut limit in limits {
            limit.unread = unread;
            if limit.setting == PER_SUBJECT
                && let Some(of_subject) = link.count(name, &stream.config.renames(&load.to)).await?
            {
                limit.unread = unread.min(of_subject);
            }
            hazards.extend(load.overflow(&what, limit));
        }
    }
    Ok(hazards)
}

/// The limits at which the stream refuses new messages.
fn refusal_limits(stream: &Settings, state: &State, load: &Load) -> Vec<RefusalLimit> {
    let mut limits = Vec::new();
    if stream.discard != "new" {
        return limits;
    }
    if stream.max_msgs > 0 {
        let value = stream.max_msgs.cast_unsigned();
        limits.push(RefusalLimit { setting: "max_msgs", value, used: state.messages, per_message: 1 });
    }
    if stream.max_bytes > 0 {
        let value = stream.max_bytes.cast_unsigned();
        let per_message = load.message_bytes + RECORD_OVERHEAD + load.to.len() as u64;
        limits.push(RefusalLimit { setting: "max_bytes", value, used: state.bytes, per_message });
    }
    limits
}

/// The limits at which the stream discards its oldest messages.
fn drop_limits(stream: &Settings, load: &Load) -> Vec<DropLimit> {
    let mut limits = Vec::new();
    let discards_old = stream.discard != "new";
    if discards_old && stream.max_msgs > 0 {
        let value = stream.max_msgs.cast_unsigned();
        limits.push(DropLimit { setting: "max_msgs", value, capacity: value, unread: 0 });
    }
    if discards_old && stream.max_bytes > 0 {
        let value = stream.max_bytes.cast_unsigned();
        let capacity = load.count_in(value, RECORD_OVERHEAD + load.to.len() as u64);
        limits.push(DropLimit { setting: "max_bytes", value, capacity, unread: 0 });
    }
    if !stream.discard_new_per_subject && stream.max_msgs_per_subject > 0 {
        let value = stream.max_msgs_per_subject.cast_unsigned();
        limits.push(DropLimit { setting: PER_SUBJECT, value, capacity: value, unread: 0 });
    }
    limits
}

/// The stream's messages from the oldest one on that a consumer still needs. Without a consumer, nobody has read any.
fn unread(stream: &State, consumers: &[Progress]) -> u64 {
    if consumers.is_empty() {
        return stream.messages;
    }
    let mut most: u64 = 0;
    for consumer in consumers {
        if consumer.num_pending + consumer.num_ack_pending > 0 {
            most = most.max(stream.last_seq.saturating_sub(consumer.ack_floor.stream_seq));
        }
    }
    most.min(stream.messages)
}
