//! Request spans, recorded when the request is answered. A write's span has a child for each stage: `propose` until the
//! entry is in the log's queue, `fsync` until it is durable here, `replicate` until a majority has it, and `apply`
//! until it is applied.

use std::time::SystemTime;

use opentelemetry::{
    Context, KeyValue,
    trace::{
        Span as _, SpanBuilder, SpanContext, SpanId, SpanKind, Status, TraceContextExt as _, TraceFlags,
        TraceId, TraceState, Tracer as _,
    },
};
use opentelemetry_sdk::trace::SdkTracer;

use queuebench_raft::instruments::{Stage, Timeline};
use queuebench_service::telemetry::trace_context::TraceContext;

/// Where spans go.
#[derive(Debug)]
pub(super) struct Traces(SdkTracer);

/// A request that is being served.
#[derive(Debug, Clone, Copy)]
pub(super) struct RequestStart {
    name: &'static str,
    at: SystemTime,
    parent: Option<TraceContext>,
}

impl Traces {
    pub(super) fn new(tracer: SdkTracer) -> Self {
        Self(tracer)
    }

    /// Notes that a request began, as part of its client's trace if it has one.
    pub(super) fn begin(&self, name: &'static str, parent: Option<TraceContext>) -> RequestStart {
        RequestStart { name, at: SystemTime::now(), parent }
    }

    /// Records the span of a request that ended now, and of the stages of the log's entry `index`.
    pub(super) fn end(&self, began: RequestStart, error: Option<String>, entry: Option<(&Timeline, u64)>) {
        let ended = SystemTime::now();
        let parent = began.parent.map_or_else(Context::new, |parent| {
            let flags = if parent.sampled { TraceFlags::SAMPLED } else { TraceFlags::default() };
            Context::new().with_remote_span_context(SpanContext::new(
                TraceId::from(parent.trace_id),
                SpanId::from(parent.span_id),
                flags,
                true,
                TraceState::default(),
            ))
        });
        let request =
            SpanBuilder::from_name(began.name).with_kind(SpanKind::Server).with_start_time(began.at);
        let mut request = self.0.build_with_context(request, &parent);
        let below = Context::new().with_remote_span_context(request.span_context().clone());
        if let Some((timeline, index)) = entry {
            let at = |stage| timeline.passed_at(stage, index);
            let logged = at(Stage::Logged).unwrap_or(began.at);
            let committed = at(Stage::Committed).unwrap_or(logged);
            self.stage("propose", &below, began.at, Some(logged), ended);
            // A majority without this node may have been faster than its own disk.
            self.stage("fsync", &below, logged, at(Stage::Durable), ended);
            self.stage("replicate", &below, logged, Some(committed), ended);
            self.stage("apply", &below, committed, at(Stage::Applied), ended);
        }
        if let Some(error) = error {
            request.set_status(Status::error(error));
        }
        request.end_with_timestamp(ended);
    }

    fn stage(
        &self,
        name: &'static str,
        below: &Context,
        from: SystemTime,
        to: Option<SystemTime>,
        answered: SystemTime,
    ) {
        let mut span = SpanBuilder::from_name(name).with_start_time(from);
        if to.is_none() {
            span = span.with_attributes([KeyValue::new("unfinished", true)]);
        }
        self.0.build_with_context(span, below).end_with_timestamp(to.unwrap_or(answered));
    }
}
