//! Compares states that apply committed puts. Ours is in memory and writes snapshots as a node does. The on-disk stores
//! write data, revision and applied index in one atomic batch, without a flush, since the log is flushed.
//!
//! Unlike ours, the on-disk stores keep no history and count no versions, and their reads copy nothing. Adding that
//! work would make them slower.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use futures_util::stream;
use openraft::{
    EntryPayload, LogId, RaftSnapshotBuilder, impls::leader_id_adv::LeaderId, storage::RaftStateMachine,
    type_config::alias::EntryOf,
};
use prost::Message;
use queuebench_system::{
    kv::{
        command::{Action, Command, Compact, Put, Step},
        machine::KvMachine,
    },
    raft::{disk::RealDisk, machine::Replica, snapshot::SnapshotStore, types},
};
use redb::{Durability, ReadableDatabase, TableDefinition};
use tokio::{runtime::Runtime, task::JoinHandle};

use crate::{Figures, VALUE_BYTES, value};

type Trial = fn(&Path, Duration, u64) -> Result<Figures>;
/// Each engine has two processes: one fills the state and is killed, and the other restarts from its files.
pub(crate) const ENGINES: [(&str, Trial, Trial); 3] = [
    ("in memory", fill::<Memory>, serve::<Memory>),
    ("fjall", fill::<Fjall>, serve::<Fjall>),
    ("redb", fill::<Redb>, serve::<Redb>),
];
pub(crate) const BATCHES: [usize; 2] = [1, 64];

/// Entries between a node's snapshot requests. The on-disk stores are flushed at the same interval.
const SAVE_EVERY: usize = 50_000;
/// How many commands and keys are built at a time, outside the measured time.
const PREPARED: usize = 1024;
/// The cache size of each on-disk store.
const CACHE_BYTES: u32 = 256 << 20;
/// Revisions that a node keeps.
const HISTORY: i64 = 10_000;

trait State: Sized {
    fn open(dir: &Path) -> Result<Self>;
    /// Applies a batch of log commands.
    fn apply(&mut self, commands: Vec<Bytes>) -> Result<()>;
    /// Reads `key` and returns the length of its value.
    fn get(&self, key: &Bytes) -> Result<usize>;
    /// Makes the applied state durable, possibly later, so that a restart need not replay it.
    fn save(&mut self) -> Result<()>;
    /// Makes the applied state durable before it returns.
    fn save_now(&mut self) -> Result<()> {
        self.save()
    }
}

/// Cycles through all keys with a large stride.
struct Keys {
    count: u64,
    next: u64,
}

impl Keys {
    fn next(&mut self) -> Bytes {
        // A prime, so that none is left out.
        let key = self.next.wrapping_mul(7_368_787) % self.count;
        self.next += 1;
        format!("key/{key:012}").into()
    }
}

/// Applies puts and saves as often as a node does it.
struct Puts<S> {
    state: S,
    keys: Keys,
    unsaved: usize,
}

impl<S: State> Puts<S> {
    /// Applies `count` puts. Returns the time taken, not counting the time to build them.
    fn apply(&mut self, count: usize, batch: usize) -> Result<Duration> {
        let keys = &mut self.keys;
        let mut put = |_| Command::put(keys.next(), value(keys.next)).encode_bytes();
        let batches: Vec<Vec<_>> = (0..count / batch).map(|_| (0..batch).map(&mut put).collect()).collect();
        let began = Instant::now();
        for batch in batches {
            self.unsaved += batch.len();
            self.state.apply(batch)?;
        }
        if self.unsaved >= SAVE_EVERY {
            self.state.save()?;
            self.unsaved = 0;
        }
        Ok(began.elapsed())
    }
}

