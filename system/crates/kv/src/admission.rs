//! Admission control: limits on the bytes of requests in flight, and on the time to receive one.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use super::service::{KvError, REQUEST_BYTES_MAX};
use queuebench_raft::node::WriteError;
use queuebench_service::arriving::Account;

/// How long a client may take to send a request.
pub(super) const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes of requests in flight at one node; more are refused.
const BYTES: usize = 256 << 20;
/// Bytes per semaphore permit.
const UNIT: usize = 1 << 10;

/// The byte budget that all requests in flight share.
#[derive(Debug, Clone)]
pub(super) struct ByteBudget(Arc<Semaphore>);

impl Default for ByteBudget {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(BYTES / UNIT)))
    }
}

impl ByteBudget {
    /// Reserves `bytes`. Hold the permit until the request is answered.
    pub(super) fn take(&self, bytes: u64) -> Result<OwnedSemaphorePermit, KvError> {
        let units = usize::try_from(bytes).unwrap_or(usize::MAX).min(REQUEST_BYTES_MAX).div_ceil(UNIT);
        let taken = self.0.clone().try_acquire_many_owned(u32::try_from(units).unwrap_or(u32::MAX));
        taken.map_err(|_| WriteError::Busy.into())
    }
}

/// The bytes reserved by one gRPC call, held until it is answered.
#[derive(Debug, Clone)]
pub(super) struct Reservation {
    budget: ByteBudget,
    permits: Arc<Mutex<Vec<OwnedSemaphorePermit>>>,
}

impl Reservation {
    pub(super) fn within(budget: ByteBudget) -> Self {
        Self { budget, permits: Arc::default() }
    }
}

impl Account for Reservation {
    fn charge(&mut self, bytes: usize) -> Result<(), Status> {
        let permit = self.budget.take(bytes as u64);
        let permit = permit.map_err(|error| Status::resource_exhausted(error.to_string()))?;
        self.permits.lock().push(permit);
        Ok(())
    }

    fn settle(&mut self) {
        self.permits.lock().clear();
    }
}
