//! The task of a publishing connection: it sends without waiting and matches confirms by their number.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::connection::{Connection, ConnectionError, patience, timed_out};
use super::content::Incoming;
use super::frame::{self, Frame};
use super::{RabbitmqConfig, content, properties};
use crate::message::{Message, MessageId};
use crate::outbox::Outbox;
use crate::service::Published;
use crate::{Outcome, RejectReason, Token, UnknownReason};

/// Messages that are written at a time.
const BATCH: usize = 512;
pub(super) const NACK: &str = "the server sent a nack: a queue has failed, or is at a policy's max-length";
pub(super) const NO_ROUTE: &str = "the server returned the message, because no queue is bound";

/// Where the messages go.
#[derive(Clone, Debug)]
pub(super) enum Target {
    /// The fanout exchange of the settings.
    Ours,
    /// A service's exchange. A message's key is its routing key.
    Exchange(String, Published),
    /// A service's queue, through the default exchange.
    Queue(String, Published),
}

impl Target {
    /// As [`content::publish`].
    #[inline]
    fn publish(&self, config: &RabbitmqConfig, connection: &mut Connection, message: &mut Message) -> bool {
        let Connection { output, longest_frame, .. } = connection;
        match self {
            Self::Ours => content::publish(output, &config.exchange, message, *longest_frame),
            Self::Exchange(name, published) => {
                let key = message.key.clone();
                published.add((name.as_bytes(), &key[..]), &message.payload);
                properties::publish(output, name, &key, message, *longest_frame)
            }
            Self::Queue(name, published) => {
                published.add((&b""[..], name.as_bytes()), &message.payload);
                properties::publish(output, "", name.as_bytes(), message, *longest_frame)
            }
        }
    }
}

/// Ends when the outbox is closed and every accepted message has an outcome, or when `stop` is cancelled.
pub(super) async fn run(
    config: Arc<RabbitmqConfig>,
    target: Target,
    connection: Connection,
    outbox: Arc<Outbox>,
    stop: CancellationToken,
) {
    let connect = || async {
        let mut connection = Connection::connect(&config).await?;
        connection.select_confirms().await.map(|()| connection)
    };
    let mut next = Some(connection);
    let mut failures = 0;
    while let Some(mut connection) = next {
        let mut unconfirmed = Unconfirmed::default();
        let ended = stop
            .run_until_cancelled(send(
                &config,
                &target,
                &mut connection,
                &outbox,
                &mut unconfirmed,
                &mut failures,
            ))
            .await;
        let reason = match &ended {
            Some(Err(ConnectionError::Broken(error))) if error.kind() == io::ErrorKind::TimedOut => {
                UnknownReason::TimedOut
            }
            _ => UnknownReason::Disconnected,
        };
        let unanswered = unconfirmed.sent.into_iter().flatten();
        outbox.settle(unanswered.map(|sent| (sent.token, Outcome::Unknown(reason))));
        let Some(Err(error)) = ended else { return connection.close().await };
        outbox.note_error(&error);
        failures += 1;
        drop(connection);
        next = outbox.reconnect(&stop, config.answer_timeout(), connect).await;
    }
}

/// Notes that the server has sent `connection.blocked`, which is how it says that its memory or its disk is full.
pub(super) fn note_alarm(outbox: &Outbox, reason: &str) {
    let words = format!("an alarm blocks publishers: {reason}");
    outbox.note_error(&words);
    outbox.note_server_full(&words);
}

