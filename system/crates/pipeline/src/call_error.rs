//! The failures of a call to an upstream service, over a stream or in plain HTTP.

use std::time::Duration;

/// Why a call got no response. The service may still have executed a request that was sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    #[error("upstream URL cannot be parsed")]
    InvalidUrl,
    #[error("upstream URL has no http:// host")]
    UnusableUrl,
    #[error("circuit breaker is open for {0:?}")]
    BreakerOpen(Duration),
    #[error("cannot connect: {0}")]
    Unreachable(String),
    #[error("no answer in time")]
    TimedOut,
    #[error("connection lost: {0}")]
    Lost(String),
    #[error("too many calls without an answer")]
    Busy,
}

impl CallError {
    /// Whether nothing was sent, so that another address may be tried, or the same one later.
    pub(crate) fn is_unsent(&self) -> bool {
        matches!(self, Self::BreakerOpen(_) | Self::Unreachable(_) | Self::Busy)
    }

    /// How long to wait before a retry.
    pub(crate) fn retry_after(&self) -> Duration {
        match self {
            Self::BreakerOpen(wait) => *wait,
            _ => Duration::from_secs(1),
        }
    }
}
