//! Detects clients that disconnect before their response, which drops the handler's future.

use http::StatusCode;

/// Runs a callback if it is dropped before [`disarm`](Self::disarm) is called.
#[derive(Debug)]
pub(crate) struct Abandoned<F: FnOnce()>(Option<F>);

impl<F: FnOnce()> Abandoned<F> {
    pub(crate) fn new(then: F) -> Self {
        Self(Some(then))
    }

    /// Cancels the callback, because the request got its response.
    pub(crate) fn disarm(mut self) {
        self.0 = None;
    }
}

impl<F: FnOnce()> Drop for Abandoned<F> {
    fn drop(&mut self) {
        if let Some(then) = self.0.take() {
            then();
        }
    }
}

/// The status recorded for such a request: 499, as proxies use it. It is never sent to a client.
pub(crate) fn status() -> StatusCode {
    StatusCode::from_u16(499).unwrap_or(StatusCode::REQUEST_TIMEOUT)
}
