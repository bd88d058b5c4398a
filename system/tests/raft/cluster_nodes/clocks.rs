//! Leases while the wall clock is stepped: the leader is a separate process with a shifted clock.

use std::{fs::File, os::unix::fs::FileExt, time::Duration};

use queuebench_cluster::{Builder, ChangeError, Options, Refusal};
use queuebench_waiting::{DEADLINE, in_time, until};

use crate::{
    cluster_nodes::{processes::Process, support::options},
    common::wall_clock::compile,
    process::LONG_ELECTION_TIMEOUT,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_renewed_lease_survives_a_forward_clock_step() {
    let directory = tempfile::tempdir().unwrap();
    let Some(library) = compile(directory.path()) else { return };
    let seconds = directory.path().join("seconds");
    std::fs::write(&seconds, 0_i64.to_ne_bytes()).unwrap();
    let variables = [
        ("CLUSTER_NAME", "test"),
        ("REPLICATION_FACTOR", "1"),
        ("LD_PRELOAD", &library),
        ("CLOCK_AHEAD", seconds.to_str().unwrap()),
    ];
    let leader = Process::start_patient(1, directory.path(), &variables).await;
    until("a cluster of one", async || leader.get("/ready").await.is_some()).await;
    // This node only sends requests: leases are available through the library alone.
    let asking = Options {
        join_addrs: vec![leader.http.clone()],
        remove_silent: false,
        ..options(2, directory.path(), &[])
    };
    let kit = Builder::from(asking).election_timeout(LONG_ELECTION_TIMEOUT).start().await.unwrap();
    until("two members", async || kit.read(|state| state.members().len() == 2)).await;

    let ttl = DEADLINE;
    kit.grant_lease("a", "alice", ttl).await.unwrap();
    kit.acquire_lock("job", "a").await.unwrap();
    // In place: the file is mapped.
    File::options().write(true).open(&seconds).unwrap().write_all_at(&3600_i64.to_ne_bytes(), 0).unwrap();
    for _ in 0..3 {
        kit.keep_lease("a").await.unwrap();
    }
    kit.grant_lease("b", "bob", ttl).await.unwrap();
    let taken = kit.acquire_lock("job", "b").await;
    assert!(matches!(taken, Err(ChangeError::Refused(Refusal::LockHeld { .. }))), "{taken:?}");

    // Leases still expire.
    kit.grant_lease("short", "carol", Duration::from_millis(100)).await.unwrap();
    until("a lease that is not kept ends", async || {
        kit.read(|state| state.leases().lease("short").is_none())
    })
    .await;
    in_time("the node stops", kit.stop()).await;
}
