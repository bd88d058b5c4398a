//! The task of a consuming connection: it hands deliveries to the subscriber and sends its acknowledgements in batches.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::Buf as _;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::connection::{Connection, ConnectionError, PAUSE, patience};
use super::content::Incoming;
use super::deliveries::{Answer, Deliveries};
use super::frame::{self, Frame};
use super::{RabbitmqConfig, RabbitmqKind};
use crate::delivery::{DeliveryContext, Disposition, Dispositions, Entry};

pub(super) const CONSUMER_TAG: &str = "qb";
/// The maximum number of acks and nacks sent together.
pub(super) const BATCH: usize = 1_024;
const NO_WAIT: u8 = 1;
const REQUEUE: u8 = 2;

pub(super) struct Consumer {
    pub(super) config: Arc<RabbitmqConfig>,
    pub(super) queue: String,
    pub(super) prefetch: u16,
    /// For delivery at most once.
    pub(super) drops_redelivered: bool,
    pub(super) context: Weak<DeliveryContext<u64>>,
    pub(super) dispositions: Dispositions<u64>,
    pub(super) unacknowledged: Arc<AtomicU64>,
    pub(super) stop: CancellationToken,
    /// The stream offset at which to resume after a reconnect.
    pub(super) next_offset: i64,
}

impl Consumer {
    pub(super) async fn subscribe(&self, connection: &mut Connection) -> Result<(), ConnectionError> {
        connection.call(frame::BASIC_QOS, |to| to.u32(0).u16(self.prefetch).u8(0)).await?;
        let consumed = connection.call(frame::BASIC_CONSUME, |to| {
            to.u16(0).short(&self.queue).short(CONSUMER_TAG).u8(0).sized(|to| match self.config.kind {
                RabbitmqKind::Quorum | RabbitmqKind::Classic => to,
                RabbitmqKind::Stream => to.number_field("x-stream-offset", self.next_offset),
            })
        });
        consumed.await.map(drop)
    }

    /// Ends when the subscriber and all its deliveries are gone, or when the queue is closed and all acks are sent.
    pub(super) async fn run(mut self, mut connection: Connection) {
        let mut base = 0;
        loop {
            let mut deliveries = Deliveries::new(base, &self.unacknowledged);
            let ended = self.receive(&mut connection, &mut deliveries).await;
            base = deliveries.end();
            let Err(error) = ended else { return connection.close().await };
            DeliveryContext::note_error(&self.context, "receiving", &error);
            drop(connection);
            let Some(Some(new)) = self.stop.run_until_cancelled(self.reconnect()).await else { return };
            connection = new;
        }
    }

    async fn reconnect(&self) -> Option<Connection> {
        let mut failures = 0;
        while self.context.strong_count() > 0 {
            sleep(PAUSE).await;
            let Ok(mut connection) = Connection::connect(&self.config).await else { continue };
            failures += 1;
            if let Ok(Ok(())) =
                timeout(patience(&self.config, failures), self.subscribe(&mut connection)).await
            {
                self.context.upgrade()?.counters.reconnects.fetch_add(1, Ordering::Relaxed);
                return Some(connection);
            }
        }
        None
    }

    async fn receive(
        &mut self,
        connection: &mut Connection,
        deliveries: &mut Deliveries,
    ) -> Result<(), ConnectionError> {
        let (mut unsent, mut entries) = (Vec::new(), Vec::new());
        let (mut incoming, mut tag, mut redelivered, mut is_ending) = (None, 0, false, false);
        let mut stopped = std::pin::pin!(self.stop.clone().cancelled_owned());
        loop {
            let mut next_offset = self.next_offset;
            while let Some(frame) = connection.next_frame()? {
                match frame {
                    Frame::Method(frame::BASIC_DELIVER, mut arguments) => {
                        frame::short_string(&mut arguments)?;
                        tag = arguments.try_get_u64()?;
                        redelivered = arguments.try_get_u8()? & 1 == 1;
                    }
                    Frame::Method(frame::BASIC_CANCEL, _) => {
                        return Err(ConnectionError::Closed(
                            0,
                            "the server cancelled the consumer".to_owned(),
                        ));
                    }
                    Frame::Header(header) => incoming = Some(Incoming::new(header)?),
                    Frame::Body(part) => incoming.as_mut().ok_or_else(frame::malformed)?.add(part),
                    Frame::Method(..) | Frame::Heartbeat => {}
                }
                let Some(whole) = incoming.take_if(|incoming| incoming.is_whole()) else { continue };
                let id = deliveries.open(tag);
                next_offset = whole.offset.map_or(next_offset, |offset| offset.saturating_add(1));
                if redelivered && self.drops_redelivered {
                    unsent.push(Disposition::Done(id));
                } else {
                    entries.push(Entry::new(id, whole.message, (!redelivered).then_some(1)));
                }
            }
            if !entries.is_empty()
                && let Some(context) = self.context.upgrade()
            {
                context.push(entries.drain(..));
                self.next_offset = next_offset;
            }
            deliveries.settle(unsent.drain(..), |answer| send(connection, answer));
            tokio::select! {
                biased;
                count = self.dispositions.recv_many(&mut unsent, BATCH) => if count == 0 { return Ok(()) },
                () = &mut stopped, if !is_ending => {
                    self.dispositions.close();
                    is_ending = true;
                }
                moved = connection.transfer() => moved?,
            }
        }
    }
}

fn send(connection: &mut Connection, answer: Answer) {
    match answer {
        Answer::Ack { tag, multiple } => {
            connection.send(frame::BASIC_ACK, |to| to.u64(tag).u8(multiple.into()))
        }
        Answer::Nack { tag, requeue } => {
            connection.send(frame::BASIC_NACK, |to| to.u64(tag).u8(if requeue { REQUEUE } else { 0 }));
        }
        Answer::Cancel => connection.send(frame::BASIC_CANCEL, |to| to.short(CONSUMER_TAG).u8(NO_WAIT)),
    }
}
