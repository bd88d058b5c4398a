//! Tests of members that start on the data directory of an earlier process.

use std::{
    collections::BTreeMap,
    io::{self, Read, Write},
    path::Path,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::FutureExt as _;
use openraft::{
    storage::{IOFlushed, RaftLogStorage as _},
    type_config::TypeConfigExt as _,
};
use queuebench_waiting::{DEADLINE, block_until, until};

use super::*;
use crate::{
    disk::{
        RealDisk,
        memory::{Fault, MemoryDisk},
    },
    identity::{Membership, NodePosition, founder_id, start_history::StartHistory},
    log::{LogConfig, LogStore, OpenError},
    network::{
        transfer::{SnapshotOffer, SnapshotProgress},
        wire::{FrameKind, Greeting, Hello, Terms, WireError},
    },
    snapshot::{SnapshotFile, SnapshotHead, SnapshotStore},
    types::{Entry, LeaderId, LogId, Payload, Peer, SnapshotMeta, StoredMembership, Vote},
};
use cluster::{Places, listen, serve, stop_all, until_metrics, write};

mod changes;
mod cluster;
mod disk_space;
mod joins;
mod late_answers;
mod narrow_links;
mod networks;
mod readiness;
mod released;
mod rollback;
mod shared_uplinks;
mod simulated_cluster;
mod small_disk;

/// Echoes each command and keeps the last one. Blocks while it is held.
#[derive(Default)]
struct Echo {
    last: parking_lot::Mutex<Bytes>,
    held: parking_lot::Mutex<bool>,
    changed: parking_lot::Condvar,
}

impl Echo {
    fn hold(&self, held: bool) {
        *self.held.lock() = held;
        self.changed.notify_all();
    }
}

impl Machine for Echo {
    type Frozen = ();

    fn apply(&self, _index: u64, command: Bytes) -> Bytes {
        let is_held = *self.held.lock();
        if is_held {
            tokio::task::block_in_place(|| self.changed.wait_while(&mut self.held.lock(), |held| *held));
        }
        self.last.lock().clone_from(&command);
        command
    }

    fn freeze(&self) {}

    fn write((): &(), _out: &mut dyn Write) -> io::Result<()> {
        Ok(())
    }

    fn restore(&self, _input: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }
}

const URL: &str = "http://127.0.0.1:1";
const OTHER: &str = "http://127.0.0.1:2";

fn founder(urls: &[&str]) -> Membership {
    Membership::Founder(urls.iter().map(ToString::to_string).collect())
}

fn config(name: &str, url: &str, membership: Membership, dir: &Path) -> NodeConfig {
    NodeConfig { segment_bytes: 1 << 16, ..NodeConfig::new(name, url, membership, dir) }
}

async fn start(dir: &Path, membership: Membership) -> Result<Arc<Node<Echo>>, StartError> {
    Node::start(config("own", URL, membership, dir), Arc::default()).await
}

async fn stop(node: Arc<Node<Echo>>) {
    node.shutdown(DEADLINE).await;
}

async fn echoes(node: &Node<Echo>) {
    until_metrics(node, "it leads", |metrics| metrics.state == ServerState::Leader).await;
    let (index, reply) = node.write_at(Bytes::from_static(b"hello")).await.unwrap();
    assert_eq!(reply, "hello");
    // The reply may come before the metrics show the entry.
    until_metrics(node, "the write", |metrics| metrics.last_applied.is_some_and(|id| id.index >= index))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_for_another_term_is_not_applied() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), founder(&[URL])).await.unwrap();
    echoes(&node).await;
    let (term, last) = (node.status().term, node.status().last_log_index);
    let late = node.write_in(term - 1, Bytes::from_static(b"late")).await;
    assert!(matches!(late, Err(WriteError::NotLeader(_))), "{late:?}");
    assert_eq!(node.status().last_log_index, last);
    assert_eq!(node.write_in(term, Bytes::from_static(b"now")).await.unwrap(), "now");
    stop(node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_log_is_missing_refuses_to_start() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), founder(&[URL])).await.unwrap();
    echoes(&node).await;
    stop(node).await;
    std::fs::remove_dir_all(dir.path().join("wal")).unwrap();
    let refused = start(dir.path(), founder(&[URL])).await.unwrap_err();
    assert!(matches!(refused, StartError::Log(OpenError::Missing(_))), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_never_joined_may_bootstrap_a_cluster() {
    let dir = tempfile::tempdir().unwrap();
    stop(start(dir.path(), Membership::Joiner).await.unwrap()).await;
    let node = start(dir.path(), founder(&[URL])).await.unwrap();
    echoes(&node).await;
    stop(node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_asked_to_join_does_not_bootstrap() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), Membership::Joiner).await.unwrap();
    let hello = Hello { cluster: 7, from: 9, to: node.identity.node(), name: "peer".into(), incarnation: 1 };
    node.identity
        .accept(&Greeting {
            who: hello,
            starts: StartHistory::default(),
            place: NodePosition::default(),
            terms: Terms::OPENING,
        })
        .unwrap();
    stop(node).await;
    let node = start(dir.path(), founder(&[URL])).await.unwrap();
    assert_eq!(node.identity.cluster(), Some(7));
    assert!(node.status().members.is_empty());
    stop(node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_list_of_initial_peers_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), founder(&[URL, OTHER])).await.unwrap();
    // As if the other had answered.
    let members = [URL, OTHER].map(|url| (founder_id(url), Peer { url: url.into() }));
    bootstrap::begin(&node, members.into()).await.unwrap();
    stop(node).await;
    let refused = start(dir.path(), founder(&[URL, "http://127.0.0.1:3"])).await.unwrap_err().to_string();
    assert!(refused.contains("with the peers http://127.0.0.1:2, not to one"), "{refused}");
    stop(start(dir.path(), founder(&[OTHER, URL])).await.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_are_refused_while_too_many_wait_to_be_applied() {
    let dir = tempfile::tempdir().unwrap();
    // The time that a write may take follows this timeout.
    let config = NodeConfig { election_timeout: DEADLINE, ..config("own", URL, founder(&[URL]), dir.path()) };
    let node = Node::<Echo>::start(config, Arc::default()).await.unwrap();
    echoes(&node).await;
    node.machine().hold(true);
    let write = || node.write(Bytes::from_static(b"w"));
    let mut waiting = tokio::task::JoinSet::new();
    let last_waiting = node.status().last_log_index.unwrap() + BEHIND_MAX;
    for _ in 0..BEHIND_MAX {
        let node = node.clone();
        waiting.spawn(async move { node.write(Bytes::from_static(b"w")).await });
    }
    until_metrics(&node, "all are admitted", |metrics| metrics.last_log_index == Some(last_waiting)).await;
    // An admitted write waits with the others, and so exceeds the bound.
    let busy = async || matches!(write().now_or_never(), Some(Err(WriteError::Busy)));
    until("writes are refused while the state is behind", busy).await;
    node.machine().hold(false);
    while let Some(written) = waiting.join_next().await {
        assert_eq!(written.unwrap().unwrap(), "w");
    }
    until("writes are taken again", async || {
        write().await.inspect_err(|refused| assert!(matches!(refused, WriteError::Busy), "{refused}")).ok()
    })
    .await;
    stop(node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_disk_that_hangs_with_the_runtime_is_noticed_from_outside() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), MemoryDisk::new());
    let config = NodeConfig {
        heartbeat: Duration::from_millis(10),
        election_timeout: Duration::from_millis(50),
        ..NodeConfig::new("own", URL, founder(&[URL]), dir.path())
    };
    let node = Node::start_on(config, Arc::new(Echo::default()), Arc::new(disk.clone())).await.unwrap();
    echoes(&node).await;
    disk.fail_now(Fault::Stall);
    let writer = node.clone();
    let written = tokio::spawn(async move { writer.write(Bytes::from_static(b"w")).await });
    // This thread is outside the runtime.
    block_until("the flush hangs", || disk.stalls());
    let (tell, told) = std::sync::mpsc::channel();
    watchdog::spawn_disk_watchdog(&node, move |reason| tell.send(reason).unwrap()).unwrap();
    // Blocks the runtime's only thread until the flush ends, as an inline flush would.
    let (hanging, flushing) = (disk.clone(), node.clone());
    let held = tokio::spawn(async move {
        let reason = told.recv().unwrap();
        hanging.resume();
        block_until("the flush ends", || flushing.log.lock().as_ref().unwrap().flush_age().is_none());
        reason
    });
    assert!(held.await.unwrap().contains("hangs"));
    assert_eq!(written.await.unwrap().unwrap(), "w");
    assert_eq!(*node.fatal().borrow(), None, "the node's own watchdog ran meanwhile");
    stop(node).await;
}

