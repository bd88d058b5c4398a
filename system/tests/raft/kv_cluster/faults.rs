//! Nothing acknowledged is lost and nothing stale is read, whatever is killed or paused meanwhile.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use http::{Method, StatusCode};
use queuebench_kv::client::HttpClient;
use queuebench_simulation::simulate;
use queuebench_waiting::{DEADLINE, until};
use tokio::{task::JoinSet, time::Instant};

use crate::kv_cluster::{
    cluster::{Cluster, body, others, route},
    healing::{WHOLE, assert_healed_in_time},
};

/// What one writer knows: the value it last had acknowledged under each of its keys, and later ones whose
/// outcome is unknown.
#[derive(Default)]
struct Ledger {
    acknowledged: BTreeMap<String, u64>,
    unknown: BTreeMap<String, Vec<u64>>,
    revisions: Vec<i64>,
}

pub(crate) struct Load {
    stop: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
    writers: JoinSet<Ledger>,
    /// Linearizable reads that could have shown a stale value.
    proofs: Arc<AtomicU64>,
    readers: JoinSet<()>,
}

const KEYS: u64 = 5;
/// A client waits so long between two requests.
const PAUSE: Duration = Duration::from_millis(80);

/// Kills under load; `QUEUEBENCH_KV_KILLS` chooses another number, 200 for instance.
fn kills() -> usize {
    std::env::var("QUEUEBENCH_KV_KILLS").map_or(3, |text| text.parse().expect("a number of kills"))
}

/// The last acknowledged value of each key, for concurrent readers: a read that starts afterwards
/// must see it or something newer.
type Floors = Arc<Vec<Vec<AtomicU64>>>;

pub(crate) fn start_load(cluster: &Cluster, writers: usize) -> Load {
    let stop = Arc::new(AtomicBool::new(false));
    let (written, proofs) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
    let urls: Vec<String> = cluster.members.iter().map(|member| member.url.clone()).collect();
    let floors: Floors =
        Arc::new((0..writers).map(|_| (0..KEYS).map(|_| AtomicU64::new(0)).collect()).collect());
    let (mut tasks, mut readers) = (JoinSet::new(), JoinSet::new());
    for writer in 0..writers {
        tasks.spawn(write(writer, urls.clone(), stop.clone(), written.clone(), floors.clone()));
    }
    for reader in 0..2 {
        readers.spawn(read(reader, urls.clone(), stop.clone(), proofs.clone(), floors.clone()));
    }
    Load { stop, written, writers: tasks, proofs, readers }
}

