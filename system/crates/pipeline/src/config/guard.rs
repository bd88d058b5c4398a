//! Authentication and rate-limit settings, which the gateway and the gRPC server share.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;

use http::HeaderMap;
use ipnet::IpNet;

use serde::Deserialize;

use super::{ConfigError, Env, env};
use crate::guard::read_tokens;
use crate::rate_limit::RateLimitConfig;

/// Most `X-Forwarded-For` entries that are examined.
const MAX_PROXIES: usize = 32;

/// Tokens, rate limits and trusted proxies of one public service.
pub(crate) struct GuardConfig {
    pub(crate) bearer_token: Option<String>,
    pub(crate) bearer_token_file: Option<PathBuf>,
    pub(crate) rate_limit: RateLimitConfig,
    pub(crate) trusted_proxies: TrustedProxies,
}

impl GuardConfig {
    /// Applies overrides from environment variables. `rates` holds the total rate, the per-client rate and the burst.
    pub(super) fn apply(
        env: &Env,
        rates: [&mut f64; 3],
        (bearer_token, bearer_token_file): (&mut Option<String>, &mut Option<PathBuf>),
        trusted_proxies: &mut TrustedProxies,
    ) -> Result<(), ConfigError> {
        let names = ["RATE_LIMIT_PER_S", "RATE_LIMIT_CLIENT_PER_S", "RATE_LIMIT_BURST_S"];
        for (name, value) in names.into_iter().zip(rates) {
            env.limit(name, value)?;
            if !(0.0..=1e9).contains(&*value) {
                return Err(ConfigError::Value { name, value: value.to_string(), wanted: env::LIMIT });
            }
        }
        env.optional_text("API_BEARER_TOKEN", bearer_token);
        env.optional_path("API_BEARER_TOKEN_FILE", bearer_token_file);
        // A configured token must neither admit everybody nor lock everybody out.
        if bearer_token.as_ref().is_some_and(|token| token.trim().is_empty()) {
            let (name, value) = ("API_BEARER_TOKEN", "blank".to_owned());
            return Err(ConfigError::Value { name, value, wanted: "a non-blank token" });
        }
        if let Some(path) = bearer_token_file {
            read_tokens(path).map_err(|source| ConfigError::Read { path: path.clone(), source })?;
        }
        if let Some(text) = env.get("TRUSTED_PROXIES") {
            *trusted_proxies = text.parse().map_err(|error: ProxyError| ConfigError::Value {
                name: "TRUSTED_PROXIES",
                value: error.0,
                wanted: "addresses and networks, separated by commas, such as 10.0.0.0/8,fd00::1",
            })?;
        }
        Ok(())
    }
}

/// Proxies whose `X-Forwarded-For` header is trusted. None by default.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(try_from = "String")]
pub struct TrustedProxies(Vec<IpNet>);

/// An entry of the list is neither an IP address nor a network.
#[derive(Clone, Debug, thiserror::Error)]
#[error("`{0}` is neither an address nor a network such as 10.0.0.0/8")]
pub struct ProxyError(String);

impl FromStr for TrustedProxies {
    type Err = ProxyError;

    fn from_str(text: &str) -> Result<Self, ProxyError> {
        let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        entries
            .map(|entry| {
                let network = entry.parse().or_else(|_| entry.parse::<IpAddr>().map(IpNet::from));
                network.map_err(|_| ProxyError(entry.to_owned()))
            })
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

impl TryFrom<String> for TrustedProxies {
    type Error = ProxyError;

    fn try_from(text: String) -> Result<Self, ProxyError> {
        text.parse()
    }
}

impl TrustedProxies {
    /// The client address of a request that arrived from `peer`.
    ///
    /// Each proxy appends the address of its own peer. This reads the entries from right to left and stops at the first
    /// untrusted address, because the client may have forged the entries further left.
    pub(crate) fn client(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        let mut client = peer.to_canonical();
        if self.0.is_empty() {
            return client;
        }
        let values: Vec<_> = headers.get_all("x-forwarded-for").iter().collect();
        let entries = values.iter().rev().flat_map(|value| value.as_bytes().rsplit(|byte| *byte == b','));
        for entry in entries.take(MAX_PROXIES) {
            if !self.0.iter().any(|network| network.contains(&client)) {
                break;
            }
            let Some(before) = address(entry) else { break };
            client = before;
        }
        client
    }
}

/// Parses an IP address, with or without a port and brackets.
fn address(entry: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(entry).ok()?.trim();
    let bare = text.trim_start_matches('[').trim_end_matches(']');
    let address = bare.parse().or_else(|_| text.parse::<SocketAddr>().map(|address| address.ip())).ok()?;
    Some(IpAddr::to_canonical(&address))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn client(proxies: &str, peer: &str, forwarded: &[&'static str]) -> String {
        let mut headers = HeaderMap::new();
        for value in forwarded {
            headers.append("x-forwarded-for", HeaderValue::from_static(value));
        }
        let proxies: TrustedProxies = proxies.parse().unwrap();
        proxies.client(peer.parse().unwrap(), &headers).to_string()
    }

    #[test]
    fn only_trusted_proxies_can_name_the_client() {
        for (proxies, peer, forwarded, expected) in [
            // No proxy is trusted, or this peer is not.
            ("", "10.0.0.1", &["1.1.1.1"][..], "10.0.0.1"),
            ("10.0.0.0/8", "9.9.9.9", &["1.1.1.1"], "9.9.9.9"),
            ("10.0.0.0/8", "10.0.0.1", &["1.1.1.1"], "1.1.1.1"),
            // Forged entries are to the left of the one that the proxy appended.
            ("10.0.0.0/8", "10.0.0.1", &["6.6.6.6, 1.1.1.1"], "1.1.1.1"),
            ("10.0.0.0/8", "10.0.0.1", &["6.6.6.6", "1.1.1.1"], "1.1.1.1"),
            ("10.0.0.0/8", "10.0.0.1", &["6.6.6.6, 1.1.1.1,10.0.0.7"], "1.1.1.1"),
            ("10.0.0.0/8, fd::1", "fd::1", &["[2001:db8::1]:443"], "2001:db8::1"),
            ("10.0.0.1", "::ffff:10.0.0.1", &["1.1.1.1:5000"], "1.1.1.1"),
            // Without a readable entry, the proxy is the client.
            ("10.0.0.0/8", "10.0.0.1", &[], "10.0.0.1"),
            ("10.0.0.0/8", "10.0.0.1", &["1.1.1.1, unknown"], "10.0.0.1"),
            ("10.0.0.0/8", "10.0.0.1", &[""], "10.0.0.1"),
        ] {
            assert_eq!(client(proxies, peer, forwarded), expected, "{proxies} {peer} {forwarded:?}");
        }
    }

    #[test]
    fn an_invalid_network_is_named_in_the_error() {
        let error = "10.0.0.0/8, ingress".parse::<TrustedProxies>().unwrap_err().to_string();
        assert!(error.starts_with("`ingress` is neither"), "{error}");
        assert!("10.0.0.0/33".parse::<TrustedProxies>().is_err());
    }
}
