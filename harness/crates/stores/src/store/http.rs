//! The client of our own store, over bare HTTP/1.1 connections. Each lane has one to the leader, and one to its
//! assigned member for serializable reads.

use std::borrow::Cow;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::{Method, Request as HttpRequest, StatusCode, header};
use queuebench_harness::allowance::Allowance;
use queuebench_harness::line::{Sender, ask, open};
use queuebench_queue::guest::limits::stopped_at_reply;
use serde::Deserialize;

use super::Target;
use super::client::{Client, HASH_LIMIT, Request};
use super::leader::{Claim, GivenUp, Leader};
use super::quota::charge;
use super::response::{ReadValue, StoreError, StoreResponse, decode};
use crate::url::escaped;

mod space;

pub(super) use space::KvGauge;

/// One lane's open connections: to the leader and to its assigned member.
#[derive(Default)]
struct LaneConnections {
    leader: Option<(Rc<str>, Sender)>,
    own: Option<(Rc<str>, Sender)>,
}

pub(super) struct HttpClient {
    members: Vec<Rc<str>>,
    leader: Leader,
    connections: Vec<RefCell<LaneConnections>>,
    timeout: Duration,
    /// Present if the load must stay within the store's quota.
    allowance: Option<Arc<Allowance>>,
}

#[derive(Deserialize)]
struct Written {
    revision: i64,
}

#[derive(Deserialize)]
struct Page<'a> {
    #[serde(borrow)]
    kvs: Vec<Pair<'a>>,
}

#[derive(Deserialize)]
struct Pair<'a> {
    #[serde(borrow)]
    key: Cow<'a, str>,
    /// In base64.
    #[serde(borrow)]
    value: Cow<'a, str>,
    mod_revision: i64,
}

impl Pair<'_> {
    fn seen(&self) -> ReadValue {
        // Decode only the start, which holds the id: the rest may be long. 24 characters are 18 bytes.
        let head = self.value.get(..24).unwrap_or(&self.value);
        ReadValue { value: decode(&STANDARD.decode(head).unwrap_or_default()), revision: self.mod_revision }
    }
}

impl Client for HttpClient {
    async fn connect(target: &Target, lanes: u32) -> Result<Self, String> {
        let config = &target.config;
        let members: Vec<Rc<str>> = config.endpoints.iter().map(|e| Rc::from(e.as_str())).collect();
        if members.is_empty() {
            return Err("there is no endpoint".to_owned());
        }
        let client = Self {
            leader: Leader::among(members.len()),
            members,
            connections: (0..lanes).map(|_| RefCell::default()).collect(),
            timeout: Duration::from_millis(config.timeout_ms),
            allowance: target.guarding_allowance(),
        };
        client.leader.wait_for_first(client.timeout, async |member| client.claim(member).await).await?;
        Ok(client)
    }

    async fn send(&self, lane: u32, key: &str, request: Request) -> Result<StoreResponse, StoreError> {
        let _charge = charge(self.allowance.as_deref(), key, &request)?;
        let is_write = request.is_write();
        let ask = async |member| self.claim(member).await;
        // A request that is given up takes its connection with it, so its response reaches no other.
        let exchange = self.exchange(lane, key, &request);
        let error = match self.leader.answer(request.addressee(), self.timeout, exchange, &ask).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => error,
            Err(why @ GivenUp::LeaderChanged) => return Err(why.error(is_write)),
            Err(why @ GivenUp::TimedOut) => why.error(is_write),
        };
        self.leader.find(&ask).await;
        Err(error)
    }

    fn leader(&self) -> &Leader {
        &self.leader
    }

    async fn states(&self) -> Result<Vec<(i64, u64)>, String> {
        #[derive(Deserialize)]
        struct State {
            revision: i64,
            hash: u64,
        }
        let mut states = Vec::new();
        for member in &self.members {
            // A member that is frozen fails here, within the usual timeout.
            ask(member, "/raft/leader", self.timeout).await?;
            let (_, body) = ask(member, "/raft/hash", HASH_LIMIT).await?;
            let state: State = serde_json::from_slice(&body).map_err(|e| format!("{member}: {e}"))?;
            states.push((state.revision, state.hash));
        }
        Ok(states)
    }
}

impl HttpClient {
    /// A member's hint about the leader is ignored, because the name may resolve only inside the cluster.
    async fn claim(&self, member: usize) -> Option<Claim> {
        #[derive(Deserialize)]
        struct Status {
            term: u64,
            is_self: bool,
        }
        let (_, body) = ask(&self.members[member], "/raft/leader", self.timeout).await.ok()?;
        let status: Status = serde_json::from_slice(&body).ok()?;
        status.is_self.then_some(Claim::Leads(status.term))
    }

    async fn exchange(&self, lane: u32, key: &str, request: &Request) -> Result<StoreResponse, StoreError> {
        let serializable = matches!(request, Request::Get { serializable: true });
        let target = if serializable {
            Rc::clone(&self.members[lane as usize % self.members.len()])
        } else {
            Rc::clone(&self.members[self.leader.index()])
        };
        let is_write = request.is_write();
        let http = build(&target, key, request).map_err(|e| StoreError::Refused(e.to_string()))?;
        let mut sender = self.sender(lane, serializable, &target).await.map_err(StoreError::Refused)?;
        let broken = |error: hyper::Error| {
            let text = format!("{target}: {error}");
            if is_write { StoreError::Unknown(text) } else { StoreError::Refused(text) }
        };
        let response = sender.send_request(http).await.map_err(broken)?;
        let (parts, body) = response.into_parts();
        let body = body.collect().await.map_err(broken)?.to_bytes();
        // The response is complete, so the connection can be reused.
        let mut line = self.connections[lane as usize].borrow_mut();
        *(if serializable { &mut line.own } else { &mut line.leader }) = Some((target, sender));
        if parts.status == StatusCode::INSUFFICIENT_STORAGE
            && let Some(allowance) = &self.allowance
        {
            allowance
                .stop_load(stopped_at_reply("the store", &crate::rejections::quote(parts.status, &body)));
        }
        read(request, parts.status, &parts.headers, &body)
    }

