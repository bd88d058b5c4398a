//! The HTTP requests of a service that has a `url`: where they go, and how a message becomes one.

use std::fmt;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{
    AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue, TRANSFER_ENCODING,
};
use hyper::http::uri::{Authority, PathAndQuery, Scheme};
use hyper::{Method, Request, Uri};
use queuebench_queue::message::Message;

use super::{IdPlace, KeyProblem, ServiceConfig, refuse, sends_keys};
use crate::profile::{
    MessageOutline, PathTemplate, Profile, Values, first_id, is_credential, placeholder_in,
};

/// The variable with the token of each request.
pub(crate) const TOKEN_VARIABLE: &str = "QUEUEBENCH_HTTP_TOKEN";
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

/// The server of a URL.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(crate) scheme: Scheme,
    pub(crate) authority: Authority,
}

impl Origin {
    pub(crate) fn is_encrypted(&self) -> bool {
        self.scheme == Scheme::HTTPS
    }

    /// Without the brackets of an IPv6 address.
    pub(crate) fn host(&self) -> &str {
        self.authority.host().trim_matches(['[', ']'])
    }

    pub(crate) fn port(&self) -> u16 {
        self.authority.port_u16().unwrap_or(if self.is_encrypted() { 443 } else { 80 })
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.scheme, self.authority)
    }
}

/// What all requests of a service have in common.
#[derive(Clone, Debug)]
pub(crate) struct RequestTemplate {
    pub(crate) origin: Origin,
    pub(crate) method: Method,
    path: PathTemplate,
    credential: Option<(HeaderName, HeaderValue)>,
}

impl ServiceConfig {
    /// Returns `None` for a service that gets its messages from a broker.
    pub(crate) fn requests(&self) -> Result<Option<RequestTemplate>, KeyProblem> {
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
    pub(crate) fn connections(&self) -> usize {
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
                ("http2", self.http2),
                ("connections", self.connections.is_some()),
                ("auth_header", self.auth_header.is_some()),
            ];
            let Some((key, _)) = given.into_iter().find(|(_, is_given)| *is_given) else { return Ok(()) };
            return refuse(key, "is for requests, so it needs a `url`");
        };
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
        match messages {
            Some(messages) => requests.request(messages.example(), &mut Values::new(first_id(0))).map(drop),
            None => Ok(()),
        }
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
    let query = path.split_once('?').map_or("", |(_, query)| query);
    let mut parameters = query.split('&').filter_map(|pair| pair.split_once('='));
    if server.contains('@')
        || parameters.any(|(name, value)| is_credential(name) && placeholder_in(value) != Some(value))
    {
        return Err(format!(
            "has a credential, which the run's files would keep; put it into {TOKEN_VARIABLE}"
        ));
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

impl RequestTemplate {
    pub(crate) fn has_id(&self) -> bool {
        self.path.has_id()
    }

    /// Makes the request for a message that was filled from `values`. Its URI has only the path and the query.
    pub(crate) fn request(
        &self,
        message: Message,
        values: &mut Values,
    ) -> Result<Request<Full<Bytes>>, KeyProblem> {
        let path = self
            .path
            .fill(values, &message.payload)
            .map_err(|reason| ("url", format!("cannot be filled: {reason}")))?;
        let path = PathAndQuery::from_maybe_shared(path).map_err(|_| {
            ("url", "has a character that a URL cannot have; write a space as %20".to_owned())
        })?;
        let content_type = content_type(&message.payload);
        // hyper gives an empty body no length, and some servers answer such a POST with 411.
        let lacks_length =
            message.payload.is_empty() && [Method::POST, Method::PUT, Method::PATCH].contains(&self.method);
        let mut request = Request::new(Full::new(message.payload));
        *request.method_mut() = self.method.clone();
        *request.uri_mut() = Uri::from(path);
        let headers = request.headers_mut();
        for (name, value) in message.headers {
            let refuse = |why: &str| {
                ("url", format!("cannot get the header `{}`: {why}", String::from_utf8_lossy(&name)))
            };
            let valid = HeaderName::from_bytes(&name).map_err(|_| refuse("HTTP does not allow that name"))?;
            if valid == CONTENT_LENGTH || valid == TRANSFER_ENCODING {
                return Err(refuse("queuebench frames each body itself"));
            }
            let value =
                HeaderValue::from_maybe_shared(value).map_err(|_| refuse("it has a control character"))?;
            headers.try_append(valid, value).map_err(|_| refuse("there are too many"))?;
        }
        if lacks_length {
            headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        if let Some(content_type) = content_type {
            headers.entry(CONTENT_TYPE).or_insert(content_type);
        }
        if let Some((name, value)) = &self.credential {
            headers.entry(name).or_insert_with(|| value.clone());
        }
        Ok(request)
    }
}

/// Most frameworks refuse a body of JSON that does not say so.
fn content_type(body: &[u8]) -> Option<HeaderValue> {
    match body.trim_ascii_start().first()? {
        b'{' | b'[' => Some(const { HeaderValue::from_static("application/json") }),
        _ => Some(const { HeaderValue::from_static("application/octet-stream") }),
    }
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
            ("http://localhost/?api_key=secret", TOKEN_VARIABLE),
            ("http://localhost/{{ID}}", "is no placeholder"),
        ] {
            let error = split_url(url).unwrap_err();
            assert!(error.contains(wanted) && !error.contains("secret"), "{url}: {error}");
        }
    }
}
