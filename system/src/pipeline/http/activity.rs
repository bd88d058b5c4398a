//! Detects idle connections. Otherwise an HTTP/2 client that only answers pings would keep its slot forever.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The number of requests in flight on one connection, and when one last finished.
#[derive(Clone, Debug)]
pub(super) struct Activity(Arc<Mutex<(usize, Instant)>>);

/// Counts one request as in flight until it is dropped.
pub(super) struct ActiveRequest(Activity);

impl Activity {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new((0, Instant::now()))))
    }

    pub(super) fn begin(&self) -> ActiveRequest {
        self.0.lock().0 += 1;
        ActiveRequest(self.clone())
    }

    /// Returns once there was no request for `limit`.
    pub(super) async fn idle(&self, limit: Duration) {
        loop {
            let until = match *self.0.lock() {
                (0, since) => since + limit,
                _ => Instant::now() + limit,
            };
            if until <= Instant::now() {
                return;
            }
            tokio::time::sleep_until(until).await;
        }
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        *state = (state.0 - 1, Instant::now());
    }
}
