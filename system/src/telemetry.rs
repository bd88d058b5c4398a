//! The metrics and traces of a member.

/// A member's Prometheus metrics.
pub mod metrics {
    pub use queuebench_service::telemetry::metrics::{Counter, Gauge, Histogram, Registry};
}

/// The trace to which a request belongs.
pub mod trace_context {
    pub use queuebench_service::telemetry::trace_context::TraceContext;
}
