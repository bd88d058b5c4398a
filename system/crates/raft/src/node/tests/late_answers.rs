//! Late responses from peers, while each direction of a link heals separately.

use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::watch,
    time::timeout,
};

use super::*;

/// A proxy from one member to another. Held data arrives later, in order, on the same connection.
struct Proxy {
    url: String,
    there: watch::Sender<bool>,
    back: watch::Sender<bool>,
}

impl Proxy {
    async fn open(target: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let target = target.trim_start_matches("http://").to_owned();
        let ((there, hold_there), (back, hold_back)) = (watch::channel(false), watch::channel(false));
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let Ok(far) = TcpStream::connect(&target).await else { continue };
                let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
                tokio::spawn(pass(near_in, far_out, hold_there.clone()));
                tokio::spawn(pass(far_in, near_out, hold_back.clone()));
            }
        });
        Self { url, there, back }
    }
}

async fn pass(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut held: watch::Receiver<bool>,
) -> io::Result<()> {
    let mut buffer = vec![0; 16 << 10];
    loop {
        let read = from.read(&mut buffer).await?;
        held.wait_for(|held| !held).await.map_err(io::Error::other)?;
        if read == 0 {
            return to.shutdown().await;
        }
        to.write_all(&buffer[..read]).await?;
    }
}

/// Three founders with a link for each way between two of them: `links[from][to]`.
async fn found_with_proxies(dir: &Path) -> (Vec<Arc<Node<Echo>>>, Vec<Vec<Proxy>>) {
    let (listeners, urls) = listen(3).await;
    let (mut nodes, mut links) = (Vec::new(), Vec::new());
    for (index, listener) in listeners.into_iter().enumerate() {
        let mut ways = Vec::new();
        for url in &urls {
            ways.push(Proxy::open(url).await);
        }
        let (url, membership) = (&urls[index], Membership::Founder(urls.clone()));
        let config = NodeConfig {
            detours: urls.iter().cloned().zip(ways.iter().map(|way| way.url.clone())).collect(),
            ..config(url, url, membership, &dir.join(index.to_string()))
        };
        let node = Node::start(config, Arc::new(Echo::default())).await.unwrap();
        serve(listener, node.clone());
        nodes.push(node);
        links.push(ways);
    }
    (nodes, links)
}

