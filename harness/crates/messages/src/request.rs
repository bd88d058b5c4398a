//! How a message becomes an HTTP request.

use std::fmt;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue, TRANSFER_ENCODING, USER_AGENT};
use hyper::http::uri::{Authority, PathAndQuery, Scheme};
use hyper::{Method, Request, Uri};
use queuebench_queue::message::Message;

use crate::message::{PathTemplate, Values};

/// Firewalls refuse a request without a `User-Agent`, and an operator should see whose load it is.
const AGENT: &str = concat!("queuebench/", env!("CARGO_PKG_VERSION"));

/// The server of a URL.
#[derive(Clone, Debug)]
pub struct Origin {
    pub scheme: Scheme,
    pub authority: Authority,
}

impl Origin {
    pub fn is_encrypted(&self) -> bool {
        self.scheme == Scheme::HTTPS
    }

    /// Without the brackets of an IPv6 address.
    pub fn host(&self) -> &str {
        self.authority.host().trim_matches(['[', ']'])
    }

    pub fn port(&self) -> u16 {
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
pub struct RequestTemplate {
    pub origin: Origin,
    pub method: Method,
    pub path: PathTemplate,
    pub credential: Option<(HeaderName, HeaderValue)>,
}

impl RequestTemplate {
    pub fn has_id(&self) -> bool {
        self.path.has_id()
    }

    /// Makes the request for a message that was filled from `values`. Its URI has only the path and the query. The
    /// error is the rest of a sentence about the URL.
    pub fn request(&self, message: Message, values: &mut Values) -> Result<Request<Full<Bytes>>, String> {
        let path = self
            .path
            .fill(values, &message.payload)
            .map_err(|reason| format!("cannot be filled: {reason}"))?;
        let path = PathAndQuery::from_maybe_shared(path)
            .map_err(|_| "has a character that a URL cannot have; write a space as %20".to_owned())?;
        let content_type = content_type(&message.payload);
        // hyper gives an empty body no length, and some servers answer such a POST with 411.
        let lacks_length =
            message.payload.is_empty() && [Method::POST, Method::PUT, Method::PATCH].contains(&self.method);
        let mut request = Request::new(Full::new(message.payload));
        *request.method_mut() = self.method.clone();
        *request.uri_mut() = Uri::from(path);
        let headers = request.headers_mut();
        for (name, value) in message.headers {
            let refuse =
                |why: &str| format!("cannot get the header `{}`: {why}", String::from_utf8_lossy(&name));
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
        headers.entry(USER_AGENT).or_insert(const { HeaderValue::from_static(AGENT) });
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
