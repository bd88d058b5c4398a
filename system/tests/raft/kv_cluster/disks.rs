//! Three members in one process, each on a disk that loses power, hangs or fails.

#[path = "corrupt.rs"]
mod corrupt;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::FutureExt as _;
use queuebench_kv::{
    client::{KvClient, KvClientError},
    server::{KvServer, start_at},
    service::Consistency,
    store::Store,
};
use queuebench_raft::{
    disk::memory::{Fault, MemoryDisk},
    identity::Membership,
    node::NodeConfig,
    serve::Listener,
};
use queuebench_simulation::simulate;
use queuebench_waiting::{DEADLINE, until};
use tempfile::TempDir;
use tokio::{task::JoinSet, time::Instant};

use crate::{
    kv_cluster::{
        cluster::bind,
        healing::{WHOLE, assert_healed_in_time},
    },
    process::LONG_ELECTION_TIMEOUT,
};

struct Disks {
    servers: [Option<KvServer>; 3],
    disks: [MemoryDisk; 3],
    urls: Vec<String>,
    dir: TempDir,
    /// Adjusts each member's settings.
    tune: fn(&mut NodeConfig),
}

impl Disks {
    async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    async fn start_with(tune: fn(&mut NodeConfig)) -> Self {
        let listeners = [bind().await, bind().await, bind().await];
        let urls = listeners.iter().map(|(_, url)| url.clone()).collect();
        let (disks, dir) = (std::array::from_fn(|_| MemoryDisk::new()), TempDir::new().unwrap());
        let mut cluster = Self { servers: Default::default(), disks, urls, dir, tune };
        for (index, (listener, _)) in listeners.into_iter().enumerate() {
            cluster.serve(index, listener).await;
        }
        cluster
    }

    async fn serve(&mut self, index: usize, listener: Listener) {
        let (name, dir) = (format!("kv{index}"), self.dir.path().join(index.to_string()));
        let config = NodeConfig::new(&name, &self.urls[index], Membership::Founder(self.urls.clone()), dir);
        let mut config = NodeConfig { segment_bytes: 1 << 16, snapshot_entries: 100, ..config };
        (self.tune)(&mut config);
        let disk = Arc::new(self.disks[index].clone());
        let server = start_at(listener, config.into(), disk).await.unwrap();
        self.servers[index] = Some(server);
    }

    async fn restart(&mut self, index: usize) {
        let address = self.urls[index].trim_start_matches("http://");
        let listener = Listener::bind(address).await.unwrap();
        self.serve(index, listener).await;
    }

    fn client(&self) -> KvClient {
        KvClient::new(&self.urls, DEADLINE)
    }

    fn server(&self, index: usize) -> &KvServer {
        self.servers[index].as_ref().unwrap()
    }

    async fn leader(&self) -> usize {
        let leads =
            |server: &Option<KvServer>| server.as_ref().is_some_and(|server| server.kv().node().leads());
        until("a leader", async || self.servers.iter().position(leads)).await
    }

    /// Waits until a member has applied some more writes.
    async fn until_written(&self, index: usize, more: i64) {
        let revision = || self.server(index).kv().node().machine().read(Store::revision);
        let enough = revision() + more;
        until("writes are applied", async || revision() > enough).await;
    }

    async fn stop(&mut self, index: usize) {
        if let Some(server) = self.servers[index].take() {
            server.shutdown().await;
        }
    }

    async fn stop_all(&mut self) {
        for index in 0..3 {
            self.stop(index).await;
        }
    }
}

/// What was acknowledged last under each key, and what was written there later with an unknown outcome.
#[derive(Default)]
struct Ledger(BTreeMap<String, (Option<u64>, Vec<u64>)>);

/// Clients that write until they are stopped.
struct Writers {
    stop: Arc<AtomicBool>,
    tasks: JoinSet<(String, Option<u64>, Vec<u64>)>,
}

