//! New members on slow and broken links. The time is simulated.

use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream, duplex, split},
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};

use super::{
    cluster::{finish_flushes, upgrade},
    *,
};
use crate::network::connector::PeerConnector;

const SLOW_BYTES_PER_SECOND: u32 = 16_000;
/// A slow link needs 94 s for these.
const LARGE: usize = 1_500_000;
const SECOND: Duration = Duration::from_secs(1);

/// Keeps the longest command, so that its snapshot is as large.
#[derive(Default)]
struct Longest(Mutex<Bytes>);

impl Machine for Longest {
    type Frozen = Bytes;

    fn apply(&self, _index: u64, command: Bytes) -> Bytes {
        let mut longest = self.0.lock();
        if command.len() > longest.len() {
            *longest = command;
        }
        Bytes::new()
    }

    fn freeze(&self) -> Bytes {
        self.0.lock().clone()
    }

    fn write(frozen: &Bytes, out: &mut dyn Write) -> io::Result<()> {
        out.write_all(frozen)
    }

    fn restore(&self, input: &mut dyn Read) -> io::Result<()> {
        let mut bytes = Vec::new();
        input.read_to_end(&mut bytes)?;
        *self.0.lock() = bytes.into();
        Ok(())
    }
}

/// What each connection to a member does with the bytes on their way there.
#[derive(Clone, Copy)]
enum Link {
    Fast,
    Slow,
    Cut,
    /// Closes after so many bytes.
    BreaksAfter(usize),
}

#[derive(Clone)]
struct Host {
    node: Arc<Node<Longest>>,
    link: Arc<Mutex<Link>>,
}

type Hosts = Arc<Mutex<Vec<Host>>>;
type Added = JoinHandle<Result<(), MembershipError>>;

/// A leader, and the nodes that may join it.
struct Growing {
    hosts: Hosts,
    dir: tempfile::TempDir,
}

fn url(host: usize) -> String {
    format!("http://member:{host}")
}

impl Growing {
    async fn found() -> Self {
        let this = Self { hosts: Hosts::default(), dir: tempfile::tempdir().unwrap() };
        tokio::spawn(hold_clock_for_flushes(this.hosts.clone()));
        this.start("leader", Membership::Founder(vec![url(0)]), Link::Fast).await;
        until("a first write", async || this.leader().write("first".into()).await).await;
        this
    }

    async fn start(&self, name: &str, membership: Membership, link: Link) -> usize {
        let host = self.hosts.lock().len();
        let hosts = self.hosts.clone();
        let mut dial = PeerConnector::default();
        dial.simulated = Some(Arc::new(move |port: u16| {
            std::future::ready(Ok(connect(hosts.lock()[usize::from(port)].clone()))).boxed()
        }));
        let config = NodeConfig {
            dial,
            snapshot_entries: 200,
            // Heartbeats are most of the simulation's work.
            heartbeat: Duration::from_millis(160),
            ..config(name, &url(host), membership, &self.dir.path().join(host.to_string()))
        };
        let node = Node::start_on(config, Arc::default(), Arc::new(MemoryDisk::default())).await.unwrap();
        self.hosts.lock().push(Host { node, link: Arc::new(Mutex::new(link)) });
        host
    }

    async fn joiner(&self, name: &str, link: Link) -> usize {
        self.start(name, Membership::Joiner, link).await
    }

    fn node(&self, host: usize) -> Arc<Node<Longest>> {
        self.hosts.lock()[host].node.clone()
    }

    fn id(&self, host: usize) -> NodeId {
        self.node(host).identity.node()
    }

    fn leader(&self) -> Arc<Node<Longest>> {
        self.node(0)
    }

    fn set(&self, host: usize, link: Link) {
        *self.hosts.lock()[host].link.lock() = link;
    }

    fn add(&self, host: usize) -> Added {
        let leader = self.leader();
        let id = self.id(host);
        tokio::spawn(async move { leader.add_member(id, &url(host), true).await })
    }

    /// Whether the host votes, if it is a member.
    fn votes(&self, host: usize) -> Option<bool> {
        let members = self.leader().status().members;
        members.iter().find(|member| member.node == self.id(host)).map(|member| member.voter)
    }

    async fn write(&self, bytes: usize) {
        self.leader().write(vec![7; bytes].into()).await.unwrap();
    }

    /// Writes so many bytes each second until the node is added or given up. No write may take long.
    async fn write_until_ended(&self, added: Added, bytes: usize) -> Result<(), MembershipError> {
        let began = Instant::now();
        while !added.is_finished() {
            assert!(began.elapsed() < SECOND * 600, "the join goes on for ever");
            let write = timeout(SECOND * 2, self.write(bytes));
            tokio::join!(write, sleep(SECOND)).0.expect("a write waits for the new member");
        }
        added.await.unwrap()
    }
}

fn connect(to: Host) -> DuplexStream {
    let (near, near_wire) = duplex(64 << 10);
    let (far, far_wire) = duplex(64 << 10);
    tokio::spawn(upgrade(far, to.node));
    tokio::spawn(async move {
        let (near_in, mut near_out) = split(near_wire);
        let (mut far_in, far_out) = split(far_wire);
        tokio::select! {
            _ = carry(near_in, far_out, &to.link) => {}
            _ = tokio::io::copy(&mut far_in, &mut near_out) => {}
        }
    });
    near
}

