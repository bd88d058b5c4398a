//! Bounds of requests that arrive: room for their bytes, and time.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use super::service::{KvError, REQUEST_BYTES_MAX};
use queuebench_raft::node::WriteError;
use queuebench_service::arriving::Account;

/// How long a client may take to send a request.
pub(super) const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes of requests under way at one node; more are refused.
const BYTES: usize = 256 << 20;
/// What they are counted in.
const UNIT: usize = 1 << 10;

/// What all requests under way share.
#[derive(Debug, Clone)]
pub(super) struct Room(Arc<Semaphore>);

impl Default for Room {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(BYTES / UNIT)))
    }
}

impl Room {
    /// For so many bytes, to be held until the request is answered.
    pub(super) fn take(&self, bytes: u64) -> Result<OwnedSemaphorePermit, KvError> {
        let units = usize::try_from(bytes).unwrap_or(usize::MAX).min(REQUEST_BYTES_MAX).div_ceil(UNIT);
        let taken = self.0.clone().try_acquire_many_owned(u32::try_from(units).unwrap_or(u32::MAX));
        taken.map_err(|_| WriteError::Busy.into())
    }
}

/// The room of one gRPC call, to be held until it is answered.
#[derive(Debug, Clone)]
pub(super) struct Taken {
    room: Room,
    permits: Arc<Mutex<Vec<OwnedSemaphorePermit>>>,
}

impl Taken {
    pub(super) fn of(room: Room) -> Self {
        Self { room, permits: Arc::default() }
    }
}

impl Account for Taken {
    fn charge(&mut self, bytes: usize) -> Result<(), Status> {
        let permit = self.room.take(bytes as u64);
        let permit = permit.map_err(|error| Status::resource_exhausted(error.to_string()))?;
        self.permits.lock().push(permit);
        Ok(())
    }

    fn settle(&mut self) {
        self.permits.lock().clear();
    }
}