impl Writers {
    /// Each writes rising numbers under a key of its own, from `first` on.
    fn start(count: usize, urls: &[String], first: u64) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for writer in 0..count {
            let (client, stop) = (KvClient::new(urls, Duration::from_millis(300)), stop.clone());
            tasks.spawn(async move {
                let (mut acknowledged, mut unknown) = (None, Vec::new());
                let key = format!("w{writer}");
                for number in first.. {
                    match client.put(key.as_bytes(), Bytes::from(number.to_string())).await {
                        Ok(_) => {
                            acknowledged = Some(number);
                            unknown.clear();
                        }
                        Err(KvClientError::NoLeader(_)) => {}
                        Err(KvClientError::Unknown(_)) => unknown.push(number),
                        Err(error) => panic!("{error}"),
                    }
                    if stop.load(Ordering::Relaxed) {
                        break;
                    }
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                (key, acknowledged, unknown)
            });
        }
        Self { stop, tasks }
    }

    async fn stop(mut self, ledger: &mut Ledger) {
        self.stop.store(true, Ordering::Relaxed);
        while let Some(writer) = self.tasks.join_next().await {
            let (key, acknowledged, unknown) = writer.unwrap();
            let known = ledger.0.entry(key).or_default();
            if let Some(number) = acknowledged {
                *known = (Some(number), unknown);
            } else {
                known.1.extend(unknown);
            }
        }
    }
}

impl Ledger {
    /// Reads all keys; what was acknowledged is there, or something later.
    async fn verify(&self, client: &KvClient) {
        for (key, (number, unknown)) in &self.0 {
            let Some(number) = number else { continue };
            let found = client.get(key.as_bytes(), false).await.unwrap().expect("an acknowledged key");
            let found: u64 = std::str::from_utf8(&found.body).unwrap().parse().unwrap();
            assert!(
                found == *number || unknown.contains(&found),
                "{key}: {number} acknowledged, {found} found"
            );
        }
    }
}

#[test]
fn power_loss_of_the_whole_cluster_loses_nothing_acknowledged() {
    simulate(async {
        let mut cluster = Disks::start().await;
        let mut ledger = Ledger::default();
        let mut random = 7u64;
        for round in 0..3u64 {
            cluster.leader().await;
            let writers = Writers::start(6, &cluster.urls, round * 1_000_000);
            cluster.until_written(0, 110).await;
            for disk in &cluster.disks {
                disk.fail_now(Fault::PowerLoss);
            }
            writers.stop(&mut ledger).await;
            // The leader has noticed; a follower may not have written since.
            let failed = |server: &KvServer| server.kv().node().fatal().borrow().is_some();
            until("a node fails with its disk", async || cluster.servers.iter().flatten().any(failed)).await;
            for index in 0..3 {
                cluster.stop(index).await;
                cluster.disks[index] = cluster.disks[index].after_power_loss(|below| {
                    random = random
                        .wrapping_mul(6_364_136_223_846_793_005)
                        .wrapping_add(1_442_695_040_888_963_407);
                    (random >> 33) % below
                });
            }
            let began = Instant::now();
            for index in 0..3 {
                cluster.restart(index).await;
            }
            ledger.verify(&cluster.client()).await;
            assert_healed_in_time(began);
        }
        cluster.stop_all().await;
    });
}

/// The read blocks its thread meanwhile, which a simulation does not allow.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_read_that_a_new_leader_overtakes_is_repeated() {
    let cluster = Disks::start_with(|config| config.election_timeout = LONG_ELECTION_TIMEOUT).await;
    let client = cluster.client();
    client.put(b"k", "old".into()).await.unwrap();
    // A founder that has not followed the leader yet may still depose it with its own vote.
    let has_key =
        |server: &KvServer| server.kv().node().machine().read(|store| store.get(&"k".into())).is_some();
    until("all members have the write", async || cluster.servers.iter().flatten().all(has_key)).await;
    let old = cluster.leader().await;
    let node = cluster.server(old).kv().node().clone();
    let next = cluster.server((old + 1) % 3).kv().node().identity().node();
    let overtaken = AtomicBool::new(false);
    let read = tokio::spawn(async move {
        let reader = node.clone();
        let read = reader.read_leased(|machine| {
            let found = machine.read(|store| store.get(&"k".into()));
            if !overtaken.swap(true, Ordering::Relaxed) {
                // Simulates what the other members do while this process is suspended.
                tokio::task::block_in_place(|| {
                    tokio::runtime::Handle::current().block_on(async {
                        let before = node.status().leader;
                        node.transfer(next).await.unwrap();
                        client.put(b"k", "new".into()).await.unwrap();
                        // The third member may have confirmed that write before this one has heard of its leader.
                        let successor =
                            async || node.status().leader.filter(|now| Some(now) != before.as_ref());
                        until("the old leader knows the new one", successor).await;
                    });
                });
            }
            found
        });
        read.await
    });
    assert_eq!(read.await.unwrap().unwrap().unwrap().value, "new");
}

