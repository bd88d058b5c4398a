//! Members on small disks. All limits are a 32nd of the real ones, so a [`UNIT`] stands for 1 MiB.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use bytes::{Buf as _, BufMut as _};
use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng as _};
use tokio::{net::TcpListener, task::JoinHandle};

use super::{small_disk::SmallDisk, *};
use crate::{disk::Disk as _, space::Limits};

const UNIT: u64 = 32 << 10;
const SEGMENT_BYTES: u64 = 4 * UNIT;
const VALUE_BYTES: usize = 32 << 10;
const AMPLE: u64 = 1 << 40;

fn limits() -> Limits {
    Limits::in_units_of(UNIT, SEGMENT_BYTES)
}

/// A command's first byte is its key. One without more bytes deletes the key.
#[derive(Default)]
struct SlotMachine {
    commands: Mutex<BTreeMap<u8, Bytes>>,
    most_bytes: AtomicU64,
}

impl Machine for SlotMachine {
    type Frozen = Vec<Bytes>;

    fn apply(&self, _index: u64, command: Bytes) -> Bytes {
        let mut commands = self.commands.lock();
        if command.len() == 1 {
            commands.remove(&command[0]);
        } else {
            commands.insert(command[0], command);
        }
        self.most_bytes.fetch_max(commands.values().map(|command| 8 + command.len() as u64).sum(), SeqCst);
        Bytes::new()
    }

    fn freeze(&self) -> Vec<Bytes> {
        self.commands.lock().values().cloned().collect()
    }

    fn write(commands: &Vec<Bytes>, out: &mut dyn Write) -> io::Result<()> {
        commands.iter().try_for_each(|command| {
            out.write_all(&(command.len() as u64).to_le_bytes())?;
            out.write_all(command)
        })
    }

    fn restore(&self, input: &mut dyn Read) -> io::Result<()> {
        let mut content = Vec::new();
        input.read_to_end(&mut content)?;
        let mut rest = Bytes::from(content);
        self.commands.lock().clear();
        while rest.has_remaining() {
            let length = usize::try_from(rest.get_u64_le()).unwrap();
            self.apply(0, rest.split_to(length));
        }
        Ok(())
    }
}

fn command(key: u8, value_bytes: usize) -> Bytes {
    let mut command = Vec::new();
    command.put_u8(key);
    command.extend_from_slice(&vec![key; value_bytes]);
    command.into()
}

struct Member {
    node: Arc<Node<SlotMachine>>,
    disk: Arc<SmallDisk>,
    config: NodeConfig,
    server: JoinHandle<()>,
}

impl Member {
    async fn start(config: NodeConfig, disk: Arc<SmallDisk>, limits: Limits, listener: TcpListener) -> Self {
        let node = Node::start_within(config.clone(), Arc::default(), disk.clone(), limits).await.unwrap();
        Self { server: serve(listener, node.clone()), node, disk, config }
    }

    async fn stop(&self) {
        self.server.abort();
        self.node.shutdown(DEADLINE).await;
    }

    /// Starts the stopped member again.
    async fn restart(self) -> Self {
        let Self { node, disk, config, .. } = self;
        drop(node);
        let address = config.url.trim_start_matches("http://").to_owned();
        let listener = until("the port is free", async || TcpListener::bind(&address).await.ok()).await;
        Self::start(config, disk, limits(), listener).await
    }

    /// Writes as an application does. Tries again while the node is only busy.
    async fn write(&self, command: Bytes) -> Result<(), NoRoom> {
        let attempt = async || match self.node.check_room(command.len(), command.len() > 1) {
            Ok(()) => self.node.write(command.clone()).await.ok().map(|_| Ok(())),
            Err(no_room) => Some(Err(no_room)),
        };
        until("a write is answered", attempt).await
    }

    async fn write_with_room(&self, command: Bytes) {
        until("there is room", async || self.write(command.clone()).await.ok()).await;
    }

    async fn until_level_with(&self, leader: &Self) {
        let is_level = || {
            Some(self.node.applied_next()) > leader.node.status().last_log_index
                && self.node.machine.freeze() == leader.node.machine.freeze()
        };
        until("a member has the leader's state", async || is_level()).await;
    }

