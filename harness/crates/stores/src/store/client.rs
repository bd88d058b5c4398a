//! What a worker needs of a store's client.

use std::cell::Cell;
use std::future::Future;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::response::{StoreError, StoreResponse};

/// The timeout for asking a member whether it leads, so that a frozen member does not hold up the search.
pub(super) const LEADER_QUERY_TIMEOUT: Duration = Duration::from_millis(500);
/// How often a new client asks for the leader until there is one.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Repeats a search until it has found the leader.
pub(super) async fn retry_until_found(limit: Duration, search: impl AsyncFn() -> bool) -> Result<(), String> {
    let found = async {
        while !search().await {
            sleep(LEADER_POLL_INTERVAL).await;
        }
    };
    timeout(limit, found).await.map_err(|_| "no member knows a leader".to_owned())
}

/// Runs one leader search at a time. Lanes that lose the leader at the same moment share one result.
#[derive(Debug, Default)]
pub(super) struct LeaderSearch {
    turn: Mutex<()>,
    /// When the last search began, and whether it found one.
    last: Cell<Option<(Instant, bool)>>,
}

impl LeaderSearch {
    /// Runs `search`, or reuses the result of a search that began after this call.
    pub(super) async fn once(&self, search: impl AsyncFnOnce() -> bool) -> bool {
        let called = Instant::now();
        let _turn = self.turn.lock().await;
        if let Some((began, found)) = self.last.get()
            && began >= called
        {
            return found;
        }
        let began = Instant::now();
        let found = search().await;
        self.last.set(Some((began, found)));
        found
    }
}

/// A request for one key.
#[derive(Clone, Debug)]
pub(super) enum Request {
    Put {
        value: Bytes,
    },
    Get {
        serializable: bool,
    },
    /// Sets the key if its last change was at `expected`; 0 for "no such key".
    Cas {
        expected: i64,
        value: Bytes,
    },
    Range {
        limit: u32,
    },
    /// Only after a trial; its revision is not read.
    Delete,
}

impl Request {
    pub(super) fn is_write(&self) -> bool {
        matches!(self, Self::Put { .. } | Self::Cas { .. } | Self::Delete)
    }
}

/// A client with `lanes` sequential lanes on one thread. Every call ends within the configured timeout.
pub(super) trait Client: Sized + 'static {
    fn connect(config: &super::StoreConfig, lanes: u32) -> impl Future<Output = Result<Self, String>>;

    fn send(
        &self,
        lane: u32,
        key: &str,
        request: Request,
    ) -> impl Future<Output = Result<StoreResponse, StoreError>>;

    /// Each member's state: its revision and a hash of its data. Members with equal states return equal pairs.
    fn states(&self) -> impl Future<Output = Result<Vec<(i64, u64)>, String>>;
}
