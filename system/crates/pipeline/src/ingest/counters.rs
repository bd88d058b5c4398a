//! What the ingest service counts, under the names that dashboards and scripts know.

use std::time::Duration;

use http::StatusCode;

use crate::http::abandoned;
use queuebench_service::telemetry::metrics::{Counter, Histogram, Registry};

#[derive(Debug)]
pub(super) struct Counters {
    pub(super) received: Counter,
    sent: Counter,
    failed: Counter,
    pub(super) overloaded: Counter,
    success: (Counter, Histogram),
    bad_request: (Counter, Histogram),
    method_not_allowed: (Counter, Histogram),
    service_unavailable: (Counter, Histogram),
    client_gone: (Counter, Histogram),
}

impl Counters {
    pub(super) fn new(registry: &Registry) -> Self {
        let message = |status| {
            registry.counter("ingest_messages_processed_total", "Messages by outcome.", &[("status", status)])
        };
        let requests = |status| {
            let labels = [("status", status)];
            (
                registry.counter("ingest_requests_total", "Ingest requests by outcome.", &labels),
                registry.histogram("ingest_request_duration_seconds", "Response time.", &labels),
            )
        };
        Self {
            received: message("received"),
            sent: message("sent"),
            failed: message("failed"),
            overloaded: registry.counter(
                "ingest_overloaded_total",
                "Requests refused because too many were in flight.",
                &[],
            ),
            success: requests("success"),
            bad_request: requests("bad_request"),
            method_not_allowed: requests("method_not_allowed"),
            service_unavailable: requests("service_unavailable"),
            client_gone: requests("client_gone"),
        }
    }

    /// Counts one finished request.
    pub(super) fn record(&self, status: StatusCode, took: Duration) {
        let (counter, histogram) = match status {
            StatusCode::OK => &self.success,
            StatusCode::METHOD_NOT_ALLOWED => &self.method_not_allowed,
            StatusCode::SERVICE_UNAVAILABLE => &self.service_unavailable,
            _ if status == abandoned::status() => &self.client_gone,
            _ => &self.bad_request,
        };
        counter.increment();
        histogram.observe(took);
    }

    /// Counts a received message as sent or failed.
    pub(super) fn record_message(&self, sent: bool) {
        if sent { self.sent.increment() } else { self.failed.increment() }
    }

    pub(super) fn stats(&self) -> String {
        let (received, sent, failed) = (self.received.get(), self.sent.get(), self.failed.get());
        format!("{{\"TotalReceived\":{received},\"TotalSent\":{sent},\"TotalFailed\":{failed}}}")
    }
}
