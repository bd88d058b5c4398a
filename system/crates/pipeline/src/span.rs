//! The spans that a service exports: one per request and one per processed message.
//!
//! They follow OpenTelemetry's conventions for HTTP, RPC and messaging. They record ids and outcomes, never message
//! contents. Without a trace exporter, a span costs one flag check.

use http::{Method, StatusCode};
use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt as _, TraceFlags, TraceId};
use tonic::Code;
use tracing::Span;
use tracing::field::Empty;
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

use super::context::RequestContext;
use super::http::respond::X_REQUEST_ID;
use queuebench_queue::message::Message;
use queuebench_service::telemetry::logging::TRACE_TARGET;
use queuebench_service::telemetry::trace_context::{TRACEPARENT, TRACESTATE, TraceContext};

/// What the gRPC server serves.
const SERVICE: &str = "diplom.v1.IngestService";

/// One span; it ends when this is dropped.
#[derive(Debug)]
pub(crate) struct TraceSpan {
    span: Span,
    /// Whether a response is outstanding. Dropping the span then records `client_gone`.
    is_awaited: bool,
}

/// The queue that messages come from, in the terms of the messaging conventions.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    /// `nats`, `kafka` …
    pub(crate) system: &'static str,
    /// Subject or topic.
    pub(crate) destination: String,
}

impl TraceSpan {
    /// Starts the span of an HTTP request and makes it the parent in `context`.
    pub(crate) fn of_request(
        service: &'static str,
        method: &Method,
        route: &'static str,
        context: &mut RequestContext,
    ) -> Self {
        if !is_exported() {
            return Self::none();
        }
        let span = tracing::info_span!(
            target: TRACE_TARGET,
            "request",
            otel.name = %format_args!("{method} {route}"),
            otel.kind = "server",
            otel.status_code = Empty,
            http.request.method = method.as_str(),
            http.route = route,
            http.response.status_code = Empty,
            "error.type" = Empty,
            service,
            request_id = %String::from_utf8_lossy(&context.request_id),
        );
        Self::begin(span, context)
    }

    /// Starts the span of an `IngestService` call and makes it the parent in `context`.
    pub(crate) fn of_call(method: &'static str, context: &mut RequestContext) -> Self {
        if !is_exported() {
            return Self::none();
        }
        let span = tracing::info_span!(
            target: TRACE_TARGET,
            "call",
            otel.name = %format_args!("{SERVICE}/{method}"),
            otel.kind = "server",
            otel.status_code = Empty,
            rpc.system = "grpc",
            rpc.service = SERVICE,
            rpc.method = method,
            rpc.grpc.status_code = Empty,
            "error.type" = Empty,
            service = "grpc-server",
            request_id = %String::from_utf8_lossy(&context.request_id),
        );
        Self::begin(span, context)
    }

    fn begin(span: Span, context: &mut RequestContext) -> Self {
        set_span_parent(&span, context.trace, &context.trace_state);
        let own = span.context().span().span_context().clone();
        if own.is_valid() {
            context.trace = Some(TraceContext {
                trace_id: u128::from_be_bytes(own.trace_id().to_bytes()),
                span_id: u64::from_be_bytes(own.span_id().to_bytes()),
                sampled: own.is_sampled(),
            });
        }
        Self { span, is_awaited: true }
    }

    /// Starts the span for processing a message, as a child of the request that enqueued it.
    pub(crate) fn of_message(source: &Source, message: &Message) -> Self {
        if !is_exported() {
            return Self::none();
        }
        let header = |name: &str| {
            message.headers.iter().find(|(known, _)| known == name).map_or(&b""[..], |(_, value)| value)
        };
        let span = tracing::info_span!(
            target: TRACE_TARGET,
            "message",
            otel.name = %format_args!("process {}", source.destination),
            otel.kind = "consumer",
            otel.status_code = Empty,
            messaging.system = source.system,
            messaging.destination.name = source.destination,
            messaging.operation.name = "process",
            "messaging.operation.type" = "process",
            messaging.message.id = message.id.as_str(),
            "error.type" = Empty,
            service = "processor",
            message_id = message.id.as_str(),
            request_id = %String::from_utf8_lossy(header(X_REQUEST_ID.as_str())),
        );
        set_span_parent(&span, TraceContext::parse(header(TRACEPARENT)), header(TRACESTATE));
        Self { span, is_awaited: false }
    }

    fn none() -> Self {
        Self { span: Span::none(), is_awaited: false }
    }

    /// Ends the span with an HTTP status. Only a 5xx marks it as an error.
    pub(crate) fn answered(mut self, status: StatusCode) {
        self.is_awaited = false;
        self.span.record("http.response.status_code", i64::from(status.as_u16()));
        if status.is_server_error() {
            self.record_error(status.as_str());
        }
    }

    /// Ends the span with a gRPC code. Only server-side failures mark it as an error.
    pub(crate) fn returned(mut self, code: Code) {
        self.is_awaited = false;
        self.span.record("rpc.grpc.status_code", i64::from(i32::from(code)));
        if matches!(code, Code::Internal | Code::Unknown | Code::Unavailable | Code::DeadlineExceeded) {
            self.record_error(code.description());
        }
    }

    /// Ends it as an error of this kind.
    pub(crate) fn failed(self, kind: &str) {
        self.record_error(kind);
    }

    fn record_error(&self, kind: &str) {
        self.span.record("otel.status_code", "ERROR");
        self.span.record("error.type", kind);
    }
}

impl Drop for TraceSpan {
    fn drop(&mut self) {
        if self.is_awaited {
            self.record_error("client_gone");
        }
    }
}

fn is_exported() -> bool {
    tracing::enabled!(target: TRACE_TARGET, tracing::Level::INFO)
}

fn set_span_parent(span: &Span, parent: Option<TraceContext>, state: &[u8]) {
    let Some(parent) = parent else { return };
    let parent = SpanContext::new(
        TraceId::from(parent.trace_id),
        SpanId::from(parent.span_id),
        if parent.sampled { TraceFlags::SAMPLED } else { TraceFlags::default() },
        true,
        std::str::from_utf8(state).ok().and_then(|state| state.parse().ok()).unwrap_or_default(),
    );
    // Fails only where no exporter is installed, and then nothing is recorded either.
    let _ = span.set_parent(opentelemetry::Context::new().with_remote_span_context(parent));
}
