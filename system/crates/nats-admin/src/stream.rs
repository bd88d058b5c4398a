//! Streams.

use std::time::Duration;

use async_nats::jetstream::context::{CreateStreamError, CreateStreamErrorKind, GetStreamErrorKind};
use async_nats::jetstream::stream::Config;
use async_nats::jetstream::{self, Context, ErrorCode};
use serde_json::Value;

use crate::{Answer, request, with_causes};

/// The settings that [`change`] sets, by their names on the server.
const CHANGEABLE: [&str; 13] = [
    "subjects",
    "storage",
    "retention",
    "discard",
    "max_msgs",
    "max_bytes",
    "max_msgs_per_subject",
    "max_age",
    "duplicate_window",
    "num_replicas",
    "no_ack",
    "sealed",
    "persist_mode",
];

/// The pauses before [`create`] asks again, in milliseconds.
const CREATE_PAUSES_MS: [u64; 4] = [10, 40, 160, 640];

/// What [`ensure`] met.
#[derive(Debug)]
pub enum Ensured {
    /// This call created the stream.
    Created,
    /// The stream was there, with these settings.
    Found(Box<Config>),
    /// Another stream takes one of the wanted subjects.
    SubjectTaken,
}

/// Creates the stream unless one of its name exists.
pub fn ensure<'a>(js: &'a Context, wanted: &'a Config) -> Answer<'a, Ensured> {
    Box::pin(async move {
        let name = wanted.name.as_str();
        let found =
            |stream: jetstream::stream::Stream| Ensured::Found(stream.cached_info().config.clone().into());
        let refused = |answer: jetstream::Error| format!("server refused stream `{name}`: {answer}");
        match js.get_stream(name).await {
            Ok(stream) => return Ok(found(stream)),
            Err(error) => match error.kind() {
                GetStreamErrorKind::JetStream(answer)
                    if answer.error_code() == ErrorCode::STREAM_NOT_FOUND => {}
                GetStreamErrorKind::JetStream(answer) => return Err(refused(answer)),
                _ => return Err(not_shown(name, &with_causes(&error))),
            },
        }
        let Err(error) = create(js, wanted).await else { return Ok(Ensured::Created) };
        let CreateStreamErrorKind::JetStream(answer) = error.kind() else {
            return Err(format!("creating stream `{name}`: {}", with_causes(&error)));
        };
        match answer.error_code() {
            ErrorCode::STREAM_SUBJECT_OVERLAP => Ok(Ensured::SubjectTaken),
            // Another client created the stream after our lookup.
            ErrorCode::STREAM_NAME_EXIST => {
                js.get_stream(name).await.map(found).map_err(|error| not_shown(name, &with_causes(&error)))
            }
            _ => Err(refused(answer)),
        }
    })
}

/// Asks again if the server fails to create the stream. When an account's last stream is deleted, the server removes the
/// account's folder in the background. That can take the folder away from the next stream.
async fn create(js: &Context, wanted: &Config) -> Result<(), CreateStreamError> {
    let mut pauses = CREATE_PAUSES_MS.into_iter().map(Duration::from_millis);
    loop {
        match (js.create_stream(wanted).await, pauses.next()) {
            (Err(error), Some(pause)) if is_create_failure(&error) => tokio::time::sleep(pause).await,
            (answer, _) => return answer.map(drop),
        }
    }
}

/// The server had nothing against the request, but could not carry it out.
fn is_create_failure(error: &CreateStreamError) -> bool {
    let CreateStreamErrorKind::JetStream(answer) = error.kind() else { return false };
    answer.error_code() == ErrorCode::STREAM_CREATE
}

/// How many messages the stream holds.
pub fn messages<'a>(js: &'a Context, name: &'a str) -> Answer<'a, u64> {
    Box::pin(async move {
        let stream = js.get_stream(name).await.map_err(|error| not_shown(name, &with_causes(&error)))?;
        Ok(stream.cached_info().state.messages)
    })
}

/// The stream as the server has it now.
pub fn info<'a>(js: &'a Context, name: &'a str) -> Answer<'a, jetstream::stream::Info> {
    Box::pin(async move {
        let stream = js.get_stream(name).await.map_err(|error| not_shown(name, &with_causes(&error)))?;
        Ok(stream.cached_info().clone())
    })
}

/// Whether the server answers that it has no such stream.
pub fn is_absent<'a>(js: &'a Context, name: &'a str) -> Answer<'a, bool> {
    Box::pin(async move {
        let Err(error) = js.get_stream(name).await else { return Ok(false) };
        match error.kind() {
            GetStreamErrorKind::JetStream(answer) if answer.error_code() == ErrorCode::STREAM_NOT_FOUND => {
                Ok(true)
            }
            _ => Err(not_shown(name, &with_causes(&error))),
        }
    })
}

/// How many of the stream's messages have another subject than `subject`.
pub fn messages_outside<'a>(js: &'a Context, name: &'a str, subject: &'a str) -> Answer<'a, u64> {
    Box::pin(async move {
        let filter = serde_json::json!({ "subjects_filter": subject });
        let info = request::answer(js, format!("STREAM.INFO.{name}"), &filter).await;
        let state = &info.map_err(|reason| not_shown(name, &reason))?["state"];
        let [all, within] =
            [&state["messages"], &state["subjects"][subject]].map(|it| it.as_u64().unwrap_or(0));
        Ok(all.saturating_sub(within))
    })
}

/// All settings of the stream, as the server states them.
pub fn settings<'a>(js: &'a Context, name: &'a str) -> Answer<'a, Value> {
    Box::pin(async move {
        request::config(js, format!("STREAM.INFO.{name}")).await.map_err(|reason| not_shown(name, &reason))
    })
}

/// Takes the stream's changeable settings from `target` and keeps all others.
pub fn change<'a>(js: &'a Context, target: &'a Config) -> Answer<'a, ()> {
    Box::pin(async move {
        let name = &target.name;
        let config = request::merged(&settings(js, name).await?, serde_json::to_value(target), &CHANGEABLE)?;
        request::send(js, format!("STREAM.UPDATE.{name}"), &config).await
    })
}

/// Deletes the stream with its messages and consumers.
pub fn delete<'a>(js: &'a Context, name: &'a str) -> Answer<'a, ()> {
    Box::pin(async move {
        let deleted = js.delete_stream(name).await;
        deleted.map(drop).map_err(|error| format!("deleting stream `{name}`: {}", with_causes(&error)))
    })
}

fn not_shown(name: &str, reason: &str) -> String {
    format!("asking for stream `{name}`: {reason}")
}
