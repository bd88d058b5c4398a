//! One server on the network: its host and its port.

use url::{Host, ParseError};

use super::Address;

/// A parsed `host` or `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint<'a> {
    /// The host as it was written, without brackets. A resolver takes this.
    pub name: &'a str,
    pub host: Host,
    pub port: Option<u16>,
}

impl<'a> Endpoint<'a> {
    /// Beyond what a URL allows, an IPv6 address may have a zone, and may lack its brackets if a port follows. libpq and
    /// Redis Cluster write it so.
    ///
    /// # Errors
    /// An empty or malformed host, or a port above 65535. The error quotes nothing.
    pub fn parse(text: &'a str) -> Result<Self, ParseError> {
        let (name, port) = Address::name_and_port(text);
        let port = port.map(str::parse).transpose().map_err(|_| ParseError::InvalidPort)?;
        if !name.contains(':') {
            return Ok(Self { name, host: Host::parse(name)?, port });
        }
        let name = name.trim_matches(['[', ']']);
        let without_zone = name.split('%').next().unwrap_or(name);
        Ok(Self { name, host: Host::parse(&format!("[{without_zone}]"))?, port })
    }

    /// Whether the host is this machine, by its name or by a loopback address.
    pub fn is_local(&self) -> bool {
        match &self.host {
            Host::Domain(name) => name == "localhost",
            Host::Ipv4(address) => address.is_loopback(),
            Host::Ipv6(address) => address.is_loopback(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_host_is_read() {
        for (text, name, port, is_local) in [
            ("db_1.example:5432", "db_1.example", Some(5432), false),
            ("LOCALHOST", "LOCALHOST", None, true),
            ("127.0.0.2:1", "127.0.0.2", Some(1), true),
            ("[::1]", "::1", None, true),
            ("[2001:db8::1]:6379", "2001:db8::1", Some(6379), false),
            ("::1:5432", "::1", Some(5432), true),
            ("2001:db8::1:6379", "2001:db8::1", Some(6379), false),
            ("[fe80::1%2]:1", "fe80::1%2", Some(1), false),
            ("fe80::1%eth0:1", "fe80::1%eth0", Some(1), false),
        ] {
            let endpoint = Endpoint::parse(text).unwrap();
            assert_eq!((endpoint.name, endpoint.port, endpoint.is_local()), (name, port, is_local), "{text}");
        }
    }

    #[test]
    fn what_names_no_server_is_refused() {
        for text in ["", ":1", "a b:1", "host:65536", "host:port", "[::g]:1", "1.2.3.256:1", "me:secret:1"] {
            assert!(Endpoint::parse(text).is_err(), "{text}");
        }
    }
}