async fn send(
    config: &RabbitmqConfig,
    target: &Target,
    connection: &mut Connection,
    outbox: &Outbox,
    unconfirmed: &mut Unconfirmed,
    failures: &mut u32,
) -> Result<(), ConnectionError> {
    let mut batch = Vec::new();
    let mut limit = patience(config, *failures);
    let mut progress = Instant::now();
    // A message that the server is returning. A publisher gets no other content.
    let mut returning: Option<Incoming> = None;
    loop {
        while let Some(frame) = connection.next_frame()? {
            match frame {
                Frame::Method(frame::CONNECTION_BLOCKED, mut arguments) => {
                    let reason = frame::short_string(&mut arguments)?;
                    let reason = String::from_utf8_lossy(&reason);
                    note_alarm(outbox, &reason);
                }
                Frame::Header(header) => returning = Some(Incoming::new(header)?),
                Frame::Body(part) => returning.as_mut().ok_or_else(frame::malformed)?.add(part),
                Frame::Method(method @ (frame::BASIC_ACK | frame::BASIC_NACK), mut arguments) => {
                    let (number, multiple) = (arguments.try_get_u64()?, arguments.try_get_u8()? & 1 == 1);
                    if method == frame::BASIC_NACK {
                        outbox.note_error(&NACK);
                    }
                    outbox.settle(unconfirmed.take(number, multiple).map(|sent| {
                        let outcome = match (method, sent.is_returned) {
                            (frame::BASIC_ACK, false) => Outcome::Acknowledged,
                            // After a nack, the failed queue may still have the message, and so may other groups'
                            // queues.
                            (_, false) => Outcome::Unknown(UnknownReason::Disconnected),
                            _ => outbox.rejected(RejectReason::Refused, &NO_ROUTE),
                        };
                        (sent.token, outcome)
                    }));
                    unconfirmed.trim();
                    (*failures, limit) = (0, config.answer_timeout());
                    progress = Instant::now();
                }
                _ => {}
            }
            if let Some(whole) = returning.take_if(|incoming| incoming.is_whole()) {
                unconfirmed.mark_returned(&whole.message);
            }
        }
        if unconfirmed.sent.is_empty() {
            progress = Instant::now();
        } else if progress.elapsed() > limit {
            return Err(timed_out());
        }
        if connection.output.is_empty() {
            outbox.take(BATCH, &mut batch);
        }
        for (mut message, token) in batch.drain(..) {
            if target.publish(config, connection, &mut message) {
                unconfirmed.push(message, token);
            } else {
                outbox.settle([(token, Outcome::Rejected(RejectReason::TooLarge))]);
            }
        }
        let is_drained = outbox.is_drained();
        if is_drained && unconfirmed.sent.is_empty() {
            return Ok(());
        }
        let wants_more = !is_drained && connection.output.is_empty();
        tokio::select! {
            biased;
            moved = connection.transfer() => moved?,
            () = outbox.arrived(), if wants_more => {}
        }
    }
}

/// Sent messages by their number on the channel, from 1. Confirms may come in any order.
#[derive(Default)]
struct Unconfirmed {
    /// The number of messages before the first of `sent`.
    confirmed: u64,
    sent: VecDeque<Option<Sent>>,
}

struct Sent {
    token: Token,
    id: MessageId,
    payload: Bytes,
    is_returned: bool,
}

impl Unconfirmed {
    fn push(&mut self, Message { id, payload, .. }: Message, token: Token) {
        self.sent.push_back(Some(Sent { token, id, payload, is_returned: false }));
    }

    /// The server returns an unroutable message without its number, and then confirms it like any other. Earlier
    /// messages may still wait for their queue, so only the content shows which one it is.
    fn mark_returned(&mut self, returned: &Message) {
        let mut waiting = self.sent.iter_mut().flatten().filter(|sent| !sent.is_returned);
        if let Some(sent) = waiting.find(|sent| sent.id == returned.id && sent.payload == returned.payload) {
            sent.is_returned = true;
        }
    }

    fn take(&mut self, number: u64, multiple: bool) -> impl Iterator<Item = Sent> {
        let end = usize::try_from(number.saturating_sub(self.confirmed)).unwrap_or(usize::MAX);
        let start = if multiple { 0 } else { end.saturating_sub(1) };
        self.sent.iter_mut().take(end).skip(start).filter_map(Option::take)
    }

    fn trim(&mut self) {
        while self.sent.pop_front_if(|sent| sent.is_none()).is_some() {
            self.confirmed += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered(number: u64) -> Message {
        Message::new(number.to_string())
    }

    fn five_sent() -> Unconfirmed {
        let mut sent = Unconfirmed::default();
        for number in 1..=5 {
            sent.push(numbered(number), Token(number));
        }
        sent
    }

    #[test]
    fn a_return_is_charged_to_its_own_message() {
        let mut sent = five_sent();
        sent.mark_returned(&numbered(4));
        let returned: Vec<_> = sent.take(5, true).map(|sent| sent.is_returned).collect();
        assert_eq!(returned, [false, false, false, true, false]);
    }

    #[test]
    fn each_message_is_confirmed_once_in_any_order() {
        let mut sent = five_sent();
        let confirms: [(u64, bool, &[u64]); 5] =
            [(2, false, &[2]), (3, true, &[1, 3]), (3, false, &[]), (9, false, &[]), (5, true, &[4, 5])];
        for (number, multiple, wanted) in confirms {
            assert_eq!(sent.take(number, multiple).map(|sent| sent.token.0).collect::<Vec<_>>(), wanted);
            sent.trim();
        }
        assert!(sent.sent.is_empty());
    }
}
