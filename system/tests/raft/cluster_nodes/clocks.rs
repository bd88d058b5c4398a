//! Leases while the wall clock is stepped: the leader is a separate process with a shifted clock.

use std::{fs::File, os::unix::fs::FileExt, time::Duration};

use queuebench_cluster::{ChangeError, ClusterKit, Options, Refusal};

use crate::{
    cluster_nodes::{
        processes::Process,
        support::{PATIENCE, eventually, options, until},
    },
    common::wall_clock::compile,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_renewed_lease_survives_a_forward_clock_step() {
    let directory = tempfile::tempdir().unwrap();
    let Some(library) = compile(directory.path()) else { return };
    let seconds = directory.path().join("seconds");
    std::fs::write(&seconds, 0_i64.to_ne_bytes()).unwrap();
    let mut leader = Process::new(1);
    let (http, raft) = (leader.http.clone(), leader.raft.clone());
    leader.spawn(
        directory.path(),
        &[
            ("NODE_ID", "node-1"),
            ("HTTP_ADDR", &http),
            ("RAFT_ADDR", &raft),
            ("DATA_DIR", directory.path().join("node-1").to_str().unwrap()),
            ("CLUSTER_NAME", "test"),
            ("REPLICATION_FACTOR", "1"),
            ("LD_PRELOAD", &library),
            ("CLOCK_AHEAD", seconds.to_str().unwrap()),
        ],
    );
    eventually("a cluster of one", async || leader.get("/ready").await.is_some()).await;
    // This node only sends requests: leases are available through the library alone.
    let asking =
        Options { join_addrs: vec![http], remove_silent: false, ..options(2, directory.path(), &[]) };
    let kit = ClusterKit::start(asking).await.unwrap();
    until("two members", || kit.read(|state| state.members().len() == 2)).await;

    let ttl = Duration::from_secs(30);
    kit.grant_lease("a", "alice", ttl).await.unwrap();
    kit.acquire_lock("job", "a").await.unwrap();
    // In place: the file is mapped.
    File::options().write(true).open(&seconds).unwrap().write_all_at(&120_i64.to_ne_bytes(), 0).unwrap();
    for _ in 0..3 {
        kit.keep_lease("a").await.unwrap();
    }
    kit.grant_lease("b", "bob", ttl).await.unwrap();
    let taken = kit.acquire_lock("job", "b").await;
    assert!(matches!(taken, Err(ChangeError::Refused(Refusal::LockHeld { .. }))), "{taken:?}");

    // Leases still expire.
    kit.grant_lease("short", "carol", Duration::from_millis(100)).await.unwrap();
    until("a lease that is not kept ends", || kit.read(|state| state.leases().lease("short").is_none()))
        .await;
    tokio::time::timeout(PATIENCE, kit.stop()).await.unwrap();
}
