//! What many keys cost: memory, and how soon members that were stopped or killed serve them again.
//!
//! `just test-restart` holds real processes to both targets, which takes a release build.

use std::{
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use http::StatusCode;
use queuebench_kv::grpc::proto::{PutRequest, key_value_client::KeyValueClient};
use queuebench_simulation::simulate;
use queuebench_waiting::until;
use tokio::time::Instant;

use crate::kv_cluster::{cluster::Cluster, grpc::connect};

const VALUE_BYTES: usize = 256;
const CONNECTIONS: usize = 4;
const WRITERS: usize = 512;

/// Memory of an idle member.
const IDLE_MB_MAX: f64 = 25.0;
/// Time from the start of a process to its first linearizable read.
const RESTART_MAX: Duration = Duration::from_secs(5);

fn key(number: u32) -> String {
    format!("key-{number:08}")
}

async fn fill(cluster: &Cluster, count: u32) {
    let leader = cluster.leader().await;
    let channels = (0..CONNECTIONS).map(|_| connect(cluster, leader));
    let channels = futures_util::future::join_all(channels).await;
    let next = AtomicU32::new(0);
    let writers = (0..WRITERS).map(|writer| {
        let mut keys = KeyValueClient::new(channels[writer % CONNECTIONS].clone());
        let next = &next;
        async move {
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= count {
                    return;
                }
                let put = PutRequest {
                    key: key(number).into(),
                    value: vec![b'v'; VALUE_BYTES].into(),
                    ..PutRequest::default()
                };
                until("a key is written", async || keys.put(put.clone()).await).await;
            }
        }
    });
    futures_util::future::join_all(writers).await;
}

/// Prints each member's resident memory; returns the maximum.
fn report_memory(cluster: &Cluster, when: &str) -> f64 {
    let mut most = 0.0f64;
    for index in 0..cluster.members.len() {
        let member = queuebench_os::process::by_pid(cluster.pid(index).cast_signed()).unwrap();
        let all = member.resident_bytes as f64 / 1e6;
        eprintln!("{when}: member {index} has {all:.1} MB resident");
        most = most.max(all);
    }
    most
}

/// Snapshots as often as in production for a million keys.
fn snapshot_flag(count: u32) -> String {
    format!("--snapshot-entries={}", (count / 20).max(10))
}

/// Stops and kills the leader, and then all members. Each must serve all `count` keys again within [`RESTART_MAX`].
async fn restart_in_every_way(cluster: &mut Cluster, count: u32) {
    for is_killed in [false, true] {
        for gone in [vec![cluster.leader().await], vec![0, 1, 2]] {
            for &index in &gone {
                if is_killed { cluster.kill(index) } else { cluster.terminate(index) }
            }
            if !is_killed {
                for &index in &gone {
                    cluster.until_ended(index).await;
                }
            }
            let began = Instant::now();
            for &index in &gone {
                cluster.spawn(index);
            }
            let path = format!("/kv/{}", key(count - 1));
            for &index in &gone {
                assert_eq!(cluster.until_status(index, &path, StatusCode::OK).await.body.len(), VALUE_BYTES);
                let took = began.elapsed();
                let fault = if is_killed { "kill" } else { "stop" };
                eprintln!("{fault} of {}: member {index} served after {took:?}", gone.len());
                assert!(took < RESTART_MAX, "member {index} served after {took:?}");
                let held = cluster.metric(index, "kv_keys").await.unwrap();
                assert!(held >= f64::from(count), "member {index} has {held} keys");
            }
        }
    }
}

#[test]
fn members_serve_all_keys_again_after_a_stop_and_a_kill() {
    simulate(async {
        const KEYS: u32 = 200;
        let mut cluster = Cluster::start(3, &[&snapshot_flag(KEYS)]).await;
        fill(&cluster, KEYS).await;
        restart_in_every_way(&mut cluster, KEYS).await;
    });
}

/// `QUEUEBENCH_KV_KEYS` chooses another number of keys.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a release build and a calm machine"]
async fn long_check_members_serve_a_million_keys_within_their_targets() {
    let count =
        std::env::var("QUEUEBENCH_KV_KEYS").map_or(1_000_000, |text| text.parse().expect("a number of keys"));
    // Segments and the election timeout as in production.
    let flags = ["--segment-bytes=67108864", "--election-ms=500", &snapshot_flag(count)];
    let mut cluster = Cluster::start(3, &flags).await;
    let idle = report_memory(&cluster, "idle");
    assert!(idle < IDLE_MB_MAX, "an idle member takes {idle:.1} MB");
    let began = Instant::now();
    fill(&cluster, count).await;
    eprintln!("{count} keys of {VALUE_BYTES} B written in {:?}", began.elapsed());
    report_memory(&cluster, "filled");
    restart_in_every_way(&mut cluster, count).await;
    report_memory(&cluster, "restarted");
}