/// Reads linearizably at one member after the other, and fails on the first stale answer.
async fn read(
    reader: usize,
    urls: Vec<String>,
    stop: Arc<AtomicBool>,
    proofs: Arc<AtomicU64>,
    floors: Floors,
) {
    let client = HttpClient::new();
    let mut turn = reader;
    while !stop.load(Ordering::Relaxed) {
        turn += 1;
        let writer = turn % floors.len();
        let key = turn / floors.len() % floors[writer].len();
        let floor = floors[writer][key].load(Ordering::Acquire);
        let url = format!("{}/kv/w{writer}-{key}", urls[turn % urls.len()]);
        let sent = client.send(Method::GET, &url, &[], Bytes::new(), Duration::from_secs(2)).await;
        match sent {
            Ok(answer) if answer.status == StatusCode::OK => {
                let found: u64 = std::str::from_utf8(&answer.body).unwrap().parse().unwrap();
                assert!(found >= floor, "a stale read of w{writer}-{key} at {url}: {found} below {floor}");
                proofs.fetch_add(u64::from(floor > 0), Ordering::Relaxed);
            }
            Ok(answer) if answer.status == StatusCode::NOT_FOUND => {
                assert_eq!(floor, 0, "a stale read of w{writer}-{key} at {url}: nothing");
            }
            _ => {}
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn write(
    writer: usize,
    urls: Vec<String>,
    stop: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
    floors: Floors,
) -> Ledger {
    let client = HttpClient::new();
    let mut ledger = Ledger::default();
    let mut target = urls[writer % urls.len()].clone();
    let mut number = 0u64;
    while !stop.load(Ordering::Relaxed) {
        number += 1;
        let key = format!("w{writer}-{}", number % KEYS);
        let url = format!("{target}/kv/{key}");
        let sent = client
            .send(Method::PUT, &url, &[], Bytes::from(number.to_string()), Duration::from_secs(2))
            .await;
        match sent {
            Ok(answer) if answer.status == StatusCode::OK => {
                ledger.revisions.push(body(&answer)["revision"].as_i64().unwrap());
                ledger.acknowledged.insert(key.clone(), number);
                let floor = &floors[writer][usize::try_from(number % KEYS).unwrap()];
                floor.store(number, Ordering::Release);
                ledger.unknown.remove(&key);
                written.fetch_add(1, Ordering::Relaxed);
            }
            Ok(answer) if answer.status == StatusCode::TEMPORARY_REDIRECT => {
                let location = answer.headers["location"].to_str().unwrap();
                target = location.split("/kv/").next().unwrap().to_owned();
            }
            Ok(answer) if answer.status == StatusCode::SERVICE_UNAVAILABLE => {
                target = urls[usize::try_from(number).unwrap() % urls.len()].clone();
            }
            Ok(answer) => {
                assert_eq!(answer.status, StatusCode::GATEWAY_TIMEOUT, "{:?}", answer.body);
                ledger.unknown.entry(key).or_default().push(number);
            }
            Err(_) => {
                ledger.unknown.entry(key).or_default().push(number);
                target = urls[usize::try_from(number).unwrap() % urls.len()].clone();
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
    ledger
}

impl Load {
    fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// Waits until some more writes were acknowledged: the cluster works again.
    async fn wait_for_progress(&self, more: u64) {
        let target = self.written() + more;
        until("writes are acknowledged", async || self.written() >= target).await;
    }

    /// The same, within the time limit counted from the fault.
    async fn wait_until_healed(&self, began: Instant) {
        self.wait_for_progress(10).await;
        assert_healed_in_time(began);
    }

    /// Stops the load and checks its writes against the cluster's current state.
    pub(crate) async fn verify(mut self, cluster: &Cluster) -> u64 {
        let proofs = || self.proofs.load(Ordering::Relaxed);
        let proven = async || proofs() > 20;
        until("enough reads could have shown a stale value", proven).await;
        self.stop.store(true, Ordering::Relaxed);
        while let Some(reader) = self.readers.join_next().await {
            reader.unwrap();
        }
        let mut acknowledged = 0;
        let reader = cluster.leader().await;
        while let Some(ledger) = self.writers.join_next().await {
            let ledger = ledger.unwrap();
            assert!(ledger.revisions.is_sorted_by(|a, b| a < b), "a writer saw revisions go back");
            acknowledged += ledger.revisions.len() as u64;
            for (key, number) in &ledger.acknowledged {
                let read = async || {
                    let answer = cluster.get(reader, &format!("/kv/{key}")).await.ok();
                    answer.filter(|answer| answer.status != StatusCode::SERVICE_UNAVAILABLE)
                };
                let answer = until("a read while there is a leader", read).await;
                assert_eq!(answer.status, StatusCode::OK, "the acknowledged key {key} is gone");
                let found: u64 = std::str::from_utf8(&answer.body).unwrap().parse().unwrap();
                let may_be = ledger.unknown.get(key).is_some_and(|unknown| unknown.contains(&found));
                assert!(found == *number || may_be, "{key}: {number} was acknowledged, {found} was found");
            }
        }
        assert_eq!(acknowledged, self.written());
        cluster.wait_for_equal_state().await;
        acknowledged
    }
}

/// Cuts the leader off with answers on their way. They arrive after its successor has acknowledged a write, and before
/// anything else does.
async fn depose_with_late_answers(cluster: &Cluster, round: usize) {
    const ON_THE_WAY: Duration = Duration::from_millis(30);
    let old = cluster.leader().await;
    let others = others(old);
    let outgoing: Vec<_> = others.iter().map(|other| route(old, *other)).collect();
    let incoming: Vec<_> = others.iter().map(|other| route(*other, old)).collect();
    let answers: Vec<_> = outgoing.iter().map(|route| &route.hold_answers).collect();
    let requests: Vec<_> = outgoing.iter().chain(&incoming).map(|route| &route.hold_requests).collect();
    for hold in &answers {
        hold.send_replace(true);
    }
    tokio::time::sleep(ON_THE_WAY).await;
    for hold in &requests {
        hold.send_replace(true);
    }
    cluster.wait_for_leader(&others).await;
    assert_eq!(
        cluster.write_at(&others, Method::PUT, "/kv/late", round.to_string()).await.status,
        StatusCode::OK
    );
    let heal = async {
        for hold in answers.iter().chain(&requests) {
            tokio::time::sleep(ON_THE_WAY).await;
            hold.send_replace(false);
        }
    };
    if let (Ok(read), ()) = tokio::join!(cluster.get(old, "/kv/late"), heal)
        && [StatusCode::OK, StatusCode::NOT_FOUND].contains(&read.status)
    {
        assert_eq!(read.body, round.to_string(), "a stale read at the old leader");
    }
    cluster.wait_until_whole(old).await;
}

#[test]
fn a_leader_that_was_deposed_reads_nothing_stale_when_late_answers_arrive() {
    simulate(async {
        let cluster = Cluster::start(3, &[]).await;
        let load = start_load(&cluster, 4);
        for round in 0..2 {
            load.wait_for_progress(10).await;
            depose_with_late_answers(&cluster, round).await;
        }
        load.verify(&cluster).await;
    });
}

/// Only a real SIGKILL also takes what a log has queued, and only a real process has a wall clock of its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a core for its nodes"]
async fn no_acknowledged_write_is_lost_when_nodes_are_killed_under_load() {
    kill_one_at_a_time(kills()).await;
}

#[test]
fn a_cluster_is_whole_soon_after_each_kill() {
    simulate(async {
        let slowest = kill_one_at_a_time(2).await;
        assert!(slowest < WHOLE, "a kill was healed after {slowest:?} only");
    });
}

/// Returns the longest time from a kill until the cluster was whole again.
async fn kill_one_at_a_time(kills: usize) -> Duration {
    let mut cluster = Cluster::start_with_clocks(3, &["--snapshot-entries=100", "--election-ms=500"]).await;
    let load = start_load(&cluster, 8);
    let (mut killed_leaders, mut slowest) = (0, Duration::ZERO);
    for round in 0..kills {
        cluster.set_clock(round % 3, [3_600, -120, 0, 120][round % 4]);
        load.wait_for_progress(30).await;
        let leader = cluster.leader().await;
        let victim = if round % 2 == 0 { leader } else { round % 3 };
        killed_leaders += usize::from(victim == leader);
        let began = Instant::now();
        cluster.kill(victim);
        load.wait_for_progress(30).await;
        cluster.spawn(victim);
        cluster.wait_until_whole(victim).await;
        slowest = slowest.max(began.elapsed());
    }
    assert!(killed_leaders >= kills / 2, "{killed_leaders} of {kills} kills hit the leader");
    let acknowledged = load.verify(&cluster).await;
    assert!(acknowledged >= 50 * kills as u64, "only {acknowledged} writes were acknowledged");
    eprintln!("{kills} kills, {killed_leaders} of leaders, {acknowledged} writes, healed within {slowest:?}");
    slowest
}

#[test]
fn no_acknowledged_write_is_lost_when_all_nodes_are_killed_at_once() {
    simulate(async {
        let mut cluster = Cluster::start(3, &[]).await;
        let load = start_load(&cluster, 8);
        for _ in 0..2 {
            load.wait_for_progress(30).await;
            for index in 0..3 {
                cluster.kill(index);
            }
            let began = Instant::now();
            cluster.spawn_all();
            cluster.wait_until_whole(0).await;
            assert_healed_in_time(began);
        }
        load.verify(&cluster).await;
    });
}

#[test]
fn a_paused_leader_answers_no_stale_read() {
    simulate(async {
        let cluster = Cluster::start(3, &[]).await;
        let load = start_load(&cluster, 4);
        let mut paused = 0;
        for round in 0..2 {
            let old = cluster.leader().await;
            let value = |version: &str| Bytes::from(format!("{version}-{round}"));
            assert_eq!(cluster.write(Method::PUT, "/kv/k", value("before")).await.status, StatusCode::OK);
            cluster.pause(old);
            // Reads that wait inside the stopped process when the others go on.
            let mut reads = JoinSet::new();
            for _ in 0..20 {
                let client = cluster.client.clone();
                let url = cluster.url(old, "/kv/k");

                reads.spawn(async move { client.send(Method::GET, &url, &[], Bytes::new(), DEADLINE).await });
            }
            let others = others(old);
            let new = cluster.wait_for_leader(&others).await;
            paused += usize::from(new != old);
            let answer = cluster.write_at(&others, Method::PUT, "/kv/k", value("after")).await;
            assert_eq!(answer.status, StatusCode::OK);
            let began = Instant::now();
            cluster.resume(old);
            // From here on nothing but the new value may be read anywhere.
            let url = cluster.url(old, "/kv/k");
            for _ in 0..20 {
                let read = cluster.client.send(Method::GET, &url, &[], Bytes::new(), DEADLINE).await.unwrap();
                if read.status == StatusCode::OK {
                    assert_eq!(read.body, value("after"), "a stale read after the pause");
                }
            }
            while let Some(read) = reads.join_next().await {
                if let Ok(read) = read.unwrap()
                    && read.status == StatusCode::OK
                {
                    // They began before the second write was acknowledged: either value is right.
                    assert!(read.body == value("after") || read.body == value("before"), "{:?}", read.body);
                }
            }
            cluster.wait_until_whole(old).await;
            assert_healed_in_time(began);
        }
        assert_eq!(paused, 2, "a pause that moved no leader proves nothing");
        load.verify(&cluster).await;
    });
}

#[test]
fn a_follower_far_behind_catches_up_by_snapshot_under_load() {
    simulate(async {
        let mut cluster = Cluster::start(3, &["--snapshot-entries=50"]).await;
        let leader = cluster.leader().await;
        let behind = others(leader)[0];
        let load = start_load(&cluster, 8);
        load.wait_for_progress(20).await;
        cluster.kill(behind);
        let state = cluster.json(leader, "/raft/state").await.unwrap();
        let lacks = state["last_log_index"].as_u64().unwrap() + 1;
        until("what it lacks is gone from the leader's log", async || {
            let purged = cluster.json(leader, "/raft/state").await?["purged_index"].as_u64()?;
            (purged >= lacks).then_some(())
        })
        .await;
        let began = Instant::now();
        cluster.spawn(behind);
        let received =
            async || cluster.metric(behind, "raft_snapshots_received_total").await.filter(|n| *n > 0.0);
        until("a snapshot is received", received).await;
        cluster.wait_until_whole(behind).await;
        assert_healed_in_time(began);
        load.wait_for_progress(30).await;
        load.verify(&cluster).await;
    });
}

#[test]
fn members_join_leave_and_hand_over_under_load() {
    simulate(async {
        let mut cluster = Cluster::start(3, &["--snapshot-entries=100"]).await;
        let load = start_load(&cluster, 4);
        load.wait_for_progress(30).await;
        let joiner = cluster.start_joiner("kv4").await;
        let member = format!(r#"{{"id":"kv4","url":"{}"}}"#, cluster.members[joiner].url);
        let added = cluster.write_at(&[0, 1, 2], Method::POST, "/raft/members", member).await;
        assert_eq!(added.status, StatusCode::OK, "{:?}", added.body);

        let began = Instant::now();
        let transfer = Bytes::from_static(br#"{"to":"kv4"}"#);
        let handed = cluster.write(Method::POST, "/raft/transfer", transfer).await;
        assert_eq!(handed.status, StatusCode::OK, "{:?}", handed.body);
        load.wait_until_healed(began).await;

        let gone = 0;
        let began = Instant::now();
        let path = format!("/raft/members/{}", cluster.members[gone].name);
        let removed = cluster.write(Method::DELETE, &path, Bytes::new()).await;
        assert_eq!(removed.status, StatusCode::OK, "{:?}", removed.body);
        assert_eq!(body(&removed)["members"].as_array().unwrap().len(), 3);
        cluster.kill(gone);
        load.wait_until_healed(began).await;

        let leader = cluster.leader().await;
        let began = Instant::now();
        let url = cluster.url(leader, &format!("/raft/members/{}", cluster.members[leader].name));
        let removed = cluster.client.send(Method::DELETE, &url, &[], Bytes::new(), DEADLINE).await.unwrap();
        assert_eq!(removed.status, StatusCode::OK, "a leader removes itself: {:?}", removed.body);
        let left: Vec<_> = (1..4).filter(|index| *index != leader).collect();
        cluster.wait_for_leader(&left).await;
        until("the removed member says so", async || {
            let ready = cluster.get(leader, "/readyz").await.ok()?;
            String::from_utf8_lossy(&ready.body).contains("this node was removed").then_some(())
        })
        .await;
        cluster.kill(leader);
        load.wait_until_healed(began).await;
        load.verify(&cluster).await;
    });
}

#[test]
fn a_wiped_member_is_refused() {
    simulate(async {
        let mut cluster = Cluster::start(3, &[]).await;
        let leader = cluster.leader().await;
        cluster.write(Method::PUT, "/kv/k", "v").await;
        cluster.wait_for_equal_state().await;
        let wiped = others(leader)[0];
        cluster.kill(wiped);
        std::fs::remove_dir_all(cluster.data_dir(wiped)).unwrap();
        cluster.spawn(wiped);
        until("the refusal is logged", async || cluster.log_of(wiped).contains("lost its data directory"))
            .await;
        // It took no part: the term and the leader are as before.
        let state = cluster.json(leader, "/raft/state").await.unwrap();
        assert_eq!(state["role"], "leader");
        assert!(!cluster.has_ended(leader));
    });
}
