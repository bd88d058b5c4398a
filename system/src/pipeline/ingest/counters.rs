//! What the ingest service counts, under the names that dashboards and scripts know.

use std::time::Duration;

use queuebench_service::telemetry::metrics::{Counter, Histogram, Registry};

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestStatus {
    Success,
    BadRequest,
    MethodNotAllowed,
    ServiceUnavailable,
    /// The client disconnected before the response.
    ClientGone,
}

const OUTCOMES: [(RequestStatus, &str); 5] = [
    (RequestStatus::Success, "success"),
    (RequestStatus::BadRequest, "bad_request"),
    (RequestStatus::MethodNotAllowed, "method_not_allowed"),
    (RequestStatus::ServiceUnavailable, "service_unavailable"),
    (RequestStatus::ClientGone, "client_gone"),
];

#[derive(Debug)]
pub(super) struct Counters {
    pub(super) received: Counter,
    sent: Counter,
    failed: Counter,
    pub(super) overloaded: Counter,
    /// In the order of [`OUTCOMES`].
    by_outcome: Vec<(Counter, Histogram)>,
}

impl Counters {
    pub(super) fn new(registry: &Registry) -> Self {
        let message = |status| {
            registry.counter("ingest_messages_processed_total", "Messages by outcome.", &[("status", status)])
        };
        let by_outcome = OUTCOMES.map(|(_, status)| {
            let labels = [("status", status)];
            (
                registry.counter("ingest_requests_total", "Ingest requests by outcome.", &labels),
                registry.histogram("ingest_request_duration_seconds", "Response time.", &labels),
            )
        });
        Self {
            received: message("received"),
            sent: message("sent"),
            failed: message("failed"),
            overloaded: registry.counter(
                "ingest_overloaded_total",
                "Requests refused because too many were in flight.",
                &[],
            ),
            by_outcome: by_outcome.into(),
        }
    }

    /// Counts one finished request.
    pub(super) fn record(&self, outcome: RequestStatus, took: Duration) {
        let index = OUTCOMES.iter().position(|(known, _)| *known == outcome).unwrap_or_default();
        let (counter, histogram) = &self.by_outcome[index];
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