    /// The lane's connection, taken out while it is in use, or a new one.
    async fn sender(&self, lane: u32, serializable: bool, target: &Rc<str>) -> Result<Sender, String> {
        let kept = {
            let mut line = self.connections[lane as usize].borrow_mut();
            if serializable { line.own.take() } else { line.leader.take() }
        };
        if let Some((to, mut sender)) = kept
            && to == *target
            && sender.ready().await.is_ok()
        {
            return Ok(sender);
        }
        open(target).await
    }
}

fn build(target: &str, key: &str, request: &Request) -> Result<HttpRequest<Full<Bytes>>, http::Error> {
    let builder = HttpRequest::builder().header(header::HOST, target);
    let folder = escaped(key.rsplit_once('/').map_or("", |(folder, _)| folder).as_bytes());
    let key = escaped(key.as_bytes());
    match request {
        Request::Put { value } => {
            builder.method(Method::PUT).uri(format!("/kv/{key}")).body(Full::new(value.clone()))
        }
        Request::Get { serializable } => {
            let query = if *serializable { "?consistency=serializable" } else { "" };
            builder.uri(format!("/kv/{key}{query}")).body(Full::default())
        }
        Request::Cas { expected, value } => {
            let builder = builder.method(Method::PUT).uri(format!("/kv/{key}"));
            let builder = match expected {
                0 => builder.header(header::IF_NONE_MATCH, "*"),
                revision => builder.header(header::IF_MATCH, format!("\"{revision}\"")),
            };
            builder.body(Full::new(value.clone()))
        }
        Request::Delete => builder.method(Method::DELETE).uri(format!("/kv/{key}")).body(Full::default()),
        Request::Range { limit } => {
            builder.uri(format!("/kv/?prefix={folder}/&after={key}&limit={limit}")).body(Full::default())
        }
    }
}

fn read(
    request: &Request,
    status: StatusCode,
    headers: &http::HeaderMap,
    body: &Bytes,
) -> Result<StoreResponse, StoreError> {
    let describe = || crate::rejections::quote(status, body);
    match (status, request) {
        (StatusCode::OK, Request::Put { .. } | Request::Cas { .. }) => {
            let written: Written =
                serde_json::from_slice(body).map_err(|_| StoreError::Unknown(describe()))?;
            Ok(StoreResponse::Written(written.revision))
        }
        (StatusCode::OK, Request::Get { .. }) => {
            let revision = headers.get("x-kv-mod-revision").and_then(|r| r.to_str().ok()?.parse().ok());
            let revision = revision.ok_or_else(|| StoreError::Refused("no x-kv-mod-revision".to_owned()))?;
            Ok(StoreResponse::Read(Some(ReadValue { value: decode(body), revision })))
        }
        (StatusCode::OK, Request::Range { .. }) => {
            let page: Page<'_> = serde_json::from_slice(body).map_err(|_| StoreError::Refused(describe()))?;
            Ok(StoreResponse::Ranged(
                page.kvs.iter().map(|pair| (pair.key.clone().into_owned(), pair.seen())).collect(),
            ))
        }
        (StatusCode::OK | StatusCode::NOT_FOUND, Request::Delete) => Ok(StoreResponse::Written(0)),
        (StatusCode::NOT_FOUND, Request::Get { .. }) => Ok(StoreResponse::Read(None)),
        (StatusCode::PRECONDITION_FAILED, Request::Cas { .. }) => Ok(StoreResponse::Conflict),
        (StatusCode::TEMPORARY_REDIRECT, _) => Err(StoreError::Elsewhere),
        (_, request) if request.is_write() && !is_refusal(body) => Err(StoreError::Unknown(describe())),
        _ => Err(StoreError::Refused(describe())),
    }
}

/// Whether the store itself says that it did not apply a write, which each of its errors but `timeout` does. A status
/// alone may be that of a proxy, which has passed the write on.
fn is_refusal(body: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Error {
        error: String,
    }
    const REFUSALS: [&str; 11] = [
        "bad_request",
        "corrupt",
        "forbidden",
        "idempotency_key_reused",
        "no_leader",
        "no_space",
        "stopped",
        "too_large",
        "too_many_connections",
        "too_many_requests",
        "too_slow",
    ];
    serde_json::from_slice(body).is_ok_and(|Error { error }| REFUSALS.contains(&error.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_store_itself_refuses_a_write() {
        for (status, body, is_refused) in [
            (503, r#"{"error":"no_leader","message":""}"#, true),
            (507, r#"{"error":"no_space","message":""}"#, true),
            (504, r#"{"error":"timeout","message":"","outcome":"unknown"}"#, false),
            (502, "Bad Gateway", false),
            (503, r#"{"error":"upstream reset"}"#, false),
        ] {
            let put = Request::Put { value: Bytes::new() };
            let answer = read(&put, status.try_into().unwrap(), &http::HeaderMap::new(), &body.into());
            assert_eq!(matches!(answer, Err(StoreError::Refused(_))), is_refused, "{body}");
        }
    }
}
