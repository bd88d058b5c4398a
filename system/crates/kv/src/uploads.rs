//! How much of each incomplete body with an idempotency key has arrived, for a client that asks.
//!
//! A proxy may take a whole body at once, and pass it on slowly. Then only this member sees the progress. An entry
//! lives no longer than its request, and a body that arrives in one piece gets none.

use std::collections::HashMap;

use http::HeaderValue;
use parking_lot::Mutex;

/// The bytes that have arrived, by idempotency key.
#[derive(Debug, Default)]
pub(crate) struct Uploads(Mutex<HashMap<HeaderValue, usize>>);

/// The body of one request.
#[derive(Debug)]
pub(crate) struct Upload<'a> {
    uploads: &'a Uploads,
    id: &'a HeaderValue,
}

impl Uploads {
    pub(crate) fn begin<'a>(&'a self, id: &'a HeaderValue) -> Upload<'a> {
        Upload { uploads: self, id }
    }

    pub(crate) fn received_bytes(&self, id: &HeaderValue) -> usize {
        self.0.lock().get(id).copied().unwrap_or(0)
    }
}

impl Upload<'_> {
    /// So many bytes have arrived, and more are due.
    pub(crate) fn note(&self, bytes: usize) {
        self.uploads.0.lock().insert(self.id.clone(), bytes);
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        self.uploads.0.lock().remove(self.id);
    }
}