async fn carry(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    link: &Mutex<Link>,
) -> io::Result<()> {
    let mut buffer = vec![0; 8 << 10];
    let mut carried = 0;
    while let read @ 1.. = from.read(&mut buffer).await? {
        carried += read;
        let link = *link.lock();
        match link {
            Link::Slow => sleep(SECOND * u32::try_from(read).unwrap() / SLOW_BYTES_PER_SECOND).await,
            Link::Cut => break,
            Link::BreaksAfter(most) if carried > most => break,
            Link::Fast | Link::BreaksAfter(_) => {}
        }
        to.write_all(&buffer[..read]).await?;
    }
    Ok(())
}

async fn hold_clock_for_flushes(hosts: Hosts) {
    loop {
        sleep(Duration::from_millis(50)).await;
        let nodes: Vec<_> = hosts.lock().iter().map(|host| host.node.clone()).collect();
        finish_flushes(&nodes).await;
    }
}

async fn soon(added: Added) -> Result<(), MembershipError> {
    timeout(SECOND * 5, added).await.expect("the change waits").unwrap()
}

#[tokio::test(start_paused = true)]
async fn other_changes_go_on_while_a_slow_node_receives_one_large_entry() {
    let cluster = Growing::found().await;
    cluster.write(LARGE).await;
    let began = Instant::now();
    let slow = cluster.joiner("slow", Link::Slow).await;
    // The first caller gives up, and asks again.
    let first = cluster.add(slow);
    sleep(SECOND * 5).await;
    first.abort();
    let again = cluster.add(slow);

    let healthy = cluster.joiner("healthy", Link::Fast).await;
    soon(cluster.add(healthy)).await.unwrap();
    assert_eq!(cluster.votes(healthy), Some(true));
    cluster.leader().remove_member(cluster.id(healthy)).await.unwrap();
    let as_learner = cluster.leader().add_member(cluster.id(slow), &url(slow), false).await;
    assert!(matches!(as_learner, Err(MembershipError::InProgress)), "{as_learner:?}");
    assert_eq!(cluster.votes(slow), Some(false));

    again.await.unwrap().unwrap();
    assert_eq!(cluster.votes(slow), Some(true));
    assert!(began.elapsed() > SECOND * 90, "not slow: {:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_slow_node_may_take_minutes_for_a_snapshot() {
    let cluster = Growing::found().await;
    cluster.write(LARGE * 3 / 2).await;
    while cluster.leader().status().purged_index.is_none() {
        cluster.write(1).await;
    }
    let began = Instant::now();
    let slow = cluster.joiner("slow", Link::Slow).await;
    cluster.add(slow).await.unwrap().unwrap();
    assert_eq!(cluster.node(slow).machine.0.lock().len(), LARGE * 3 / 2);
    assert!(began.elapsed() > SECOND * 130, "not slow: {:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_slow_node_votes_only_when_it_also_has_what_was_written_meanwhile() {
    let cluster = Growing::found().await;
    cluster.write(LARGE / 5).await;
    let slow = cluster.joiner("slow", Link::Slow).await;
    cluster.write_until_ended(cluster.add(slow), 8_000).await.unwrap();
    assert_eq!(cluster.votes(slow), Some(true));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_slower_than_the_writes_is_given_up() {
    let cluster = Growing::found().await;
    cluster.write(LARGE / 20).await;
    let slow = cluster.joiner("slow", Link::Slow).await;
    let error = cluster.write_until_ended(cluster.add(slow), 20_000).await.unwrap_err().to_string();
    assert!(error.contains("'slow' did not catch up: the log grows as fast as it follows"), "{error}");
    assert_eq!(cluster.votes(slow), None);
}

#[tokio::test(start_paused = true)]
async fn a_node_is_given_up_a_minute_after_its_last_progress_and_can_be_added_again() {
    let cluster = Growing::found().await;
    cluster.write(LARGE).await;
    let slow = cluster.joiner("slow", Link::Slow).await;
    let added = cluster.add(slow);
    sleep(SECOND * 20).await;
    cluster.set(slow, Link::Cut);
    let cut = Instant::now();
    let error = added.await.unwrap().unwrap_err().to_string();
    assert!((59..63).contains(&cut.elapsed().as_secs()), "{:?}", cut.elapsed());
    assert!(error.contains("it does not answer, and has reported no progress for 60 s"), "{error}");
    assert_eq!(cluster.votes(slow), None);

    cluster.set(slow, Link::Fast);
    soon(cluster.add(slow)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_transfer_that_always_breaks_is_no_progress() {
    let cluster = Growing::found().await;
    cluster.write(LARGE).await;
    let broken = cluster.joiner("broken", Link::BreaksAfter(LARGE / 3)).await;
    let ended = timeout(SECOND * 300, cluster.add(broken)).await.expect("the join goes on for ever");
    let error = ended.unwrap().unwrap_err().to_string();
    assert!(error.contains("bytes and stored none of them"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn removing_a_node_ends_its_join() {
    let cluster = Growing::found().await;
    cluster.write(LARGE).await;
    let slow = cluster.joiner("slow", Link::Slow).await;
    let added = cluster.add(slow);
    sleep(SECOND * 2).await;
    cluster.leader().remove_member(cluster.id(slow)).await.unwrap();
    assert_eq!(soon(added).await.unwrap_err().to_string(), "'slow' was removed while it caught up");
}

#[tokio::test(start_paused = true)]
async fn of_two_nodes_with_one_name_that_join_together_one_is_refused() {
    let cluster = Growing::found().await;
    let twins = [cluster.joiner("twin", Link::Fast).await, cluster.joiner("twin", Link::Fast).await];
    let [one, other] = twins.map(|twin| soon(cluster.add(twin)));
    let added = tokio::join!(one, other);
    assert!(
        matches!(
            added,
            (Ok(()), Err(MembershipError::Invalid(_))) | (Err(MembershipError::Invalid(_)), Ok(()))
        ),
        "{added:?}"
    );
}
