//! The sending side of the in-process queue.

use std::collections::VecDeque;
use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use super::shared::Shared;
use super::state::Refusal;
use crate::message::Message;
use crate::{Completions, Outcome, PublishError, Publisher, Submitted, Token};

/// Messages of a batch handed over at once; bounds how long the lock is held and the tokens kept aside.
const AT_ONCE: usize = 64;

/// Sends into a [`Memory`](super::Memory) queue. A message is acknowledged when it is in the queue.
pub struct MemoryPublisher<T> {
    pub(super) shared: Arc<Shared<T>>,
    completions: Option<Arc<dyn Completions>>,
}

impl<T> Clone for MemoryPublisher<T> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), completions: self.completions.clone() }
    }
}

impl<T> fmt::Debug for MemoryPublisher<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryPublisher").field("config", self.shared.config()).finish_non_exhaustive()
    }
}

impl<T: Clone> MemoryPublisher<T> {
    pub(super) fn new(shared: Arc<Shared<T>>, completions: Option<Arc<dyn Completions>>) -> Self {
        Self { shared, completions }
    }

    /// Puts `item` in the queue; waits for room if that is the policy. Dropping the future before it is
    /// ready sends nothing.
    #[inline]
    pub fn send(&self, item: T) -> Publish<'_, T> {
        Publish { shared: &self.shared, item: Some(item), ticket: None }
    }

    /// Puts `item` in the queue if there is room now, whatever the policy. Takes it out of its place only
    /// then.
    ///
    /// # Errors
    /// The queue is full or closed.
    #[inline(always)]
    pub fn try_send(&self, item: &mut Option<T>) -> Result<(), PublishError> {
        let Err(refusal) = self.shared.offer(item) else { return Ok(()) };
        // A publisher that is set to wait was not refused.
        if refusal == Refusal::Closed || !self.shared.waits_when_full() {
            self.shared.refuse();
        }
        Err(refusal.into())
    }

    /// Waits until at least one message of `batch` was taken, or fails; `taken` hears of each token.
    async fn send_batch(
        &self,
        batch: &mut VecDeque<(T, Token)>,
        mut taken: impl FnMut(Token),
    ) -> Result<usize, PublishError> {
        let mut room = Ticket { shared: &self.shared, ticket: None };
        let mut count = 0;
        while !batch.is_empty() {
            let mut tokens = [Token(0); AT_ONCE];
            let (sent, end) =
                poll_fn(|context| self.send_some(batch, &mut tokens, &mut room.ticket, count == 0, context))
                    .await;
            tokens[..sent].iter().for_each(|token| taken(*token));
            count += sent;
            match end {
                None => {}
                Some(refusal) if count == 0 => return Err(refusal.into()),
                Some(_) => break,
            }
        }
        Ok(count)
    }

    /// Hands over at most [`AT_ONCE`] messages. Waits for room only when `may_wait` and none was taken.
    fn send_some(
        &self,
        batch: &mut VecDeque<(T, Token)>,
        tokens: &mut [Token; AT_ONCE],
        ticket: &mut Option<u64>,
        may_wait: bool,
        context: &Context<'_>,
    ) -> Poll<(usize, Option<Refusal>)> {
        self.shared.step(|state, counters, wakes| {
            for (sent, told) in tokens.iter_mut().enumerate() {
                let Some((item, token)) = batch.pop_front() else { return Poll::Ready((sent, None)) };
                let mut slot = Some(item);
                let offered = state.offer(&mut slot, counters, wakes);
                if let Some(item) = slot {
                    batch.push_front((item, token));
                }
                match offered {
                    Ok(()) => *told = token,
                    Err(Refusal::Full) if sent == 0 && may_wait && self.shared.waits_when_full() => {
                        state.wait_for_room(ticket, context.waker(), wakes);
                        return Poll::Pending;
                    }
                    Err(refusal) => {
                        if sent == 0 && may_wait {
                            self.shared.refuse();
                        }
                        return Poll::Ready((sent, Some(refusal)));
                    }
                }
            }
            Poll::Ready((AT_ONCE, None))
        })
    }
}

/// A place in the line for room; given up when dropped.
struct Ticket<'a, T: Clone> {
    shared: &'a Shared<T>,
    ticket: Option<u64>,
}

impl<T: Clone> Drop for Ticket<'_, T> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.shared.step(|state, _, wakes| state.leave(ticket, wakes));
        }
    }
}

/// One item on its way into the queue.
#[must_use = "nothing is sent until this is awaited"]
pub struct Publish<'a, T: Clone> {
    shared: &'a Shared<T>,
    pub(super) item: Option<T>,
    ticket: Option<u64>,
}

impl<T: Clone> fmt::Debug for Publish<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Publish").field("waiting", &self.ticket).finish_non_exhaustive()
    }
}

/// The item is moved out, never pinned.
impl<T: Clone> Unpin for Publish<'_, T> {}

impl<T: Clone> Future for Publish<'_, T> {
    type Output = Result<(), PublishError>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { shared, item, ticket } = &mut *self;
        let mut offered = shared.offer(item);
        if offered == Err(Refusal::Full) && shared.waits_when_full() {
            offered = shared.step(|state, counters, wakes| {
                let offered = state.offer(item, counters, wakes);
                if offered == Err(Refusal::Full) {
                    state.wait_for_room(ticket, context.waker(), wakes);
                }
                offered
            });
            if offered == Err(Refusal::Full) {
                return Poll::Pending;
            }
        }
        Poll::Ready(offered.map_err(|refusal| {
            shared.refuse();
            refusal.into()
        }))
    }
}

impl<T: Clone> Drop for Publish<'_, T> {
    #[inline]
    fn drop(&mut self) {
        if self.ticket.is_some() {
            drop(Ticket { shared: self.shared, ticket: self.ticket.take() });
        }
    }
}

impl MemoryPublisher<Message> {
    /// The error for a message over the payload limit.
    #[inline]
    fn check(&self, message: &Message) -> Result<(), PublishError> {
        let size = message.payload.len();
        match self.shared.config().max_payload_bytes {
            Some(limit) if size > limit => {
                self.shared.refuse();
                Err(PublishError::TooLarge { size, limit })
            }
            _ => Ok(()),
        }
    }
}

impl Publisher for MemoryPublisher<Message> {
    #[inline]
    async fn publish(&self, message: Message, _: Token) -> Result<Submitted, PublishError> {
        self.check(&message)?;
        self.send(message).await.map(|()| Submitted::Acknowledged)
    }

    async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        let limit = self.shared.config().max_payload_bytes;
        let fits = limit.map_or(batch.len(), |limit| {
            batch.iter().take_while(|(message, _)| message.payload.len() <= limit).count()
        });
        if let Some((first, _)) = batch.front().filter(|_| fits == 0) {
            self.check(first)?;
        }
        let mut rest = Rest { tail: batch.split_off(fits), batch };
        let Rest { batch, .. } = &mut rest;
        self.send_batch(batch, |token| {
            if let Some(completions) = &self.completions {
                completions.complete(token, Outcome::Acknowledged);
            }
        })
        .await
    }

    async fn flush(&self, _: Duration) -> usize {
        // A message has its outcome when `publish` returns.
        0
    }
}

/// Puts the part of a batch that starts with an oversized message back behind the other, also when the
/// call is dropped.
struct Rest<'a> {
    batch: &'a mut VecDeque<(Message, Token)>,
    tail: VecDeque<(Message, Token)>,
}

impl Drop for Rest<'_> {
    fn drop(&mut self) {
        self.batch.append(&mut self.tail);
    }
}
