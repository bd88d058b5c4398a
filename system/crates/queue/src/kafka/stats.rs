//! Client state gathered from librdkafka's callbacks: recent errors, reconnects and readiness.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rdkafka::ClientContext;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::ConsumerContext;
use rdkafka::error::KafkaError;
use serde::Deserialize;

use super::counters::Counters;

/// How often librdkafka reports statistics. The interval is short because start-up learns from the reports that the
/// producer has its id and that the consumer has joined its group.
pub(super) const INTERVAL_MS: u32 = 200;

/// The number of recent warning and error lines to keep.
const KEPT_ERRORS: usize = 4;

/// rdkafka's default context, without its parser of statistics. Every crate that polls a client with the default
/// compiles that parser again.
#[derive(Debug)]
pub struct NoStatistics;

impl ClientContext for NoStatistics {
    fn stats_raw(&self, _: &[u8]) {}
}

impl ConsumerContext for NoStatistics {}

/// The fields that we read of a report, which has hundreds for each broker and partition.
#[derive(Deserialize)]
struct Report {
    brokers: HashMap<String, Broker>,
    eos: Option<Producer>,
    cgrp: Option<Group>,
    /// Messages put into requests.
    #[serde(default)]
    txmsgs: u64,
}

/// The count of sent messages, and when a report first had it.
#[derive(Clone, Copy, Debug, Default)]
struct Sent {
    messages: u64,
    seen: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
struct Broker {
    nodeid: i32,
    connects: u64,
    /// Requests sent.
    tx: u64,
}

#[derive(Deserialize)]
struct Producer {
    idemp_state: String,
}

#[derive(Deserialize)]
struct Group {
    #[serde(default)]
    state: String,
    join_state: String,
    #[serde(default)]
    assignment_size: u32,
}

/// The recent errors and the readiness of one client.
#[derive(Debug, Default)]
pub(super) struct ClientStatus {
    pub(super) counters: Arc<Counters>,
    errors: Mutex<VecDeque<String>>,
    refusal: OnceLock<&'static str>,
    /// The last counts of each broker that the client has connected to, by node id.
    brokers: Mutex<HashMap<i32, Broker>>,
    sent: Mutex<Sent>,
    producer_ready: AtomicBool,
    group_joined: AtomicBool,
    has_coordinator: AtomicBool,
    has_partitions: AtomicBool,
}

impl ClientStatus {
    pub(super) fn new(counters: Arc<Counters>) -> Self {
        Self { counters, ..Self::default() }
    }

    /// A log line of librdkafka.
    pub(super) fn log(&self, level: RDKafkaLogLevel, facility: &str, line: &str) {
        if (level as i32) <= RDKafkaLogLevel::Warning as i32 {
            tracing::warn!(facility, line, "librdkafka");
            self.record_error(line);
        } else {
            tracing::debug!(facility, line, "librdkafka");
        }
    }

    /// An error event of librdkafka. It retries by itself, so nothing else is done about it.
    pub(super) fn error(&self, error: &KafkaError, reason: &str) {
        use rdkafka::types::RDKafkaErrorCode as Code;
        tracing::debug!(%error, reason, "librdkafka");
        let refusal = match error.rdkafka_error_code() {
            Some(Code::Authentication | Code::SaslAuthenticationFailed) => Some("login refused"),
            Some(Code::SSL) => Some("no TLS with the broker"),
            _ => None,
        };
        if let Some(refusal) = refusal {
            let _ = self.refusal.set(refusal);
        }
        // `AllBrokersDown` only summarises the other errors.
        if error.rdkafka_error_code() != Some(Code::AllBrokersDown) {
            self.record_error(reason);
        }
    }

    pub(super) fn record_error(&self, line: &str) {
        let mut errors = self.errors.lock();
        if errors.back().is_some_and(|last| last == line) {
            return;
        }
        if errors.len() == KEPT_ERRORS {
            errors.pop_front();
        }
        errors.push_back(line.to_owned());
    }

    /// The last lines, oldest first.
    pub(super) fn recent_errors(&self) -> String {
        let errors = self.errors.lock();
        if errors.is_empty() {
            return "librdkafka reported no error".to_owned();
        }
        errors.iter().map(String::as_str).collect::<Vec<_>>().join("; ")
    }

