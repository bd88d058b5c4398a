//! Service telemetry: Prometheus metrics, process figures, W3C trace context, logging and optional OTLP traces.
//!
//! Nothing here is global except what a program installs by [`logging::install`]: a [`metrics::Registry`] is a
//! value, so several services in one process (tests, the embedded pipeline) keep their series apart.

pub mod logging;
pub mod metrics;
pub mod process;
pub mod redact;
pub mod requests;
pub mod throttle;
pub mod trace_context;