/// Simulates a crash after a snapshot was received and before the conflicting log entries were removed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_newest_snapshot_overrides_a_conflicting_log() {
    start_with_snapshot_over(&[1; 10]).await;
    // This log ends before the snapshot does, and in a later term.
    start_with_snapshot_over(&[1, 1, 1, 1, 3]).await;
}

/// Starts a node whose log has entries of these `terms`, and whose snapshot ends at entry 5 of term 2.
async fn start_with_snapshot_over(terms: &[u64]) {
    let dir = tempfile::tempdir().unwrap();
    let membership = founder(&[URL, OTHER]);
    let identity = Identity::open(dir.path(), "own", URL, &membership).unwrap();
    let (own, other) = (identity.node(), founder_id(OTHER));
    let id = |node_id, term, index| LogId { leader_id: LeaderId { term, node_id }, index };
    let members = [(own, URL), (other, OTHER)].map(|(node, url)| (node, Peer { url: url.into() }));
    let members = crate::types::Membership::new(vec![BTreeSet::from([own, other])], BTreeMap::from(members));
    let members = members.unwrap();

    let config = LogConfig {
        segment_bytes: 1 << 16,
        ..LogConfig::new(dir.path().join("wal"), identity.incarnation())
    };
    let (mut log, handle) = LogStore::open(Arc::new(RealDisk), config).unwrap();
    let entries = (0..).zip(terms).map(|(index, term)| Entry {
        log_id: id(own, *term, index),
        payload: if index == 0 { Payload::Membership(members.clone()) } else { Payload::Blank },
    });
    let (done, durable) = Types::oneshot();
    log.append(entries.collect::<Vec<_>>(), IOFlushed::signal(done)).await.unwrap();
    durable.await.unwrap().unwrap();
    log.save_committed(Some(id(own, 1, 3))).await.unwrap();
    log.save_vote(&Vote { leader_id: LeaderId { term: 4, node_id: other }, committed: true }).await.unwrap();
    handle.close();
    let meta = SnapshotMeta {
        last_log_id: Some(id(other, 2, 5)),
        last_membership: StoredMembership::new(Some(id(own, 1, 0)), members),
    };
    let snapshots = SnapshotStore::open(Arc::new(RealDisk), dir.path().join("snap")).unwrap();
    snapshots.begin(&SnapshotHead { meta }).unwrap().finish().unwrap();
    drop(identity);

    let began = Instant::now();
    let node = start(dir.path(), membership).await.unwrap();
    // This node may have granted the other a lease just before.
    assert!(began.elapsed() >= Duration::from_millis(300), "it votes within the lease of another leader");
    let status = node.status();
    assert_eq!((status.last_log_index, status.last_log_term), (Some(5), Some(2)));
    assert!(status.term >= 4, "nothing was written in this term");
    stop(node).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_keeps_its_promise_across_a_restart_with_a_shorter_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let long = NodeConfig {
        election_timeout: Duration::from_secs(3),
        ..config("own", URL, Membership::Joiner, dir.path())
    };
    let node = Node::<Echo>::start(long, Arc::default()).await.unwrap();
    let vote = Vote::new_committed(1, 9);
    let heartbeat =
        crate::codec::AppendRequest { vote, prev_log_id: None, entries: vec![], leader_commit: None };
    connect(&node).await;
    node.raft.append_entries(heartbeat).await.unwrap().unwrap();
    stop(node).await;

    let time_to_start = async || {
        let began = tokio::time::Instant::now();
        let node = start(dir.path(), Membership::Joiner).await.unwrap();
        let took = began.elapsed();
        stop(node).await;
        took
    };
    assert!(time_to_start().await >= Duration::from_secs(2));
    assert!(time_to_start().await < Duration::from_secs(2), "that promise has ended");
}

