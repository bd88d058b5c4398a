//! The consumers whose subscription has failed for good.
//!
//! Such a consumer does not fail its trial, because the producers' figures and its own receipts stay true. But nobody
//! knows what the queue still holds for it, so the trial's delivery is not verified.

use std::sync::Arc;

use parking_lot::Mutex;
use queuebench_model::Doubt;

use super::TrialError;

/// Shared by all consumers of a trial.
#[derive(Clone, Default)]
pub(super) struct FailedConsumers(Arc<Mutex<Vec<String>>>);

impl FailedConsumers {
    /// Notes an error of the queue that ends a consumer, and returns `Ok`. Any other error is the harness's own, and is
    /// returned so that it fails the trial.
    pub(super) fn note(&self, error: TrialError) -> Result<(), TrialError> {
        if !matches!(error, TrialError::Queue(_) | TrialError::Subscribe { .. }) {
            return Err(error);
        }
        self.0.lock().push(error.to_string());
        Ok(())
    }

    pub(super) fn count(&self) -> usize {
        self.0.lock().len()
    }

    /// Returns why delivery cannot be verified, or `None` if no consumer has failed. It quotes the first error, which
    /// may have caused the others.
    pub(super) fn doubt(&self) -> Option<Doubt> {
        self.0.lock().first().cloned().map(Doubt::Unreadable)
    }
}
