//! Sends a message at once, although the producer has a linger.
//!
//! librdkafka's `linger.ms` is fixed for the life of a producer, but it counts as zero during a `flush`. That call blocks, so a
//! thread of its own makes it. While nobody wakes the thread, the producer batches as if it were not there.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::JoinHandle;
use std::time::Duration;

use super::native::TopicHandle;
use super::reports::Reports;
use super::{blocking, failed};
use crate::QueueError;

/// A flush ends when nothing is in flight, or after this time. Batching resumes then.
const FLUSH_MAX: Duration = Duration::from_millis(2);

/// The thread of one producer. Dropping it stops the thread.
pub(super) struct Flusher {
    signals: Arc<Signals>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Signals {
    is_wanted: AtomicBool,
    is_stopped: AtomicBool,
}

/// The flusher's thread. It sleeps between the requests.
fn flush_on_request(topic: &TopicHandle<Reports>, signals: &Signals) {
    while !signals.is_stopped.load(SeqCst) {
        if signals.is_wanted.swap(false, SeqCst) {
            topic.flush(FLUSH_MAX);
        } else {
            std::thread::park();
        }
    }
}

impl Flusher {
    pub(super) fn start(topic: Arc<TopicHandle<Reports>>) -> Result<Self, QueueError> {
        let signals = Arc::new(Signals::default());
        let shared = Arc::clone(&signals);
        let thread = blocking::spawn("flusher", Box::new(move || flush_on_request(&topic, &shared)))
            .map_err(failed)?;
        Ok(Self { signals, thread: Some(thread) })
    }

    /// Ends the wait of the messages that the producer has now.
    pub(super) fn wake(&self) {
        if !self.signals.is_wanted.swap(true, SeqCst)
            && let Some(thread) = &self.thread
        {
            thread.thread().unpark();
        }
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        self.signals.is_stopped.store(true, SeqCst);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            let _ = thread.join();
        }
    }
}
