//! Bench of `raft::log`: how much of the disk's raw rate the log reaches.
//!
//! `append` makes batches of entries durable, alternating with a bare write and `fdatasync` of the same size to an
//! existing file. A line after each result gives the log's share of the bare rate (target: 0.8). Both flush on the
//! caller's thread, as a single-threaded `kvnode` does for one client. The log is purged as in a node, and is aged
//! first so that it writes to recycled segments.
//!
//! In `group_commit`, clients write to a single-member cluster whose disk takes 1 ms per flush. Each flush must carry
//! what arrived during the previous one (target with 64 clients: 30,000 writes/s). It must also wait for clients that
//! are about to write again: 8 clients in two alternating halves would reach only 4,000 writes/s.

#![expect(
    clippy::print_stderr,
    reason = "the ratio is what the bench is for, and criterion has no place for it"
)]

use std::{
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use openraft::{
    EntryPayload, LogId,
    impls::leader_id_adv::LeaderId,
    storage::{IOFlushed, RaftLogStorage as _},
    type_config::{TypeConfigExt as _, alias::EntryOf},
};
use queuebench_benches::RESAMPLES;
use queuebench_kv::{command::Command as KvCommand, machine::KvMachine};
use queuebench_raft::{
    disk::{Disk as _, RealDisk, memory::MemoryDisk, write_zeros},
    identity::Membership,
    log::{LogConfig, LogStore},
    node::{Node, NodeConfig},
    types::{Command, Types},
};
use tokio::{runtime::Runtime, task::JoinSet};

const VALUE_BYTES: usize = 256;
/// The log's default segment size.
const SEGMENT_BYTES: u64 = 64 << 20;
/// A node takes a snapshot and purges after `PURGE_EVERY` entries, and keeps `PURGE_KEEPS`.
const PURGE_EVERY: u64 = 50_000;
const PURGE_KEEPS: u64 = 25_000;
/// The entries written before the measurement (more than three segments), and their batch size.
const AGED: (u64, u64) = (750_000, 4_000);

fn entry(index: u64) -> EntryOf<Types> {
    let log_id = LogId { leader_id: LeaderId { term: 1, node_id: 1 }, index };
    EntryOf::<Types> { log_id, payload: EntryPayload::Normal(Command(Bytes::from_static(&[7; VALUE_BYTES]))) }
}

/// A log on disk, used as an otherwise idle node would use it.
struct Growing {
    runtime: Runtime,
    log: LogStore,
    next: u64,
}

impl Growing {
    /// Appends `batch` entries, waits until they are durable, and returns the time taken.
    fn append(&mut self, batch: u64) -> Duration {
        let entries: Vec<_> = (self.next..self.next + batch).map(entry).collect();
        let purges = self.next / PURGE_EVERY < (self.next + batch) / PURGE_EVERY;
        self.next += batch;
        let log = &mut self.log;
        let began = Instant::now();
        self.runtime.block_on(async {
            let (done, durable) = Types::oneshot();
            log.append(entries, IOFlushed::signal(done)).await.expect("the log takes entries");
            durable.await.expect("the writer answers").expect("a disk that works");
            if purges {
                log.purge(entry(self.next - PURGE_KEEPS).log_id).await.expect("the log takes it");
            }
        });
        began.elapsed()
    }
}

/// A temporary folder on the same disk as the target directory.
struct Folder(PathBuf);

impl Folder {
    fn new(name: &str) -> Self {
        let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{}", std::process::id()));
        std::fs::create_dir_all(&path).expect("a folder can be made in the target directory");
        Self(path)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

fn append(c: &mut Criterion) {
    let mut group = c.benchmark_group("raft::log::append");
    group
        .nresamples(RESAMPLES)
        .sample_size(10)
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(3));
    for batch in [1u64, 16, 256] {
        let folder = Folder::new("raft-log");
        let config = LogConfig { in_place: true, ..LogConfig::new(folder.0.join("wal"), 1) };
        let (log, handle) = LogStore::open(Arc::new(RealDisk), config).expect("a new log");
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let mut growing = Growing { runtime, log, next: 0 };
        let bare = RealDisk.create(&folder.0.join("bare")).expect("a new file");
        write_zeros(&*bare, 0..SEGMENT_BYTES).expect("room on the disk");
        bare.sync().expect("a disk that works");
        // Add an entry's header and encoding overhead, so that both write the same number of bytes.
        let bytes = vec![7; usize::try_from(batch).expect("a small batch") * (VALUE_BYTES + 50)];
        let mut at = 0;
        let mut by_log = Duration::ZERO;
        let mut by_hand = Duration::ZERO;
        group.throughput(Throughput::Elements(batch));
        group.bench_function(BenchmarkId::from_parameter(batch), |b| {
            b.iter_custom(|rounds| {
                while growing.next < AGED.0 {
                    growing.append(AGED.1);
                }
                let mut took = Duration::ZERO;
                for _ in 0..rounds {
                    let began = Instant::now();
                    bare.write_at(&bytes, at).and_then(|()| bare.sync()).expect("a disk that works");
                    by_hand += began.elapsed();
                    at = (at + bytes.len() as u64) % (SEGMENT_BYTES - bytes.len() as u64);
                    took += growing.append(batch);
                }
                by_log += took;
                took
            });
        });
        eprintln!(
            "raft::log::append/{batch}: {:.2} of a bare write and fdatasync",
            by_hand.as_secs_f64() / by_log.as_secs_f64()
        );
        drop(growing);
        handle.close();
    }
    group.finish();
}

fn group_commit(c: &mut Criterion) {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime");
    let folder = Folder::new("raft-group-commit");
    let disk = MemoryDisk::new();
    let url = "http://127.0.0.1:1";
    let config = NodeConfig {
        segment_bytes: 8 << 20,
        ..NodeConfig::new("alone", url, Membership::Founder(vec![url.into()]), &folder.0)
    };
    let node = runtime.block_on(async {
        let node = Node::start_on(config, Arc::new(KvMachine::default()), Arc::new(disk.clone())).await;
        let node = node.expect("a member alone starts");
        while !node.leads() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        node
    });
    disk.set_sync_time(Duration::from_millis(1));
    let mut group = c.benchmark_group("raft::node::group_commit");
    group
        .nresamples(RESAMPLES)
        .sample_size(10)
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(3));
    for count in [8, 64] {
        group.throughput(Throughput::Elements(count));
        group.bench_function(format!("{count}_clients_1ms_flush"), |b| {
            b.iter_custom(|rounds| {
                let began = Instant::now();
                runtime.block_on(async {
                    let mut clients = JoinSet::new();
                    for client in 0..count {
                        let node = node.clone();
                        let command =
                            KvCommand::put(format!("{client}"), vec![7; VALUE_BYTES]).encode_bytes();
                        clients.spawn(async move {
                            for _ in 0..rounds {
                                node.write(command.clone()).await.expect("a member alone writes");
                            }
                        });
                    }
                    clients.join_all().await;
                });
                began.elapsed()
            })
        });
    }
    group.finish();
    runtime.block_on(node.shutdown(Duration::from_secs(5)));
}

criterion_group!(benches, append, group_commit);
criterion_main!(benches);
