//! Durable pull consumers. Each is named after its group.

use async_nats::jetstream::consumer::{Config, Info, pull};
use async_nats::jetstream::context::ConsumerInfoErrorKind;
use async_nats::jetstream::{Context, ErrorCode};
use serde_json::json;

use crate::{Answer, request, with_causes};

/// The settings that [`change`] sets, by their names on the server.
const CHANGEABLE: [&str; 6] =
    ["ack_policy", "deliver_policy", "filter_subject", "ack_wait", "max_ack_pending", "max_deliver"];

/// The consumer's settings and state; `None` if it does not exist.
pub fn info<'a>(js: &'a Context, stream: &'a str, group: &'a str) -> Answer<'a, Option<Info>> {
    Box::pin(async move {
        let handle = js.get_stream_no_info(stream).await;
        let handle = handle.map_err(|error| format!("stream `{stream}`: {}", with_causes(&error)))?;
        match handle.consumer_info(group).await {
            Ok(info) => Ok(Some(info)),
            Err(error) => match error.kind() {
                ConsumerInfoErrorKind::NotFound | ConsumerInfoErrorKind::StreamNotFound => Ok(None),
                ConsumerInfoErrorKind::JetStream(answer)
                    if [ErrorCode::CONSUMER_NOT_FOUND, ErrorCode::STREAM_NOT_FOUND]
                        .contains(&answer.error_code()) =>
                {
                    Ok(None)
                }
                _ => Err(format!("asking for consumer `{group}`: {}", with_causes(&error))),
            },
        }
    })
}

/// Creates the consumer unless it exists. Returns whether this call created it, and its settings on the server.
pub fn ensure<'a>(
    js: &'a Context,
    stream: &'a str,
    group: &'a str,
    wanted: &'a pull::Config,
) -> Answer<'a, (bool, Config)> {
    Box::pin(async move {
        if let Some(found) = info(js, stream, group).await? {
            return Ok((false, found.config));
        }
        match js.create_consumer_on_stream(wanted.clone(), stream).await {
            Ok(created) => Ok((true, created.cached_info().config.clone())),
            // Another client may have created the consumer after our lookup.
            Err(error) => match info(js, stream, group).await? {
                Some(found) => Ok((false, found.config)),
                None => {
                    Err(format!("creating consumer `{group}` of stream `{stream}`: {}", with_causes(&error)))
                }
            },
        }
    })
}

/// Takes the consumer's changeable settings from `target` and keeps all others.
pub fn change<'a>(
    js: &'a Context,
    stream: &'a str,
    group: &'a str,
    target: &'a pull::Config,
) -> Answer<'a, ()> {
    Box::pin(async move {
        let existing = request::config(js, format!("CONSUMER.INFO.{stream}.{group}")).await?;
        let config = request::merged(&existing, serde_json::to_value(target), &CHANGEABLE)?;
        let update = json!({ "stream_name": stream, "config": config, "action": "update" });
        request::send(js, format!("CONSUMER.CREATE.{stream}.{group}"), &update).await
    })
}

/// Deletes the consumer. The stream keeps its messages.
pub fn delete<'a>(js: &'a Context, stream: &'a str, group: &'a str) -> Answer<'a, ()> {
    Box::pin(async move {
        let deleted = js.delete_consumer_from_stream(group, stream).await;
        deleted.map(drop).map_err(|error| format!("deleting consumer `{group}`: {}", with_causes(&error)))
    })
}
