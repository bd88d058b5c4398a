//! Lets a consumer subscribe again after a fault, as a worker does that its process manager restarts.
//!
//! A server may come back without the consumer's group, or without the queue. If that failed the trial, nobody would
//! learn what was lost.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use queuebench_queue::{ClientErrors, ErrorDetails as _, QueueError};
use tokio::time::{sleep, timeout};

use super::consumer::RETRY_PAUSE;
use crate::clock;
use crate::profile::Profile;

/// One consumer's means to subscribe in a trial with faults.
#[derive(Clone)]
pub(super) struct Resubscriber {
    /// Each fault of a server may end a subscription once. A further end has another cause.
    allowances_left: usize,
    /// Shared by all consumers, and reported with the client's own errors.
    errors: Arc<Mutex<ClientErrors>>,
    last_received: Arc<AtomicU64>,
}

impl Resubscriber {
    pub(super) fn new(
        profile: &Profile,
        errors: &Arc<Mutex<ClientErrors>>,
        last_received: &Arc<AtomicU64>,
    ) -> Self {
        let allowances_left = profile.faults.iter().filter(|fault| !fault.hits_client()).count();
        Self { allowances_left, errors: Arc::clone(errors), last_received: Arc::clone(last_received) }
    }

    /// Records the `error` that ended a subscription, and returns whether the consumer may subscribe again. Each
    /// planned fault of a server allows that once, and this call uses one such allowance up.
    pub(super) fn use_allowance(&mut self, error: &dyn std::fmt::Display) -> bool {
        let mut errors = self.errors.lock();
        errors.note(error);
        if self.allowances_left == 0 {
            return false;
        }
        self.allowances_left -= 1;
        errors.note_consumer_restart();
        true
    }

    /// Calls `subscribe` until it succeeds or fails for good. There is no time limit: the caller cancels it when the
    /// trial stops its consumers.
    pub(super) async fn subscribe<S, F: Future<Output = Result<S, QueueError>>>(
        &self,
        subscribe: impl Fn() -> F,
    ) -> Result<S, QueueError> {
        let mut attempts = pin!(self.retry(subscribe));
        loop {
            // Keep `last_received` fresh, or the drain would take a consumer that cannot receive for one with nothing
            // left.
            self.last_received.fetch_max(clock::now(), Ordering::Relaxed);
            if let Ok(subscribed) = timeout(RETRY_PAUSE, &mut attempts).await {
                return subscribed;
            }
        }
    }

    /// Calls `subscribe` until it succeeds, or returns an error that the recovery of a server would not mend.
    async fn retry<S, F: Future<Output = Result<S, QueueError>>>(
        &self,
        subscribe: impl Fn() -> F,
    ) -> Result<S, QueueError> {
        loop {
            match subscribe().await {
                Err(error @ (QueueError::Unreachable { .. } | QueueError::Failed { .. })) => {
                    self.errors.lock().note(&format_args!("subscribing: {error}"));
                    sleep(RETRY_PAUSE).await;
                }
                subscribed => return subscribed,
            }
        }
    }
}
