//! The gateway's responses to requests without a valid token (401) or over the rate limit (429).

use std::net::IpAddr;

use http::header::{HeaderValue, WWW_AUTHENTICATE};
use http::{HeaderMap, StatusCode};

use super::Inner;
use crate::http::respond::{self, HttpResponse};

impl Inner {
    /// A 401 response if a token is required and the request has no valid one.
    pub(super) fn unauthorized(&self, headers: &HeaderMap) -> Option<HttpResponse> {
        if self.guard.is_authorized(headers) {
            return None;
        }
        self.counters.unauthorized.increment();
        let mut refusal = respond::plain(StatusCode::UNAUTHORIZED, "Unauthorized");
        refusal.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        Some(refusal)
    }

    /// A 429 response if the request exceeds a rate limit.
    pub(super) fn over_rate(&self, client: IpAddr) -> Option<HttpResponse> {
        let wait = self.guard.within_rate(client).err()?;
        self.counters.rate_limited.increment();
        let refusal = respond::plain(StatusCode::TOO_MANY_REQUESTS, "Too many requests");
        Some(respond::retry_after(refusal, wait))
    }
}
