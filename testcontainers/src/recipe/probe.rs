//! Readiness probes, in each server's own protocol and with a client like those of the benchmark.
//!
//! An open port proves little (a container engine's proxy accepts before the server does), and log lines change between
//! versions. The probe also detects a different server on the same port: it compares the name or cluster id that the
//! server reports with the configured one.

use std::time::Duration;

use queuebench_queue::QueueError;
use queuebench_queue::client::{Client, QueueSpec};
use tokio::time::{Instant, sleep, timeout};

use crate::request::Credentials;

/// Between two attempts.
const INTERVAL: Duration = Duration::from_millis(50);
/// Timeout of the first attempt.
pub(crate) const ATTEMPT: Duration = Duration::from_secs(2);
/// Timeout of the attempts after a slow one. A probe takes a dozen round trips, and its server may be far away.
const PATIENT_ATTEMPT: Duration = Duration::from_secs(8);

/// The reason given for an authentication failure, which is not retried.
pub(crate) const LOGIN_REFUSED: &str = "the server refused the log-in";

/// What a ready server reports about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ready {
    /// Its version, where the protocol carries it.
    pub(crate) version: Option<String>,
}

/// Why it is not ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NotReady {
    /// Not ready yet, with the error of the last attempt.
    Yet(String),
    /// A permanent failure: the server responds but cannot be used.
    Never(String),
}

/// The server to probe. Not `Debug`, because an external address may carry a password.
#[derive(Clone)]
pub(crate) struct Target<'a> {
    pub(crate) address: &'a str,
    /// The name that our server was given; none for an external one.
    pub(crate) identity: Option<&'a str>,
    pub(crate) credentials: &'a Credentials,
    pub(crate) kafka_client: Option<&'a queuebench_queue::kafka::KafkaConfig>,
}

impl Target<'_> {
    /// Fails if the server that reports `name` is not the one that we started.
    pub(crate) fn check_identity(&self, name: &str) -> Result<(), NotReady> {
        match self.identity {
            Some(identity) if identity != name => Err(format!("another server answers, `{name}`").into()),
            _ => Ok(()),
        }
    }

    /// The settings with which a queue's own client reaches the server.
    pub(crate) fn settings<C: Client>(&self) -> Result<C::Config, NotReady> {
        let never = |error: serde_json::Error| NotReady::Never(error.to_string());
        let mut settings =
            serde_json::to_value(C::fresh(&QueueSpec::new("queuebench", self.address))).map_err(never)?;
        C::admit(&mut settings, self.credentials);
        serde_json::from_value(settings).map_err(never)
    }
}

impl From<QueueError> for NotReady {
    fn from(error: QueueError) -> Self {
        match error {
            QueueError::Unreachable { reason, .. } => Self::Yet(reason),
            QueueError::Failed { reason, .. } => Self::Never(reason),
            other => Self::Never(other.to_string()),
        }
    }
}

/// A plain error is transient: the next attempt may succeed.
impl From<String> for NotReady {
    fn from(reason: String) -> Self {
        Self::Yet(reason)
    }
}

/// Retries until an attempt succeeds, fails permanently, or `limit` expires. An attempt is told for how many milliseconds
/// its client may try to connect. That ends before the attempt does, so that the client's own error is the one to quote.
pub(crate) async fn repeat(
    limit: Duration,
    attempt: impl AsyncFn(u64) -> Result<Ready, NotReady>,
) -> Result<Ready, NotReady> {
    let deadline = Instant::now() + limit;
    let mut last = "no answer".to_owned();
    let mut patience = ATTEMPT;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(NotReady::Yet(last));
        }
        let began = Instant::now();
        let connect_timeout_ms = patience.as_secs() * 750;
        match timeout(left.min(patience), attempt(connect_timeout_ms)).await {
            Ok(Ok(ready)) => return Ok(ready),
            Ok(Err(NotReady::Yet(reason))) => last = reason,
            Ok(Err(never)) => return Err(never),
            // If the deadline cut this attempt short, keep the previous error, which says more.
            Err(_) if left >= patience => last = format!("no answer within {patience:?}"),
            Err(_) => {}
        }
        if began.elapsed() >= ATTEMPT / 2 {
            patience = PATIENT_ATTEMPT;
        }
        sleep(INTERVAL).await;
    }
}

/// `host:port` of the first of several endpoints.
pub(crate) fn host(address: &str) -> &str {
    let endpoint = address.split(',').next().unwrap_or_default().trim();
    endpoint.strip_prefix("http://").unwrap_or(endpoint)
}
