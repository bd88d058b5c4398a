//! The sending side of the in-process queue.

use std::collections::VecDeque;
use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use super::shared::Shared;
use super::state::{Refusal, Wake};
use crate::message::Message;
use crate::{Completions, Outcome, Oversize, PublishError, Publisher, Submitted, Token};

/// The most messages of a batch that are enqueued in one step. Bounds the time under the lock and the token array.
const MAX_PER_STEP: usize = 64;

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
        Publish { shared: &self.shared, item: Some(item), waiter_id: None }
    }

    /// Puts `item` in the queue if there is room now, whatever the policy. On failure the item stays in its `Option`.
    ///
    /// # Errors
    /// The queue is full or closed.
    #[inline(always)]
    pub fn try_send(&self, item: &mut Option<T>) -> Result<(), PublishError> {
        let Err(refusal) = self.shared.offer(item, Wake::Now) else { return Ok(()) };
        // Under the wait policy, a full queue does not count as a refusal.
        if refusal == Refusal::Closed || !self.shared.waits_when_full() {
            self.shared.refuse();
        }
        Err(refusal.into())
    }

    /// Waits until at least one message of `batch` is enqueued, or fails. Calls `taken` with each enqueued token.
    async fn send_batch(
        &self,
        batch: &mut VecDeque<(T, Token)>,
        mut taken: impl FnMut(Token),
    ) -> Result<usize, PublishError> {
        let mut room = WaitGuard { shared: &self.shared, waiter_id: None };
        let mut count = 0;
        while !batch.is_empty() {
            let mut tokens = [Token(0); MAX_PER_STEP];
            let (sent, end) = poll_fn(|context| {
                self.send_some(batch, &mut tokens, &mut room.waiter_id, count == 0, context)
            })
            .await;
            for token in &tokens[..sent] {
                taken(*token);
            }
            count += sent;
            match end {
                None => {}
                Some(refusal) if count == 0 => return Err(refusal.into()),
                Some(_) => break,
            }
        }
        Ok(count)
    }

    /// Enqueues at most [`MAX_PER_STEP`] messages. Waits for room only if `may_wait` and none was enqueued.
    fn send_some(
        &self,
        batch: &mut VecDeque<(T, Token)>,
        tokens: &mut [Token; MAX_PER_STEP],
        waiter_id: &mut Option<u64>,
        may_wait: bool,
        context: &Context<'_>,
    ) -> Poll<(usize, Option<Refusal>)> {
        self.shared.step(|state, counters, wakes| {
            for (sent, sent_token) in tokens.iter_mut().enumerate() {
                let Some((item, token)) = batch.pop_front() else { return Poll::Ready((sent, None)) };
                let mut slot = Some(item);
                let offered = state.offer(&mut slot, Wake::Now, counters, wakes);
                if let Some(item) = slot {
                    batch.push_front((item, token));
                }
                match offered {
                    Ok(()) => *sent_token = token,
                    Err(Refusal::Full) if sent == 0 && may_wait && self.shared.waits_when_full() => {
                        state.wait_for_room(waiter_id, context.waker(), wakes);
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
            Poll::Ready((MAX_PER_STEP, None))
        })
    }
}

/// Removes a publisher from the wait list when dropped.
struct WaitGuard<'a, T: Clone> {
    shared: &'a Shared<T>,
    waiter_id: Option<u64>,
}

impl<T: Clone> Drop for WaitGuard<'_, T> {
    fn drop(&mut self) {
        if let Some(waiter_id) = self.waiter_id {
            self.shared.step(|state, _, wakes| state.leave(waiter_id, wakes));
        }
    }
}

/// A future that puts one item in the queue.
#[must_use = "nothing is sent until this is awaited"]
pub struct Publish<'a, T: Clone> {
    shared: &'a Shared<T>,
    pub(super) item: Option<T>,
    waiter_id: Option<u64>,
}

impl<T: Clone> fmt::Debug for Publish<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Publish").field("waiting", &self.waiter_id).finish_non_exhaustive()
    }
}

/// The item is moved out, never pinned.
impl<T: Clone> Unpin for Publish<'_, T> {}

impl<T: Clone> Future for Publish<'_, T> {
    type Output = Result<(), PublishError>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { shared, item, waiter_id } = &mut *self;
        let mut offered = shared.offer(item, Wake::Now);
        if offered == Err(Refusal::Full) && shared.waits_when_full() {
            offered = shared.step(|state, counters, wakes| {
                let offered = state.offer(item, Wake::Now, counters, wakes);
                if offered == Err(Refusal::Full) {
                    state.wait_for_room(waiter_id, context.waker(), wakes);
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
        if self.waiter_id.is_some() {
            drop(WaitGuard { shared: self.shared, waiter_id: self.waiter_id.take() });
        }
    }
}

impl MemoryPublisher<Message> {
    /// The error for a message over the payload limit.
    #[inline]
    fn check(&self, message: &Message) -> Result<(), PublishError> {
        self.check_size(message).map_err(|oversize| {
            self.shared.refuse();
            oversize.into()
        })
    }
}

impl Publisher for MemoryPublisher<Message> {
    #[inline]
    fn check_size(&self, message: &Message) -> Result<(), Oversize> {
        Oversize::check(message.payload.len(), self.shared.config().max_payload_bytes.unwrap_or(usize::MAX))
    }

    #[inline]
    async fn publish(&self, message: Message, _: Token) -> Result<Submitted, PublishError> {
        self.check(&message)?;
        self.send(message).await.map(|()| Submitted::Acknowledged)
    }

    #[inline]
    async fn publish_quietly(&self, message: Message, _: Token) -> Result<Submitted, PublishError> {
        self.check(&message)?;
        let mut publish = self.send(message);
        if self.shared.offer(&mut publish.item, Wake::Later).is_err() {
            self.wake_consumers();
            publish.await?;
        }
        Ok(Submitted::Acknowledged)
    }

    fn stores_groups(&self) -> bool {
        true
    }

    #[inline]
    fn store_group(&self, group: impl Iterator<Item = Message>) -> usize {
        let limit = self.shared.config().max_payload_bytes.unwrap_or(usize::MAX);
        self.shared.step(|state, counters, wakes| {
            let fitting = group.take_while(|message| message.payload.len() <= limit);
            fitting.map_while(|it| state.offer(&mut Some(it), Wake::Later, counters, wakes).ok()).count()
        })
    }

    fn wake_consumers(&self) {
        self.shared.step(|state, _, wakes| state.wake_consumers(wakes));
    }

    async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        let limit = self.shared.config().max_payload_bytes;
        let fits = limit.map_or(batch.len(), |limit| {
            batch.iter().take_while(|(message, _)| message.payload.len() <= limit).count()
        });
        if fits == 0
            && let Some((first, _)) = batch.front()
        {
            self.check(first)?;
        }
        let mut rest = BatchTail { tail: batch.split_off(fits), batch };
        let BatchTail { batch, .. } = &mut rest;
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

/// Holds a batch's tail from its first oversized message on, and appends it to the batch again when dropped, also if
/// the call is cancelled.
struct BatchTail<'a> {
    batch: &'a mut VecDeque<(Message, Token)>,
    tail: VecDeque<(Message, Token)>,
}

impl Drop for BatchTail<'_> {
    fn drop(&mut self) {
        self.batch.append(&mut self.tail);
    }
}
