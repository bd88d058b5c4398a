//! Client state gathered from librdkafka's callbacks: recent errors, reconnects and readiness.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use rdkafka::Statistics;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::KafkaError;

use super::counters::Counters;

/// How often librdkafka reports statistics. The interval is short because start-up learns from the reports that the
/// producer has its id and that the consumer has joined its group. A report costs about 50 µs.
pub(super) const INTERVAL_MS: u32 = 200;

/// The number of recent warning and error lines to keep.
const KEPT_ERRORS: usize = 4;

/// The recent errors and the readiness of one client.
#[derive(Debug, Default)]
pub(super) struct ClientStatus {
    counters: Arc<Counters>,
    errors: Mutex<VecDeque<String>>,
    refusal: OnceLock<&'static str>,
    connects: AtomicI64,
    producer_ready: AtomicBool,
    group_joined: AtomicBool,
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

    fn record_error(&self, line: &str) {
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

    /// A periodic report.
    pub(super) fn report(&self, report: &Statistics) {
        // A first connection to a broker is no reconnect. Connections of librdkafka's bootstrap entry
        // (node -1) end when the real broker is known.
        let connects: i64 = report
            .brokers
            .values()
            .filter(|broker| broker.nodeid >= 0)
            .map(|broker| (broker.connects.unwrap_or(0) - 1).max(0))
            .sum();
        let before = self.connects.fetch_max(connects, SeqCst);
        self.counters.reconnected(u64::try_from(connects - before).unwrap_or(0));
        if report.eos.as_ref().is_some_and(|eos| eos.idemp_state == "Assigned") {
            self.producer_ready.store(true, SeqCst);
        }
        let joined = report.cgrp.as_ref().is_some_and(|group| group.join_state == "steady");
        if joined {
            self.group_joined.store(true, SeqCst);
        }
    }

    /// Whether the idempotent producer has its id.
    pub(super) fn producer_ready(&self) -> bool {
        self.producer_ready.load(SeqCst)
    }

    /// Whether the consumer has joined its group.
    pub(super) fn group_joined(&self) -> bool {
        self.group_joined.load(SeqCst)
    }
}
