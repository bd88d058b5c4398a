//! A segment file: a header block, then records, then zeros up to the pre-allocated size. A reused file ends in stale
//! records instead, with lower sequence numbers than any in this segment.
//!
//! The header repeats the marks as of the segment's start, so that older segments can be removed whole. A segment gets
//! its name only after its header and the space after it are durable. Until then it is `next.tmp`, which recovery
//! discards. On a disk with little room only the start of a segment is pre-allocated, and the file grows with its records.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        mpsc::{self, RecvTimeoutError},
    },
    time::Duration,
};

use bytes::{Buf, BufMut, Bytes};

use super::{LogConfig, index::LogMetadata};
use crate::{
    codec,
    disk::{Disk, DiskFile, write_zeros},
};

/// Size of the header block; the first record begins here.
pub(super) const HEADER_BYTES: u64 = 256;
pub(super) const MAGIC: &[u8; 8] = b"QBRLOG01";
const SPARE: &str = "next.tmp";
/// Chunk size for pre-allocating a file in the background.
const PART_BYTES: u64 = 1 << 20;
/// The most that is pre-allocated on a disk with little room.
const SHORT_BYTES: u64 = 1 << 20;
/// Pause between two chunks: 64 MiB take about two seconds.
const PAUSE: Duration = Duration::from_millis(25);

/// An open segment file.
#[derive(Debug, Clone)]
pub(super) struct Segment {
    pub(super) number: u64,
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn DiskFile>,
    /// Highest entry index in it.
    pub(super) last_index: Option<u64>,
    /// Where the records of a finished segment end, unless the file was shrunk to that.
    pub(super) unused_from: Option<u64>,
}

impl Segment {
    /// Whether it has no entry above `index`.
    pub(super) fn is_purged(&self, index: u64) -> bool {
        self.last_index.is_none_or(|last| last <= index)
    }
}

/// The contents of the header block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) number: u64,
    pub(super) first_seq: u64,
    pub(super) marks: LogMetadata,
}

pub(super) fn file_name(number: u64) -> String {
    format!("{number:016x}.log")
}

pub(super) fn number_of(name: &str) -> Option<u64> {
    u64::from_str_radix(name.strip_suffix(".log")?, 16).ok()
}

impl Header {
    fn encode(&self, seed: u32) -> Vec<u8> {
        let mut out = Vec::with_capacity(256);
        out.put_slice(MAGIC);
        out.put_u64_le(self.number);
        out.put_u64_le(self.first_seq);
        match &self.marks.vote {
            None => out.put_u8(0),
            Some(vote) => {
                out.put_u8(1);
                codec::put_vote(&mut out, vote);
            }
        }
        codec::put_log_id_option(&mut out, self.marks.committed.as_ref());
        codec::put_log_id_option(&mut out, self.marks.purged.as_ref());
        out.resize(252, 0);
        let crc = crc32c::crc32c_append(seed, &out);
        out.put_u32_le(crc);
        out
    }

    /// Decodes a header block; `None` when it is damaged or belongs to another data directory.
    pub(super) fn decode(block: &Bytes, seed: u32) -> Option<Self> {
        let mut crc = block.get(252..256)?;
        if block.get(..8)? != MAGIC || crc.get_u32_le() != crc32c::crc32c_append(seed, &block[..252]) {
            return None;
        }
        let mut rest = block.slice(8..252);
        let (number, first_seq) = (rest.get_u64_le(), rest.get_u64_le());
        let vote = match rest.get_u8() {
            0 => None,
            _ => Some(codec::get_vote(&mut rest).ok()?),
        };
        let committed = codec::get_log_id_option(&mut rest).ok()?;
        let purged = codec::get_log_id_option(&mut rest).ok()?;
        Some(Self { number, first_seq, marks: LogMetadata { vote, committed, purged } })
    }
}

pub(super) fn short_bytes(config: &LogConfig) -> u64 {
    SHORT_BYTES.min(config.segment_bytes / 4)
}

fn free_bytes(disk: &dyn Disk, config: &LogConfig) -> u64 {
    disk.free_bytes(&config.dir).ok().flatten().unwrap_or(u64::MAX)
}

/// How much of a segment to pre-allocate on a disk with little room.
pub(super) fn short_bytes_within(disk: &dyn Disk, config: &LogConfig) -> u64 {
    short_bytes(config).min(free_bytes(disk, config) / 2).max(HEADER_BYTES)
}

/// How much of a segment to pre-allocate: all, if that leaves `reserve` bytes free and room for two more segments.
pub(super) fn bytes_within(disk: &dyn Disk, config: &LogConfig, reserve: u64) -> u64 {
    let reserve = reserve.max(config.segment_bytes.saturating_mul(2));
    let fits = free_bytes(disk, config).saturating_sub(config.segment_bytes) >= reserve;
    if fits { config.segment_bytes } else { short_bytes_within(disk, config) }
}

/// Removes the file that was to become the next segment, if there is one.
pub(crate) fn remove_spare(disk: &dyn Disk, dir: &Path) {
    // If it stays, the next segment replaces it.
    let _ = disk.remove(&dir.join(SPARE));
}

/// Creates a file full of zeros, durable except for its name. While the sender of `throttle` exists, it writes small
/// chunks with pauses, because the log's flushes share the disk. A message on `throttle` cancels it.
pub(super) fn prepare(
    disk: &dyn Disk,
    dir: &Path,
    bytes: u64,
    throttle: Option<&mpsc::Receiver<()>>,
) -> io::Result<Arc<dyn DiskFile>> {
    let file = disk.create(&dir.join(SPARE))?;
    fill(&*file, bytes, throttle).inspect_err(|_| remove_spare(disk, dir))?;
    Ok(file)
}

fn fill(file: &dyn DiskFile, bytes: u64, throttle: Option<&mpsc::Receiver<()>>) -> io::Result<()> {
    let mut at = 0;
    while at < bytes {
        let end = bytes.min(at + PART_BYTES);
        write_zeros(file, at..end)?;
        at = end;
        match throttle.map(|throttle| throttle.recv_timeout(PAUSE)) {
            Some(Ok(())) => return Err(io::ErrorKind::Interrupted.into()),
            Some(Err(RecvTimeoutError::Timeout)) => file.sync()?,
            // The file is needed now.
            Some(Err(RecvTimeoutError::Disconnected)) | None => {}
        }
    }
    file.sync()
}

/// Recycles a purged segment as the file of the next one. The rename is durable before the header is overwritten;
/// otherwise a restart would report the segment as damaged.
pub(super) fn reuse(disk: &dyn Disk, dir: &Path, used: Segment) -> io::Result<Arc<dyn DiskFile>> {
    disk.rename(&used.path, &dir.join(SPARE))?;
    disk.sync_dir(dir)?;
    Ok(used.file)
}

/// Gives the prepared file its header and its name.
pub(super) fn begin(
    disk: &dyn Disk,
    dir: &Path,
    file: Arc<dyn DiskFile>,
    header: &Header,
    seed: u32,
) -> io::Result<Segment> {
    file.write_at(&header.encode(seed), 0)?;
    file.sync()?;
    let path = dir.join(file_name(header.number));
    disk.rename(&dir.join(SPARE), &path)?;
    disk.sync_dir(dir)?;
    Ok(Segment { number: header.number, path, file, last_index: None, unused_from: None })
}
