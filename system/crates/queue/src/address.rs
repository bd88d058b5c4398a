//! Parses comma-separated server addresses. An address may carry credentials, which only the server may see.
//!
//! The `url` crate parses each host ([`Endpoint`]). The list, the log-in and the parameters are cut off here, because it
//! would misread them: a password may hold `/`, `?` or `#` without an encoding, and to libpq a `+` is no space.

use percent_encoding::percent_decode_str;

mod endpoint;
mod parts;

pub use endpoint::Endpoint;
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
    let Pieces { login: Some(login), place, .. } = Pieces::cut(before.trim()) else { return false };
    let (_, port) = Address::name_and_port(place.trim_end_matches('/'));
    let ends_in_port = port.is_some_and(|port| port.parse::<u16>().is_ok());
    ends_in_port || after.trim_start().starts_with(&format!("{login}@"))
}

/// Splits an address into its scheme, such as `nats://`, and the rest. The scheme is empty if there is none.
pub fn split_scheme(address: &str) -> (&str, &str) {
    address.split_at(address.find("://").map_or(0, |scheme| scheme + 3))
}

/// The pieces of `scheme://login@place`, as they are written. Only the place is required.
pub(crate) struct Pieces<'a> {
    /// With its `://`; empty if there is none.
    pub(crate) scheme: &'a str,
    /// `user:password`, a user, or a token.
    pub(crate) login: Option<&'a str>,
    /// Host, port and path.
    pub(crate) place: &'a str,
}

impl<'a> Pieces<'a> {
    /// The last `@` ends the log-in, so a password may contain others.
    pub(crate) fn cut(address: &'a str) -> Self {
        let (scheme, rest) = split_scheme(address);
        match rest.rsplit_once('@') {
            Some((login, place)) => Self { scheme, login: Some(login), place },
            None => Self { scheme, login: None, place: rest },
        }
    }

    /// The place without its path.
    fn host_and_port(&self) -> &'a str {
        self.place.split('/').next().unwrap_or_default()
    }
}

/// Undoes the percent-encoding of a part of an address.
pub(crate) fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// The first remote host in a list of addresses. Local sockets and loopback addresses count as this machine.
pub fn elsewhere(addresses: &str) -> Option<&str> {
    let (addresses, _) = parts::split_query(addresses);
    for address in split(addresses) {
        let (scheme, rest) = split_scheme(address);
        if matches!(scheme, "unix://" | "npipe://" | "fd://") || rest.starts_with(['/', '%']) {
            continue;
        }
        let host = Pieces::cut(address).host_and_port();
        let is_local = match Endpoint::parse(host) {
            Ok(endpoint) => endpoint.is_local(),
            Err(error) => error == url::ParseError::EmptyHost,
        };
        if !is_local {
            return Some(host);
        }
    }
    None
}

/// The addresses with their credentials masked, for messages and records.
pub fn without_login(addresses: &str) -> String {
    if let Some(shown) = parts::shown_pairs(addresses) {
        return shown;
    }
    let (addresses, query) = parts::split_query(addresses);
    let mut shown = Vec::new();
    for address in split(addresses) {
        let Pieces { scheme, login, place } = Pieces::cut(address);
        let mask = if login.is_some() { "…@" } else { "" };
        shown.push(format!("{scheme}{mask}{place}"));
    }
    let shown = shown.join(",");
    if query.is_empty() { shown } else { format!("{shown}?{}", parts::shown_query(query)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::secret::Secret;

    #[test]
    fn a_remote_host_is_detected() {
        for (addresses, host) in [
            ("unix:///var/run/docker.sock", None),
            ("/run/podman/podman.sock", None),
            ("tcp://127.0.0.1:2375", None),
            ("tcp://[::1]:2375", None),
            ("tcp://:2375", None),
            ("/run/me@example/docker.sock", None),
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
        let address = Address::read("rediss://me:p%40ss@host:1/2").unwrap();
        assert_eq!((address.scheme.as_str(), address.to_string().as_str()), ("rediss", "host:1/2"));
        assert_eq!((address.user.as_deref(), address.password), (Some("me"), Some(Secret::new("p@ss"))));
        let bare = Address { hosts: vec!["host:1".to_owned()], ..Address::default() };
        assert_eq!(Address::read("host:1"), Ok(bare));
        let address = Address::read("redis://:secret@host").unwrap();
        assert_eq!((address.user, address.password), (None, Some(Secret::new("secret"))));
    }

    #[test]
    fn a_setting_takes_every_form_of_a_server_and_names_what_is_none() {
        for good in ["a:1,b:2", "[::1]:1", "::1:1", "/run/db.sock", "%2Frun%2Fdb:5432", ":1?hostaddr=::1"] {
            assert!(Address::from_setting(good).is_ok(), "{good}");
        }
        for wrong in ["a", "a:1,b", "a:65536", "a b:1", "hunter2:hunter2:1"] {
            let error = Address::from_setting(wrong).unwrap_err();
            assert!(error.starts_with("must be host:port") && !error.contains("hunter2"), "{wrong}: {error}");
        }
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
