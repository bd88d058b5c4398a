//! `queuebench pod`: a pod's main process. It keeps the pod alive while an agent works in it.
//!
//! Kubernetes signals only the main process, and kills the others when that ends. So each agent, and a whole command,
//! holds a connection to it. When the pod is deleted, they learn of it and have time to remove their topics. When they are gone,
//! the pod ends and the Job's TTL begins.

use std::time::Duration;

use anyhow::Context as _;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Why the work in a pod stops, when Kubernetes signals it.
pub(crate) const DELETED: &str = "it was deleted or evicted";
const SOCKET: &str = "/tmp/queuebench.sock";
/// How long a pod waits for a runner whose stream broke. That runner first ends the trial on the other pods.
const RECONNECT_LIMIT: Duration = Duration::from_secs(90);

/// Keeps the pod alive, and returns when no agent has been connected for `RECONNECT_LIMIT`. The first agent may take
/// `start_timeout` longer to come. After `stop`, it returns as soon as all agents are gone.
pub(crate) async fn hold(start_timeout: Duration, stop: &CancellationToken) -> anyhow::Result<()> {
    let listener = UnixListener::bind(SOCKET).with_context(|| format!("cannot create {SOCKET}"))?;
    let mut agents = FuturesUnordered::new();
    let mut patience = start_timeout.saturating_add(RECONNECT_LIMIT);
    loop {
        let is_idle = agents.is_empty();
        tokio::select! {
            accepted = listener.accept() => {
                let (agent, _address) = accepted?;
                agents.push(until_gone(agent, stop));
            }
            Some(()) = agents.next() => patience = RECONNECT_LIMIT,
            _ = stop.run_until_cancelled(sleep(patience)), if is_idle => return Ok(()),
        }
    }
}

/// Returns when an agent has closed its connection. If `stop` is cancelled first, it tells the agent so by closing the
/// connection's writing side, and goes on waiting.
async fn until_gone(mut agent: UnixStream, stop: &CancellationToken) {
    if stop.run_until_cancelled(agent.read_u8()).await.is_none() {
        let _ = agent.shutdown().await;
        // The pod's grace period bounds this.
        let _ = agent.read_u8().await;
    }
}

/// Connects an agent to the pod's main process, which keeps the pod alive for as long as the connection is open.
/// Reading from the connection ends when the pod is being deleted.
pub(crate) async fn join() -> anyhow::Result<UnixStream> {
    // The pod counts as running a moment before its main process listens.
    for _ in 0..100 {
        if let Ok(connection) = UnixStream::connect(SOCKET).await {
            return Ok(connection);
        }
        sleep(Duration::from_millis(100)).await;
    }
    anyhow::bail!("the pod's command is not `queuebench pod`")
}
