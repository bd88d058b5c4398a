//! Compares Raft logs. Each makes batches of entries durable one after another, alternating with a bare write and
//! `fdatasync` of the same size. Then a log is reopened and read, as at a restart.
//!
//! Entries are purged as in a node. Each log fills several files before the measurement, so that a log that recycles
//! files does so.

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        mpsc::{SyncSender, sync_channel},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use openraft::{
    EntryPayload, LogId, RaftLogReader,
    impls::leader_id_adv::LeaderId,
    storage::{IOFlushed, RaftLogStorage},
    type_config::{TypeConfigExt, alias::EntryOf},
};
use protobuf::well_known_types::BytesValue;
use queuebench_system::raft::{
    disk::{Disk as _, RealDisk, write_zeros},
    log::{LogConfig, LogHandle, LogStore},
    types::{Command, Types},
};
use raft_engine::{Engine, LogBatch, MessageExt, ReadableSize};
use raft_log::{RaftLog, api::raft_log_writer::RaftLogWriter};
use tokio::runtime::{Builder, Runtime};

use crate::{Figures, VALUE_BYTES, value};

type Trial = fn(&Path, Duration) -> Result<Figures>;
pub(crate) const ENGINES: [(&str, Trial); 3] =
    [("raft::log", trial::<Ours>), ("raft-log", trial::<Chunked>), ("raft-engine", trial::<Tikv>)];
pub(crate) const BATCHES: [u64; 3] = [1, 16, 256];
/// Entries in the log that is reopened.
pub(crate) const REOPENED: u64 = 200_000;

/// A node takes a snapshot and purges after this many entries, and keeps `PURGE_KEEPS`.
const PURGE_EVERY: u64 = 50_000;
const PURGE_KEEPS: u64 = 25_000;
/// The size of a log's files, and of the file for bare writes.
const FILE_BYTES: u64 = 64 << 20;
/// The size of our log's cache.
const CACHE_BYTES: usize = 16 << 20;
/// The size of an entry in our log, with header and encoding.
const ENTRY_BYTES: usize = VALUE_BYTES + 50;
/// The entries written before the measurement: more than three files.
const AGED: u64 = 750_000;
/// The batch size for unmeasured writes.
const FILL: u64 = 4096;

trait Log: Sized {
    type Entry;

    fn open(dir: &Path) -> Result<Self>;
    fn entry(index: u64, value: &[u8]) -> Self::Entry;
    /// Returns once the entries are durable.
    fn append(&mut self, entries: Vec<Self::Entry>) -> Result<()>;
    /// Drops the entries below `first`.
    fn purge(&mut self, first: u64) -> Result<()>;
    /// Reads entries from `from` up to at most `to`, and returns how many.
    fn read(&mut self, from: u64, to: u64) -> Result<u64>;
    fn close(self) {}
}

/// A log that grows, and is purged as a node does it.
struct Growing<L> {
    log: L,
    next: u64,
    purge_at: u64,
}

impl<L: Log> Growing<L> {
    fn open(dir: &Path) -> Result<Self> {
        std::fs::create_dir_all(dir)?;
        Ok(Self { log: L::open(dir)?, next: 0, purge_at: PURGE_EVERY })
    }

    /// Appends `count` entries. Returns the time taken, not counting the time to build them.
    fn append(&mut self, count: u64) -> Result<Duration> {
        let entries = (self.next..self.next + count).map(|index| L::entry(index, value(index))).collect();
        let began = Instant::now();
        self.log.append(entries)?;
        self.next += count;
        if self.next >= self.purge_at {
            self.log.purge(self.next - PURGE_KEEPS)?;
            self.purge_at += PURGE_EVERY;
        }
        Ok(began.elapsed())
    }
}

fn trial<L: Log>(dir: &Path, lasts: Duration) -> Result<Figures> {
    let mut figures = Figures::new();
    let bare = RealDisk.create(&dir.join("bare"))?;
    write_zeros(&*bare, 0..FILE_BYTES)?;
    bare.sync()?;

    let mut growing = Growing::<L>::open(&dir.join("growing"))?;
    while growing.next < AGED {
        growing.append(FILL)?;
    }
    let mut at = 0;
    for batch in BATCHES {
        let bytes = vec![7; usize::try_from(batch)? * ENTRY_BYTES];
        let (mut by_log, mut by_hand, mut entries) = (Duration::ZERO, Duration::ZERO, 0.0);
        while by_log < lasts {
            let began = Instant::now();
            bare.write_at(&bytes, at)?;
            bare.sync()?;
            by_hand += began.elapsed();
            at = (at + bytes.len() as u64) % (FILE_BYTES - bytes.len() as u64);
            by_log += growing.append(batch)?;
            entries += batch as f64;
        }
        figures.push((format!("bare/{batch}"), entries / by_hand.as_secs_f64()));
        figures.push((format!("append/{batch}"), entries / by_log.as_secs_f64()));
        figures.push((format!("ratio/{batch}"), by_hand.as_secs_f64() / by_log.as_secs_f64()));
    }
    growing.log.close();

    let dir = dir.join("reopened");
    std::fs::create_dir_all(&dir)?;
    let mut log = L::open(&dir)?;
    for first in (0..REOPENED).step_by(usize::try_from(FILL)?) {
        let indices = first..REOPENED.min(first + FILL);
        log.append(indices.map(|index| L::entry(index, value(index))).collect())?;
    }
    log.close();
    let began = Instant::now();
    let mut log = L::open(&dir)?;
    figures.push(("open_ms".into(), began.elapsed().as_secs_f64() * 1e3));
    let began = Instant::now();
    let mut read = 0;
    while read < REOPENED {
        let found = log.read(read, REOPENED.min(read + 1000))?;
        ensure!(found > 0, "entry {read} is gone");
        read += found;
    }
    figures.push(("read_ms".into(), began.elapsed().as_secs_f64() * 1e3));
    log.close();
    Ok(figures)
}

