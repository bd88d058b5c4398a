//! The HTTP requests of a service that has a `url`: where they go, and with which credential.

use std::fmt;

use hyper::Method;
use hyper::header::{AUTHORIZATION, HeaderName, HeaderValue};
use hyper::http::uri::{Authority, Scheme};
use queuebench_messages::request::{Origin, RequestTemplate};

use super::{IdPlace, KeyProblem, ServiceConfig, refuse, sends_keys};
use crate::profile::{HIDDEN, MessageOutline, PathTemplate, Profile, Values, first_id, placeholder_in};

/// The variable with the token of each request.
pub const TOKEN_VARIABLE: &str = "QUEUEBENCH_HTTP_TOKEN";
const URL_BYTES_MAX: usize = 8_000;
/// At 1,000 requests a second, so many connections carry responses that take 2 s.
const CONNECTIONS: usize = 2_000;

/// A credential, which no log may show.
#[derive(Clone)]
pub(in crate::description) struct Token(pub(in crate::description) String);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

impl ServiceConfig {
    /// Returns `None` for a service that gets its messages from a broker.
    pub fn requests(&self) -> Result<Option<RequestTemplate>, KeyProblem> {
        let Some(url) = &self.url else { return Ok(None) };
        let (origin, path) = split_url(url).map_err(|reason| ("url", reason))?;
        let method = Method::from_bytes(self.method().as_bytes()).ok();
        let method = method
            .filter(|method| method != Method::CONNECT)
            .ok_or(("method", "must be a method of HTTP, like POST or PUT".to_owned()))?;
        Ok(Some(RequestTemplate { origin, method, path, credential: self.credential()? }))
    }

    pub fn method(&self) -> String {
        self.method.as_deref().unwrap_or("POST").to_uppercase()
    }

    /// The most connections to its `url`, of all shards together.
    pub fn connections(&self) -> usize {
        self.connections.map_or(CONNECTIONS, |count| count.get().into())
    }

    /// Checks the keys of HTTP, and that the first message makes a valid request.
    pub(super) fn check_requests(
        &self,
        profile: &Profile,
        messages: Option<&MessageOutline>,
    ) -> Result<(), KeyProblem> {
        let Some(requests) = self.requests()? else {
            let given = [
                ("method", self.method.is_some()),
                ("id_from", self.id_from.is_some()),
                ("http1", self.http1),
                ("http2", self.http2),
                ("connections", self.connections.is_some()),
                ("auth_header", self.auth_header.is_some()),
            ];
            let Some((key, _)) = given.into_iter().find(|(_, is_given)| *is_given) else { return Ok(()) };
            return refuse(key, "is for requests, so it needs a `url`");
        };
        if self.http1 && self.http2 {
            return refuse("http1", "does not go with `http2`");
        }
        if sends_keys(profile) {
            return refuse(
                "url",
                "gets requests, which have no key, but --key or a dump gives one; send it as a header",
            );
        }
        if self.id_from == Some(IdPlace::Key) {
            return refuse(
                "id_from",
                "must be `body.FIELD`, `body` or `header.NAME`, since a response has no key",
            );
        }
        if self.id_from.is_some() && self.results.is_none() {
            return refuse("id_from", "says which id a result has, so it needs results to read");
        }
        if self.group.is_some() && profile.shards > 1 {
            return refuse(
                "group",
                "cannot be watched by several shards, since a response does not tell where its message is; raise `producers`",
            );
        }
        if self.id_from.is_some() && profile.shards > 1 {
            return refuse(
                "id_from",
                "needs one shard, since each knows only its own responses; raise `producers`",
            );
        }
        let producers = usize::from(profile.workload.all_producers()) * usize::from(profile.shards);
        if self.connections() < producers {
            return refuse(
                "connections",
                format!("must be at least {producers}, which is one for each producer"),
            );
        }
        if let Some(messages) = messages {
            let first = requests.request(messages.example(), &mut Values::new(first_id(0)));
            first.map_err(|reason| ("url", reason))?;
        }
        Ok(())
    }

