//! The receiving side: a member of a consumer group with offsets stored after processing.
//!
//! Delivery is at least once: an offset is committed only when every earlier message of its partition is acknowledged.
//! This subscriber redelivers a nacked or dropped delivery after the messages already buffered. After a rebalance or a
//! restart, the group redelivers it. With [`Acknowledge::OnReceive`](crate::Acknowledge::OnReceive) offsets are
//! committed before messages are delivered: at most once, at the price of a round trip per batch.
//!
//! In a share group each message is accepted or released by itself, and the broker redelivers it to any member.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::task::{Context, Poll};
use std::time::Duration;

use super::BACKEND;
use super::membership::{Membership, Phase, Record};
use super::native::Answer;
use super::tracker::{RecordHandle, Revoked};
use crate::message::Message;
use crate::{AckError, Position, SubscribeError};

/// One member of a consumer group or share group. Dropping it leaves the group.
#[derive(Debug)]
pub struct KafkaSubscriber {
    shared: Arc<Membership>,
    local: VecDeque<Record>,
    revocations: u64,
}

impl KafkaSubscriber {
    pub(super) fn new(shared: Arc<Membership>) -> Self {
        Self { shared, local: VecDeque::new(), revocations: 0 }
    }

    /// The next record that is still ours, without waiting.
    fn next_local(&mut self) -> Option<Record> {
        if self.shared.phase() != Phase::Running {
            self.local.clear();
        }
        let revocations = self.shared.revocations.load(SeqCst);
        if revocations != self.revocations {
            self.revocations = revocations;
            let tracker = self.shared.tracker.lock();
            self.local.retain(|record| tracker.is_current(record.handle));
        }
        self.local.pop_front()
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Record, SubscribeError>> {
        let mut registered = false;
        loop {
            if let Some(record) = self.next_local() {
                return Poll::Ready(Ok(record));
            }
            self.shared.take_ready(&mut self.local)?;
            if !self.local.is_empty() {
                // Force a revocation check: the new records may be from a partition that was revoked earlier.
                self.revocations = self.revocations.wrapping_sub(1);
                continue;
            }
            if registered {
                if let Some(share) = &self.shared.share {
                    share.is_receiving.store(true, SeqCst);
                }
                return Poll::Pending;
            }
            // Register, then check once more, so that no hand-over in between is missed.
            self.shared.waker.register(context.waker());
            registered = true;
        }
    }

    fn deliver(&self, record: Record) -> KafkaDelivery {
        let Record { message, handle, position, attempts } = record;
        if attempts > 0 {
            self.shared.counters.redelivered();
        }
        let mut open = Some(handle);
        if self.shared.on_receive {
            settle(&self.shared, handle);
            self.shared.counters.acked(1);
            open = None;
        }
        KafkaDelivery { shared: Arc::clone(&self.shared), message, open, position, attempts: attempts + 1 }
    }
}

fn settle(shared: &Membership, handle: RecordHandle) -> bool {
    let mut tracker = shared.tracker.lock();
    let result = tracker.finish(handle);
    let refill_due = tracker.refill_due();
    drop(tracker);
    shared.answered(refill_due);
    !matches!(result, Err(Revoked))
}

impl crate::Subscriber for KafkaSubscriber {
    type Delivery = KafkaDelivery;

    async fn recv(&mut self) -> Result<KafkaDelivery, SubscribeError> {
        let record = poll_fn(|context| self.poll_next(context)).await?;
        self.shared.counters.delivered(1);
        Ok(self.deliver(record))
    }

    async fn recv_batch(
        &mut self,
        max: usize,
        into: &mut Vec<KafkaDelivery>,
    ) -> Result<usize, SubscribeError> {
        if max == 0 {
            return Ok(0);
        }
        let first = poll_fn(|context| self.poll_next(context)).await?;
        let mut taken = 1;
        // Count before delivering, so that an ack is never counted before its delivery.
        self.shared.counters.delivered(1);
        into.push(self.deliver(first));
        while taken < max {
            let Some(record) = self.next_local() else { break };
            self.shared.counters.delivered(1);
            into.push(self.deliver(record));
            taken += 1;
        }
        Ok(taken)
    }
}

impl Drop for KafkaSubscriber {
    fn drop(&mut self) {
        self.shared.advance(Phase::Stopping);
    }
}

/// A message delivered to a consumer.
#[derive(Debug)]
pub struct KafkaDelivery {
    shared: Arc<Membership>,
    message: Message,
    /// `Some` until the delivery is acked or nacked.
    open: Option<RecordHandle>,
    position: Position,
    attempts: u32,
}

impl KafkaDelivery {
    fn give_back(&mut self, handle: RecordHandle, delay: Duration) -> bool {
        self.shared.counters.nacked();
        if self.shared.share.is_some() {
            return self.shared.answer(handle, self.position, Answer::Release, delay);
        }
        if !self.shared.tracker.lock().is_current(handle) {
            return false;
        }
        let record = Record {
            message: std::mem::take(&mut self.message),
            handle,
            position: self.position,
            attempts: self.attempts,
        };
        self.shared.give_back(record, delay);
        true
    }

