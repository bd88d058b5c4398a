//! Single administrative requests, each through a client of its own. They block until `until`, or for a second.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::admin::{AdminClient, AdminOptions, ConfigEntry, ResourceSpecifier};
use rdkafka::config::{ClientConfig, RDKafkaLogLevel};
use rdkafka::error::{KafkaError, KafkaResult};

use super::failed;
use crate::QueueError;
use crate::kafka::stats::NoStatistics;
use crate::kafka::{KafkaConfig, blocking, token};

pub(super) fn request<T>(
    config: &KafkaConfig,
    until: Instant,
    send: impl AsyncFnOnce(&AdminClient<NoStatistics>, AdminOptions) -> KafkaResult<T>,
) -> KafkaResult<T> {
    let mut config: ClientConfig = config.admin();
    // Nothing reads this client's log queue.
    config.set_log_level(RDKafkaLogLevel::Emerg);
    let client: Arc<AdminClient<NoStatistics>> = token::create(&config, NoStatistics)?;
    let left = until.saturating_duration_since(Instant::now()).max(Duration::from_secs(1));
    let options = AdminOptions::new().request_timeout(Some(left)).operation_timeout(Some(left));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .map_err(|error| KafkaError::AdminOpCreation(error.to_string()))?;
    let response = runtime.block_on(send(&client, options));
    // Dropping the client waits for its thread, which looks only every 100 ms. Without a thread, it is dropped here.
    let _ = blocking::spawn("admin-close", Box::new(move || drop(client)));
    response
}

/// The settings of a topic or a broker.
pub(super) fn describe(
    config: &KafkaConfig,
    until: Instant,
    what: ResourceSpecifier<'_>,
) -> Result<BTreeMap<String, String>, QueueError> {
    Ok(entries(config, until, what)?
        .into_iter()
        .filter(|entry| !entry.is_sensitive)
        .filter_map(|entry| Some((entry.name, entry.value?)))
        .collect())
}

/// The settings of a topic or a broker, each with its source.
pub(super) fn entries(
    config: &KafkaConfig,
    until: Instant,
    what: ResourceSpecifier<'_>,
) -> Result<Vec<ConfigEntry>, QueueError> {
    let resources =
        request(config, until, async |client, options| client.describe_configs([&what], &options).await)
            .map_err(|error| failed("asking for settings", &error))?;
    match resources.into_iter().next() {
        Some(Ok(resource)) => Ok(resource.entries),
        Some(Err(error)) => Err(failed("asking for settings", &error)),
        None => Err(failed("asking for settings", &"no answer")),
    }
}

/// The topic's `max.message.bytes`; `None` if the brokers name none.
pub(in crate::kafka) fn max_message_bytes(config: &KafkaConfig) -> Result<Option<usize>, QueueError> {
    let until = Instant::now() + config.connect_timeout();
    let settings = describe(config, until, ResourceSpecifier::Topic(&config.topic))?;
    Ok(settings.get("max.message.bytes").and_then(|limit| limit.parse().ok()))
}
