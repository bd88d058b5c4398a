//! Log output of a program and, when `OTEL_EXPORTER_OTLP_ENDPOINT` is set, its traces.
//!
//! `RUST_LOG` sets the filter (default `info`), and `LOG_FORMAT=json` writes one JSON object per line. All output goes
//! to stderr. A program installs this once; libraries never do. A mistyped filter causes a warning and does not silence
//! the log (`filter.rs`).
//!
//! An unreachable collector only loses spans. They wait in a bounded queue, one log line reports the loss, and shutdown
//! waits no longer than its limit.

use std::io::IsTerminal as _;
use std::time::Duration;

use opentelemetry::Key;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_otlp::WithExportConfig as _;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{FilterExt as _, LevelFilter, filter_fn};
use tracing_subscriber::fmt::writer::MakeWriterExt as _;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _};
use url::{Position, Url};

pub mod filter;
mod repeats;
mod reporting;

use filter::Asked;
use repeats::Repeats;
use reporting::Reporting;

/// Why no log output could be installed.
#[derive(Debug, thiserror::Error)]
pub enum LoggingError {
    /// The exporter's settings are invalid.
    #[error("OTEL_EXPORTER_OTLP_ENDPOINT: {0}")]
    Exporter(#[from] opentelemetry_otlp::ExporterBuildError),
    /// The endpoint is an `https://` URL, and the exporter does not support TLS.
    #[error("OTEL_EXPORTER_OTLP_ENDPOINT is {0}: an http:// URL, since traces are exported without TLS")]
    Encrypted(String),
    /// A subscriber is already installed.
    #[error("logging is already initialised")]
    Installed(#[from] tracing_subscriber::util::TryInitError),
}

/// Keeps the exporter alive; [`shutdown`](Self::shutdown) sends what is left.
#[derive(Debug)]
#[must_use = "dropping it stops the export of traces"]
pub struct LoggingGuard {
    provider: Option<SdkTracerProvider>,
}

impl LoggingGuard {
    /// Sends the spans that are still buffered; blocks for `limit` at most.
    pub fn shutdown(self, limit: Duration) {
        if let Some(Err(error)) = self.provider.map(|provider| provider.shutdown_with_timeout(limit)) {
            tracing::warn!(%error, "traces were not all exported");
        }
    }
}

/// Installs log output and, if configured, the export of traces, for the service called `name`. Call it
/// inside a tokio runtime.
///
/// # Errors
/// When the exporter cannot be built or a subscriber is already installed.
pub fn install(name: &'static str) -> Result<LoggingGuard, LoggingError> {
    let Asked { filter, complaint } =
        Asked::from_text("RUST_LOG", &std::env::var("RUST_LOG").unwrap_or_default());
    let filter =
        || EnvFilter::new(&filter).and(filter_fn(may_be_logged).with_max_level_hint(LevelFilter::TRACE));
    // Colours are for people at a terminal; elsewhere they are noise between a name and its value.
    let no_colour = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    let coloured = std::io::stderr().is_terminal() && !no_colour;
    // The writer drops repeats. A layer's filter may be asked several times about one event, so it could not count.
    let repeats = Repeats::default();
    let writer = std::io::stderr.with_filter(move |metadata| repeats.allows(metadata));
    let output = tracing_subscriber::fmt::layer().with_writer(writer).with_ansi(coloured);
    let output = if std::env::var("LOG_FORMAT").is_ok_and(|format| format == "json") {
        output.json().with_filter(filter()).boxed()
    } else {
        output.with_filter(filter()).boxed()
    };
    let provider = match std::env::var("OTEL_EXPORTER_OTLP_ENDPOINT") {
        Ok(endpoint) if !endpoint.is_empty() => Some(provider(name, &endpoint)?),
        _ => None,
    };
    let traces = provider.as_ref().map(|provider| {
        tracing_opentelemetry::layer()
            .with_tracer(provider.tracer(name))
            // Source location and thread are of no use to the reader of a trace.
            .with_location(false)
            .with_threads(false)
            .with_target(false)
            .with_tracked_inactivity(false)
            .with_filter(
                filter_fn(|metadata| metadata.target() == TRACE_TARGET)
                    .with_max_level_hint(LevelFilter::INFO),
            )
    });
    tracing_subscriber::registry().with(traces).with(output).try_init()?;
    if let Some(complaint) = complaint {
        tracing::warn!("{complaint}");
    }
    Ok(LoggingGuard { provider })
}

/// Excludes two things whatever `RUST_LOG` says. Spans for the exporter are not log output, so without an exporter they
/// are never created. The NATS client's trace level would log every message that it sends and receives.
fn may_be_logged(metadata: &Metadata<'_>) -> bool {
    let tells_contents = metadata.target().starts_with("async_nats") && *metadata.level() == Level::TRACE;
    metadata.target() != TRACE_TARGET && !tells_contents
}

/// Only spans with this target are exported as traces. All other spans and events are log output.
pub const TRACE_TARGET: &str = "queuebench::trace";

/// Exports spans over OTLP (gRPC) to `endpoint`, as those of the service called `name`. Call it inside a tokio
/// runtime.
///
/// # Errors
/// When the exporter cannot be built.
pub fn provider(name: &'static str, endpoint: &str) -> Result<SdkTracerProvider, LoggingError> {
    let mut shown = endpoint.to_owned();
    // The exporter refuses what is no URL.
    if let Ok(url) = Url::parse(endpoint) {
        if !url.username().is_empty() || url.password().is_some() {
            shown = format!("{}://…@{}", url.scheme(), &url[Position::BeforeHost..Position::AfterPort]);
        }
        if url.scheme() == "https" {
            return Err(LoggingError::Encrypted(shown));
        }
    }
    let exporter =
        opentelemetry_otlp::SpanExporter::builder().with_tonic().with_endpoint(endpoint).build()?;
    let resource = resource(name);
    let exporter = Reporting::new(exporter, &shown);
    Ok(SdkTracerProvider::builder().with_batch_exporter(exporter).with_resource(resource).build())
}

/// The service name: what OTEL_SERVICE_NAME or OTEL_RESOURCE_ATTRIBUTES name, or else `name`.
fn resource(name: &'static str) -> Resource {
    const NAME: Key = Key::from_static_str("service.name");
    let named = Resource::builder().build();
    // The SDK falls back to `unknown_service` if no name is set.
    let is_named = named.get(&NAME).is_some_and(|name| !name.as_str().starts_with("unknown_service"));
    if is_named { named } else { Resource::builder().with_service_name(name).build() }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Seek as _};
    use std::sync::Arc;

    use super::*;

    #[test]
    fn no_filter_can_enable_logging_of_message_contents() {
        let mut file = tempfile::tempfile().unwrap();
        let output = tracing_subscriber::fmt::layer().with_writer(Arc::new(file.try_clone().unwrap()));
        let log = tracing_subscriber::registry().with(output.with_filter(filter_fn(may_be_logged)));
        tracing::subscriber::with_default(log, || {
            tracing::trace!(target: "async_nats::connection", "every byte");
            tracing::debug!(target: "async_nats::connection", "an event");
            tracing::info!(target: TRACE_TARGET, "a span");
            tracing::trace!("a detail of ours");
        });
        let mut text = String::new();
        file.rewind().unwrap();
        file.read_to_string(&mut text).unwrap();
        assert!(text.contains("an event") && text.contains("a detail of ours"), "{text}");
        assert!(!text.contains("every byte") && !text.contains("a span"), "{text}");
    }

    #[test]
    fn the_refusal_of_tls_shows_no_password() {
        let error = provider("test", "HTTPS://me:hunter2@localhost:4317").unwrap_err().to_string();
        assert!(error.contains("https://…@localhost:4317") && !error.contains("hunter2"), "{error}");
    }
}