    async fn until_started(&self) {
        until("it has started", async || self.node.may_stand.load(SeqCst)).await;
    }

    async fn until_readable(&self) {
        until("a read", async || self.node.read_barrier(ReadPolicy::ReadIndex).await.ok()).await;
    }
}

/// Starts a member on each disk, and returns them with the leader first. No other is elected, however busy the machine.
async fn found_on(dir: &Path, disk_sizes: &[u64], limits: Limits) -> Vec<Member> {
    let (listeners, urls) = listen(disk_sizes.len()).await;
    let mut members = Vec::new();
    for (number, listener) in listeners.into_iter().enumerate() {
        let url = &urls[number];
        let config = NodeConfig {
            election_timeout: Duration::from_secs(1),
            segment_bytes: SEGMENT_BYTES,
            ..NodeConfig::new(url, url, Membership::Founder(urls.clone()), dir.join(number.to_string()))
        };
        members.push(Member::start(config, SmallDisk::new(disk_sizes[number]), limits, listener).await);
    }
    for member in &members {
        member.until_started().await;
    }
    let settle = async || {
        let leader = members.iter().position(|member| member.node.leads())?;
        for (number, member) in members.iter().enumerate() {
            member.node.allow_candidacy(number == leader);
        }
        // An election that was under way ends before all have applied this write.
        let node = &members[leader].node;
        if let Ok((index, _)) = node.write_at(command(0, 1)).await {
            let is_applied = || members.iter().all(|member| member.node.applied_next() > index);
            if until("the write", async || (is_applied() || !node.leads()).then(|| node.leads())).await {
                return Some(leader);
            }
        }
        members.iter().for_each(|member| member.node.allow_candidacy(true));
        None
    };
    let leader = until("a leader that all follow", settle).await;
    members.swap(0, leader);
    members
}

async fn stop_unfailed(members: &[Member]) {
    for member in members {
        assert_eq!(*member.node.fatal().borrow(), None);
        member.stop().await;
    }
}

