//! Stores a dead letter that its queue can never take whole. Its message would otherwise be retried for ever.
//!
//! The letter first loses its key and its message's headers, since the payload is what someone may want to send
//! again. Only then is the end of the payload cut off.

use bytes::Bytes;

use super::{ATTEMPTS, ORIGIN, ORIGINAL_BYTES, REASON};
use queuebench_queue::message::Message;
use queuebench_queue::{Outcome, Oversize, Producer, PublishError, Publisher, RejectReason};

/// A longer id is cut. The payload begins with the whole one.
const MAX_ID_BYTES: usize = 256;

enum Refusal {
    /// By so many bytes, if the client knows the limit.
    TooLarge { excess: Option<usize> },
    /// The queue cannot carry one of the headers.
    Invalid(String),
    /// A later attempt may succeed.
    Failed(String),
}

/// Succeeds also if the queue has room for nothing of the letter. The log then has its place.
pub(super) async fn store_what_fits<P: Publisher>(
    producer: &Producer<P>,
    whole: Message,
) -> Result<(), String> {
    match store(producer, &whole).await {
        Ok(()) => return Ok(()),
        Err(Refusal::Failed(reason)) => return Err(reason),
        Err(Refusal::TooLarge { .. } | Refusal::Invalid(_)) => {}
    }
    let mut letter = without_extras(&whole);
    let origin = String::from_utf8_lossy(last_header(&whole, ORIGIN).map_or(&b"unknown"[..], |value| value));
    let bytes = whole.payload.len();
    loop {
        let kept = letter.payload.len();
        match store(producer, &letter).await {
            Ok(()) => {
                tracing::warn!(id = %letter.id, %origin, bytes, kept, "a dead letter was shortened to fit its queue");
                return Ok(());
            }
            Err(Refusal::TooLarge { .. }) if kept == 0 => {
                tracing::error!(id = %letter.id, %origin, bytes, "nothing of a dead letter fits its queue");
                return Ok(());
            }
            Err(Refusal::TooLarge { excess }) => {
                letter.payload.truncate(excess.map_or(kept / 2, |excess| kept.saturating_sub(excess)));
            }
            Err(Refusal::Invalid(reason) | Refusal::Failed(reason)) => return Err(reason),
        }
    }
}

async fn store<P: Publisher>(producer: &Producer<P>, letter: &Message) -> Result<(), Refusal> {
    let too_large = |reported: Option<usize>| {
        let known = match producer.check_size(letter) {
            Err(Oversize::Message { size, limit }) => Some(size - limit),
            Err(Oversize::Headers { .. }) | Ok(()) => None,
        };
        Refusal::TooLarge { excess: known.max(reported).filter(|excess| *excess > 0) }
    };
    let outcome = match producer.publish(letter.clone()).await {
        Ok(acknowledgement) => acknowledgement.await,
        Err(PublishError::TooLarge { size, limit }) => return Err(too_large(size.checked_sub(limit))),
        Err(error @ PublishError::Invalid { .. }) => return Err(Refusal::Invalid(error.to_string())),
        Err(error) => return Err(Refusal::Failed(error.to_string())),
    };
    match outcome {
        Outcome::Acknowledged => Ok(()),
        Outcome::Rejected(RejectReason::TooLarge) => Err(too_large(None)),
        Outcome::Rejected(reason) => Err(Refusal::Failed(reason.to_string())),
        Outcome::Unknown(reason) => Err(Refusal::Failed(reason.to_string())),
    }
}

/// The letter with its whole payload, and only the headers that say why and where it failed.
fn without_extras(whole: &Message) -> Message {
    let mut letter = Message::new(whole.payload.clone()).with_id(whole.id.clone());
    let id = whole.id.as_str();
    if id.len() > MAX_ID_BYTES {
        // NATS would drop a second letter whose id begins alike.
        let start: String = id.chars().take(MAX_ID_BYTES / 4).collect();
        letter.id = format!("{start}-{}", uuid::Uuid::new_v4().simple()).into();
    }
    for name in [REASON, ATTEMPTS, ORIGIN] {
        if let Some(value) = last_header(whole, name) {
            letter.headers.push((name.into(), value.clone()));
        }
    }
    letter.headers.push((ORIGINAL_BYTES.into(), whole.payload.len().to_string().into()));
    letter
}

/// A letter that was put back into the queue has the headers of its earlier failure too.
fn last_header<'m>(message: &'m Message, name: &[u8]) -> Option<&'m Bytes> {
    message.headers.iter().rfind(|(known, _)| known == name).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use queuebench_queue::{
        Acknowledge, Delivery, Memory, MemoryConfig, Queue, SubscribeOptions, Subscriber,
    };

    use super::*;

    #[tokio::test]
    async fn only_a_letter_that_can_never_fit_is_shortened() {
        let config = MemoryConfig { capacity: 2, max_payload_bytes: Some(4), ..MemoryConfig::default() };
        let queue = Memory::<Message>::open(config).unwrap();
        let options = SubscribeOptions { group: "g".into(), prefetch: 8, acknowledge: Acknowledge::Explicit };
        let mut subscriber = queue.subscriber(options).await.unwrap();
        let producer = Producer::open(&queue, 8).await.unwrap();
        let letter = |payload: &'static str| Message {
            headers: vec![("source".into(), "meter".into()), (ORIGIN.into(), "nats sequence 7".into())],
            ..Message::new(payload).with_id("m").with_key("m")
        };

        store_what_fits(&producer, letter("1234")).await.unwrap();
        let first = subscriber.recv().await.unwrap();
        assert_eq!(*first.message(), letter("1234"));

        store_what_fits(&producer, letter("1234567")).await.unwrap();
        let headers = vec![(ORIGIN.into(), "nats sequence 7".into()), (ORIGINAL_BYTES.into(), "7".into())];
        let second = subscriber.recv().await.unwrap();
        assert_eq!(*second.message(), Message { headers, ..Message::new("1234").with_id("m") });

        let full = store_what_fits(&producer, letter("1234567")).await;
        assert_eq!(full, Err("queue is full".to_owned()), "the message must stay in its queue");
    }
}
