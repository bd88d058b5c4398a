//! Blocks on a future on a thread without a runtime. The pacing thread publishes this way.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;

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

    /// Polls `future` to its end, parked in between.
    pub(super) fn block_on<F: Future>(&self, future: F) -> F::Output {
        self.wait_for(future).0
    }

    /// Like `block_on`; also returns whether it had to wait.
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
