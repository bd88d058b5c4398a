//! How long writes are unavailable after a leader is gone or hands over, measured from writes that are due every few
//! milliseconds whether or not earlier ones were answered.
//!
//! The long form (`just test-failover`) holds real processes to the targets, which takes a machine that has nothing else to do.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use queuebench_simulation::simulate;
use queuebench_waiting::DEADLINE;
use tokio::{task::JoinSet, time::Instant};

use crate::kv_cluster::cluster::{Cluster, others};

const ELECTION: Duration = Duration::from_millis(500);
/// Interval between scheduled writes.
const EVERY: Duration = Duration::from_millis(10);

/// How many leaders are killed in the long form, which `QUEUEBENCH_KV_FAILOVERS` asks for.
fn long_form() -> Option<usize> {
    if queuebench_simulation::is_running() {
        return None;
    }
    let wanted = std::env::var("QUEUEBENCH_KV_FAILOVERS").ok()?;
    Some(wanted.parse().expect("QUEUEBENCH_KV_FAILOVERS is a number of kills"))
}

/// Sends a write to every one of `members` each time one is due; returns when the first was acknowledged.
async fn first_write(cluster: &Cluster, members: &[usize], since: Instant) -> Duration {
    let mut sent = JoinSet::new();
    for number in 0u32.. {
        let due = since + EVERY * number;
        tokio::time::sleep_until(due).await;
        for &member in members {
            let (client, url) = (cluster.client.clone(), cluster.url(member, "/kv/due"));
            sent.spawn(async move {
                let answer = client.send(Method::PUT, &url, &[], Bytes::from_static(b"x"), DEADLINE).await;
                answer.is_ok_and(|answer| answer.status == StatusCode::OK)
            });
        }
        while let Some(done) = sent.try_join_next() {
            if done.unwrap() {
                return since.elapsed();
            }
        }
        assert!(since.elapsed() < DEADLINE, "no write was acknowledged within {DEADLINE:?}");
    }
    unreachable!("the loop ends by its deadline")
}

#[test]
fn a_dead_leader_is_replaced_within_a_few_election_timeouts() {
    simulate(kill_leaders());
}

async fn kill_leaders() {
    let election = format!("--election-ms={}", ELECTION.as_millis());
    let mut cluster = Cluster::start(3, &[&election]).await;
    let mut gaps = Vec::new();
    for _ in 0..long_form().unwrap_or(3) {
        let leader = cluster.leader().await;

        let began = Instant::now();
        cluster.kill(leader);
        gaps.push(first_write(&cluster, &others(leader), began).await);
        cluster.spawn(leader);
        cluster.wait_until_whole(leader).await;
    }
    gaps.sort_unstable();
    let (median, most) = (gaps[gaps.len() / 2], gaps[gaps.len() - 1]);
    eprintln!("{} fail-overs at {ELECTION:?}: median {median:?}, longest {most:?}", gaps.len());
    // A few rounds may all draw long timeouts.
    let (median_max, most_max) =
        if long_form().is_some() { (ELECTION * 3 / 2, ELECTION * 3) } else { (ELECTION * 3, ELECTION * 8) };
    assert!(median <= median_max && most <= most_max, "{gaps:?}");
}

#[test]
fn a_stopping_leader_hands_over_to_a_member_that_is_alive() {
    simulate(async {
        let mut cluster = Cluster::start(5, &["--election-ms=2000"]).await;
        let old = cluster.leader().await;
        cluster.write(Method::PUT, "/kv/before", "x").await;
        let mut live: Vec<_> = (0..5).filter(|member| *member != old).collect();
        // Both have all of the log, and one of them wins any tie by name.
        cluster.kill(live.remove(3));
        cluster.kill(live.remove(0));
        cluster.stop(old).await;
        // Two of five cannot elect anybody, so only a hand-over can have made a new leader.
        let mut roles = Vec::new();
        for member in live {
            roles.push(cluster.json(member, "/raft/state").await.unwrap()["role"].clone());
        }
        assert!(roles.contains(&"leader".into()), "{roles:?}: {}", cluster.log_of(old));
    });
}

#[test]
fn a_rolling_restart_needs_no_election_timeout() {
    simulate(restart_leaders());
}

async fn restart_leaders() {
    let mut cluster = Cluster::start(3, &["--election-ms=2000"]).await;
    let mut gaps = Vec::new();
    for _ in 0..long_form().unwrap_or(5) {
        let leader = cluster.leader().await;
        let began = Instant::now();
        cluster.terminate(leader);
        gaps.push(first_write(&cluster, &others(leader), began).await);
        cluster.until_ended(leader).await;
        cluster.spawn(leader);
        cluster.wait_until_whole(leader).await;
    }
    gaps.sort_unstable();
    let median = gaps[gaps.len() / 2];
    eprintln!("from SIGTERM to a write at the next leader: median {median:?} of {gaps:?}");
    let median_max = if long_form().is_some() { Duration::from_millis(50) } else { ELECTION };
    assert!(median < median_max, "{gaps:?}");
}

/// Mean time to write and flush the log, as one member measured it.
async fn flush_time(cluster: &Cluster, member: usize) -> Duration {
    let sum = cluster.metric(member, "raft_log_flush_seconds_sum").await.unwrap();
    Duration::from_secs_f64(sum / cluster.metric(member, "raft_log_flush_seconds_count").await.unwrap())
}

#[test]
fn a_leader_hands_over_without_an_election_timeout() {
    simulate(transfer_leadership());
}

async fn transfer_leadership() {
    // Leaves time for votes if a disk stalls briefly.
    let cluster = Cluster::start(3, &["--election-ms=2000"]).await;
    let (mut transfers, mut gaps) = (Vec::new(), Vec::new());
    for _ in 0..20 {
        let leader = cluster.leader().await;
        let next = (leader + 1) % 3;
        let body = format!(r#"{{"to":"{}"}}"#, cluster.members[next].name);
        let began = Instant::now();
        let (client, url) = (cluster.client.clone(), cluster.url(leader, "/raft/transfer"));
        let transfer = tokio::spawn(async move {
            let answer = client.send(Method::POST, &url, &[], Bytes::from(body), DEADLINE).await;
            (answer, began.elapsed())
        });
        gaps.push(first_write(&cluster, &[next], began).await);
        let (answer, took) = transfer.await.unwrap();
        assert_eq!(answer.unwrap().status, StatusCode::OK);
        transfers.push(took);
    }
    transfers.sort_unstable();
    gaps.sort_unstable();
    for (what, times) in [("transfers", &transfers), ("gaps between writes", &gaps)] {
        eprintln!("20 {what}: median {:?}, 18 within {:?}, longest {:?}", times[10], times[17], times[19]);
    }
    // A transfer waits for four flushes, one after the other: two votes, the new leader's first entry, the write.
    eprintln!("a flush took {:?} on average", flush_time(&cluster, 0).await);
    assert!(gaps[10] < ELECTION, "a transfer took as long as an election: {gaps:?}");
    if long_form().is_some() {
        // Half of them: a single slow flush of the disk is longer.
        assert!(transfers[10] < Duration::from_millis(100), "{transfers:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a calm machine"]
async fn long_check_a_cluster_heals_soon_after_its_leader_dies_stops_or_hands_over() {
    kill_leaders().await;
    restart_leaders().await;
    transfer_leadership().await;
}
