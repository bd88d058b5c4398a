//! Is it ready? Asked in the server's own protocol, by a client like the ones that follow.
//!
//! An open port says little (a container engine's proxy accepts before the server does), and log lines
//! change between versions. The probe also tells our server from a stranger on the same port: it compares
//! the name (NATS) or cluster id (Kafka) that the server states with the one it was given.

use std::time::Duration;

use queuebench_queue::QueueError;
use queuebench_queue::client::{Client, Place};
use tokio::time::{Instant, sleep, timeout};

use crate::external::Credentials;
use crate::server::Server;

/// Between two attempts.
const INTERVAL: Duration = Duration::from_millis(50);
/// The longest that one attempt may take.
pub(crate) const ATTEMPT: Duration = Duration::from_secs(2);

/// No later attempt will end otherwise.
pub(crate) const LOGIN_REFUSED: &str = "the server refused the log-in";

/// What a ready server says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ready {
    /// Its version, where the protocol carries it.
    pub(crate) version: Option<String>,
}

/// Why it is not ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NotReady {
    /// Not yet; the last attempt said this.
    Yet(String),
    /// Nor will it be: a server answers and cannot be used.
    Never(String),
}

/// Whom the probe expects to meet.
#[derive(Clone, Debug)]
pub(crate) struct Target<'a> {
    pub(crate) server: Server,
    pub(crate) address: &'a str,
    /// The name that our server was given; none for an external one.
    pub(crate) identity: Option<&'a str>,
    pub(crate) credentials: &'a Credentials,
}

impl Target<'_> {
    /// The settings with which a queue's own client reaches the server.
    pub(crate) fn settings<C: Client>(&self) -> Result<C::Config, NotReady> {
        let never = |error: serde_json::Error| NotReady::Never(error.to_string());
        let mut settings =
            serde_json::to_value(C::fresh(&Place::new("queuebench", self.address))).map_err(never)?;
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

/// An attempt that failed; the next one may not.
impl From<String> for NotReady {
    fn from(reason: String) -> Self {
        Self::Yet(reason)
    }
}

/// Asks until the server is ready, it is clear that it never will be, or `limit` is over.
pub(crate) async fn until_ready(target: &Target<'_>, limit: Duration) -> Result<Ready, NotReady> {
    target.server.recipe().until_ready(target, limit).await
}

/// Attempts until one succeeds or `limit` is over.
pub(crate) async fn repeat(
    limit: Duration,
    attempt: impl AsyncFn() -> Result<Ready, NotReady>,
) -> Result<Ready, NotReady> {
    let deadline = Instant::now() + limit;
    let mut last = "no answer".to_owned();
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(NotReady::Yet(last));
        }
        match timeout(left.min(ATTEMPT), attempt()).await {
            Ok(Ok(ready)) => return Ok(ready),
            Ok(Err(NotReady::Yet(reason))) => last = reason,
            Ok(Err(never)) => return Err(never),
            // An attempt that the deadline cut short has less to say than the one before it.
            Err(_) if left >= ATTEMPT => last = format!("no answer within {ATTEMPT:?}"),
            Err(_) => {}
        }
        sleep(INTERVAL).await;
    }
}

/// `host:port` of the first of several endpoints.
pub(crate) fn host(address: &str) -> &str {
    let endpoint = address.split(',').next().unwrap_or_default().trim();
    endpoint.strip_prefix("http://").unwrap_or(endpoint)
}
