//! An address taken apart: scheme, log-in, hosts, path and parameters.
//!
//! The `url` crate does not serve here. It refuses a list of hosts and a log-in without a host, and reads `+` in a query
//! as a space. libpq does none of these.

use std::collections::BTreeMap;
use std::fmt;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use super::{Url, split};
use crate::secret::Secret;

const IN_VALUE: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'&').add(b'=').add(b'?').add(b'@').add(b',');
const IN_PLACE: &AsciiSet = &IN_VALUE.add(b'/');
const HIDDEN: &str = "***";

/// All parts are decoded. `Display` gives `hosts/path?parameters`, without scheme, log-in and secrets.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Address {
    pub scheme: String,
    pub user: Option<String>,
    pub password: Option<Secret>,
    /// `host`, `host:port`, or a path that begins with `/`.
    pub hosts: Vec<String>,
    pub path: Option<String>,
    pub parameters: BTreeMap<String, String>,
}

impl Address {
    /// Reads a URL, a list of them, or libpq's `key=value` pairs. The error quotes nothing, since any part may be secret.
    pub fn read(text: &str) -> Result<Self, String> {
        if is_pairs(text) {
            return Ok(Self { hosts: vec![String::new()], parameters: pairs(text)?, ..Self::default() });
        }
        let (urls, query) = split_query(text.trim());
        let (mut this, mut scheme) = (Self::default(), None);
        for url in split(urls).into_iter().map(Url::read) {
            let is_socket =
                url.place.starts_with('/') && (url.scheme.is_empty() || url.scheme.ends_with("unix"));
            let (host, path) = url.place.split_once('/').filter(|_| !is_socket).unwrap_or((&url.place, ""));
            this.hosts.push(decoded(host));
            agree(&mut this.path, Some(decoded(path)).filter(|path| !path.is_empty()))?;
            agree(&mut scheme, Some(url.scheme.to_lowercase()).filter(|scheme| !scheme.is_empty()))?;
            agree(&mut this.user, url.user)?;
            agree(&mut this.password, url.password)?;
        }
        this.scheme = scheme.unwrap_or_default();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').ok_or("a parameter has no value; want name=value")?;
            if value.contains("://") && value.contains(['@', ',']) {
                return Err(
                    "parameters must come once, at the end, and contain no URL with a log-in".to_owned()
                );
            }
            this.parameters.insert(decoded(name), decoded(value));
        }
        Ok(this)
    }

    /// Reads the `address` of a backend's settings, which has only hosts and parameters.
    pub fn of_setting(text: &str) -> Result<Self, String> {
        let this = Self::read(text)?;
        let has_secret = this.parameters.iter().any(|(name, value)| is_secret(name) && value != HIDDEN);
        if has_secret || this.user.is_some() || this.password.is_some() {
            return Err("must not contain a password, which would be shown: set `password`".to_owned());
        }
        let is_whole = |host: &String| host.starts_with('/') || port_of(host).is_some_and(is_port);
        if !this.scheme.is_empty() || this.path.is_some() || !this.hosts.iter().all(is_whole) {
            return Err("must be host:port, or several with commas between them".to_owned());
        }
        Ok(this)
    }

    /// Splits `hosts/path?parameters` into `hosts?parameters` and the decoded path.
    pub fn without_path(text: &str) -> (String, Option<String>) {
        let (place, query) = text.split_at(text.find('?').unwrap_or(text.len()));
        match place.split_once('/') {
            Some((hosts, path)) if !hosts.is_empty() => {
                (format!("{hosts}{query}"), Some(decoded(path)).filter(|path| !path.is_empty()))
            }
            _ => (text.to_owned(), None),
        }
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str)
    }

    /// A parameter that must be one of `words`.
    pub fn word(&self, name: &str, words: &[&'static str]) -> Result<Option<&'static str>, String> {
        let find = |value: &str| words.iter().copied().find(|word| word.eq_ignore_ascii_case(value));
        let wrong = || format!("`{name}` must be one of {}", words.join(", "));
        self.get(name).map(|value| find(value).ok_or_else(wrong)).transpose()
    }

    /// A parameter that must be a number.
    pub fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, String> {
        let number = self.get(name).map(str::parse).transpose();
        number.map_err(|_| format!("`{name}` must be a whole number, neither negative nor too large"))
    }

    /// Moves a log-in out of the parameters. It overrides the one before the host.
    pub fn take_login(&mut self, user: &str, password: &str) {
        self.user = self.parameters.remove(user).or(self.user.take());
        self.password = self.parameters.remove(password).map(Secret::new).or(self.password.take());
    }

    /// Gives each host that is not a path the name `localhost` and this port, where it has none.
    pub fn complete_hosts(&mut self, port: u16) {
        for host in self.hosts.iter_mut().filter(|host| !host.starts_with('/')) {
            let (name, given) = Self::name_and_port(host);
            let name = if name.is_empty() { "localhost" } else { name };
            *host = format!("{name}:{}", given.unwrap_or(&port.to_string()));
        }
    }

    /// Splits one of `hosts`.
    pub fn name_and_port(host: &str) -> (&str, Option<&str>) {
        match port_of(host) {
            Some(port) => (&host[..host.len() - port.len() - 1], Some(port).filter(|port| !port.is_empty())),
            None => (host, None),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, host) in self.hosts.iter().enumerate() {
            write!(f, "{}{}", if index == 0 { "" } else { "," }, utf8_percent_encode(host, IN_PLACE))?;
        }
        if let Some(path) = &self.path {
            write!(f, "/{}", utf8_percent_encode(path, IN_PLACE))?;
        }
        for (index, (name, value)) in self.parameters.iter().enumerate() {
            let value = utf8_percent_encode(if is_secret(name) { HIDDEN } else { value }, IN_VALUE);
            write!(
                f,
                "{}{}={value}",
                if index == 0 { '?' } else { '&' },
                utf8_percent_encode(name, IN_VALUE)
            )?;
        }
        Ok(())
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

fn agree<T: PartialEq>(known: &mut Option<T>, new: Option<T>) -> Result<(), String> {
    if known.is_some() && new.is_some() && *known != new {
        return Err("the servers of a list must have the same scheme, log-in and path".to_owned());
    }
    *known = new.or(known.take());
    Ok(())
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

fn port_of(host: &str) -> Option<&str> {
    host.rsplit_once(':').map(|(_, port)| port).filter(|port| !port.ends_with(']'))
}

fn is_port(text: &str) -> bool {
    text.parse::<u16>().is_ok()
}

fn is_secret(name: &str) -> bool {
    let name = name.to_lowercase();
    name == "auth" || ["pass", "pwd", "secret", "token", "_key"].iter().any(|word| name.contains(word))
}

/// Splits off the query. A `?` in a password that is not encoded does not begin one.
pub(super) fn split_query(text: &str) -> (&str, &str) {
    let mut splits = text.match_indices('?').map(|(at, _)| (&text[..at], &text[at + 1..]));
    let is_query = |(before, after): &(&str, &str)| {
        let place = super::split_scheme(before).1.rsplit('@').next().unwrap_or_default();
        let ends_in_host = port_of(place.split('/').next().unwrap_or_default()).is_none_or(is_port);
        after.split_once('@').is_none_or(|(pairs, _)| pairs.contains('=') && ends_in_host)
    };
    splits.find(is_query).unwrap_or((text, ""))
}

/// A query with its secrets masked.
pub(super) fn shown_query(query: &str) -> String {
    let show = |pair: &str| match pair.split_once('=') {
        Some((name, _)) if is_secret(&decoded(name)) => format!("{name}={HIDDEN}"),
        // The next URL of a list, or a URL as a value, may have a log-in.
        Some((name, value)) if value.contains('@') && value.contains(':') => format!("{name}={HIDDEN}"),
        Some(_) => pair.to_owned(),
        None => HIDDEN.to_owned(),
    };
    query.split('&').map(show).collect::<Vec<_>>().join("&")
}

/// libpq's pairs with their secrets masked; `None` if `text` has another form.
pub(super) fn shown_pairs(text: &str) -> Option<String> {
    is_pairs(text).then(|| match Address::read(text) {
        Ok(address) if address.parameters.keys().any(|name| is_secret(name)) => address.to_string(),
        Ok(_) => text.to_owned(),
        Err(_) => HIDDEN.to_owned(),
    })
}

fn is_pairs(text: &str) -> bool {
    let is_key = |key: &str| key.trim().chars().all(|c| c.is_ascii_lowercase() || c == '_');
    // A token in Base64 may end in `=`.
    text.split_once('=').is_some_and(|(key, rest)| is_key(key) && !rest.starts_with(['=', '@']))
}

/// Reads `key=value key='a value'`. A backslash protects the next character.
fn pairs(mut text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut all = BTreeMap::new();
    while !text.trim().is_empty() {
        let pair = text.split_once('=').filter(|(key, _)| !key.trim().contains(' '));
        let (key, rest) = pair.ok_or("a key has no value; want key=value")?;
        let quoted = rest.trim_start().strip_prefix('\'');
        let (mut rest, mut value) = (quoted.unwrap_or(rest.trim_start()).chars(), String::new());
        loop {
            match rest.next() {
                None if quoted.is_some() => return Err("a value lacks its closing quote".to_owned()),
                None => break,
                Some('\'') if quoted.is_some() => break,
                Some(space) if space.is_whitespace() && quoted.is_none() => break,
                Some('\\') => value.extend(rest.next()),
                Some(other) => value.push(other),
            }
        }
        all.insert(key.trim().to_owned(), value);
        text = rest.as_str();
    }
    Ok(all)
}
