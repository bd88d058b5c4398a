//! The ingest service: reads what clients send, gives each record an id and a time, and hands it to the
//! processor. Stateless apart from counters.
//!
//! A request counts as received once its JSON is read, and then exactly once as sent or failed. Sent means the
//! processor's queue acknowledged it.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use tokio::time::Instant;
use uuid::Uuid;

use super::admission::Admission;
use super::config::IngestConfig;
use super::context::RequestContext;
use super::http::abandoned::{self, Abandoned};
use super::http::body::{self, BodyError};
use super::http::listener::{self, HttpApi, Lifecycle};
use super::http::metrics::{RequestMetrics, UNMATCHED};
use super::http::respond::{self, HttpResponse, Reply, X_REQUEST_ID};
use super::http::{cannot_listen, service_metrics};
use super::span::TraceSpan;
use super::stream;
use super::stream::frame::RequestFrame;
use super::stream::server::{ResponseSender, StreamLimits, StreamService};
use super::upstream::{SharedPermit, Upstream};
use super::validation;
use super::wire::{IngestRequest, unix_seconds, write_message};
use queuebench_service::telemetry::metrics::Registry;

mod counters;

use counters::Counters;

const ROUTE: &str = "/ingest";

/// A running ingest service.
#[derive(Debug)]
pub struct Ingest {
    address: SocketAddr,
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    config: IngestConfig,
    processor: Arc<Upstream>,
    admission: Arc<Admission>,
    registry: Arc<Registry>,
    http: RequestMetrics,
    counters: Counters,
    lifecycle: Lifecycle,
}

/// Starts the service; it is ready for clients when this returns.
///
/// # Errors
/// When the address cannot be bound.
pub async fn start(config: IngestConfig) -> io::Result<Ingest> {
    let (registry, http) = service_metrics();
    let inner = Arc::new(Inner {
        processor: Upstream::new("processor", &config.processor, &registry),
        admission: Admission::new(&config.server, &registry),
        http,
        counters: Counters::new(&registry),
        lifecycle: Lifecycle::default(),
        registry,
        config,
    });
    let server = &inner.config.server;
    let listening = listener::listen(server, None, &inner, &inner.registry, &inner.lifecycle).await;
    let address = listening.map_err(cannot_listen(server.address()))?;
    Ok(Ingest { address, inner })
}

impl Ingest {
    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops accepting requests and waits up to `deadline` for those in flight. Returns whether all of them finished.
    pub async fn shutdown(&self, deadline: Duration) -> bool {
        let until = Instant::now() + deadline;
        let drained = self.inner.lifecycle.finish(until).await;
        self.inner.processor.close(until).await;
        drained
    }
}

fn accepted(id: &Id) -> Reply {
    let body = [&b"{\"messageId\":\""[..], id, b"\",\"status\":\"accepted\"}"].concat();
    Reply { status: StatusCode::OK, retry_after_s: 0, body: body.into() }
}

/// `retry_after_s` is 0 unless the message is certainly not in the queue.
fn failed(retry_after_s: u16) -> Reply {
    Reply::unavailable("Failed to process message\n", retry_after_s)
}

/// The client's reply, given the processor's response.
fn reply_for(status: u16, retry_after_s: u16, body: &[u8], id: &Id) -> Reply {
    match StatusCode::from_u16(status) {
        Ok(StatusCode::ACCEPTED) => accepted(id),
        // The message is within this service's limit but too large for the queue, so a retry will not help. The
        // processor names the limit.
        Ok(StatusCode::PAYLOAD_TOO_LARGE) => Reply { body: body.to_vec().into(), ..Reply::too_large() },
        _ => failed(retry_after_s),
    }
}

/// A message's id as text.
type Id = [u8; uuid::fmt::Hyphenated::LENGTH];

fn new_id() -> Id {
    let mut text = [0; uuid::fmt::Hyphenated::LENGTH];
    Uuid::new_v4().hyphenated().encode_lower(&mut text);
    text
}

fn write(into: &mut Vec<u8>, id: &Id, request: &IngestRequest<'_>) {
    let metadata = request.metadata.iter().map(|(name, value)| (&**name, &**value));
    write_message(
        into,
        // Hexadecimal digits and hyphens.
        std::str::from_utf8(id).unwrap_or_default(),
        unix_seconds(),
        &request.source,
        request.data.as_bytes(),
        metadata,
    );
}