    fn too_late(&self) -> AckError {
        let lost = if self.shared.share.is_some() { "its lock" } else { "the partition" };
        let reason = format!(
            "this member of group `{}` lost {lost} before the ack or nack; its messages are delivered again",
            self.shared.group
        );
        AckError { backend: BACKEND, reason }
    }
}

impl crate::Delivery for KafkaDelivery {
    fn message(&self) -> &Message {
        &self.message
    }

    /// A cheap copy: the original stays for redelivery.
    fn take_message(&mut self) -> Message {
        if self.open.is_some() { self.message.clone() } else { std::mem::take(&mut self.message) }
    }

    /// Known only for a redelivery: a consumer group does not count, and a share group may forget in a restart.
    fn attempt(&self) -> Option<u32> {
        (self.attempts > 1).then_some(self.attempts)
    }

    /// A share group does not read the log in order.
    fn position(&self) -> Option<Position> {
        self.shared.share.is_none().then_some(self.position)
    }

    fn origin(&self) -> Option<String> {
        Some(format!("kafka partition {} offset {}", self.position.partition, self.position.offset))
    }

    fn partition(&self) -> Option<u32> {
        Some(self.position.partition)
    }

    async fn ack(mut self) -> Result<(), AckError> {
        let Some(handle) = self.open.take() else { return Ok(()) };
        let is_in_time = match self.shared.share {
            Some(_) => self.shared.answer(handle, self.position, Answer::Accept, Duration::ZERO),
            None => settle(&self.shared, handle),
        };
        if is_in_time {
            self.shared.counters.acked(1);
            Ok(())
        } else {
            self.shared.counters.nacked();
            Err(self.too_late())
        }
    }

    /// The deliveries of one member share one lock.
    async fn ack_all(deliveries: &mut Vec<Self>) -> usize {
        let mut failed = 0;
        for run in deliveries.chunk_by_mut(|one, next| Arc::ptr_eq(&one.shared, &next.shared)) {
            if run[0].shared.share.is_some() {
                continue;
            }
            let shared = Arc::clone(&run[0].shared);
            let mut tracker = shared.tracker.lock();
            let mut acked = 0;
            for handle in run.iter_mut().filter_map(|delivery| delivery.open.take()) {
                if tracker.finish(handle).is_ok() {
                    acked += 1;
                } else {
                    shared.counters.nacked();
                    failed += 1;
                }
            }
            let refill_due = tracker.refill_due();
            drop(tracker);
            shared.answered(refill_due);
            shared.counters.acked(acked);
        }
        // Only the deliveries of a share group are still open.
        for delivery in deliveries.drain(..).filter(|delivery| delivery.open.is_some()) {
            failed += usize::from(delivery.ack().await.is_err());
        }
        failed
    }

    async fn nack(mut self, delay: Duration) -> Result<(), AckError> {
        let Some(handle) = self.open.take() else { return Ok(()) };
        if self.give_back(handle, delay) { Ok(()) } else { Err(self.too_late()) }
    }
}

impl Drop for KafkaDelivery {
    fn drop(&mut self) {
        if let Some(handle) = self.open.take() {
            self.give_back(handle, Duration::ZERO);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Delivery as _, Subscriber as _};

    #[tokio::test]
    async fn a_batch_of_acks_moves_the_offset_and_fails_for_a_revoked_partition() {
        let shared =
            Arc::new(Membership::new("t".to_owned(), "g".to_owned(), 100, false, false, Arc::default()));
        for (partition, offset) in [(0, 7), (1, 3), (0, 8)] {
            let mut tracker = shared.tracker.lock();
            tracker.assign(partition);
            let handle = tracker.arrived(partition, offset).unwrap();
            let position = Position { partition, offset: offset.cast_unsigned() };
            shared.hand_over([Record { message: Message::new("x"), handle, position, attempts: 0 }]);
        }
        let (mut subscriber, mut batch) = (KafkaSubscriber::new(Arc::clone(&shared)), Vec::new());
        assert_eq!(subscriber.recv_batch(10, &mut batch).await, Ok(3));
        shared.tracker.lock().revoke(1);

        assert_eq!(KafkaDelivery::ack_all(&mut batch).await, 1);
        let mut moved = Vec::new();
        shared.tracker.lock().take_moved(|partition, offset| moved.push((partition, offset)));
        assert_eq!(moved, [(0, 9)]);
        let counted = shared.counters.snapshot();
        assert_eq!((counted.acked, counted.nacked, shared.counters.in_hand(), batch.len()), (2, 1, 0, 0));
    }
}
