//! A client of the HTTP API that finds the leader by itself.
//!
//! The client asks the seeds for the leader and sends its request there. It retries after redirects, elections and
//! broken connections until its deadline. Every write carries a unique id, so a retry after a lost response is applied
//! only once. Writes also ask followers to forward them, so one reachable seed is enough, whatever addresses the
//! members use among themselves. The client leaves a member only when the attempt there makes no progress (`attempt`).

use std::{error::Error as _, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use rustls::ClientConfig;
use tokio::time::Instant;
use url::{ParseError, Position, Url};

use queuebench_raft::tls::connector::Connector;

mod attempt;
mod backup;

use attempt::Attempt;
pub use backup::BackupError;

/// How long a member may take to answer a short question, and how long an attempt may go without progress.
const TRY_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(50);

/// Request header that asks a follower to forward a write to the leader instead of redirecting the client.
pub const FORWARD: &str = "x-kv-forward";
/// Request header with the id of a write.
pub(crate) const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// An HTTP client with a deadline per request.
#[derive(Debug, Clone)]
pub struct HttpClient {
    client: Client<Connector, Full<Bytes>>,
}

/// A complete HTTP response.
#[derive(Debug, Clone)]
pub struct HttpAnswer {
    /// Status.
    pub status: StatusCode,
    /// Headers.
    pub headers: HeaderMap,
    /// Body.
    pub body: Bytes,
}

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The request is invalid.
    #[error("bad request: {0}")]
    Request(#[from] http::Error),
    /// There is no connection: nothing was sent.
    #[error("connection failed: {0}")]
    Unreachable(String),
    /// The connection broke, perhaps after the server received the request.
    #[error("connection broke: {0}")]
    Connection(String),
    /// No answer in time.
    #[error("no answer in time")]
    Timeout,
}

impl Default for HttpClient {
    fn default() -> Self {
        Self::new()
    }
}

impl HttpClient {
    /// A client that keeps connections open.
    #[must_use]
    pub fn new() -> Self {
        Self::with_tls(None)
    }

    /// A client that also supports `https` URLs, if `tls` is given (see [`queuebench_raft::tls::client`]).
    #[must_use]
    pub fn with_tls(tls: Option<Arc<ClientConfig>>) -> Self {
        Self { client: Client::builder(TokioExecutor::new()).build(Connector::new(tls)) }
    }

    /// Sends one request.
    ///
    /// # Errors
    /// See [`HttpError`].
    pub async fn send(
        &self,
        method: Method,
        url: &str,
        headers: &[(&str, &str)],
        body: Bytes,
        timeout: Duration,
    ) -> Result<HttpAnswer, HttpError> {
        let exchange = self.exchange(request(method, url, headers, body)?, || {});
        tokio::time::timeout(timeout, exchange).await.unwrap_or(Err(HttpError::Timeout))
    }

    /// Sends a request without a time limit, and calls `arrived` for each part of the response.
    async fn exchange(
        &self,
        request: Request<Full<Bytes>>,
        arrived: impl Fn(),
    ) -> Result<HttpAnswer, HttpError> {
        let response = self.client.request(request).await.map_err(|error| {
            // The client's error says where it failed; its source says why.
            let reason = error.source().map_or_else(|| error.to_string(), ToString::to_string);
            if error.is_connect() { HttpError::Unreachable(reason) } else { HttpError::Connection(reason) }
        })?;
        arrived();
        let (parts, body) = response.into_parts();
        let body = body.map_frame(move |frame| {
            arrived();
            frame
        });
        let body = body.collect().await.map_err(|error| HttpError::Connection(error.to_string()))?;
        Ok(HttpAnswer { status: parts.status, headers: parts.headers, body: body.to_bytes() })
    }

    /// GET.
    ///
    /// # Errors
    /// See [`HttpError`].
    pub async fn get(&self, url: &str) -> Result<HttpAnswer, HttpError> {
        self.send(Method::GET, url, &[], Bytes::new(), TRY_TIMEOUT).await
    }
}

fn request(
    method: Method,
    url: &str,
    headers: &[(&str, &str)],
    body: Bytes,
) -> Result<Request<Full<Bytes>>, HttpError> {
    let mut request = Request::builder().method(method).uri(url);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    Ok(request.body(Full::new(body))?)
}

/// Why an operation failed.
#[derive(Debug, thiserror::Error)]
pub enum KvClientError {
    /// No leader was reached before the deadline.
    #[error("no leader is reachable: {0}")]
    NoLeader(String),
    /// A write got no response before the deadline: it may have been applied, or may still be.
    #[error("the outcome is unknown, the write may have been done: {0}")]
    Unknown(String),
    /// The store refused.
    #[error("the store answered {status}: {message}")]
    Refused {
        /// HTTP status.
        status: StatusCode,
        /// The store's error message.
        message: String,
    },
}

/// A client of a cluster.
#[derive(Debug, Clone)]
pub struct KvClient {
    http: HttpClient,
    seeds: Vec<String>,
    timeout: Duration,
}

/// The bytes of a key that are escaped in a URL's path.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');

fn encode_key(key: &[u8]) -> String {
    percent_encode(key, ESCAPED).to_string()
}

/// A seed may leave out its scheme, which is then `http`.
fn seed_url(seed: &str) -> String {
    let seed = seed.trim().trim_end_matches('/');
    let lacks_scheme = match Url::parse(seed) {
        // In `kv1:8081`, the host looks like a scheme.
        Ok(url) => !url.has_authority(),
        Err(error) => error == ParseError::RelativeUrlWithoutBase,
    };
    let url = if lacks_scheme { format!("http://{seed}") } else { seed.to_owned() };
    without_log_in(url)
}

/// The store takes no user or password from a URL, and errors quote the seeds.
fn without_log_in(text: String) -> String {
    match Url::parse(&text) {
        Ok(url) if !url.username().is_empty() || url.password().is_some() => {
            let rest = url[Position::BeforeHost..].trim_end_matches('/');
            format!("{}://{rest}", url.scheme())
        }
        _ => text,
    }
}

impl KvClient {
    /// A client that knows some nodes and gives up after `timeout`.
    #[must_use]
    pub fn new(seeds: &[String], timeout: Duration) -> Self {
        let seeds = seeds.iter().map(|seed| seed_url(seed)).collect();
        Self { http: HttpClient::new(), seeds, timeout }
    }

    /// Replaces the HTTP client, for example with one that has certificates.
    #[must_use]
    pub fn over(self, http: HttpClient) -> Self {
        Self { http, ..self }
    }

    /// Sets a key.
    ///
    /// # Errors
    /// See [`KvClientError`].
    pub async fn put(&self, key: &[u8], value: Bytes) -> Result<HttpAnswer, KvClientError> {
        let answer = self.write(Method::PUT, key, value).await?;
        if answer.status.is_success() { Ok(answer) } else { Err(refused(&answer)) }
    }

    /// Reads a key; `None` if it does not exist.
    ///
    /// # Errors
    /// See [`KvClientError`].
    pub async fn get(&self, key: &[u8], serializable: bool) -> Result<Option<HttpAnswer>, KvClientError> {
        let query = if serializable { "?consistency=serializable" } else { "" };
        let path = format!("/kv/{}{query}", encode_key(key));
        let answer = self.send_with_retries(Method::GET, &path, &[], &Bytes::new(), serializable).await?;
        match answer.status {
            StatusCode::NOT_FOUND => Ok(None),
            status if status.is_success() => Ok(Some(answer)),
            _ => Err(refused(&answer)),
        }
    }

    /// Deletes a key and returns how many keys were deleted.
    ///
    /// # Errors
    /// See [`KvClientError`].
    pub async fn delete(&self, key: &[u8]) -> Result<u64, KvClientError> {
        let answer = self.write(Method::DELETE, key, Bytes::new()).await?;
        if !answer.status.is_success() && answer.status != StatusCode::NOT_FOUND {
            return Err(refused(&answer));
        }
        let body: serde_json::Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        Ok(body["deleted"].as_u64().unwrap_or(0))
    }

    async fn write(&self, method: Method, key: &[u8], body: Bytes) -> Result<HttpAnswer, KvClientError> {
        let id = uuid::Uuid::new_v4().to_string();
        let path = format!("/kv/{}", encode_key(key));
        let headers = [(IDEMPOTENCY_KEY, &*id), (FORWARD, "1")];
        self.send_with_retries(method, &path, &headers, &body, false).await
    }

    /// The leader's URL, from the first seed that names one within `timeout`.
    async fn leader(&self, timeout: Duration) -> Result<String, String> {
        let ask = |seed: &String| {
            let seed = seed.clone();
            async move {
                let url = format!("{seed}/raft/leader");
                let answer = self.http.send(Method::GET, &url, &[], Bytes::new(), timeout).await;
                let answer = answer.map_err(|error| format!("{seed}: {error}"))?;
                let body: serde_json::Value = serde_json::from_slice(&answer.body).unwrap_or_default();
                let url = body["url"].as_str().map(str::to_owned);
                url.ok_or_else(|| format!("{seed} knows no leader, it answered {}", answer.status))
            }
        };
        let mut asked: FuturesUnordered<_> = self.seeds.iter().map(ask).collect();
        let mut reason = Err(String::from("no seed was given"));
        while let Some(answer) = asked.next().await {
            match answer {
                Ok(leader) => return Ok(leader),
                Err(error) => reason = Err(error),
            }
        }
        reason
    }

    /// Tries the leader and then the seeds, until one gives a final response. The leader's advertised URL may be
    /// unreachable from here.
    async fn send_with_retries(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: &Bytes,
        any_node: bool,
    ) -> Result<HttpAnswer, KvClientError> {
        let deadline = Instant::now() + self.timeout;
        let mut unanswered = None;
        let mut reason = "the time limit is over".to_owned();
        loop {
            let timeout = deadline.saturating_duration_since(Instant::now()).min(TRY_TIMEOUT);
            let leader = if any_node { Ok(None) } else { self.leader(timeout).await.map(Some) };
            if let Err(why) = &leader {
                reason.clone_from(why);
            }
            // If no seed knows a leader, none of the seeds is the leader either.
            let targets = leader.map(|leader| leader.into_iter().chain(self.seeds.iter().cloned()));
            let targets: Vec<_> = targets.into_iter().flatten().collect();
            for (tried, url) in targets.iter().enumerate() {
                let left = deadline.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    break;
                }
                // A target that never responds must leave time for the next.
                let share = left / u32::try_from(targets.len() - tried).unwrap_or(u32::MAX).min(2);
                let sent = async {
                    let request = request(method.clone(), &format!("{url}{path}"), headers, body.clone())?;
                    Attempt::new(&self.http, url, share.min(TRY_TIMEOUT)).send(request, deadline).await
                };
                match sent.await {
                    Ok(answer) if final_answer(&answer) => return Ok(answer),
                    Ok(answer) => {
                        reason = format!("{url} answered {}", answer.status);
                        if answer.status == StatusCode::GATEWAY_TIMEOUT {
                            unanswered = Some(reason.clone());
                        }
                    }
                    Err(error) => {
                        reason = format!("{url}: {error}");
                        if Instant::now() >= deadline {
                            reason.push_str("; a large value on a slow link needs a longer timeout");
                        }
                        if matches!(error, HttpError::Timeout | HttpError::Connection(_)) {
                            unanswered = Some(reason.clone());
                        }
                    }
                }
            }
            if Instant::now() + PAUSE >= deadline {
                return Err(match unanswered.filter(|_| method != Method::GET) {
                    Some(reason) => KvClientError::Unknown(reason),
                    None => KvClientError::NoLeader(reason),
                });
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Whether a retry could not change the response.
fn final_answer(answer: &HttpAnswer) -> bool {
    !matches!(
        answer.status,
        StatusCode::TEMPORARY_REDIRECT
            | StatusCode::SERVICE_UNAVAILABLE
            | StatusCode::GATEWAY_TIMEOUT
            | StatusCode::TOO_MANY_REQUESTS
    )
}

fn refused(answer: &HttpAnswer) -> KvClientError {
    let body: serde_json::Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    let message = body["message"].as_str().unwrap_or("no reason given").to_owned();
    KvClientError::Refused { status: answer.status, message }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_without_a_scheme_gets_http() {
        for seed in ["kv1:8081", "localhost", "127.0.0.1:8081", "[::1]:8081"] {
            assert_eq!(seed_url(seed), format!("http://{seed}"));
        }
        assert_eq!(seed_url(" https://kv1:8081/ "), "https://kv1:8081");
    }

    #[test]
    fn a_seed_loses_its_password() {
        assert_eq!(seed_url("https://me:secret@kv1:8081"), "https://kv1:8081");
        assert_eq!(seed_url("me:secret@[::1]:8081"), "http://[::1]:8081");
    }

    #[test]
    fn a_key_keeps_its_slashes() {
        assert_eq!(encode_key(b"a/b-c._~ %?\xff"), "a/b-c._~%20%25%3F%FF");
    }
}
