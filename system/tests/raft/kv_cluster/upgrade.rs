//! A member of 0.1.9 beside one of this release.

use std::{
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use http::{Method, StatusCode};
use serde_json::json;

use crate::kv_cluster::cluster::Cluster;

const PROGRAM_VARIABLE: &str = "QUEUEBENCH_RELEASED_PROGRAM";
/// Far longer than a transfer takes, so that no election after a timeout can pass for one.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(6);

/// The `queuebench` program of 0.1.9.
fn released_program() -> PathBuf {
    let Some(program) = std::env::var_os(PROGRAM_VARIABLE) else {
        panic!("set {PROGRAM_VARIABLE} to the path of the program `queuebench` of 0.1.9");
    };
    let version = Command::new(&program).arg("--version").output().unwrap().stdout;
    let version = String::from_utf8_lossy(&version);
    assert!(version.contains("0.1.9"), "{PROGRAM_VARIABLE} names another release: {version}");
    program.into()
}

async fn term_at(cluster: &Cluster, member: usize) -> u64 {
    cluster.json(member, "/raft/state").await.unwrap()["term"].as_u64().unwrap()
}

/// Moves the leadership, and fails unless the first election wins before any timeout could have ended.
async fn transfer(cluster: &Cluster, from: usize, to: usize) {
    let term = term_at(cluster, from).await;
    let url = cluster.url(from, "/raft/transfer");
    let request = json!({ "to": cluster.members[to].name }).to_string();
    let began = Instant::now();
    let answer =
        cluster.client.send(Method::POST, &url, &[], request.into(), ELECTION_TIMEOUT).await.unwrap();
    assert_eq!(answer.status, StatusCode::OK, "{answer:?}");
    assert_eq!(cluster.leader().await, to);
    assert!(began.elapsed() < ELECTION_TIMEOUT / 2, "it took {:?}", began.elapsed());
    assert_eq!(term_at(cluster, to).await, term + 1, "the first election was lost");
}

/// Every member reads the first `count` keys.
async fn assert_keys(cluster: &Cluster, count: usize) {
    for member in 0..cluster.members.len() {
        for key in 0..count {
            let answer = cluster.until_status(member, &format!("/kv/{key}"), StatusCode::OK).await;
            assert_eq!(answer.body, key.to_string());
        }
    }
}

/// With two members, the successor needs the vote of the leader itself. That leader holds a lease, and so grants its vote
/// only to a request that says that it comes from a transfer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the program of 0.1.9 in QUEUEBENCH_RELEASED_PROGRAM"]
async fn long_check_leadership_moves_between_a_member_of_0_1_9_and_a_new_one() {
    const TRANSFERS: usize = 4;
    let released = released_program();
    let mut cluster = Cluster::prepare(2, &[&format!("--election-ms={}", ELECTION_TIMEOUT.as_millis())]);
    cluster.members[0].other_release = Some(released.clone());
    cluster.spawn_all();

    // The members take turns, so the leadership goes each way twice.
    for key in 0..TRANSFERS {
        let written = cluster.write(Method::PUT, &format!("/kv/{key}"), key.to_string()).await;
        assert!(written.status.is_success(), "{written:?}");
        let leader = cluster.leader().await;
        transfer(&cluster, leader, 1 - leader).await;
        assert_keys(&cluster, key + 1).await;
    }
    let state = cluster.wait_for_equal_state().await;

    // Each release goes on from the files of the other.
    cluster.stop_all().await;
    cluster.members[0].other_release = None;
    cluster.members[1].other_release = Some(released);
    cluster.spawn_all();
    assert_keys(&cluster, TRANSFERS).await;
    assert_eq!(cluster.wait_for_equal_state().await, state);
}
