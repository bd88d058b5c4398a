//! Publishing through lapin. No message waits for the write or the confirm of the one before.

use std::io;
use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions};
use lapin::types::{AMQPValue, FieldTable, ShortString};
use lapin::{BasicProperties, Event};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::{Session, within};
use crate::connections::boxed_task;
use crate::message::Message;
use crate::outbox::Outbox;
use crate::outbox::pipelined::{self, Pipelined};
use crate::rabbitmq::RabbitmqConfig;
use crate::rabbitmq::content::{KEY, PERSISTENT};
use crate::{Outcome, RejectReason, Token, UnknownReason};

/// What a header frame needs beside its table, with the longest id.
const HEADER_FRAME_BYTES: usize = 300;
/// The lengths and the type of a field in that table.
const FIELD_BYTES: usize = 6;

/// A channel with publisher confirms.
pub(in crate::rabbitmq) struct Confirming {
    session: Session,
    exchange: ShortString,
    longest_frame: usize,
    returned: Returned,
}

/// The payloads of messages that the server has returned, until their own confirms come.
///
/// lapin attaches a returned message to the next confirm, which may be that of an earlier message. So only the content
/// shows which message came back.
#[derive(Default)]
struct Returned(Mutex<Vec<Vec<u8>>>);

impl Returned {
    /// Keeps what came `attached` to the confirm of a message, and tells whether that message itself came back.
    fn includes(&self, confirmed: &[u8], attached: Option<Vec<u8>>) -> bool {
        let mut payloads = self.0.lock();
        payloads.extend(attached);
        let Some(index) = payloads.iter().position(|payload| payload == confirmed) else { return false };
        payloads.swap_remove(index);
        true
    }
}

impl Confirming {
    pub(in crate::rabbitmq) fn open(config: &RabbitmqConfig) -> BoxFuture<'_, io::Result<Self>> {
        Box::pin(async {
            let session = Session::connect(config).await?;
            within(config.answer_timeout(), session.channel.confirm_select(ConfirmSelectOptions::default()))
                .await?;
            let longest_frame = session.connection.configuration().frame_max() as usize;
            let exchange = config.exchange.as_str().into();
            Ok(Self { session, exchange, longest_frame, returned: Returned::default() })
        })
    }

    pub(in crate::rabbitmq) async fn run(
        self,
        config: Arc<RabbitmqConfig>,
        outbox: Arc<Outbox>,
        stop: CancellationToken,
    ) {
        self.watch_alarms(&outbox, &stop);
        let reopen = || async {
            let reopened = Self::open(&config).await?;
            reopened.watch_alarms(&outbox, &stop);
            io::Result::Ok(reopened)
        };
        pipelined::run(self, reopen, config.answer_timeout(), Arc::clone(&outbox), stop.clone()).await;
    }

    /// Notes the first alarm that blocks this connection. The library tells of it only in an event.
    fn watch_alarms(&self, outbox: &Arc<Outbox>, stop: &CancellationToken) {
        let mut events = Box::pin(self.session.connection.events_listener());
        let outbox = Arc::downgrade(outbox);
        let stop = stop.clone();
        tokio::spawn(boxed_task(async move {
            while let Some(Some(event)) = stop.run_until_cancelled(events.next()).await {
                if let Event::ConnectionBlocked(reason) = event
                    && let Some(outbox) = outbox.upgrade()
                {
                    return crate::rabbitmq::publisher::note_alarm(&outbox, &reason);
                }
            }
        }));
    }

    /// `None` if AMQP cannot carry the id or the headers.
    fn properties(&self, Message { id, key, headers, .. }: &Message) -> Option<BasicProperties> {
        let mut properties = BasicProperties::default().with_delivery_mode(PERSISTENT);
        if !id.is_empty() {
            properties = properties.with_message_id(ShortString::try_new(id.as_str()).ok()?);
        }
        let (mut table, mut bytes) = (FieldTable::default(), HEADER_FRAME_BYTES);
        let key = (!key.is_empty()).then_some((KEY.as_bytes(), key));
        for (name, value) in key.into_iter().chain(headers.iter().map(|(name, value)| (&name[..], value))) {
            bytes += name.len() + value.len() + FIELD_BYTES;
            let name = ShortString::try_new(str::from_utf8(name).ok()?).ok()?;
            table.insert(name, AMQPValue::LongString(value.to_vec().into()));
        }
        if !table.inner().is_empty() {
            properties = properties.with_headers(table);
        }
        (bytes <= self.longest_frame).then_some(properties)
    }
}

impl Pipelined for Confirming {
    const BATCH: usize = 1;
    type Outcomes = [Outcome; 1];

    fn send<'a>(
        &'a self,
        messages: &[(Message, Token)],
        outbox: &'a Outbox,
    ) -> impl Future<Output = io::Result<[Outcome; 1]>> + Send + use<'a> {
        let (message, _) = &messages[0];
        let (properties, payload) = (self.properties(message), message.payload.clone());
        async move {
            let Some(properties) = properties else { return Ok([Outcome::Rejected(RejectReason::TooLarge)]) };
            let options = BasicPublishOptions { mandatory: true, immediate: false };
            let written = self.session.channel.basic_publish(
                self.exchange.clone(),
                "".into(),
                options,
                &payload,
                properties,
            );
            let confirmation = written.await.map_err(io::Error::other)?.await.map_err(io::Error::other)?;
            let is_ack = confirmation.is_ack();
            let attached = confirmation.take_message().map(|returned| returned.delivery.data);
            let outcome = if self.returned.includes(&payload, attached) {
                outbox.rejected(RejectReason::Refused, &crate::rabbitmq::publisher::NO_ROUTE)
            } else if is_ack {
                Outcome::Acknowledged
            } else {
                outbox.note_error(&crate::rabbitmq::publisher::NACK);
                Outcome::Unknown(UnknownReason::Disconnected)
            };
            Ok([outcome])
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_return_is_charged_to_the_message_that_came_back() {
        let returned = Returned::default();
        assert!(!returned.includes(b"first", Some(b"second".to_vec())));
        assert!(returned.includes(b"second", None));
        assert!(returned.includes(b"third", Some(b"third".to_vec())));
        assert!(!returned.includes(b"second", None), "a later message with the same payload was stored");
    }
}
