//! How a service reaches the next one.

use std::time::Duration;

use queuebench_queue::address;
use serde::Deserialize;

use super::{ConfigError, Resolver};
use crate::breaker::BreakerConfig;

/// Settings for calls to an upstream service.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UpstreamConfig {
    /// Base URLs without a trailing slash, separated by commas. Calls are balanced over all URLs and over all addresses
    /// of each host.
    pub url: String,
    /// How long a call may take, waiting for a connection included.
    pub timeout_ms: u64,
    /// How long connecting may take.
    pub connect_timeout_ms: u64,
    /// Consecutive failures that open the circuit breaker.
    pub breaker_failures: u32,
    /// How long the breaker stays open before a probe.
    pub breaker_cool_down_ms: u64,
    /// Use plain HTTP even if the service supports the stream protocol.
    pub plain: bool,
    /// How often hosts are looked up again, to find services that were added.
    pub resolve_interval_ms: u64,
    /// Resolves the hosts.
    #[serde(skip)]
    pub resolver: Resolver,
}

impl Default for UpstreamConfig {
    fn default() -> Self {
        Self::to("")
    }
}

impl UpstreamConfig {
    /// The defaults for this URL.
    pub fn to(url: &str) -> Self {
        Self {
            url: url.to_owned(),
            timeout_ms: 3_000,
            connect_timeout_ms: 1_000,
            breaker_failures: 5,
            breaker_cool_down_ms: 500,
            plain: false,
            resolve_interval_ms: 5_000,
            resolver: Resolver::default(),
        }
    }

    /// Rejects `https://` URLs. A malformed URL passes and fails each request instead, as existing clients expect.
    pub(super) fn validate(&self, name: &'static str) -> Result<(), ConfigError> {
        for url in address::split(&self.url) {
            let (scheme, _) = address::split_scheme(url);
            if scheme.eq_ignore_ascii_case("https://") {
                return Err(ConfigError::Value {
                    name,
                    value: address::without_login(url),
                    wanted: "an http:// URL, since the services do not use TLS internally",
                });
            }
        }
        Ok(())
    }

    pub(crate) fn resolve_interval(&self) -> Duration {
        Duration::from_millis(self.resolve_interval_ms.max(10))
    }

    pub(crate) fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms)
    }

    pub(crate) fn connect_timeout(&self) -> Duration {
        Duration::from_millis(self.connect_timeout_ms)
    }

    pub(crate) fn breaker(&self) -> BreakerConfig {
        BreakerConfig {
            failures: self.breaker_failures.max(1),
            cool_down: Duration::from_millis(self.breaker_cool_down_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_of_tls_shows_no_password() {
        let config = UpstreamConfig::to("http://a:1, HTTPS://me:hunter,2@b:1");
        let error = config.validate("URL").unwrap_err().to_string();
        assert!(error.contains("HTTPS://…@b:1") && !error.contains("hunter"), "{error}");
    }
}
