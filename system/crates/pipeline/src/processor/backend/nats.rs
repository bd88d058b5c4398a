//! The processor's streams on NATS.

use queuebench_queue::QueueConfig;
use queuebench_queue::nats::{NatsConfig, NatsRetention, take_login};

use super::{Kind, Queues, Replace};
use crate::config::{ConfigError, ProcessorConfig};

pub(super) const KIND: Kind = Kind {
    queues,
    destination: Some(|config| subject(&config.nats_stream)),
    replace: Replace::WhileFailing,
    drops_repeated_ids: true,
    upkeep: None,
};

/// The stream name of existing deployments. It has special subject and dead-letter names.
const DEFAULT_STREAM: &str = "DIPLOM_STREAM";

/// The NATS subject for messages in `stream`.
fn subject(stream: &str) -> String {
    if stream == DEFAULT_STREAM { "diplom.messages".to_owned() } else { format!("{stream}.messages") }
}

fn queues(config: &ProcessorConfig) -> Result<Queues, ConfigError> {
    let (servers, auth) = take_login(&config.nats_url);
    let messages = NatsConfig {
        servers,
        auth,
        stream: config.nats_stream.clone(),
        replicas: config.nats_replicas as usize,
        ping_interval_ms: NatsConfig::ping_interval_ms_for(config.nats_replicas as usize),
        subject: subject(&config.nats_stream),
        // In existing deployments the stream covers `diplom.*`.
        stream_takes: (config.nats_stream == DEFAULT_STREAM).then(|| "diplom.*".to_owned()),
        // Their streams also drop unread messages and give up after three deliveries, so amend them.
        amend: true,
        consumer: Some("messages-consumer".to_owned()),
        retention: NatsRetention::WorkQueue,
        max_messages: Some(1_000_000),
        // An accepted message waits for as long as it takes. Existing streams have a limit of a day.
        removes_max_age: true,
        // A message that was reported as not enqueued must not reach the queue later.
        retry_for_ms: config.publish_timeout_ms,
        ..NatsConfig::default()
    };
    let (stream, subject) = match messages.stream.as_str() {
        DEFAULT_STREAM => ("DIPLOM_DEAD".to_owned(), "diplom-dead.messages".to_owned()),
        other => (format!("{other}-dead"), format!("{other}-dead.messages")),
    };
    let dead_letters = NatsConfig {
        stream,
        subject,
        stream_takes: None,
        consumer: None,
        retention: NatsRetention::Limits,
        removes_max_age: false,
        ..messages.clone()
    };
    Ok(Queues {
        messages: QueueConfig::Nats(Box::new(messages)),
        dead_letters: Some(QueueConfig::Nats(Box::new(dead_letters))),
    })
}
