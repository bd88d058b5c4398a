//! After the load: whether every node holds every value that was acknowledged.

use std::cell::RefCell;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use hyper::StatusCode;
use tokio::time::{Instant, sleep};

use super::ClusterConfig;
use super::client::{Call, Client};
use super::subject::Written;

/// Concurrent requests to one node.
const LANES: u32 = 8;
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// The result of reading all values back from one node.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum KeysOnNode {
    /// The node has every value.
    All,
    /// The node responded, but the values of these keys are missing or different.
    Missing(Vec<String>),
    /// The node did not respond for every key, so the check is inconclusive.
    Unreachable(String),
}

/// Reads every value from every node. The results are in the order of the endpoints.
pub(super) async fn held(config: &ClusterConfig, written: &[Written]) -> Vec<KeysOnNode> {
    join_all(config.endpoints.iter().map(|endpoint| on_node(config, endpoint, written))).await
}

async fn on_node(config: &ClusterConfig, endpoint: &str, written: &[Written]) -> KeysOnNode {
    let timeout = Duration::from_millis(config.timeout_ms);
    let client = Client::new(&[endpoint.to_owned()], LANES, timeout);
    let deadline = Instant::now() + Duration::from_millis(config.catch_up_ms);
    let mut open: Vec<&Written> = written.iter().collect();
    loop {
        let found = read_all(&client, &open).await;
        open =
            found.iter().filter(|(_, found)| *found != ReadBack::Same).map(|(written, _)| *written).collect();
        if open.is_empty() {
            return KeysOnNode::All;
        }
        if Instant::now() >= deadline {
            let silent = found.iter().find_map(|(_, found)| match found {
                ReadBack::NoResponse(reason) => Some(reason.clone()),
                _ => None,
            });
            return match silent {
                Some(reason) => KeysOnNode::Unreachable(reason),
                None => KeysOnNode::Missing(open.iter().map(|written| written.key.clone()).collect()),
            };
        }
        sleep(PAUSE).await;
    }
}

#[derive(Debug, PartialEq, Eq)]
enum ReadBack {
    Same,
    Other,
    NoResponse(String),
}

async fn read_all<'a>(client: &Client, written: &[&'a Written]) -> Vec<(&'a Written, ReadBack)> {
    let free = RefCell::new((0..LANES).collect::<Vec<_>>());
    let asked = futures_util::stream::iter(written.iter().copied()).map(|written| {
        let free = &free;
        async move {
            let lane = free.borrow_mut().pop().unwrap_or(0);
            let answer = client.ask(lane, Call::Get(&written.path())).await;
            free.borrow_mut().push(lane);
            let found = match answer {
                Ok((StatusCode::OK, body)) if body == written.value() => ReadBack::Same,
                Ok((StatusCode::OK | StatusCode::NOT_FOUND, _)) => ReadBack::Other,
                Ok((status, _)) => ReadBack::NoResponse(status.to_string()),
                Err(failure) => ReadBack::NoResponse(format!("{failure:?}")),
            };
            (written, found)
        }
    });
    asked.buffer_unordered(LANES as usize).collect().await
}
