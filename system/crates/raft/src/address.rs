//! Where a member is reached: `host:port`, alone or in a URL.
//!
//! Keep the text that was parsed, and do not write it anew from its parts. A founder's id is a hash of that text.

use std::{fmt, net::IpAddr};

use url::{Host, Url};

/// A host and a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    /// A name or an IP address. An IPv6 address is shown in brackets.
    pub host: Host,
    /// The port.
    pub port: u16,
}

impl Address {
    /// Parses `host:port`, where an IPv6 address stands in brackets.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (address, path) = Self::parse_with_path(text)?;
        path.is_empty().then_some(address)
    }

    fn parse_with_path(text: &str) -> Option<(Self, String)> {
        // Under a scheme that it knows, `url` would drop that scheme's default port.
        let url = Url::parse(&format!("tcp://{text}")).ok()?;
        let has_login = !url.username().is_empty() || url.password().is_some();
        if has_login || url.query().is_some() || url.fragment().is_some() {
            return None;
        }
        let address = Self { host: url.host()?.to_owned(), port: url.port()? };
        Some((address, url.path().to_owned()))
    }

    /// The host as DNS and TLS take it, without brackets.
    #[must_use]
    pub fn host_name(&self) -> String {
        match &self.host {
            Host::Ipv6(ip) => ip.to_string(),
            host => host.to_string(),
        }
    }

    /// The host, if it is an IP address.
    #[must_use]
    pub fn ip(&self) -> Option<IpAddr> {
        self.host_name().parse().ok()
    }

    /// Whether the host is `localhost` or a loopback address.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        self.host_name() == "localhost" || self.ip().is_some_and(|ip| ip.is_loopback())
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// The URL of a member, which always names its port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberUrl {
    /// `http` or `https`.
    pub scheme: &'static str,
    /// Its host and port.
    pub address: Address,
    /// Empty, or what follows the port from its slash on.
    pub path: String,
}

impl MemberUrl {
    /// Parses `http://host:port` or `https://host:port`, with or without a path.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = match text.strip_prefix("https://") {
            Some(rest) => ("https", rest),
            None => ("http", text.strip_prefix("http://")?),
        };
        let (address, path) = Address::parse_with_path(rest)?;
        Some(Self { scheme, address, path })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_keeps_its_host_and_port() {
        for (text, scheme, address, host_name, path) in [
            ("http://kv1:80", "http", "kv1:80", "kv1", ""),
            ("https://my_node.1:443/raft/stream", "https", "my_node.1:443", "my_node.1", "/raft/stream"),
            ("http://10.0.0.1:0", "http", "10.0.0.1:0", "10.0.0.1", ""),
            ("http://[::1]:8081", "http", "[::1]:8081", "::1", ""),
        ] {
            let url = MemberUrl::parse(text).unwrap();
            assert_eq!(url.scheme, scheme);
            assert_eq!(url.address.to_string(), address);
            assert_eq!(url.address.host_name(), host_name);
            assert_eq!(url.path, path);
        }
    }

    #[test]
    fn an_address_is_a_host_and_a_port_and_nothing_else() {
        for bad in
            ["", "h", ":1", "h:", "h:65536", "::1:1", "[::1:1", "a b:1", "u@h:1", "h:1/", "h:1?q", "h:1#f"]
        {
            assert_eq!(Address::parse(bad), None, "{bad:?}");
        }
        assert!(Address::parse("127.0.0.1:1").unwrap().ip().unwrap().is_loopback());
        assert!(Address::parse("[::]:1").unwrap().ip().unwrap().is_unspecified());
        assert_eq!(Address::parse("localhost:1").unwrap().ip(), None);
    }
}
