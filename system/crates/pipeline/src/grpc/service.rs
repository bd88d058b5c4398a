//! The two calls of `IngestService`.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use http::{Extensions, HeaderMap, StatusCode};
use tokio::time::Instant;
use tonic::metadata::MetadataMap;
use tonic::transport::server::TcpConnectInfo;
use tonic::{Code, Request, Response, Status, Streaming};
use uuid::Uuid;

use super::proto::ingest_service_server::IngestService;
use super::proto::{IngestRequest, IngestResponse};
use crate::admission::Admission;
use crate::context::RequestContext;
use crate::guard::Guard;
use crate::http::abandoned::Abandoned;
use crate::span::TraceSpan;
use crate::upstream::Upstream;
use crate::validation;
use crate::wire::{DataMessage, unix_seconds};
use queuebench_service::telemetry::metrics::Registry;

/// The standard gRPC trailer that tells a client how long to wait before it retries.
const PUSHBACK: &str = "grpc-retry-pushback-ms";

#[derive(Debug)]
pub(super) struct IngestHandler {
    pub(super) guard: Arc<Guard>,
    pub(super) processor: Arc<Upstream>,
    pub(super) admission: Arc<Admission>,
    pub(super) registry: Arc<Registry>,
    pub(super) validate: bool,
}

/// The client address of a call, resolved through trusted proxies.
pub(super) fn client(guard: &Guard, extensions: &Extensions, headers: &HeaderMap) -> IpAddr {
    let peer = extensions.get::<TcpConnectInfo>().and_then(TcpConnectInfo::remote_addr);
    guard.client(peer.map_or(Ipv4Addr::UNSPECIFIED.into(), |address| address.ip()), headers)
}

impl IngestHandler {
    fn origin<T>(&self, request: &Request<T>) -> IpAddr {
        client(&self.guard, request.extensions(), request.metadata().as_ref())
    }

    /// Counts a finished call.
    fn record(&self, method: &'static str, code: Code, took: Duration) {
        // Seventeen codes and two methods: the number of series is bounded by the protocol.
        let code = format!("{code:?}");
        let labels = [("method", method), ("code", code.as_str())];
        self.registry.counter("grpc_requests_total", "Calls by method and code.", &labels).increment();
        self.registry.histogram("grpc_request_duration_seconds", "Response time.", &labels).observe(took);
    }

    /// Sends one message to the processor and returns its id.
    async fn enqueue(
        &self,
        request: IngestRequest,
        origin: IpAddr,
        context: &RequestContext,
    ) -> Result<String, Status> {
        self.guard.within_rate(origin).map_err(|wait| {
            Status::with_metadata(Code::ResourceExhausted, "too many requests", pushback(wait))
        })?;
        if self.validate {
            validation::check(&request.source, &request.data).map_err(Status::invalid_argument)?;
        }
        let permit = self.admission.admit(request.data.len()).ok_or_else(overloaded)?;
        let id = Uuid::new_v4().to_string();

        let message = DataMessage {
            id: id.clone(),
            timestamp: unix_seconds(),
            source: request.source,
            payload: request.data,
            metadata: request.metadata.into_iter().collect(),
        };
        let mut body = Vec::with_capacity(message.payload.len() * 2 + 256);
        message.write(&mut body);
        // A pending call holds no second copy of the payload.
        drop(message);
        let deadline = self.processor.deadline();
        match self.processor.post("/enqueue", context, body.into(), permit.into(), deadline).await {
            Ok(answer) if answer.status == StatusCode::ACCEPTED.as_u16() => Ok(id),
            Ok(answer) => {
                let text = String::from_utf8_lossy(&answer.body);
                let reason = format!("processor answered {}: {}", answer.status, text.trim_end());
                Err(failed(&reason, Duration::from_secs(answer.retry_after_s.into())))
            }
            Err(error) => {
                // Advise a retry only if nothing was sent, so that it cannot create a duplicate.
                let wait = if error.is_unsent() { error.retry_after() } else { Duration::ZERO };
                Err(failed(&error.to_string(), wait))
            }
        }
    }

    async fn enqueue_all(
        &self,
        mut requests: Streaming<IngestRequest>,
        origin: IpAddr,
        context: &RequestContext,
    ) -> Result<u64, Status> {
        let mut sent = 0;
        // One after another, so that nothing after a failed message is enqueued.
        while let Some(request) = requests.message().await.map_err(|status| failed_at(sent, &status))? {
            let result = self.enqueue(request, origin, context).await;
            result.map_err(|status| failed_at(sent, &status))?;
            sent += 1;
        }
        Ok(sent)
    }
}

/// The prefix of failure messages that existing clients expect.
const FAILED: &str = "failed to process message: ";

/// The status for a message that is not known to be in the queue. `wait` is zero if a retry would not help or could
/// create a duplicate.
pub(super) fn failed(reason: &str, wait: Duration) -> Status {
    let metadata = if wait.is_zero() { MetadataMap::new() } else { pushback(wait) };
    Status::with_metadata(Code::Internal, format!("{FAILED}{reason}"), metadata)
}

/// Adds the message's index in its stream to a failure.
fn failed_at(index: u64, status: &Status) -> Status {
    let reason = status.message().trim_start_matches(FAILED);
    let reason = format!("failed to process message {index}: {reason}");
    Status::with_metadata(status.code(), reason, status.metadata().clone())
}

/// The status for a message that exceeds the in-flight limits.
pub(super) fn overloaded() -> Status {
    failed("service overloaded", Duration::from_secs(1))
}

fn pushback(wait: Duration) -> MetadataMap {
    let mut metadata = MetadataMap::new();
    metadata.insert(PUSHBACK, u64::try_from(wait.as_millis()).unwrap_or(u64::MAX).max(1).into());
    metadata
}

#[tonic::async_trait]
impl IngestService for IngestHandler {
    async fn ingest(&self, request: Request<IngestRequest>) -> Result<Response<IngestResponse>, Status> {
        let started = Instant::now();
        let mut context = RequestContext::of_headers(request.metadata().as_ref());
        let span = TraceSpan::of_call("Ingest", &mut context);
        let gone = Abandoned::new(|| self.record("Ingest", Code::Cancelled, started.elapsed()));
        let origin = self.origin(&request);
        let result = self.enqueue(request.into_inner(), origin, &context).await;
        gone.disarm();
        let code = result.as_ref().map_or_else(Status::code, |_| Code::Ok);
        span.returned(code);
        self.record("Ingest", code, started.elapsed());
        result.map(|message_id| Response::new(IngestResponse { message_id, status: "accepted".to_owned() }))
    }

    async fn ingest_stream(
        &self,
        request: Request<Streaming<IngestRequest>>,
    ) -> Result<Response<IngestResponse>, Status> {
        let started = Instant::now();
        let mut context = RequestContext::of_headers(request.metadata().as_ref());
        let span = TraceSpan::of_call("IngestStream", &mut context);
        let gone = Abandoned::new(|| self.record("IngestStream", Code::Cancelled, started.elapsed()));
        let origin = self.origin(&request);
        let result = self.enqueue_all(request.into_inner(), origin, &context).await;
        gone.disarm();
        let code = result.as_ref().map_or_else(Status::code, |_| Code::Ok);
        span.returned(code);
        self.record("IngestStream", code, started.elapsed());
        result.map(|sent| {
            Response::new(IngestResponse {
                message_id: format!("batch-{sent}"),
                status: "completed".to_owned(),
            })
        })
    }
}
