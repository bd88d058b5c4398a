//! History stays within its limit, however many clients write at once.

use std::{path::Path, sync::Arc};

use queuebench_kv::{
    command::{Command, Delete, Operation, Step, Txn},
    server::{KvConfig, KvServer, start_at},
    service::{KvError, Limits},
    store::Store,
};
use queuebench_raft::{disk::RealDisk, identity::Membership, node::NodeConfig};
use queuebench_simulation::simulate;
use queuebench_waiting::{DEADLINE, until};
use tokio::task::JoinSet;

use crate::kv_cluster::cluster::bind;

const KEPT: i64 = 1000;
/// The store leaves a smaller excess than this alone.
const STEP: i64 = 256;
const QUOTA: u64 = 1 << 20;
const WRITERS: i64 = 2000;
const WRITES: i64 = 8;

/// A store of one member that takes writes.
async fn start(dir: &Path, limits: Limits) -> KvServer {
    let (listener, url) = bind().await;
    let node = NodeConfig::new("kv1", &url, Membership::Founder(vec![url.clone()]), dir);
    // The time that a write may take follows the election timeout.
    let node = NodeConfig { segment_bytes: 1 << 20, election_timeout: DEADLINE, ..node };
    let server =
        start_at(listener, KvConfig { limits, ..KvConfig::from(node) }, Arc::new(RealDisk)).await.unwrap();
    until("a first write", async || server.kv().write(&Command::put("k", "v"), None).await).await;
    server
}

/// On simulated time, the writers would be done before the first compaction is due. With one thread, a busy machine slows
/// them as much as the compaction.
#[tokio::test]
async fn compaction_keeps_up_with_thousands_of_writers() {
    let dir = tempfile::tempdir().unwrap();
    let server =
        start(dir.path(), Limits { history_revisions: KEPT.unsigned_abs(), ..Limits::default() }).await;
    let history = |store: &Store| store.revision() - store.compacted();
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let kv = server.kv().clone();
        writers.spawn(async move {
            for _ in 0..WRITES {
                kv.write(&Command::put(format!("k{writer}"), "v"), None).await.unwrap();
            }
            kv.node().machine().read(history)
        });
    }
    let longest = writers.join_all().await.into_iter().max().unwrap();
    let machine = server.kv().node().machine();
    assert!(machine.read(Store::revision) > WRITERS * WRITES);
    // Each writer adds a revision while a compaction passes through the log, one before the next is proposed, and one
    // while that passes.
    assert!(longest <= KEPT + STEP + 3 * WRITERS, "{longest} revisions were kept under load");
    let settled = async || (KEPT..KEPT + STEP).contains(&machine.read(history));
    until("the history is back at its limit", settled).await;
    server.shutdown().await;
}

fn large_put(number: usize) -> Command {
    Command::put(format!("k{number}"), vec![0; 1 << 16])
}

/// A store whose quota is used up, and the number of its large values.
async fn full_store(dir: &Path) -> (KvServer, usize) {
    let server = start(dir, Limits { quota_bytes: QUOTA, ..Limits::default() }).await;
    let mut written = 0;
    let full = loop {
        match server.kv().write(&large_put(written), None).await {
            Ok(_) => written += 1,
            Err(full) => break full,
        }
    };
    assert!(matches!(full, KvError::NoSpace), "{full}");
    (server, written)
}

async fn takes_writes_again_below(server: KvServer, bytes: u64) {
    let kv = server.kv();
    let freed = async || kv.node().machine().read(Store::bytes) <= bytes;
    until("deleted keys free their space", freed).await;
    kv.set_alarm(false).await.unwrap();
    kv.write(&large_put(0), None).await.unwrap();
    server.shutdown().await;
}

#[test]
fn deletes_make_room_once_the_quota_is_used_up() {
    simulate(async {
        let dir = tempfile::tempdir().unwrap();
        let (server, _) = full_store(dir.path()).await;
        let all = Step::Delete(Delete { key: "k".into(), end: "l".into(), ..Delete::default() });
        let delete = Txn { success: vec![Operation { step: Some(all) }], ..Txn::default() };
        server.kv().write(&Command::txn(delete), None).await.unwrap();
        takes_writes_again_below(server, QUOTA / 2).await;
    });
}

/// Compactions run between these deletes. Below three quarters of the quota the store keeps history again.
#[test]
fn slow_deletes_free_a_quarter_of_the_quota() {
    simulate(async {
        let dir = tempfile::tempdir().unwrap();
        let (server, written) = full_store(dir.path()).await;
        let kv = server.kv();
        let three_quarters = QUOTA / 4 * 3;
        let has_settled =
            |store: &Store| store.compacted() == store.revision() || store.bytes() <= three_quarters;
        for number in 0..written {
            kv.write(&Command::delete(format!("k{number}")), None).await.unwrap();
            let settled = async || kv.node().machine().read(has_settled);
            until("the delete is compacted, or there is room", settled).await;
        }
        takes_writes_again_below(server, three_quarters).await;
    });
}