    /// Adds what is not in the user's table: the broker's own name, and the token of the environment.
    pub(super) fn completed(mut self, server: Option<&str>) -> Self {
        self.server = server.map(str::to_owned);
        let variable = std::env::var(TOKEN_VARIABLE).unwrap_or_default();
        // A token that was read from a file ends in a line break.
        let token = variable.trim();
        if self.url.is_some() && !token.is_empty() {
            self.token = Some(Token(token.to_owned()));
        }
        self
    }

    fn credential(&self) -> Result<Option<(HeaderName, HeaderValue)>, KeyProblem> {
        let (name, text) = match (&self.token, &self.auth_header) {
            (None, None) => return Ok(None),
            (None, Some(_)) => return Err(("auth_header", format!("needs a token in {TOKEN_VARIABLE}"))),
            (Some(Token(token)), None) => (AUTHORIZATION, format!("Bearer {token}")),
            (Some(Token(token)), Some(name)) => {
                let name =
                    name.parse().map_err(|_| ("auth_header", "must be the name of a header".to_owned()))?;
                (name, token.clone())
            }
        };
        let mut value = HeaderValue::try_from(text).map_err(|_| {
            ("url", format!("cannot get the token in {TOKEN_VARIABLE}, which has a control character"))
        })?;
        value.set_sensitive(true);
        Ok(Some((name, value)))
    }
}

/// The error is the rest of a sentence about the URL.
fn split_url(url: &str) -> Result<(Origin, PathTemplate), String> {
    const WANT: &str = "want one like http://127.0.0.1:8080/orders";
    if url.len() > URL_BYTES_MAX {
        return Err(format!("can have at most {URL_BYTES_MAX} bytes"));
    }
    let (scheme, rest) = match url.split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (Scheme::HTTP, rest),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (Scheme::HTTPS, rest),
        _ => return Err(format!("must begin with http:// or https://; {WANT}")),
    };
    let (server, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    if let Some(placeholder) = placeholder_in(server) {
        return Err(format!(
            "has one server for all messages, so {placeholder} can stand only in its path or query"
        ));
    }
    if server.contains('@') {
        return Err(format!(
            "has a log-in before its host; put a token into {TOKEN_VARIABLE}, or give a header"
        ));
    }
    if path.contains(HIDDEN) {
        return Err(format!("has {HIDDEN}, which stands for a value that a run did not keep; put it back"));
    }
    let has_valid_port =
        |authority: &Authority| authority.port().is_some() || authority.host() == authority.as_str();
    let authority = server.parse().ok().filter(has_valid_port).filter(|it: &Authority| !it.host().is_empty());
    let authority = authority.ok_or_else(|| format!("has no valid host and port; {WANT}"))?;
    if path.contains('#') {
        return Err("has a `#`, which ends what a server gets; write it as %23".to_owned());
    }
    let slash = if path.starts_with('/') { "" } else { "/" };
    let path =
        PathTemplate::parse(&format!("{slash}{path}")).map_err(|unknown| format!("is wrong: {unknown}"))?;
    Ok((Origin { scheme, authority }, path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_split_into_its_server_and_its_path() {
        for (url, host, port, path) in [
            ("http://localhost", "localhost", 80, "/"),
            ("HTTPS://[::1]?a={{id}}", "::1", 443, "/?a=7"),
            ("http://127.0.0.1:8080/a/{{id}}?token={{id}}", "127.0.0.1", 8080, "/a/7?token=7"),
        ] {
            let (origin, template) = split_url(url).unwrap();
            assert_eq!((origin.host(), origin.port()), (host, port));
            assert_eq!(template.fill(&mut Values::new(7), b"").unwrap(), path);
        }
    }

    #[test]
    fn a_wrong_url_says_what_would_be_right() {
        for (url, wanted) in [
            ("localhost:8080/orders", "must begin with http://"),
            ("http:///orders", "no valid host and port"),
            ("http://localhost:80800/", "no valid host and port"),
            ("http://{{id}}.localhost/", "only in its path or query"),
            ("http://me:secret@localhost/", TOKEN_VARIABLE),
            ("http://localhost/?api_key=***", "put it back"),
            ("http://localhost/{{ID}}", "is no placeholder"),
        ] {
            let error = split_url(url).unwrap_err();
            assert!(error.contains(wanted) && !error.contains("secret"), "{url}: {error}");
        }
    }
}
