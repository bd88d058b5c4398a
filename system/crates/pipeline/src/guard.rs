//! Authentication and rate limits: the same for HTTP and gRPC.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use http::HeaderMap;
use parking_lot::Mutex;

use super::config::{GuardConfig, TrustedProxies};
use super::rate_limit::RateLimiter;

mod tokens;

use tokens::Tokens;
pub(crate) use tokens::read as read_tokens;

/// The token check and rate limiter of one service.
#[derive(Debug)]
pub(crate) struct Guard {
    trusted_proxies: TrustedProxies,
    /// `None` if no token is required.
    tokens: Option<Tokens>,
    limiter: Option<Mutex<RateLimiter>>,
}

impl Guard {
    pub(crate) fn new(config: GuardConfig) -> Self {
        let limiter = RateLimiter::new(config.rate_limit, Instant::now());
        Self {
            tokens: Tokens::new(config.bearer_token.as_deref(), config.bearer_token_file.as_deref()),
            limiter: limiter.is_limiting().then(|| Mutex::new(limiter)),
            trusted_proxies: config.trusted_proxies,
        }
    }

    /// Whether clients must carry a token.
    pub(crate) fn asks_for_token(&self) -> bool {
        self.tokens.is_some()
    }

    /// Whether a request carries the token, if one is configured.
    pub(crate) fn is_authorized(&self, headers: &HeaderMap) -> bool {
        let Some(tokens) = &self.tokens else { return true };
        tokens.contain(queuebench_service::bearer::token(headers))
    }

    /// The client address of a request from `peer`: the peer itself, or the address that a trusted proxy reports.
    pub(crate) fn client(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        self.trusted_proxies.client(peer, headers)
    }

    /// Charges one request to the client's rate limit and to the total one.
    ///
    /// # Errors
    /// How long to wait before the limits allow a request.
    pub(crate) fn within_rate(&self, client: IpAddr) -> Result<(), Duration> {
        match &self.limiter {
            None => Ok(()),
            Some(limiter) => limiter.lock().admit(client, Instant::now()),
        }
    }
}