/// `raft::log`.
struct Ours {
    runtime: Runtime,
    log: LogStore,
    handle: LogHandle,
}

fn log_id(index: u64) -> LogId<LeaderId<u64, u64>> {
    LogId { leader_id: LeaderId { term: 1, node_id: 1 }, index }
}

impl Log for Ours {
    type Entry = EntryOf<Types>;

    fn open(dir: &Path) -> Result<Self> {
        let config =
            LogConfig { segment_bytes: FILE_BYTES, cache_bytes: CACHE_BYTES, ..LogConfig::new(dir, 1) };
        let (log, handle) = LogStore::open(Arc::new(RealDisk), config)?;
        Ok(Self { runtime: Builder::new_current_thread().build()?, log, handle })
    }

    fn entry(index: u64, value: &[u8]) -> Self::Entry {
        let payload = EntryPayload::Normal(Command(Bytes::copy_from_slice(value)));
        Self::Entry { log_id: log_id(index), payload }
    }

    fn append(&mut self, entries: Vec<Self::Entry>) -> Result<()> {
        self.runtime.block_on(async {
            let (done, durable) = Types::oneshot();
            self.log.append(entries, IOFlushed::signal(done)).await?;
            Ok(durable.await??)
        })
    }

    fn purge(&mut self, first: u64) -> Result<()> {
        Ok(self.runtime.block_on(self.log.purge(log_id(first - 1)))?)
    }

    fn read(&mut self, from: u64, to: u64) -> Result<u64> {
        let entries = self.runtime.block_on(async {
            let mut reader = self.log.get_log_reader().await;
            reader.limited_get_log_entries(from, to).await
        })?;
        Ok(entries.len() as u64)
    }

    fn close(self) {
        self.handle.close();
    }
}

/// The crate `raft-log`.
struct Chunked(RaftLog<ChunkedTypes>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct ChunkedTypes;

impl raft_log::Types for ChunkedTypes {
    type LogId = (u64, u64);
    type LogPayload = Vec<u8>;
    type Vote = (u64, u64);
    type Callback = SyncSender<io::Result<()>>;
    type UserData = String;

    fn log_index(log_id: &Self::LogId) -> u64 {
        log_id.1
    }

    fn payload_size(payload: &Self::LogPayload) -> u64 {
        payload.len() as u64
    }
}

impl Log for Chunked {
    type Entry = ((u64, u64), Vec<u8>);

    fn open(dir: &Path) -> Result<Self> {
        let mut config = raft_log::Config::new(dir.display());
        config.wal.chunk_max_size = Some(usize::try_from(FILE_BYTES)?);
        // By default it waits a millisecond before every flush for other writers, and there are none here.
        config.wal.flush_batch_wait = Some(Duration::ZERO);
        config.log_cache_capacity = Some(CACHE_BYTES);
        Ok(Self(RaftLog::open(Arc::new(config))?))
    }

    fn entry(index: u64, value: &[u8]) -> Self::Entry {
        ((1, index), value.to_vec())
    }

    fn append(&mut self, entries: Vec<Self::Entry>) -> Result<()> {
        self.0.append(entries)?;
        let (done, durable) = sync_channel(1);
        self.0.flush(true, Some(done))?;
        Ok(durable.recv()??)
    }

    fn purge(&mut self, first: u64) -> Result<()> {
        self.0.purge((1, first - 1))?;
        Ok(())
    }

    fn read(&mut self, from: u64, to: u64) -> Result<u64> {
        self.0.read(from, to).try_fold(0, |count, entry| entry.map(|_| count + 1)).context("reading the log")
    }
}

/// The crate `raft-engine`.
struct Tikv(Engine);

/// The id of the only Raft group.
const GROUP: u64 = 1;

/// Entries must be protobuf messages. `BytesValue` is the smallest ready-made one; it holds the index, then the value.
struct Indexed;

impl MessageExt for Indexed {
    type Entry = BytesValue;

    fn index(entry: &BytesValue) -> u64 {
        entry.value.first_chunk().map_or(0, |index| u64::from_le_bytes(*index))
    }
}

impl Log for Tikv {
    type Entry = BytesValue;

    fn open(dir: &Path) -> Result<Self> {
        let config = raft_engine::Config {
            dir: dir.display().to_string(),
            target_file_size: ReadableSize(FILE_BYTES),
            purge_threshold: ReadableSize(2 * FILE_BYTES),
            // None of the others compresses.
            batch_compression_threshold: ReadableSize(0),
            ..raft_engine::Config::default()
        };
        Ok(Self(Engine::open(config)?))
    }

    fn entry(index: u64, value: &[u8]) -> BytesValue {
        let mut entry = BytesValue::new();
        entry.value = [&index.to_le_bytes(), value].concat();
        entry
    }

    fn append(&mut self, entries: Vec<BytesValue>) -> Result<()> {
        let mut batch = LogBatch::default();
        batch.add_entries::<Indexed>(GROUP, &entries)?;
        self.0.write(&mut batch, true)?;
        Ok(())
    }

    fn purge(&mut self, first: u64) -> Result<()> {
        self.0.compact_to(GROUP, first);
        self.0.purge_expired_files()?;
        Ok(())
    }

    fn read(&mut self, from: u64, to: u64) -> Result<u64> {
        let mut entries = Vec::new();
        Ok(self.0.fetch_entries_to::<Indexed>(GROUP, from, to, None, &mut entries)? as u64)
    }
}