#[test]
fn a_membership_change_completes_after_its_client_disconnects() {
    simulate(async {
        let mut cluster = Disks::start().await;
        cluster.client().put(b"k", "v".into()).await.unwrap();
        let leader = cluster.leader().await;
        let node = cluster.server(leader).kv().node().clone();
        let gone = cluster.server((leader + 1) % 3).kv().node().identity().node();
        // The client hangs up as soon as its request is taken.
        assert!(node.remove_member(gone).now_or_never().is_none());
        until("the member is out", async || node.status().members.len() == 2).await;
        cluster.stop_all().await;
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs more than ten seconds"]
async fn a_leader_whose_disk_hangs_hands_over_and_then_fails() {
    stall_the_leaders_disk().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a calm machine"]
async fn long_check_a_cluster_heals_soon_after_its_leaders_disk_hangs() {
    let took = stall_the_leaders_disk().await;
    assert!(took < WHOLE, "writes went on after {took:?} only");
}

/// Returns how long it took until another leader took a write. The age of a flush follows the real clock.
async fn stall_the_leaders_disk() -> Duration {
    // The node fails after twenty election timeouts.
    let mut cluster = Disks::start_with(|config| config.election_timeout = Duration::from_millis(400)).await;
    let client = cluster.client();
    client.put(b"k", "before".into()).await.unwrap();
    let hung = cluster.leader().await;
    let mut ledger = Ledger::default();
    let writers = Writers::start(2, &cluster.urls, 0);
    cluster.until_written(hung, 10).await;
    let began = Instant::now();
    cluster.disks[hung].fail_now(Fault::Stall);
    // The write that hits the stalled flush is committed by the two others, or repeated at the new leader.
    client.put(b"k", "during".into()).await.unwrap();
    until("another leader", async || {
        (0..3).find(|index| *index != hung && cluster.server(*index).kv().node().leads())
    })
    .await;
    client.put(b"k", "after".into()).await.unwrap();
    let took = began.elapsed();
    writers.stop(&mut ledger).await;
    let other = cluster.server((hung + 1) % 3).kv();
    let read = async || other.read(Consistency::Linearizable, |store| store.get(&"k".into())).await;
    assert_eq!(until("a read", read).await.unwrap().value, "after");
    let fatal = cluster.server(hung).kv().node().fatal();
    let reason = until("the node fails", async || fatal.borrow().clone()).await;
    assert!(reason.contains("hangs"), "{reason}");
    ledger.verify(&client).await;
    cluster.disks[hung].resume();
    cluster.stop_all().await;
    took
}

#[test]
fn a_node_whose_disk_is_full_fails_and_recovers_with_space() {
    simulate(async {
        let mut cluster = Disks::start().await;
        let client = cluster.client();
        client.put(b"k", "1".into()).await.unwrap();
        let full = cluster.leader().await;
        let mut ledger = Ledger::default();
        let writers = Writers::start(2, &cluster.urls, 0);
        cluster.until_written(full, 10).await;
        cluster.disks[full].fail_now(Fault::NoSpace);
        client.put(b"k", "2".into()).await.unwrap();
        let fatal = cluster.server(full).kv().node().fatal();
        until("the node fails", async || fatal.borrow().is_some()).await;
        cluster.stop(full).await;
        client.put(b"k", "3".into()).await.unwrap();
        cluster.disks[full].resume();
        let began = Instant::now();
        cluster.restart(full).await;
        until("the member caught up", async || {
            let kv = cluster.server(full).kv().node().machine().read(|store| store.get(&"k".into()));
            kv.filter(|kv| kv.value == "3").map(|_| ())
        })
        .await;
        assert_healed_in_time(began);
        writers.stop(&mut ledger).await;
        ledger.verify(&client).await;
        cluster.stop_all().await;
    });
}
