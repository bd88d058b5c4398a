//! A cluster client with sequential lanes. Each lane prefers one node, and fails over to the next when that one does
//! not respond.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::{Method, Request, StatusCode, header};
use queuebench_harness::line::{Sender, open};
use tokio::time::{Instant, timeout};

/// How long a node that did not respond is tried last.
const BACKOFF: Duration = Duration::from_millis(500);

/// Why a request got no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RequestError {
    /// The request certainly had no effect.
    Refused(String),
    /// The request may have taken effect.
    Unknown(String),
}

/// A request.
#[derive(Clone, Debug)]
pub(super) enum Call<'a> {
    /// Reads a route.
    Get(&'a str),
    /// Writes to a route.
    Put(&'a str, Bytes),
}

/// One lane's open connection, with the index of its node.
type Connection = Option<(usize, Sender)>;

pub(super) struct Client {
    nodes: Vec<Rc<str>>,
    connections: Vec<RefCell<Connection>>,
    backoff_until: RefCell<Vec<Option<Instant>>>,
    timeout: Duration,
}

impl Client {
    pub(super) fn new(endpoints: &[String], lanes: u32, timeout: Duration) -> Self {
        Self {
            nodes: endpoints.iter().map(|endpoint| Rc::from(endpoint.as_str())).collect(),
            connections: (0..lanes).map(|_| RefCell::default()).collect(),
            backoff_until: RefCell::new(vec![None; endpoints.len()]),
            timeout,
        }
    }

    /// Tries the nodes in turn, each at most once, until one responds. A write that may have taken effect is not
    /// retried.
    pub(super) async fn ask(&self, lane: u32, ask: Call<'_>) -> Result<(StatusCode, Bytes), RequestError> {
        let mut last = RequestError::Refused("there is no node".to_owned());
        for node in self.order(lane as usize) {
            last = match timeout(self.timeout, self.exchange(lane, node, &ask)).await {
                Ok(Ok(answer)) => {
                    self.backoff_until.borrow_mut()[node] = None;
                    return Ok(answer);
                }
                Ok(Err(failure)) => failure,
                Err(_) => RequestError::Unknown(format!("{}: no answer in time", self.nodes[node])),
            };
            // Drop the connection: its next response would belong to an earlier request.
            *self.connections[lane as usize].borrow_mut() = None;
            self.backoff_until.borrow_mut()[node] = Some(Instant::now() + BACKOFF);
            if matches!((&ask, &last), (Call::Put(..), RequestError::Unknown(_))) {
                break;
            }
        }
        Err(match (ask, last) {
            // A read without a response had no effect.
            (Call::Get(_), RequestError::Unknown(reason)) => RequestError::Refused(reason),
            (_, last) => last,
        })
    }

    /// All nodes, starting with the lane's preferred one. Nodes in back-off come last.
    fn order(&self, lane: usize) -> Vec<usize> {
        let (now, backoff_until) = (Instant::now(), self.backoff_until.borrow());
        let count = self.nodes.len();
        let all = (0..count).map(|step| (lane + step) % count);
        let (backed_off, mut order): (Vec<_>, Vec<_>) =
            all.partition(|&node| backoff_until[node].is_some_and(|until| until > now));
        order.extend(backed_off);
        order
    }

    async fn exchange(
        &self,
        lane: u32,
        node: usize,
        ask: &Call<'_>,
    ) -> Result<(StatusCode, Bytes), RequestError> {
        let target = &self.nodes[node];
        let builder = Request::builder().header(header::HOST, &**target);
        let request = match ask {
            Call::Get(path) => builder.uri(*path).body(Full::default()),
            Call::Put(path, value) => builder.method(Method::PUT).uri(*path).body(Full::new(value.clone())),
        };
        let request = request.map_err(|e| RequestError::Refused(e.to_string()))?;
        let mut sender = self.sender(lane, node).await.map_err(RequestError::Refused)?;
        let broken = |error: hyper::Error| RequestError::Unknown(format!("{target}: {error}"));
        let response = sender.send_request(request).await.map_err(broken)?;
        let status = response.status();
        let body = response.into_body().collect().await.map_err(broken)?.to_bytes();
        // The response is complete, so the connection can be reused.
        *self.connections[lane as usize].borrow_mut() = Some((node, sender));
        Ok((status, body))
    }

    /// The lane's connection, taken out while it is in use, or a new one.
    async fn sender(&self, lane: u32, node: usize) -> Result<Sender, String> {
        let kept = self.connections[lane as usize].borrow_mut().take();
        if let Some((to, mut sender)) = kept
            && to == node
            && sender.ready().await.is_ok()
        {
            return Ok(sender);
        }
        open(&self.nodes[node]).await
    }
}