#[tokio::test(start_paused = true)]
async fn a_long_heartbeat_raises_the_election_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let config = NodeConfig {
        heartbeat: Duration::from_secs(5),
        ..config("own", URL, Membership::Joiner, dir.path())
    };
    let node = Node::<Echo>::start(config, Arc::default()).await.unwrap();
    assert_eq!(node.timing().election, Duration::from_secs(15));
    stop(node).await;
}

struct NoApplication;

impl Forwarded for NoApplication {
    fn write_here(&self, _request: Bytes) -> futures_util::future::BoxFuture<'_, Result<Bytes, WriteError>> {
        Box::pin(async { Err(WriteError::Busy) })
    }
}

/// Connects to `node` as another member and completes the handshake. Also returns the task that serves the connection.
async fn connect(node: &Arc<Node<Echo>>) -> (Connection, tokio::task::JoinHandle<()>) {
    let (here, there) = tokio::io::duplex(1 << 16);
    let served = node.clone();
    let served = tokio::spawn(async move { served.serve_peer(there, Arc::new(NoApplication)).await });
    let mut connection = Connection::new(here);
    let hello = Hello { cluster: 7, from: 9, to: node.identity.node(), name: "peer".into(), incarnation: 1 };
    let greeting = Greeting {
        who: hello,
        starts: StartHistory::default(),
        place: NodePosition::default(),
        terms: Terms::OPENING,
    };
    connection.send(FrameKind::Hello, 0, &serde_json::to_vec(&greeting).unwrap()).await.unwrap();
    answer(&mut connection).await.unwrap();
    (connection, served)
}

