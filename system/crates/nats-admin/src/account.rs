//! What an account has on the server.

use async_nats::HeaderMap;
use async_nats::jetstream::Context;
use bytes::Bytes;
use serde_json::Value;

use crate::{Answer, with_causes};

/// The answer of the JetStream API to a request without a body. A refusal is under `error`.
pub fn ask(js: &Context, subject: String) -> Answer<'_, Value> {
    request(js, subject, Bytes::new())
}

/// The same for a request with a body.
pub fn send<'a>(js: &'a Context, subject: String, body: &Value) -> Answer<'a, Value> {
    request(js, subject, body.to_string().into())
}

fn request(js: &Context, subject: String, body: Bytes) -> Answer<'_, Value> {
    Box::pin(async move {
        let answer = js.client().request(format!("$JS.API.{subject}"), body).await;
        let answer = answer.map_err(|error| with_causes(&error))?;
        serde_json::from_slice(&answer.payload).map_err(|error| format!("no valid answer: {error}"))
    })
}

/// The headers and the payload of a stored message. Reading it changes nothing.
pub fn message<'a>(js: &'a Context, stream: &'a str, sequence: u64) -> Answer<'a, (HeaderMap, Bytes)> {
    Box::pin(async move {
        let stream = js.get_stream_no_info(stream).await.map_err(|error| with_causes(&error))?;
        let message = stream.get_raw_message(sequence).await.map_err(|error| with_causes(&error))?;
        Ok((message.headers, message.payload))
    })
}
