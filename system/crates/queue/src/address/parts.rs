//! An address taken apart: scheme, log-in, hosts, path and parameters.

use std::collections::BTreeMap;
use std::fmt;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::{Endpoint, Pieces, decoded, split};
use crate::secret::Secret;

const IN_VALUE: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'&').add(b'=').add(b'?').add(b'@').add(b',');
const IN_PLACE: &AsciiSet = &IN_VALUE.add(b'/');
const HIDDEN: &str = "***";
const WANT_HOSTS: &str = "must be host:port, or several with commas between them";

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
        let mut this = Self::default();
        let mut scheme = None;
        for url in split(urls) {
            let pieces = Pieces::cut(url);
            let own_scheme = pieces.scheme.trim_end_matches("://");
            let is_socket =
                pieces.place.starts_with('/') && (own_scheme.is_empty() || own_scheme.ends_with("unix"));
            let (host, path) = match pieces.place.split_once('/') {
                Some(host_and_path) if !is_socket => host_and_path,
                _ => (pieces.place, ""),
            };
            let login = pieces.login.unwrap_or_default();
            let (user, password) = login.split_once(':').unwrap_or((login, ""));
            this.hosts.push(decoded(host));
            agree(&mut this.path, unless_empty(decoded(path)))?;
            agree(&mut scheme, unless_empty(own_scheme.to_lowercase()))?;
            agree(&mut this.user, unless_empty(decoded(user)))?;
            agree(&mut this.password, unless_empty(decoded(password)).map(Secret::new))?;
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
    pub fn from_setting(text: &str) -> Result<Self, String> {
        let this = Self::read(text)?;
        let has_secret = this.parameters.iter().any(|(name, value)| is_secret(name) && value != HIDDEN);
        if has_secret || this.user.is_some() || this.password.is_some() {
            return Err("must not contain a password, which would be shown: set `password`".to_owned());
        }
        if !this.scheme.is_empty() || this.path.is_some() {
            return Err(WANT_HOSTS.to_owned());
        }
        for host in &this.hosts {
            check_host(host)?;
        }
        Ok(this)
    }

    /// Splits `hosts/path?parameters` into `hosts?parameters` and the decoded path.
    pub fn without_path(text: &str) -> (String, Option<String>) {
        let (place, query) = text.split_at(text.find('?').unwrap_or(text.len()));
        match place.split_once('/') {
            Some((hosts, path)) if !hosts.is_empty() => {
                (format!("{hosts}{query}"), unless_empty(decoded(path)))
            }
            _ => (text.to_owned(), None),
        }
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str)
    }

    /// A parameter that must be one of `words`.
    pub fn word(&self, name: &str, words: &[&'static str]) -> Result<Option<&'static str>, String> {
        let Some(value) = self.get(name) else { return Ok(None) };
        match words.iter().find(|word| word.eq_ignore_ascii_case(value)) {
            Some(word) => Ok(Some(word)),
            None => Err(format!("`{name}` must be one of {}", words.join(", "))),
        }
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

fn unless_empty(text: String) -> Option<String> {
    if text.is_empty() { None } else { Some(text) }
}

/// Accepts the path of a socket, or a host with a port.
fn check_host(host: &str) -> Result<(), String> {
    if host.starts_with('/') {
        return Ok(());
    }
    if !port_of(host).is_some_and(is_port) {
        return Err(WANT_HOSTS.to_owned());
    }
    match Endpoint::parse(host) {
        // libpq's parameter `hostaddr` may stand for the name.
        Ok(_) | Err(url::ParseError::EmptyHost) => Ok(()),
        Err(error) => Err(format!("{WANT_HOSTS}: {error}")),
    }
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
    for (at, _) in text.match_indices('?') {
        let before = &text[..at];
        let after = &text[at + 1..];
        let ends_in_host = port_of(Pieces::cut(before).host_and_port()).is_none_or(is_port);
        if after.split_once('@').is_none_or(|(pairs, _)| pairs.contains('=') && ends_in_host) {
            return (before, after);
        }
    }
    (text, "")
}

/// A query with its secrets masked.
pub(super) fn shown_query(query: &str) -> String {
    query.split('&').map(shown_parameter).collect::<Vec<_>>().join("&")
}

fn shown_parameter(pair: &str) -> String {
    match pair.split_once('=') {
        Some((name, _)) if is_secret(&decoded(name)) => format!("{name}={HIDDEN}"),
        // The next URL of a list, or a URL as a value, may have a log-in.
        Some((name, value)) if value.contains('@') && value.contains(':') => format!("{name}={HIDDEN}"),
        Some(_) => pair.to_owned(),
        None => HIDDEN.to_owned(),
    }
}

/// libpq's pairs with their secrets masked; `None` if `text` has another form.
pub(super) fn shown_pairs(text: &str) -> Option<String> {
    if !is_pairs(text) {
        return None;
    }
    Some(match Address::read(text) {
        Ok(address) if address.parameters.keys().any(|name| is_secret(name)) => address.to_string(),
        Ok(_) => text.to_owned(),
        Err(_) => HIDDEN.to_owned(),
    })
}

fn is_pairs(text: &str) -> bool {
    let Some((key, rest)) = text.split_once('=') else { return false };
    let is_key = key.trim().chars().all(|c| c.is_ascii_lowercase() || c == '_');
    // A token in Base64 may end in `=`.
    is_key && !rest.starts_with(['=', '@'])
}

/// Reads `key=value key='a value'`. A backslash protects the next character.
fn pairs(mut text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut all = BTreeMap::new();
    while !text.trim().is_empty() {
        let pair = text.split_once('=').filter(|(key, _)| !key.trim().contains(' '));
        let (key, rest) = pair.ok_or("a key has no value; want key=value")?;
        let quoted = rest.trim_start().strip_prefix('\'');
        let mut rest = quoted.unwrap_or(rest.trim_start()).chars();
        let mut value = String::new();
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
