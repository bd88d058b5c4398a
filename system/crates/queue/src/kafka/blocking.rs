//! Runs librdkafka's blocking calls on a thread of their own, so that an async caller never blocks and
//! needs no runtime.
//!
//! Only for rare calls (open, depth, flush, close): a thread costs about 30 µs. Every such call has its own timeout. If
//! the caller stops waiting, the thread runs on until the call returns.

use std::thread::{Builder, JoinHandle};

use tokio::sync::oneshot;

use super::failed;
use crate::QueueError;

/// Runs `work` on a new thread and waits for its result.
pub(super) async fn run<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, QueueError> {
    let (done, result) = oneshot::channel();
    // The caller may have stopped waiting.
    spawn(name, Box::new(move || drop(done.send(work())))).map_err(failed)?;
    result.await.map_err(|_| failed(format!("the {name} thread ended without a result")))
}

/// Starts the thread `kafka-{name}`. `work` is boxed so that the code that starts threads is compiled once.
pub(super) fn spawn(name: &str, work: Box<dyn FnOnce() + Send>) -> Result<JoinHandle<()>, String> {
    Builder::new()
        .name(format!("kafka-{name}"))
        .spawn(work)
        .map_err(|error| format!("cannot start a thread: {error}"))
}
