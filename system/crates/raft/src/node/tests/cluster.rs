//! Clusters of several nodes on loopback, and waiting for them.

use openraft::RaftMetrics;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use super::*;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Listeners on free ports, and their URLs.
pub(super) async fn listen(count: usize) -> (Vec<TcpListener>, Vec<String>) {
    let (mut listeners, mut urls) = (Vec::new(), Vec::new());
    for _ in 0..count {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        urls.push(format!("http://{}", listener.local_addr().unwrap()));
        listeners.push(listener);
    }
    (listeners, urls)
}

/// Founders of one cluster that reach one another.
pub(super) async fn found(dir: &Path, size: usize) -> Vec<Arc<Node<Echo>>> {
    let (listeners, urls) = listen(size).await;
    let mut nodes = Vec::new();
    for (listener, url) in listeners.into_iter().zip(&urls) {
        let dir = dir.join(url.rsplit(':').next().unwrap());
        let config = NodeConfig {
            // With time for a busy machine.
            election_timeout: Duration::from_secs(2),
            ..config(url, url, Membership::Founder(urls.clone()), &dir)
        };
        let node = Node::start(config, Arc::default()).await.unwrap();
        nodes.push(node.clone());
        serve(listener, node);
    }
    nodes
}

/// Does what an application's HTTP server does for peers.
async fn upgrade<M: Machine>(mut stream: TcpStream, node: Arc<Node<M>>) -> io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    stream.write_all(b"HTTP/1.1 101 Switching Protocols\r\n\r\n").await?;
    node.serve_peer(stream, Arc::new(NoApplication)).await;
    Ok(())
}

/// Lets peers reach a node, until the test ends or the task is aborted.
pub(super) fn serve<M: Machine>(listener: TcpListener, node: Arc<Node<M>>) -> tokio::task::JoinHandle<()> {
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(upgrade(stream, node.clone()));
        }
    })
}

pub(super) async fn until(node: &Node<Echo>, what: &str, holds: impl Fn(&RaftMetrics<Types>) -> bool + Send) {
    node.raft.wait(Some(TIMEOUT)).metrics(holds, what).await.unwrap();
}

/// Polls until there is a result.
pub(super) async fn poll<T>(what: &str, ask: impl AsyncFn() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = ask().await {
            return found;
        }
        assert!(began.elapsed() < TIMEOUT, "not within {TIMEOUT:?}: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Writes at whichever of `nodes` leads. Returns its position among them and the index of the entry.
pub(super) async fn write(nodes: &[Arc<Node<Echo>>], value: &'static str) -> (usize, u64) {
    poll("a leader takes a write", async || {
        for (member, node) in nodes.iter().enumerate().filter(|(_, node)| node.leads()) {
            if let Ok((index, _)) = node.write_at(value.into()).await {
                return Some((member, index));
            }
        }
        None
    })
    .await
}

pub(super) async fn stop_all(nodes: Vec<Arc<Node<Echo>>>) {
    for node in nodes {
        stop(node).await;
    }
}