fn fill<S: State>(dir: &Path, lasts: Duration, keys: u64) -> Result<Figures> {
    let keys = Keys { count: keys, next: 0 };
    let mut puts = Puts { state: S::open(dir)?, keys, unsaved: 0 };
    while puts.keys.next < puts.keys.count {
        puts.apply(PREPARED, 64)?;
    }
    let mut figures = Figures::new();
    for batch in BATCHES {
        let (mut took, mut applied) = (Duration::ZERO, 0.0);
        while took < lasts {
            took += puts.apply(PREPARED, batch)?;
            applied += PREPARED as f64;
        }
        figures.push((format!("puts/{batch}"), applied / took.as_secs_f64()));
    }
    puts.state.save_now()?;
    // Never closed: the state ends with the process, as if killed.
    std::mem::forget(puts.state);
    Ok(figures)
}

fn serve<S: State>(dir: &Path, lasts: Duration, keys: u64) -> Result<Figures> {
    let mut figures = vec![("disk_mb".into(), disk_bytes(dir)? as f64 / 1e6)];
    let mut keys = Keys { count: keys, next: 0 };
    let began = Instant::now();
    let state = S::open(dir)?;
    ensure!(state.get(&keys.next())? == VALUE_BYTES, "the first key has another value");
    figures.push(("restart_ms".into(), began.elapsed().as_secs_f64() * 1e3));
    let (mut took, mut found) = (Duration::ZERO, 0.0);
    while took < lasts {
        let wanted: Vec<_> = (0..PREPARED).map(|_| keys.next()).collect();
        let began = Instant::now();
        for key in &wanted {
            ensure!(state.get(key)? == VALUE_BYTES, "a key has another value");
        }
        took += began.elapsed();
        found += PREPARED as f64;
    }
    figures.push(("gets".into(), found / took.as_secs_f64()));
    figures.push(("memory_mb".into(), resident_bytes()? / 1e6));
    Ok(figures)
}

/// The disk space used by the files under `dir`.
fn disk_bytes(dir: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        bytes += if metadata.is_dir() { disk_bytes(&entry.path())? } else { metadata.blocks() * 512 };
    }
    Ok(bytes)
}

fn resident_bytes() -> Result<f64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).context("no VmRSS")?;
    let kib: f64 = line.trim().trim_end_matches(" kB").parse()?;
    Ok(kib * 1024.0)
}

/// `kv::machine`, driven as Raft does it.
struct Memory {
    runtime: Runtime,
    machine: Arc<KvMachine>,
    replica: Replica<KvMachine>,
    applied: u64,
    snapshot: Option<JoinHandle<Result<()>>>,
}

impl Memory {
    fn snapshot_is_done(&mut self) -> Result<()> {
        self.snapshot.take().map_or(Ok(()), |snapshot| self.runtime.block_on(snapshot)?)
    }
}

impl State for Memory {
    fn open(dir: &Path) -> Result<Self> {
        let machine = Arc::new(KvMachine::default());
        let snapshots = SnapshotStore::open(Arc::new(RealDisk), dir.into())?;
        let (replica, _) = Replica::open(machine.clone(), snapshots, Arc::default())?;
        Ok(Self { runtime: Runtime::new()?, machine, replica, applied: 0, snapshot: None })
    }

    fn apply(&mut self, mut commands: Vec<Bytes>) -> Result<()> {
        let (revision, compacted) = self.machine.read(|store| (store.revision(), store.compacted()));
        if revision - compacted > HISTORY + 1000 {
            let compact = Compact { revision: revision - HISTORY, ..Compact::default() };
            let compact = Command { action: Some(Action::Compact(compact)), ..Command::default() };
            commands.push(compact.encode_bytes());
        }
        let entries = commands.into_iter().map(|command| {
            let log_id = LogId { leader_id: LeaderId { term: 1, node_id: 1 }, index: self.applied };
            self.applied += 1;
            let payload = EntryPayload::Normal(types::Command(command));
            Ok((EntryOf::<types::Types> { log_id, payload }, None))
        });
        Ok(self.runtime.block_on(self.replica.apply(stream::iter(entries)))?)
    }

    fn get(&self, key: &Bytes) -> Result<usize> {
        let found = self.machine.read(|store| store.get(key));
        Ok(found.context("a key is gone")?.value.len())
    }

