//! What many keys cost: memory, and how soon members that were stopped or killed serve them again.
//!
//! The long form (`just test-restart`) holds both to their targets, which takes a release build.

use std::{
    sync::atomic::{AtomicU32, Ordering},
    time::{Duration, Instant},
};

use http::StatusCode;
use queuebench_kv::grpc::proto::{PutRequest, key_value_client::KeyValueClient};

use crate::kv_cluster::{
    cluster::{Cluster, HEAL},
    grpc::connect,
};

const VALUE_BYTES: usize = 256;
const CONNECTIONS: usize = 4;
const WRITERS: usize = 512;

/// Memory of an idle member in the long form.
const IDLE_MB_MAX: f64 = 25.0;
/// Time from the start of a process to its first linearizable read in the long form.
const RESTART_MAX: Duration = Duration::from_secs(5);

/// How many keys are written in the long form, which `QUEUEBENCH_KV_KEYS` asks for.
fn long_form() -> Option<u32> {
    let wanted = std::env::var("QUEUEBENCH_KV_KEYS").ok()?;
    Some(wanted.parse().expect("QUEUEBENCH_KV_KEYS is a number of keys"))
}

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
                let began = Instant::now();
                while let Err(refused) = keys.put(put.clone()).await {
                    assert!(began.elapsed() < HEAL, "{refused}");
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_serve_all_keys_again_after_a_stop_and_a_kill() {
    let count = long_form().unwrap_or(600);
    // Segments as in production, and snapshots as often as in production for a million keys.
    let snapshots = format!("--snapshot-entries={}", (count / 20).max(10));
    let mut cluster = Cluster::start(3, &["--segment-bytes=67108864", &snapshots]).await;
    let idle = report_memory(&cluster, "idle");
    assert!(long_form().is_none() || idle < IDLE_MB_MAX, "an idle member takes {idle:.1} MB");
    let began = Instant::now();
    fill(&cluster, count).await;
    eprintln!("{count} keys of {VALUE_BYTES} B written in {:?}", began.elapsed());
    report_memory(&cluster, "filled");
    for signal in ["TERM", "KILL"] {
        for gone in [vec![cluster.leader().await], vec![0, 1, 2]] {
            for &index in &gone {
                cluster.signal(index, signal);
            }
            for &index in &gone {
                cluster.until_ended(index).await;
            }
            let began = Instant::now();
            for &index in &gone {
                cluster.spawn(index);
            }
            let path = format!("/kv/{}", key(count - 1));
            for &index in &gone {
                assert_eq!(cluster.until_status(index, &path, StatusCode::OK).await.body.len(), VALUE_BYTES);
                let took = began.elapsed();
                eprintln!("{signal} of {}: member {index} served after {took:?}", gone.len());
                assert!(long_form().is_none() || took < RESTART_MAX, "member {index} served after {took:?}");
                let held = cluster.metric(index, "kv_keys").await.unwrap();
                assert!(held >= f64::from(count), "member {index} has {held} keys");
            }
        }
    }
    report_memory(&cluster, "restarted");
}
