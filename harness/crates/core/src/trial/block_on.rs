//! Blocks on a future on a thread without a runtime. The pacing thread publishes this way.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::Duration;

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.0.unpark();
    }
}

/// Blocks a thread on futures. Each thread creates one, so that a wait allocates nothing.
pub(super) struct Parker(Waker);

impl Parker {
    /// For the calling thread.
    pub(super) fn new() -> Self {
        Self(Waker::from(Arc::new(Unpark(std::thread::current()))))
    }

    /// Polls `future` to its end, unless `give_up` becomes true first. That is checked at least every `interval`.
    pub(super) fn block_on<F: Future>(
        &self,
        future: F,
        interval: Duration,
        give_up: impl Fn() -> bool,
    ) -> Option<F::Output> {
        let mut future = pin!(future);
        let mut context = Context::from_waker(&self.0);
        loop {
            match future.as_mut().poll(&mut context) {
                Poll::Ready(output) => return Some(output),
                Poll::Pending if give_up() => return None,
                Poll::Pending => std::thread::park_timeout(interval),
            }
        }
    }

    /// Polls `future` to its end, and also returns whether it had to wait.
    pub(super) fn wait_for<F: Future>(&self, future: F) -> (F::Output, bool) {
        let mut future = pin!(future);
        let mut context = Context::from_waker(&self.0);
        let mut waited = false;
        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
                return (output, waited);
            }
            waited = true;
            std::thread::park();
        }
    }
}