    fn save(&mut self) -> Result<()> {
        if self.snapshot.as_ref().is_some_and(|snapshot| !snapshot.is_finished()) {
            return Ok(());
        }
        self.snapshot_is_done()?;
        if let Some(mut builder) = self.runtime.block_on(self.replica.try_create_snapshot_builder(false)) {
            let build = async move { Ok(builder.build_snapshot().await.map(|_| ())?) };
            self.snapshot = Some(self.runtime.spawn(build));
        }
        Ok(())
    }

    fn save_now(&mut self) -> Result<()> {
        self.snapshot_is_done()?;
        let mut builder = self.runtime.block_on(self.replica.get_snapshot_builder());
        self.runtime.block_on(builder.build_snapshot())?;
        Ok(())
    }
}

fn put_of(command: Bytes) -> Result<Put> {
    if let Some(Action::Txn(mut txn)) = Command::decode(command)?.action
        && let Some(Step::Put(put)) = txn.success.pop().and_then(|operation| operation.step)
    {
        return Ok(put);
    }
    bail!("the command is not a put")
}

/// A row: the revision of the change, then the value.
fn row(revision: u64, value: &[u8]) -> Vec<u8> {
    [&revision.to_le_bytes(), value].concat()
}

struct Fjall {
    database: Database,
    data: Keyspace,
    marks: Keyspace,
    applied: u64,
}

impl State for Fjall {
    fn open(dir: &Path) -> Result<Self> {
        let database = Database::builder(dir).cache_size(CACHE_BYTES.into()).open()?;
        let data = database.keyspace("data", KeyspaceCreateOptions::default)?;
        let marks = database.keyspace("marks", KeyspaceCreateOptions::default)?;
        Ok(Self { database, data, marks, applied: 0 })
    }

    fn apply(&mut self, commands: Vec<Bytes>) -> Result<()> {
        let mut batch = self.database.batch();
        for command in commands {
            let put = put_of(command)?;
            self.applied += 1;
            batch.insert(&self.data, &put.key[..], row(self.applied, &put.value));
        }
        batch.insert(&self.marks, "revision", self.applied.to_le_bytes());
        batch.insert(&self.marks, "applied", self.applied.to_le_bytes());
        Ok(batch.commit()?)
    }

    fn get(&self, key: &Bytes) -> Result<usize> {
        Ok(self.data.get(key)?.context("a key is gone")?.len() - 8)
    }

    fn save(&mut self) -> Result<()> {
        Ok(self.database.persist(PersistMode::SyncData)?)
    }
}

const DATA: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("data");
const MARKS: TableDefinition<'_, &str, u64> = TableDefinition::new("marks");

struct Redb {
    database: redb::Database,
    applied: u64,
}

impl State for Redb {
    fn open(dir: &Path) -> Result<Self> {
        let cache_bytes = usize::try_from(CACHE_BYTES)?;
        let database = redb::Database::builder().set_cache_size(cache_bytes).create(dir.join("redb"))?;
        Ok(Self { database, applied: 0 })
    }

    fn apply(&mut self, commands: Vec<Bytes>) -> Result<()> {
        let mut batch = self.database.begin_write()?;
        batch.set_durability(Durability::None)?;
        {
            let mut data = batch.open_table(DATA)?;
            for command in commands {
                let put = put_of(command)?;
                self.applied += 1;
                data.insert(&put.key[..], &row(self.applied, &put.value)[..])?;
            }
            let mut marks = batch.open_table(MARKS)?;
            marks.insert("revision", self.applied)?;
            marks.insert("applied", self.applied)?;
        }
        Ok(batch.commit()?)
    }

    fn get(&self, key: &Bytes) -> Result<usize> {
        let data = self.database.begin_read()?.open_table(DATA)?;
        Ok(data.get(&key[..])?.context("a key is gone")?.value().len() - 8)
    }

    fn save(&mut self) -> Result<()> {
        let mut batch = self.database.begin_write()?;
        // Without this, the next start after a kill reads the whole database.
        batch.set_quick_repair(true);
        Ok(batch.commit()?)
    }
}