    /// The authentication or TLS failure, if there was one. Waiting longer will not help then.
    pub(super) fn refusal(&self) -> Option<&'static str> {
        self.refusal.get().copied()
    }

    /// A periodic report, as JSON.
    pub(super) fn report(&self, json: &[u8]) {
        let report: Report = match serde_json::from_slice(json) {
            Ok(report) => report,
            Err(error) => return tracing::warn!(%error, "cannot read the statistics of librdkafka"),
        };
        self.counters.reconnected(self.new_reconnects(&report));
        if report.txmsgs != self.sent.lock().messages {
            *self.sent.lock() = Sent { messages: report.txmsgs, seen: Some(Instant::now()) };
        }
        if report.eos.as_ref().is_some_and(|eos| eos.idemp_state == "Assigned") {
            self.producer_ready.store(true, SeqCst);
        }
        self.has_partitions
            .store(report.cgrp.as_ref().is_some_and(|group| group.assignment_size > 0), SeqCst);
        self.has_coordinator.store(report.cgrp.as_ref().is_some_and(|group| group.state == "up"), SeqCst);
        let joined = report.cgrp.as_ref().is_some_and(|group| group.join_state == "steady");
        if joined {
            self.group_joined.store(true, SeqCst);
        }
    }

    /// The reconnects since the last report. When all brokers are down, librdkafka forgets them and counts from zero.
    fn new_reconnects(&self, report: &Report) -> u64 {
        // Connections of librdkafka's bootstrap entry (node -1) end when the real broker is known.
        let connected = report.brokers.values().filter(|broker| broker.nodeid >= 0 && broker.connects > 0);
        let mut known = self.brokers.lock();
        for (id, last) in known.iter_mut() {
            if !connected.clone().any(|now| now.nodeid == *id && now.tx >= last.tx) {
                last.connects = 0;
            }
        }
        let mut reconnects = 0;
        for now in connected {
            // A first connection to a broker is no reconnect.
            let counted = known.insert(now.nodeid, *now).map_or(1, |last| last.connects);
            reconnects += now.connects.saturating_sub(counted);
        }
        reconnects
    }

    /// Whether the reports show that any message went out in the last `period`.
    pub(super) fn has_sent_within(&self, period: Duration) -> bool {
        self.sent.lock().seen.is_some_and(|seen| seen.elapsed() <= period)
    }

    /// Whether the idempotent producer has its id.
    pub(super) fn producer_ready(&self) -> bool {
        self.producer_ready.load(SeqCst)
    }

    /// Whether the consumer's group has given it a partition.
    pub(super) fn has_partitions(&self) -> bool {
        self.has_partitions.load(SeqCst)
    }

    /// Whether the consumer is connected to its group's coordinator.
    pub(super) fn has_coordinator(&self) -> bool {
        self.has_coordinator.load(SeqCst)
    }

    /// Whether the consumer has joined its group.
    pub(super) fn group_joined(&self) -> bool {
        self.group_joined.load(SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_tells_readiness() {
        let status = ClientStatus::default();
        status.report(b"not JSON");
        status.report(br#"{"brokers": {}, "eos": {"idemp_state": "RequestPID"}}"#);
        assert!(!status.producer_ready() && !status.group_joined());

        status.report(
            br#"{"name": "unread", "eos": {"idemp_state": "Assigned"}, "cgrp": {"join_state": "steady"}, "brokers": {
                "bootstrap": {"nodeid": -1, "connects": 9},
                "one": {"nodeid": 1, "connects": 3, "rtt": {"p95": 1}},
                "two": {"nodeid": 2}}}"#,
        );
        assert!(status.producer_ready() && status.group_joined());
    }

    #[test]
    fn only_repeated_connections_to_real_brokers_count_also_after_a_new_bootstrap() {
        let status = ClientStatus::default();
        for (nodeid, connects, tx, new) in
            [(1, 1, 5, 0), (1, 3, 9, 2), (1, 3, 9, 0), (1, 1, 2, 1), (-1, 9, 0, 0), (1, 1, 7, 1)]
        {
            let brokers = HashMap::from([(String::new(), Broker { nodeid, connects, tx })]);
            assert_eq!(status.new_reconnects(&Report { brokers, eos: None, cgrp: None, txmsgs: 0 }), new);
        }
    }
}
