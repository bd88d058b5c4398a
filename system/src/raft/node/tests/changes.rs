//! A membership change that a leader leaves halfway, and nodes of another cluster.

use openraft::{ChangeMembers, RaftMetrics};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use super::*;

/// Does what an application's HTTP server does for peers.
async fn upgrade(mut stream: TcpStream, node: Arc<Node<Echo>>) -> io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    stream.write_all(b"HTTP/1.1 101 Switching Protocols\r\n\r\n").await?;
    node.serve_peer(stream, Arc::new(NoApplication)).await;
    Ok(())
}

/// Founders of one cluster that reach one another.
pub(super) async fn found(dir: &Path, size: usize) -> Vec<Arc<Node<Echo>>> {
    let mut listeners = Vec::new();
    for _ in 0..size {
        listeners.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
    }
    let url = |listener: &TcpListener| format!("http://{}", listener.local_addr().unwrap());
    let urls: Vec<String> = listeners.iter().map(url).collect();
    let mut nodes = Vec::new();
    for (listener, url) in listeners.into_iter().zip(&urls) {
        let dir = dir.join(url.rsplit(':').next().unwrap());
        let config = NodeConfig {
            segment_bytes: 1 << 16,
            // With time for a busy machine.
            election_timeout: Duration::from_secs(2),
            ..NodeConfig::new(url, url, Membership::Founder(urls.clone()), dir)
        };
        let node = Node::start(config, Arc::new(Echo::default())).await.unwrap();
        nodes.push(node.clone());
        serve(listener, node);
    }
    nodes
}

/// Lets peers reach a node, until the test ends or the task is aborted.
pub(super) fn serve(listener: TcpListener, node: Arc<Node<Echo>>) -> tokio::task::JoinHandle<()> {
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(upgrade(stream, node.clone()));
        }
    })
}

pub(super) async fn until(node: &Node<Echo>, what: &str, holds: impl Fn(&RaftMetrics<Types>) -> bool + Send) {
    node.raft.wait(Some(Duration::from_secs(60))).metrics(holds, what).await.unwrap();
}

fn halfway(metrics: &RaftMetrics<Types>) -> bool {
    metrics.membership_config.membership().get_joint_config().len() > 1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_leader_finishes_an_interrupted_membership_change() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = found(dir.path(), 3).await;
    let began = Instant::now();
    // A member names a leader only once that has been heard of lately.
    let gone = loop {
        if let Some(leader) = nodes[0].leader() {
            break leader.node;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "nobody leads");
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    let old = nodes.remove(nodes.iter().position(|node| node.identity.node() == gone).unwrap());
    // It takes changes once a majority has answered it.
    let began = Instant::now();
    while old.write(Bytes::from_static(b"w")).await.is_err() {
        assert!(began.elapsed() < Duration::from_secs(60), "the leader takes no write");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    // Let the leader take the first step of the change, and block the second.
    let _changing = old.changing.clone().try_lock_owned().unwrap();
    let change = ChangeMembers::RemoveVoters(BTreeSet::from([gone]));
    assert!(old.raft.change_membership(change, false).now_or_never().is_none());
    for node in &nodes {
        until(node, "the first step arrives", halfway).await;
    }
    stop(old).await;
    for node in &nodes {
        until(node, "the second step", |metrics| {
            !halfway(metrics) && metrics.membership_config.membership().get_node(&gone).is_none()
        })
        .await;
    }
    for node in nodes {
        stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_another_cluster_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (one, other) = (found(dir.path(), 1).await.remove(0), found(dir.path(), 1).await.remove(0));
    echoes(&one).await;
    let (node, url) = (other.identity.node(), other.identity.name());
    let refused = one.add_member(node, &url, true).await.unwrap_err().to_string();
    assert!(refused.contains("belongs to cluster"), "{refused}");
    assert_eq!(one.status().members.len(), 1);
    stop(one).await;
    stop(other).await;
}