async fn answer(connection: &mut Connection) -> Result<Bytes, WireError> {
    connection.next().await?.ok_or(WireError::Closed)?.into_answer()
}

/// Offers a snapshot and returns how many of its bytes the node has.
async fn offer(connection: &mut Connection, meta: &SnapshotMeta, file: &SnapshotFile) -> u64 {
    let vote = Vote { leader_id: LeaderId { term: 4, node_id: 9 }, committed: true };
    let offer = SnapshotOffer::new(vote, meta.clone(), file.bytes);
    connection.send(FrameKind::SnapshotBegin, 0, &serde_json::to_vec(&offer).unwrap()).await.unwrap();
    let have: SnapshotProgress = serde_json::from_slice(&answer(connection).await.unwrap()).unwrap();
    have.bytes
}

async fn send(connection: &mut Connection, content: &[u8], from: u64, to: u64) {
    for at in (from..to).step_by(1000) {
        let part = &content[usize::try_from(at).unwrap()..usize::try_from(to.min(at + 1000)).unwrap()];
        connection.send(FrameKind::SnapshotChunk, at, part).await.unwrap();
        let report: SnapshotProgress = serde_json::from_slice(&answer(connection).await.unwrap()).unwrap();
        assert_eq!(report.bytes, at + part.len() as u64);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_snapshot_transfer_resumes_and_a_corrupt_one_restarts() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let peers = [(9, Peer { url: OTHER.into() })];
    let members = crate::types::Membership::new(vec![BTreeSet::from([9])], BTreeMap::from(peers)).unwrap();
    let last = LogId { leader_id: LeaderId { term: 1, node_id: 9 }, index: 8 };
    let meta =
        SnapshotMeta { last_log_id: Some(last), last_membership: StoredMembership::new(Some(last), members) };
    let elsewhere = SnapshotStore::open(Arc::new(RealDisk), dirs[0].path().into()).unwrap();
    let mut writer = elsewhere.begin(&SnapshotHead { meta: meta.clone() }).unwrap();
    writer.write_all(&[7; 5000]).unwrap();
    let file = writer.finish().unwrap();
    let mut content = vec![0; usize::try_from(file.bytes).unwrap()];
    file.file.read_at(&mut content, 0).unwrap();
    let node = start(dirs[1].path(), Membership::Joiner).await.unwrap();

    let (mut connection, served) = connect(&node).await;
    assert_eq!(offer(&mut connection, &meta, &file).await, 0);
    send(&mut connection, &content, 0, 3000).await;
    drop(connection);
    served.await.unwrap();

    let (mut connection, served) = connect(&node).await;
    assert_eq!(offer(&mut connection, &meta, &file).await, 3000);
    let mut damaged = content.clone();
    damaged[4000] ^= 1;
    send(&mut connection, &damaged, 3000, file.bytes).await;
    connection.send(FrameKind::SnapshotEnd, 0, &[]).await.unwrap();
    answer(&mut connection).await.unwrap_err();
    served.await.unwrap();
    assert_eq!(node.status().last_applied, None);

    let (mut connection, _served) = connect(&node).await;
    assert_eq!(offer(&mut connection, &meta, &file).await, 0);
    send(&mut connection, &content, 0, file.bytes).await;
    connection.send(FrameKind::SnapshotEnd, 0, &[]).await.unwrap();
    answer(&mut connection).await.unwrap();
    assert_eq!(node.applied_next(), 9);
    stop(node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_replaces_a_shorter_log_that_ends_in_a_later_term() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let id = |term, index| LogId { leader_id: LeaderId { term, node_id: 9 }, index };
    let peers = [(9, Peer { url: OTHER.into() })];
    let members = crate::types::Membership::new(vec![BTreeSet::from([9])], BTreeMap::from(peers)).unwrap();
    let node = start(dirs[1].path(), Membership::Joiner).await.unwrap();
    let (mut connection, _served) = connect(&node).await;
    let append = async |term, prev_log_id, entries| {
        let vote = Vote { leader_id: LeaderId { term, node_id: 9 }, committed: true };
        let request =
            openraft::raft::AppendEntriesRequest { vote, prev_log_id, entries, leader_commit: None };
        node.raft.append_entries(request).await.unwrap().unwrap();
    };
    let blank = |log_id| Entry { log_id, payload: Payload::Blank };
    let first = Entry { log_id: id(1, 0), payload: Payload::Membership(members.clone()) };
    append(3, None, vec![first, blank(id(1, 1)), blank(id(3, 2)), blank(id(3, 3))]).await;

    let meta = SnapshotMeta {
        last_log_id: Some(id(2, 6)),
        last_membership: StoredMembership::new(Some(id(1, 0)), members),
    };
    let elsewhere = SnapshotStore::open(Arc::new(RealDisk), dirs[0].path().into()).unwrap();
    let file = elsewhere.begin(&SnapshotHead { meta: meta.clone() }).unwrap().finish().unwrap();
    let mut content = vec![0; usize::try_from(file.bytes).unwrap()];
    file.file.read_at(&mut content, 0).unwrap();
    offer(&mut connection, &meta, &file).await;
    send(&mut connection, &content, 0, file.bytes).await;
    connection.send(FrameKind::SnapshotEnd, 0, &[]).await.unwrap();
    answer(&mut connection).await.unwrap();

    append(4, Some(id(2, 6)), vec![blank(id(4, 7))]).await;
    until_metrics(&node, "it has the new entry", |metrics| metrics.last_log_index == Some(7)).await;
    assert_eq!(node.applied_next(), 7);
    stop(node).await;
}