/// Writes about `bytes` from eight clients. Half of the values have up to one and a half units, the others are smaller.
async fn write_drawn(leader: &Member, random: &mut rand_pcg::Pcg64, bytes: u64) {
    let mut written = 0;
    while written < bytes {
        let mut commands = Vec::new();
        for _ in 0..8 {
            let most = (VALUE_BYTES * 3 / 2) >> random.random_range(-12..12).max(0);
            commands.push(command(random.random_range(0..96), random.random_range(0..most)));
        }
        written += commands.iter().map(|command| command.len() as u64).sum::<u64>();
        for outcome in
            futures_util::future::join_all(commands.into_iter().map(|command| leader.write(command))).await
        {
            outcome.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_disks_stay_within_their_bound_with_a_slow_follower_and_a_dead_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut members = found_on(dir.path(), &[AMPLE; 3], limits()).await;
    let mut random = rand_pcg::Pcg64::seed_from_u64(1);
    members[2].disk.volume.nanos_per_byte.store(2000, SeqCst);
    write_drawn(&members[0], &mut random, 400 * UNIT).await;
    // The leader gives it up instead of slowing down to its pace.
    until("the log is cut in spite of the slow follower", async || {
        let is_cut = members[0].node.status().purged_index > members[2].node.status().last_log_index;
        if !is_cut {
            write_drawn(&members[0], &mut random, 16 * UNIT).await;
        }
        is_cut
    })
    .await;
    members[2].disk.volume.nanos_per_byte.store(0, SeqCst);
    members[2].until_level_with(&members[0]).await;

    let dead = members.remove(1);
    dead.stop().await;
    write_drawn(&members[0], &mut random, 400 * UNIT).await;
    members.push(dead.restart().await);
    members[2].until_level_with(&members[0]).await;

    // The formula of `docs/system/decisions/0070-disk-space.md`. A request to a follower has up to 1 MiB, which is not
    // scaled down with the rest.
    let snapshot = members[0].node.machine.most_bytes.load(SeqCst);
    let bound = 3 * snapshot + 3 * snapshot.max(32 * UNIT) + 64 * UNIT + 4 * SEGMENT_BYTES;
    for (member, unscaled) in members.iter().zip([0, 1 << 20, 1 << 20]) {
        let most_used = member.disk.volume.most_used.load(SeqCst);
        assert!(most_used <= bound + unscaled, "{most_used} bytes used, at most {bound} stated");
    }
    stop_unfailed(&members).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_waits_for_a_follower_that_receives_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let mut members = found_on(dir.path(), &[AMPLE; 3], limits()).await;
    let away = members.pop().unwrap();
    away.stop().await;
    let leader = &members[0];
    while leader.node.status().purged_index <= away.node.status().last_log_index {
        leader.write_with_room(command(0, VALUE_BYTES)).await;
    }
    // From a fresh snapshot on, so that the writes below stay within the two spans that are kept.
    let take_snapshot = async || {
        leader.node.snapshot().await;
        let status = leader.node.status();
        status.snapshot_index == status.last_log_index
    };
    until("a snapshot", take_snapshot).await;
    *away.disk.volume.blocked.lock() = Some("part");
    let back = away.restart().await;
    let sent =
        async || leader.node.network.laggards().after_snapshot(back.node.identity.node(), Duration::ZERO);
    let after_snapshot = until("a transfer begins", sent).await;

    for _ in 0..36 {
        leader.write_with_room(command(0, VALUE_BYTES)).await;
    }
    until("a later snapshot", take_snapshot).await;
    // Time for two looks of the keeper.
    tokio::time::sleep(Duration::from_millis(250)).await;
    assert!(leader.node.status().purged_index < Some(after_snapshot));
    *back.disk.volume.blocked.lock() = None;
    back.until_level_with(leader).await;
    assert_eq!(back.node.instruments.snapshots_received.get(), 1);
    let is_cut = async || leader.node.status().purged_index >= Some(after_snapshot);
    until("the log is cut after it", is_cut).await;
    members.push(back);
    stop_unfailed(&members).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_the_data_fills_refuses_puts_until_deletes_make_room() {
    let dir = tempfile::tempdir().unwrap();
    let members = found_on(dir.path(), &[64 * UNIT], limits()).await;
    let only = &members[0];
    // Overwrites need no lasting room.
    for _ in 0..150 {
        only.write_with_room(command(0, VALUE_BYTES)).await;
    }
    // Two snapshots and the margin must fit.
    let mut keys = 0;
    while keys < 22 {
        only.write_with_room(command(keys, VALUE_BYTES)).await;
        keys += 1;
    }
    let is_settled = || only.node.snapshot_progress().next_index == only.node.applied_next();
    let fill = async || {
        let key = u8::try_from(only.node.machine.freeze().len()).unwrap();
        let was_settled = is_settled();
        only.write(command(key, VALUE_BYTES)).await.err().filter(|_| was_settled && key >= 24)
    };
    assert!(matches!(until("a lasting refusal", fill).await, NoRoom::Here { .. }));
    assert!(only.node.machine.freeze().len() < 30);
    only.until_readable().await;
    for key in 0..10 {
        only.write_with_room(command(key, 0)).await;
    }
    only.write_with_room(command(0, VALUE_BYTES)).await;
    stop_unfailed(&members).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_does_not_fit_stops_nobody() {
    let dir = tempfile::tempdir().unwrap();
    let members = found_on(dir.path(), &[AMPLE], limits()).await;
    let only = &members[0];
    for key in 0..14 {
        only.write_with_room(command(key, VALUE_BYTES)).await;
    }
    only.disk.leave_free(8 * UNIT);
    until("a snapshot is left out", async || only.node.snapshot_progress().did_not_fit).await;
    assert!(only.write(command(20, 1)).await.is_err());
    assert!(only.node.backup().await.unwrap_err().to_string().contains("no room"));
    only.until_readable().await;
    for key in 0..13 {
        only.write_with_room(command(key, 0)).await;
    }
    only.write_with_room(command(20, 1)).await;
    stop_unfailed(&members).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_need_room_at_a_majority() {
    let dir = tempfile::tempdir().unwrap();
    let members = found_on(dir.path(), &[AMPLE; 3], limits()).await;
    let leader = &members[0];
    let fill = async |member: &Member, free| {
        member.disk.leave_free(free);
        until("it notices", async || member.node.space.check_own_room().err()).await;
    };
    fill(&members[1], 8 * UNIT).await;
    // More than that follower could hold.
    for key in 0..30 {
        leader.write_with_room(command(key, VALUE_BYTES)).await;
    }
    fill(&members[2], 12 * UNIT).await;
    let refusal = until("the leader learns of it", async || leader.node.check_room(1, true).err()).await;
    assert_eq!(refusal, NoRoom::Followers);
    leader.write(command(0, 0)).await.unwrap();
    leader.until_readable().await;

    members[1].disk.leave_free(AMPLE);
    leader.write_with_room(command(0, VALUE_BYTES)).await;
    members[1].until_level_with(leader).await;
    stop_unfailed(&members).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_whose_clients_have_left_count_until_they_are_committed() {
    let dir = tempfile::tempdir().unwrap();
    let members = found_on(dir.path(), &[AMPLE; 3], limits()).await;
    let leader = &members[0];
    for follower in &members[1..] {
        *follower.disk.volume.blocked.lock() = Some("tmp");
    }
    let first = leader.node.applied_next();
    let write_and_leave = || leader.node.write(command(0, VALUE_BYTES)).now_or_never();
    for _ in 0..48 {
        write_and_leave();
    }
    // Time for two looks of the keeper.
    tokio::time::sleep(Duration::from_millis(250)).await;
    let late = write_and_leave();
    let uncommitted = leader.node.space.log.bytes_of(first..u64::MAX);
    for follower in &members[1..] {
        *follower.disk.volume.blocked.lock() = None;
    }
    assert!(matches!(late, Some(Err(WriteError::Busy))), "{late:?}");
    assert!(uncommitted <= 32 * UNIT, "{uncommitted} bytes are appended");
    until("all is committed", async || leader.node.space.uncommitted_bytes() == 0).await;
    // Alone, a write may be larger than the bound.
    leader.write_with_room(command(0, 33 * VALUE_BYTES)).await;
    stop_unfailed(&members).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_has_filled_its_disk_is_read_and_then_cut() {
    let dir = tempfile::tempdir().unwrap();
    // Bytes cause no snapshot here, as in the logs that 0.1.8 left behind.
    let unbounded = Limits { step: AMPLE / 8, ..limits() };
    let old = found_on(dir.path(), &[AMPLE], unbounded).await.remove(0);
    for round in 0..200 {
        old.write_with_room(command(round % 3, VALUE_BYTES - usize::from(round))).await;
    }
    let state = old.node.machine.freeze();
    let index = old.node.applied_next();
    old.stop().await;
    assert!(old.disk.volume.used.load(SeqCst) > 200 * UNIT);
    // It died while it prepared the next segment.
    let spare = old.disk.create(&old.config.dir.join("wal/next.tmp")).unwrap();
    spare.write_at(&vec![0; 6 * VALUE_BYTES], 0).unwrap();
    drop(spare);
    old.disk.leave_free(0);

    let new = old.restart().await;
    new.until_readable().await;
    assert!(new.node.applied_next() >= index && new.node.machine.freeze() == state);
    until("the log is cut", async || new.disk.volume.used.load(SeqCst) < 16 * UNIT).await;
    new.write_with_room(command(0, VALUE_BYTES)).await;
    let state = new.node.machine.freeze();
    new.stop().await;
    let again = new.restart().await;
    again.until_readable().await;
    assert!(again.node.machine.freeze() == state);
    stop_unfailed(&[again]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_makes_room_for_itself_on_a_full_disk() {
    let dir = tempfile::tempdir().unwrap();
    let member = found_on(dir.path(), &[AMPLE], limits()).await.remove(0);
    let ballast = member.config.dir.join("ballast");
    let first_ballast = Arc::downgrade(&member.disk.open(&ballast).unwrap());
    member.stop().await;
    member.disk.leave_free(0);
    let member = member.restart().await;
    member.until_readable().await;
    // A new one may be there already, because the log gives back the room that it has pre-allocated.
    assert!(first_ballast.upgrade().is_none(), "the start has kept the ballast");
    member.disk.leave_free(AMPLE);
    until("the ballast is back", async || member.disk.open(&ballast).is_ok()).await;
    stop_unfailed(&[member]).await;
}
