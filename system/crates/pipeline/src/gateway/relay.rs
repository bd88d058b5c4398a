//! Forwards a request to its upstream service.

use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::uri::PathAndQuery;
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;

use super::counters::UpstreamCounters;
use super::route::{API_INGEST, Route};
use super::{Inner, headers};
use crate::call_error::CallError;
use crate::context::RequestContext;
use crate::http::abandoned::Abandoned;
use crate::http::body::{self, BodyError};
use crate::http::listener::OverTls;
use crate::http::respond::{self, HttpResponse, Reply, X_REQUEST_ID};
use crate::span::TraceSpan;
use crate::upstream::{PostResponse, UpstreamResponse};

/// The suffix of a success response on the route whose clients expect a `message` field.
const MESSAGE: &[u8] = b",\"message\":\"Data ingested successfully\"}";

impl Inner {
    /// Forwards one request. `client` is the connection's peer; `origin` is the client behind any trusted proxies.
    pub(super) async fn relay(
        &self,
        route: Route,
        request: Request<&mut Incoming>,
        client: SocketAddr,
        origin: IpAddr,
    ) -> HttpResponse {
        let mut context = RequestContext::of_headers(request.headers());
        let span = TraceSpan::of_request("gateway", request.method(), route.pattern(), &mut context);
        let mut answer = match self.relay_admitted(route, request, client, origin, &context).await {
            Ok(answer) => answer,
            Err(error) => {
                match error {
                    BodyError::Overloaded => self.counters.overloaded.increment(),
                    BodyError::TooLarge => self.counters.too_large.increment(),
                    BodyError::TimedOut | BodyError::Incomplete => {}
                }
                error.answer()
            }
        };
        span.answered(answer.status());
        answer.headers_mut().insert(X_REQUEST_ID, context.request_id_header());
        answer
    }

    async fn relay_admitted(
        &self,
        route: Route,
        request: Request<&mut Incoming>,
        client: SocketAddr,
        origin: IpAddr,
        context: &RequestContext,
    ) -> Result<HttpResponse, BodyError> {
        let mut permit = self.admission.admit(0).ok_or(BodyError::Overloaded)?;
        // Only a POST without a query can go over a stream. Others are forwarded in plain HTTP.
        let streamable = request.method() == Method::POST && request.uri().query().is_none();
        let (head, body) = request.into_parts();
        let server = &self.config.server;
        let (limit, timeout) = (server.max_body_bytes, server.body_timeout());
        let body = body::read(body, origin, limit, timeout, &mut permit).await?;

        let (upstream, counters, path) = match route {
            Route::Enqueue => (&self.processor, &self.counters.processor, "/enqueue"),
            _ => (&self.ingest, &self.counters.ingest, "/ingest"),
        };
        let deadline = upstream.deadline();
        let plain = || {
            let mut forwarded = head.headers.clone();
            headers::strip(&mut forwarded);
            headers::forward(&mut forwarded, client, head.extensions.get::<OverTls>().is_some());
            context.write(&mut forwarded);
            let path = match head.uri.query() {
                None => PathAndQuery::from_static(path),
                // The query was part of a valid URI before.
                Some(query) => format!("{path}?{query}").parse().unwrap_or(PathAndQuery::from_static(path)),
            };
            (head.method.clone(), path, forwarded)
        };
        let gone = Abandoned::new(|| counters.record(None));
        let sent = upstream.send(streamable.then_some(context), plain, body, permit.into(), deadline).await;
        gone.disarm();
        let answer = match sent {
            Ok(UpstreamResponse::OverStream(posted)) => over_stream(counters, posted),
            Ok(UpstreamResponse::Plain(answer)) => in_plain_http(counters, answer),
            Err(error) => unavailable(counters, &error),
        };
        let accepted_api =
            matches!(route, Route::Ingest { path: API_INGEST }) && answer.status() == StatusCode::OK;
        Ok(if accepted_api { with_message(answer).await } else { answer })
    }
}

/// Converts a response that arrived over a stream into the client's response.
fn over_stream(counters: &UpstreamCounters, posted: PostResponse) -> HttpResponse {
    let PostResponse { status, retry_after_s, body } = posted;
    counters.record(Some(status));
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
    Reply { status, retry_after_s, body }.into_http()
}

/// Converts a plain HTTP response into the client's response.
fn in_plain_http(counters: &UpstreamCounters, answer: Response<Bytes>) -> HttpResponse {
    counters.record(Some(answer.status().as_u16()));
    let (mut head, body) = answer.into_parts();
    let length = head.headers.remove(CONTENT_LENGTH);
    headers::strip(&mut head.headers);
    // A response to `HEAD` has no body but keeps its `Content-Length`.
    if let Some(length) = length
        && body.is_empty()
    {
        head.headers.insert(CONTENT_LENGTH, length);
    }
    HttpResponse::from_parts(head, Full::new(body))
}

fn unavailable(counters: &UpstreamCounters, error: &CallError) -> HttpResponse {
    counters.record(None);
    tracing::debug!(%error, "no response from the upstream service");
    match error {
        CallError::InvalidUrl => respond::plain(StatusCode::INTERNAL_SERVER_ERROR, "Invalid target URL"),
        CallError::UnusableUrl => {
            respond::plain(StatusCode::INTERNAL_SERVER_ERROR, "Failed to create proxy request")
        }
        _ => {
            let answer = respond::plain(StatusCode::SERVICE_UNAVAILABLE, "Service unavailable");
            // Send `Retry-After` only if nothing was sent upstream, so that a retry cannot create a duplicate.
            if error.is_unsent() { respond::retry_after(answer, error.retry_after()) } else { answer }
        }
    }
}

/// Adds the `message` field that some clients expect to a success response.
async fn with_message(answer: HttpResponse) -> HttpResponse {
    use http_body_util::BodyExt as _;
    let (mut head, body) = answer.into_parts();
    let Ok(body) = body.collect().await.map(http_body_util::Collected::to_bytes);
    let Some(object) = body.trim_ascii_end().strip_suffix(b"}") else {
        return HttpResponse::from_parts(head, Full::new(body));
    };
    head.headers.remove(CONTENT_LENGTH);
    HttpResponse::from_parts(head, Full::new([object, MESSAGE].concat().into()))
}