impl Inner {
    fn parse<'b>(&self, body: &'b [u8]) -> Option<IngestRequest<'b>> {
        let request =
            IngestRequest::parse(body).inspect_err(|error| tracing::debug!(%error, "refused")).ok()?;
        let valid =
            !self.config.validate || validation::check(&request.source, request.data.as_bytes()).is_ok();
        valid.then_some(request)
    }

    /// Handles one request and waits for the processor's response. `permit` is the request's admission permit.
    async fn ingest(&self, body: &[u8], context: &RequestContext, permit: SharedPermit) -> Reply {
        let Some(request) = self.parse(body) else { return Reply::invalid() };
        self.counters.received.increment();
        let id = new_id();
        let mut message = Vec::with_capacity(body.len() * 2 + 128);
        write(&mut message, &id, &request);
        // If the client disconnects, the message counts as failed, although it may be in the queue.
        let gone = Abandoned::new(|| self.counters.record_message(false));
        let deadline = self.processor.deadline();
        let answer = self.processor.post("/enqueue", context, message.into(), permit, deadline).await;
        gone.disarm();
        let response = match answer {
            Ok(answer) => {
                if answer.status != StatusCode::ACCEPTED.as_u16() {
                    tracing::debug!(status = answer.status, "message not taken by the processor");
                }
                reply_for(answer.status, answer.retry_after_s, &answer.body, &id)
            }
            Err(error) => {
                tracing::debug!(%error, "message not handed to the processor");
                failed(u16::from(error.is_unsent()))
            }
        };
        self.counters.record_message(response.status == StatusCode::OK);
        response
    }

    /// Counts a finished `POST`.
    fn count(&self, status: StatusCode, took: Duration) {
        self.counters.record(status, took);
        self.http.record(&Method::POST, ROUTE, status, took);
    }

    async fn post(
        &self,
        request: Request<&mut Incoming>,
        client: SocketAddr,
        started: Instant,
    ) -> HttpResponse {
        let mut context = RequestContext::of_headers(request.headers());
        let span = TraceSpan::of_request("ingest", &Method::POST, ROUTE, &mut context);
        let gone = Abandoned::new(|| self.count(abandoned::status(), started.elapsed()));
        let reply = self.read_and_ingest(request, client, &context).await;
        gone.disarm();
        let mut answer = reply.map_or_else(BodyError::answer, Reply::into_http);
        self.counters.record(answer.status(), started.elapsed());
        span.answered(answer.status());
        answer.headers_mut().insert(X_REQUEST_ID, context.request_id_header());
        answer
    }

    async fn read_and_ingest(
        &self,
        request: Request<&mut Incoming>,
        client: SocketAddr,
        context: &RequestContext,
    ) -> Result<Reply, BodyError> {
        let Some(mut permit) = self.admission.admit(0) else {
            self.counters.overloaded.increment();
            return Err(BodyError::Overloaded);
        };
        let server = &self.config.server;
        let (limit, timeout) = (server.max_body_bytes, server.body_timeout());
        let body = body::read(request.into_body(), client.ip(), limit, timeout, &mut permit).await?;
        Ok(self.ingest(&body, context, permit.into()).await)
    }

    async fn ready(&self) -> Result<(), String> {
        if self.lifecycle.drain.is_cancelled() {
            return Err("draining".into());
        }
        self.processor.ready(Duration::from_secs(1)).await
    }
}

impl HttpApi for Inner {
    async fn respond(self: Arc<Self>, request: Request<&mut Incoming>, client: SocketAddr) -> HttpResponse {
        let started = Instant::now();
        let method = request.method().clone();
        let (route, answer) = match request.uri().path() {
            ROUTE if method == Method::POST => (ROUTE, self.post(request, client, started).await),
            ROUTE => {
                self.counters.record(StatusCode::METHOD_NOT_ALLOWED, started.elapsed());
                (ROUTE, respond::method_not_allowed())
            }
            "/health" => ("/health", respond::healthy()),
            "/ready" => ("/ready", respond::readiness(self.ready().await)),
            "/stats" => ("/stats", respond::json(StatusCode::OK, self.counters.stats())),
            "/metrics" => ("/metrics", respond::metrics(self.registry.render())),
            stream::PATH => {
                let limits =
                    StreamLimits::from_server(&self.config.server, self.config.server.max_body_bytes);
                (stream::PATH, stream::server::upgrade(request, Arc::clone(&self), limits, &self.lifecycle))
            }
            _ => (UNMATCHED, respond::not_found()),
        };
        self.http.record(&method, route, answer.status(), started.elapsed());
        answer
    }
}

impl StreamService for Inner {
    fn admission(&self) -> &Arc<Admission> {
        &self.admission
    }

    async fn take(self: &Arc<Self>, requests: &mut Vec<RequestFrame>, answers: &ResponseSender) {
        for mut request in requests.drain(..) {
            let started = Instant::now();
            let id_on_stream = request.id;
            let finish = move |inner: &Self, answers: &ResponseSender, response: &Reply| {
                inner.count(response.status, started.elapsed());
                answers.send(id_on_stream, response);
            };
            let Some(permit) = self.admission.admit(request.body.len()) else {
                self.counters.overloaded.increment();
                finish(self, answers, &failed(1));
                continue;
            };
            let span = TraceSpan::of_request("ingest", &Method::POST, ROUTE, &mut request.context);
            let Some(parsed) = self.parse(&request.body) else {
                let response = Reply::invalid();
                finish(self, answers, &response);
                span.answered(response.status);
                continue;
            };
            let Some((client, target)) = self.processor.current_stream() else {
                // No stream to the processor is open, so a separate task sends this request and waits for it.
                drop(parsed);
                let (inner, answers) = (Arc::clone(self), answers.clone());
                self.lifecycle.tasks.spawn(async move {
                    let response = inner.ingest(&request.body, &request.context, permit.into()).await;
                    finish(&inner, &answers, &response);
                    span.answered(response.status);
                });
                continue;
            };
            self.counters.received.increment();
            let id = new_id();
            let (inner, answers) = (Arc::clone(self), answers.clone());
            let callback = Box::new(move |answer: Result<_, _>| {
                target.record(answer.as_ref().err());
                let response = match answer {
                    Ok(stream::frame::AnswerFrame { status, retry_after_s, body, .. }) => {
                        reply_for(status, retry_after_s, &body, &id)
                    }
                    Err(error) => failed(u16::from(error.is_unsent())),
                };
                inner.counters.record_message(response.status == StatusCode::OK);
                finish(&inner, &answers, &response);
                span.answered(response.status);
                drop(permit);
            });
            client.call(&request.context, |into| write(into, &id, &parsed), callback);
        }
    }
}
