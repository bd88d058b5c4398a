//! Delayed messages, by JetStream's message schedules.
//!
//! A subject holds one schedule, so each message goes to a subject of its own. When it is due, the server copies it to
//! the queue's subject and purges the schedule.

use std::time::Duration;

use async_nats::jetstream::Context;
use async_nats::jetstream::stream::{Config, DiscardPolicy};
use async_nats::{HeaderMap, Subject};
use jiff::Timestamp;
use queuebench_nats_admin as admin;
use uuid::Uuid;

use super::NatsConfig;
use super::config::setting;
use super::connect::failed;
use crate::QueueError;

/// The first server that has schedules.
pub(super) const SINCE: (u32, u32) = (2, 12);

/// Refuses the settings that do not go with schedules.
pub(super) fn refuse_conflicts(config: &NatsConfig) -> Result<(), QueueError> {
    let full =
        "cannot go with delayed messages, since a full stream would drop its oldest ones; remove the limit";
    let shared = "delayed messages need a stream of their own; remove it";
    let conflicts = [
        (config.max_messages.is_some(), "max_messages", full),
        (config.max_bytes.is_some(), "max_bytes", full),
        (config.stream_takes.is_some(), "stream_takes", shared),
        (config.amend, "amend", shared),
    ];
    for (is_set, key, reason) in conflicts {
        if is_set {
            return Err(setting(key, reason));
        }
    }
    Ok(())
}

/// Lets `stream` hold schedules, and hides them from the queue's consumers.
pub(super) fn allow(stream: &mut Config, config: &mut NatsConfig) {
    stream.subjects.push(format!("{}.delayed.*", config.subject));
    stream.allow_message_schedules = true;
    // The server refuses schedules with `new`.
    stream.discard = DiscardPolicy::Old;
    config.stream_takes = Some(config.subject.clone());
}

/// Turns a message into a schedule, and returns the subject to send it to.
#[cold]
pub(super) fn address(target: &str, delay: Duration, headers: &mut HeaderMap) -> Subject {
    let due = Timestamp::now().checked_add(delay).unwrap_or(Timestamp::MAX);
    headers.insert("Nats-Schedule", format!("@at {due}"));
    headers.insert("Nats-Schedule-Target", target);
    format!("{target}.delayed.{}", Uuid::new_v4().simple()).into()
}

/// How many messages wait for their time.
pub(super) async fn waiting(js: &Context, config: &NatsConfig) -> Result<u64, QueueError> {
    admin::stream::messages_outside(js, &config.stream, &config.subject).await.map_err(failed)
}