/// The position of the leader, after the other nodes have stopped calling elections.
async fn unchallenged_leader(nodes: &[Arc<Node<Echo>>]) -> usize {
    poll("a leader that nobody challenges", async || {
        let (index, _) = write(nodes, "w").await;
        for (other, node) in nodes.iter().enumerate() {
            node.allow_candidacy(other == index);
        }
        let term = nodes[index].status().term;
        let still_leads = write(nodes, "w").await.0 == index;
        (still_leads && nodes.iter().all(|node| node.status().term == term)).then_some(index)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_answers_confirm_no_read_that_began_after_them() {
    poll("an attempt in which the answers are late, and still count", async || {
        let dir = tempfile::tempdir().unwrap();
        let (nodes, links) = found_with_proxies(dir.path()).await;
        let outcome = read_before_late_answers(&nodes, &links).await;
        stop_all(nodes).await;
        outcome
    })
    .await;
}

/// Returns `None` if the timing kept the case from arising.
async fn read_before_late_answers(nodes: &[Arc<Node<Echo>>], links: &[Vec<Proxy>]) -> Option<()> {
    const PATIENCE: Duration = Duration::from_secs(1);
    // The old leader must not hear of an election, so none begins until it is cut off.
    let old = unchallenged_leader(nodes).await;
    let others = [(old + 1) % 3, (old + 2) % 3];
    let leader = &nodes[old];
    let committed = Some(write(nodes, "old").await.1);
    for other in others {
        until(&nodes[other], "the old value", |metrics| metrics.last_applied.map(|id| id.index) >= committed)
            .await;
    }

    // An entry reaches all followers, but their responses are delayed. Then the leader is cut off.
    for other in others {
        links[old][other].back.send_replace(true);
    }
    let writer = leader.clone();
    let unanswered = tokio::spawn(async move { writer.write("unanswered".into()).await });
    for other in others {
        // A young stream sends one request at a time, so a held response to the one before keeps this entry back.
        let arrived = until(&nodes[other], "the entry", |metrics| metrics.last_log_index > committed);
        timeout(PATIENCE, arrived).await.ok()?;
    }
    for other in others {
        links[old][other].there.send_replace(true);
        links[other][old].there.send_replace(true);
        links[other][old].back.send_replace(true);
        nodes[other].allow_candidacy(true);
    }
    write(&others.map(|other| nodes[other].clone()), "new").await;

    // A read begins at the old leader, and the answers from before arrive one after the other; nothing else does.
    let rounds = leader.instruments.read_rounds.get();
    let reader = leader.clone();
    let read = tokio::spawn(async move {
        reader.read_barrier(ReadPolicy::ReadIndex).await.map(|()| reader.machine.last.lock().clone())
    });
    let begun = poll("its round", async || (leader.instruments.read_rounds.get() > rounds).then_some(()));
    timeout(PATIENCE, begun).await.ok()?;
    // Raft has received the read once it answers this call.
    leader.raft.with_raft_state(|_| ()).await.unwrap();
    links[old][others[0]].back.send_replace(false);
    // After a long election, the old leader has given its silent connections up.
    let counted = until(leader, "a commit", |metrics| metrics.local_committed.map(|id| id.index) > committed);
    timeout(PATIENCE, counted).await.ok()?;
    links[old][others[1]].back.send_replace(false);
    let leased = leader.read_leased(|machine| machine.last.lock().clone()).await;
    for read in [read.await.unwrap(), leased] {
        assert!(read.as_ref().is_ok_and(|value| value == "new") || read.is_err(), "a stale read: {read:?}");
    }
    unanswered.await.unwrap().ok().map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_membership_change_waits_for_a_majority_that_is_late() {
    let dir = tempfile::tempdir().unwrap();
    let (nodes, links) = found_with_proxies(dir.path()).await;
    let index = unchallenged_leader(&nodes).await;
    let (leader, gone) = (&nodes[index], nodes[(index + 1) % 3].identity.node());
    let hold_answers = |held| {
        for link in &links[index] {
            link.back.send_replace(held);
        }
    };

    hold_answers(true);
    poll("the lease ends", async || {
        let written = timeout(Duration::from_millis(50), leader.write("w".into())).await;
        matches!(written, Ok(Err(WriteError::NotLeader(_)))).then_some(())
    })
    .await;
    let _changing = leader.changing.clone().try_lock_owned().unwrap();
    let change = leader.propose(openraft::ChangeMembers::RemoveVoters(BTreeSet::from([gone])));
    let answer_late = async {
        // Raft has refused the first entry once it answers this call.
        leader.raft.with_raft_state(|_| ()).await.unwrap();
        hold_answers(false);
    };
    tokio::join!(biased; change, answer_late).0.unwrap();
    until(leader, "two members", |metrics| metrics.membership_config.membership().nodes().count() == 2).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_takes_a_write_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let nodes = found(dir.path(), 3).await;
    let written = async {
        loop {
            tokio::task::yield_now().await;
            let Some(leader) = nodes.iter().find(|node| node.leads()) else { continue };
            let Err(error) = leader.write("first".into()).await else { return };
            // Founders compete. A leader may refuse only if another deposed it; that one must then take the write.
            let deposed = async {
                while leader.leads() {
                    tokio::task::yield_now().await;
                }
            };
            assert!(timeout(Duration::from_secs(1), deposed).await.is_ok(), "{error}");
        }
    };
    timeout(Duration::from_secs(30), written).await.unwrap();
    stop_all(nodes).await;
}
