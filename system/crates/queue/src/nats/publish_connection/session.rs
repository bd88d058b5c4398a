//! One TCP connection for publishing, with an inbox of its own for the acknowledgements.

use std::sync::Arc;
use std::time::Duration;

use async_nats::{Client, Event, HeaderMap, PublishError, Subject, Subscriber};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use serde::Deserialize;
use tokio_util::sync::CancellationToken;

use crate::connections::every;
use crate::nats::chunks::Chunks;
use crate::nats::connect::{connect_once, failed};
use crate::nats::service::SENDER_MARK;
use crate::nats::{NatsConfig, schedule};
use crate::{QueueError, with_causes};

/// How often a stream that does not answer is asked again.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(super) struct Session {
    /// Counted from 1 within a connection.
    pub(super) number: u64,
    pub(super) client: Client,
    /// Cancelled when the connection breaks.
    pub(super) broken: CancellationToken,
    subject: Subject,
    /// Reply subjects by slot, built once.
    replies: Chunks<Subject>,
    /// A reply subject before the slot's number.
    prefix: String,
}

#[derive(Deserialize)]
struct Probe {
    error: Option<ProbeError>,
}

#[derive(Deserialize)]
struct ProbeError {
    description: Option<String>,
}

impl Session {
    /// Connects, listens for acknowledgements, and makes sure that the stream answers.
    pub(super) async fn open(
        config: &NatsConfig,
        name: &str,
        number: u64,
        turn: usize,
    ) -> Result<(Arc<Self>, Subscriber), QueueError> {
        let broken = CancellationToken::new();
        let on_break = broken.clone();
        let on_event = move |event: &Event| {
            if matches!(event, Event::Disconnected | Event::Closed) {
                on_break.cancel();
            }
        };
        // Twice the in-flight limit. Each message gets at most one response per session, so this never fills.
        let capacity = config.max_in_flight * 2 + 64;
        let client = connect_once(config, name, turn, capacity, Arc::new(on_event)).await?;
        // A service's stream has no name here, since we may lack the right to ask about it.
        let is_for_service = config.stream.is_empty();
        let mut inbox = client.new_inbox();
        if is_for_service {
            inbox = format!("{inbox}.{SENDER_MARK}");
        }
        let acks = client
            .subscribe(format!("{inbox}.*"))
            .await
            .map_err(|error| failed(format!("listening for acknowledgements: {}", with_causes(&error))))?;
        if !is_for_service {
            probe(&client, &config.stream).await?;
        }
        let session = Self {
            number,
            client,
            broken,
            subject: Subject::from(config.subject.as_str()),
            replies: Chunks::new(config.max_in_flight),
            prefix: format!("{inbox}."),
        };
        Ok((Arc::new(session), acks))
    }

    pub(super) async fn send(
        &self,
        slot: usize,
        payload: Bytes,
        mut headers: Option<HeaderMap>,
        delay: Option<Duration>,
    ) -> Result<(), PublishError> {
        let subject = match delay {
            None => self.subject.clone(),
            Some(delay) => schedule::address(&self.subject, delay, headers.get_or_insert_default()),
        };
        let reply = self.replies.get_or_build(slot, |slot| format!("{}{slot}", self.prefix).into()).clone();
        match headers {
            None => self.client.publish_with_reply(subject, reply, payload).await,
            Some(headers) => {
                self.client.publish_with_reply_and_headers(subject, reply, headers, payload).await
            }
        }
    }

    /// The slot that a response on `subject` belongs to.
    pub(super) fn slot_of(&self, subject: &str) -> Option<usize> {
        subject.get(self.prefix.len()..)?.parse().ok()
    }
}

/// Checks that the stream responds. A restarted server accepts connections before its streams accept messages.
async fn probe(client: &Client, stream: &str) -> Result<(), QueueError> {
    // A request that went to a frozen leader is never answered, also when another server leads a moment later.
    let mut requests = FuturesUnordered::new();
    let mut again = every(PROBE_INTERVAL);
    let answer = loop {
        tokio::select! {
            _ = again.tick() => requests.push(client.request(format!("$JS.API.STREAM.INFO.{stream}"), Bytes::new())),
            Some(answer) = requests.next() => break answer,
        }
    };
    let answer = answer
        .map_err(|error| failed(format!("stream `{stream}` does not answer: {}", with_causes(&error))))?;
    match serde_json::from_slice::<Probe>(&answer.payload) {
        Ok(Probe { error: None }) => Ok(()),
        Ok(Probe { error: Some(error) }) => Err(failed(format!(
            "stream `{stream}`: {}",
            error.description.unwrap_or_else(|| "unspecified error".to_owned())
        ))),
        Err(error) => Err(failed(format!("stream `{stream}` gave no valid answer: {error}"))),
    }
}
