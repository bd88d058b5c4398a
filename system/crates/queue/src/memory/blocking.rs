//! Blocking calls for threads without a runtime. A thread yields a few times, which is enough in a busy queue, and then
//! parks until it is woken.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;

use super::delivery::MemoryDelivery;
use super::publisher::{MemoryPublisher, Publish};
use super::subscriber::MemorySubscriber;
use crate::{PublishError, SubscribeError};

/// How often a thread yields before it parks. Parking and waking cost the thread as much as a few dozen yields, and
/// cost the waking thread as much again.
const YIELDS: usize = 64;

impl<T: Clone> MemoryPublisher<T> {
    /// [`send`](Self::send) for a thread: blocks it while the queue is full, if that is the policy.
    ///
    /// # Errors
    /// The queue is closed, or full and set to reject.
    #[inline]
    pub fn send_blocking(&self, item: T) -> Result<(), PublishError> {
        let mut item = Some(item);
        match (self.try_send(&mut item), item) {
            // Wrapped in a `Publish`: passing the item's address to a call would keep the compiler from writing the
            // item straight into its envelope.
            (Err(PublishError::Full), Some(item)) if self.shared.waits_when_full() => {
                self.send_when_room(self.send(item))
            }
            (sent, _) => sent,
        }
    }

    #[cold]
    fn send_when_room(&self, mut publish: Publish<'_, T>) -> Result<(), PublishError> {
        for _ in 0..YIELDS {
            std::thread::yield_now();
            match self.try_send(&mut publish.item) {
                Err(PublishError::Full) => {}
                sent => return sent,
            }
        }
        sleep_until_ready(publish)
    }
}

impl<T: Clone> MemorySubscriber<T> {
    /// [`receive`](Self::receive) for a thread: blocks it until there is a message. A message that was given
    /// back with a delay needs a runtime to come again.
    ///
    /// # Errors
    /// The queue is closed and empty.
    #[inline]
    pub fn receive_blocking(&mut self) -> Result<MemoryDelivery<T>, SubscribeError> {
        match self.try_receive()? {
            Some(delivery) => Ok(delivery),
            None => self.receive_slow(),
        }
    }

    #[cold]
    fn receive_slow(&mut self) -> Result<MemoryDelivery<T>, SubscribeError> {
        for _ in 0..YIELDS {
            std::thread::yield_now();
            if let Some(delivery) = self.try_receive()? {
                return Ok(delivery);
            }
        }
        sleep_until_ready(self.receive())
    }
}

struct Sleeper(Thread);

impl Wake for Sleeper {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

fn sleep_until_ready<F: Future>(future: F) -> F::Output {
    let waker = Waker::from(Arc::new(Sleeper(std::thread::current())));
    let mut context = Context::from_waker(&waker);
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut context) {
            Poll::Ready(output) => return output,
            Poll::Pending => std::thread::park(),
        }
    }
}
