//! Parses comma-separated server addresses. An address may carry credentials, which only the server may see.

use std::net::IpAddr;

use percent_encoding::percent_decode_str;

use crate::secret::Secret;

mod parts;

pub use parts::Address;

/// Splits a comma-separated list of addresses.
///
/// A password may contain a comma too. A comma before the `@` of a login belongs to that login, unless a scheme follows
/// the comma.
pub fn split(addresses: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let mut begin = 0;
    for (comma, _) in addresses.match_indices(',') {
        if is_whole(&addresses[begin..comma], &addresses[comma + 1..]) {
            found.push(addresses[begin..comma].trim());
            begin = comma + 1;
        }
    }
    found.push(addresses[begin..].trim());
    found
}

/// Whether an address ends at the comma between `before` and `after`.
fn is_whole(before: &str, after: &str) -> bool {
    let mut without_scheme = after.split(',').take_while(|part| !part.contains("://"));
    if !without_scheme.any(|part| part.contains('@')) {
        return true;
    }
    let (_, rest) = split_scheme(before.trim());
    let Some((login, host)) = rest.rsplit_once('@') else { return false };
    let port = host.trim_end_matches('/').rsplit_once(':').map_or("", |(_, port)| port);
    port.parse::<u16>().is_ok() || after.trim_start().starts_with(&format!("{login}@"))
}

/// Splits an address into its scheme, such as `nats://`, and the rest. The scheme is empty if there is none.
pub fn split_scheme(address: &str) -> (&str, &str) {
    address.split_at(address.find("://").map_or(0, |scheme| scheme + 3))
}

/// A parsed address: the credentials and the server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Url {
    /// Without `://`; empty where there is none.
    pub scheme: String,
    /// Everything after the credentials: host, port and path.
    pub place: String,
    /// The user name.
    pub user: Option<String>,
    /// The password.
    pub password: Option<Secret>,
}

impl Url {
    /// Parses `scheme://user:password@place`. Only the place is required.
    pub fn read(address: &str) -> Self {
        let plain = |text: &str| {
            let text = percent_decode_str(text).decode_utf8_lossy().into_owned();
            Some(text).filter(|text| !text.is_empty())
        };
        let (scheme, rest) = split_scheme(address.trim());
        let (login, place) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        Self {
            scheme: scheme.trim_end_matches("://").to_owned(),
            place: place.to_owned(),
            user: plain(user),
            password: plain(password).map(Secret::new),
        }
    }
}

/// The first remote host in a list of addresses. Local sockets and loopback addresses count as this machine.
pub fn elsewhere(addresses: &str) -> Option<&str> {
    split(parts::split_query(addresses).0).into_iter().find_map(|address| {
        let (scheme, rest) = split_scheme(address);
        if matches!(scheme, "unix://" | "npipe://" | "fd://") || rest.starts_with(['/', '%']) {
            return None;
        }
        let (_, place) = rest.rsplit_once('@').unwrap_or(("", rest));
        let host = place.split('/').next().unwrap_or_default();
        let name = match host.strip_prefix('[') {
            Some(address) => address.split(']').next().unwrap_or_default(),
            None => host.split(':').next().unwrap_or_default(),
        };
        let is_here = name.is_empty()
            || name == "localhost"
            || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
        (!is_here).then_some(host)
    })
}

/// The addresses with their credentials masked, for messages and records.
pub fn without_login(addresses: &str) -> String {
    if let Some(shown) = parts::shown_pairs(addresses) {
        return shown;
    }
    let (addresses, query) = parts::split_query(addresses);
    let hide = |address: &str| {
        let (scheme, rest) = split_scheme(address);
        rest.rsplit_once('@').map_or_else(|| address.to_owned(), |(_, host)| format!("{scheme}…@{host}"))
    };
    let shown = split(addresses).into_iter().map(hide).collect::<Vec<_>>().join(",");
    if query.is_empty() { shown } else { format!("{shown}?{}", parts::shown_query(query)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_host_is_detected() {
        for (addresses, host) in [
            ("unix:///var/run/docker.sock", None),
            ("/run/podman/podman.sock", None),
            ("tcp://127.0.0.1:2375", None),
            ("tcp://[::1]:2375", None),
            ("http://localhost:2375/", None),
            ("tcp://192.0.2.7:2376", Some("192.0.2.7:2376")),
            ("ssh://me@builder.example", Some("builder.example")),
            ("tcp://[2001:db8::1]:2376", Some("[2001:db8::1]:2376")),
            ("localhost:9092,kafka.example:9092", Some("kafka.example:9092")),
        ] {
            assert_eq!(elsewhere(addresses), host, "{addresses}");
        }
    }

    #[test]
    fn an_address_may_hold_credentials() {
        let url = Url::read("rediss://me:p%40ss@host:1/2");
        assert_eq!((url.scheme.as_str(), url.place.as_str()), ("rediss", "host:1/2"));
        assert_eq!((url.user.as_deref(), url.password), (Some("me"), Some(Secret::new("p@ss"))));
        assert_eq!(Url::read("host:1"), Url { place: "host:1".to_owned(), ..Url::default() });
        assert_eq!(Url::read("redis://:secret@host").password, Some(Secret::new("secret")));
    }

    #[test]
    fn a_comma_in_a_password_does_not_show_a_part_of_it() {
        for (addresses, shown) in [
            ("nats://bench:first,rest@host", "nats://…@host"),
            ("nats://bench:1234,rest@host:4222,other:4222", "nats://…@host:4222,other:4222"),
            ("nats://bench:a,b,c@host", "nats://…@host"),
            ("bench:p@ss,word@host", "…@host"),
            ("nats://bench:a/b@host", "nats://…@host"),
            ("nats://a:1, nats://me:x@b:1/", "nats://a:1,nats://…@b:1/"),
            ("nats://me:x@a:1,me:y@b:1", "nats://…@a:1,…@b:1"),
            ("me:x@a,me:x@b", "…@a,…@b"),
            ("redis://h/3?password=a,b@c&db=1", "redis://h/3?password=***&db=1"),
            ("redis://me:a?b=c@h?pass%77ord=x", "redis://…@h?pass%77ord=***"),
            ("host=h password='a b'", "?host=h&password=***"),
            ("a:9092,b:9092", "a:9092,b:9092"),
        ] {
            assert_eq!(without_login(addresses), shown, "{addresses}");
        }
    }
}
