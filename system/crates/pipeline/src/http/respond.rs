//! Builds responses in the form that existing clients expect.

use std::time::Duration;

use bytes::Bytes;
use http::header::{
    CONNECTION, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER, UPGRADE, X_CONTENT_TYPE_OPTIONS,
};
use http::{Response, StatusCode};
use http_body_util::Full;

/// What every handler returns: bodies here are small and whole.
pub(crate) type HttpResponse = Response<Full<Bytes>>;

/// Names one request in logs and answers.
pub(crate) const X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// A message as plain text with a line end.
pub(crate) fn plain(status: StatusCode, message: &'static str) -> HttpResponse {
    plain_bytes(status, format!("{message}\n").into())
}

/// A plain-text body that already ends as it should.
fn plain_bytes(status: StatusCode, body: Bytes) -> HttpResponse {
    let mut answer = response(status, body);
    let headers = answer.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    answer
}

/// A JSON body.
pub(crate) fn json(status: StatusCode, body: impl Into<Bytes>) -> HttpResponse {
    let mut answer = response(status, body.into());
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    answer
}

fn response(status: StatusCode, body: Bytes) -> HttpResponse {
    let mut answer = Response::new(Full::new(body));
    *answer.status_mut() = status;
    answer
}

/// The response to one message, sent over a stream or in plain HTTP.
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    /// 0 means no `Retry-After`. Set it only if a retry cannot create a duplicate.
    pub(crate) retry_after_s: u16,
    pub(crate) body: Bytes,
}

impl Reply {
    pub(crate) fn new(status: StatusCode, body: &'static str) -> Self {
        Self { status, retry_after_s: 0, body: body.into() }
    }

    pub(crate) fn unavailable(body: &'static str, retry_after_s: u16) -> Self {
        Self { status: StatusCode::SERVICE_UNAVAILABLE, retry_after_s, body: body.into() }
    }

    pub(crate) fn invalid() -> Self {
        Self::new(StatusCode::BAD_REQUEST, "Invalid request body\n")
    }

    pub(crate) fn too_large() -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "Request body too large\n")
    }

    pub(crate) fn overloaded() -> Self {
        Self::unavailable("Service overloaded\n", 1)
    }

    pub(crate) fn into_http(self) -> HttpResponse {
        let answer = match self.status {
            StatusCode::OK => json(self.status, self.body),
            StatusCode::ACCEPTED => response(self.status, Bytes::new()),
            _ => plain_bytes(self.status, self.body),
        };
        match self.retry_after_s {
            0 => answer,
            seconds => retry_after(answer, Duration::from_secs(seconds.into())),
        }
    }
}

/// Accepts an upgrade to `protocol`.
pub(crate) fn switching_protocols(protocol: &'static str) -> HttpResponse {
    let mut answer = response(StatusCode::SWITCHING_PROTOCOLS, Bytes::new());
    answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("upgrade"));
    answer.headers_mut().insert(UPGRADE, HeaderValue::from_static(protocol));
    answer
}

/// Adds `Retry-After`, rounded up to whole seconds and at least one.
pub(crate) fn retry_after(mut answer: HttpResponse, wait: Duration) -> HttpResponse {
    let seconds = wait.as_millis().div_ceil(1_000).max(1);
    if let Ok(value) = HeaderValue::from_str(&seconds.to_string()) {
        answer.headers_mut().insert(RETRY_AFTER, value);
    }
    answer
}

pub(crate) fn not_found() -> HttpResponse {
    plain(StatusCode::NOT_FOUND, "404 page not found")
}

pub(crate) fn method_not_allowed() -> HttpResponse {
    plain(StatusCode::METHOD_NOT_ALLOWED, "Method not allowed")
}

pub(crate) fn healthy() -> HttpResponse {
    json(StatusCode::OK, Bytes::from_static(b"{\"healthy\":true}"))
}

/// 200 `{"ready":true}` or 503 with the reason.
pub(crate) fn readiness(state: Result<(), String>) -> HttpResponse {
    match state {
        Ok(()) => json(StatusCode::OK, Bytes::from_static(b"{\"ready\":true}")),
        Err(reason) => {
            let body = serde_json::json!({ "ready": false, "reason": reason });
            json(StatusCode::SERVICE_UNAVAILABLE, body.to_string())
        }
    }
}

/// Prometheus text.
pub(crate) fn metrics(text: String) -> HttpResponse {
    let mut answer = Response::new(Full::new(Bytes::from(text)));
    let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    answer.headers_mut().insert(CONTENT_TYPE, kind);
    answer
}
