//! Snapshots as files: framed, checksummed, atomically installed.
//!
//! A file holds a header (magic, then metadata as JSON), chunks of at most 256 KiB with their length and crc32c, and a
//! trailer with the total length. It counts only after it was written under a temporary name, flushed and renamed, and
//! its directory flushed. Only the newest snapshot is kept. An incoming snapshot goes to a partial file named after
//! it, so that a broken transfer can resume. Every chunk is verified before the state machine sees it.

use std::{
    io::{self, Read, Write},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{
    disk::{Disk, DiskFile},
    json_repr,
    types::{LogId, SnapshotMeta},
};

mod build;
mod partial;
mod progress;

pub(crate) use partial::PartialSnapshot;
pub(crate) use progress::{Attempt, Progress};

const MAGIC: &[u8; 8] = b"QBSNAP01";
const CHUNK_BYTES: usize = 256 << 10;
/// Flush after this many bytes: the log shares the disk and must not wait for a whole snapshot.
const FLUSH_BYTES: u64 = 8 << 20;
/// Longest header that is accepted; a membership of thousands of nodes fits.
const HEAD_BYTES_MAX: usize = 4 << 20;

/// What a snapshot covers.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SnapshotHead {
    #[serde(with = "crate::json_repr")]
    pub(crate) meta: SnapshotMeta,
}

/// A finished snapshot file, open for reading.
#[derive(Debug, Clone)]
pub struct SnapshotFile {
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) bytes: u64,
}

impl SnapshotFile {
    /// Reads up to `bytes_max` bytes from `at` on a blocking thread.
    pub(crate) async fn read_part(&self, at: u64, bytes_max: u64) -> io::Result<Vec<u8>> {
        let file = self.file.clone();
        let bytes = usize::try_from(bytes_max.min(self.bytes - at)).map_err(io::Error::other)?;
        let read = move || {
            let mut part = vec![0; bytes];
            file.read_at(&mut part, at).map(|()| part)
        };
        tokio::task::spawn_blocking(read).await.map_err(io::Error::other)?
    }
}

/// The directory of snapshots.
#[derive(Debug, Clone)]
pub struct SnapshotStore {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// Whether to take the next snapshot even if it is not due.
    wanted: Arc<AtomicBool>,
    progress: Arc<Mutex<Progress>>,
}

fn name_of(last: Option<&LogId>) -> String {
    // Index first, so that names sort by age.
    last.map_or_else(
        || format!("{:016x}-{:016x}-{:016x}.snap", 0, 0, 0),
        |id| format!("{:016x}-{:016x}-{:016x}.snap", id.index, id.leader_id.term, id.leader_id.node_id),
    )
}

impl SnapshotStore {
    /// Opens the directory and removes unfinished snapshots, except partly received ones.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn open(disk: Arc<dyn Disk>, dir: PathBuf) -> io::Result<Self> {
        for name in disk.list(&dir)? {
            if name.ends_with(".tmp") {
                disk.remove(&dir.join(name))?;
            }
        }
        Ok(Self { disk, dir, wanted: Arc::default(), progress: Arc::default() })
    }

    pub(crate) fn progress(&self) -> Progress {
        *self.progress.lock()
    }

    pub(crate) fn set_ample_room(&self, has_ample_room: bool) {
        self.progress.lock().has_ample_room = has_ample_room;
    }

    pub(crate) fn attempt(&self) -> Attempt {
        Attempt::begin(self.progress.clone())
    }

    /// Records a snapshot that the state was loaded from or written to.
    pub(crate) fn note(&self, meta: &SnapshotMeta, bytes: u64) {
        let next_index = meta.last_log_id.map_or(0, |id| id.index + 1);
        let mut progress = self.progress.lock();
        // A leader's snapshot may have overtaken this one.
        if next_index >= progress.next_index {
            progress.next_index = next_index;
            progress.bytes = bytes;
        }
        progress.did_not_fit = false;
    }

    /// Forces the next snapshot, even if it is not due.
    pub(crate) fn want(&self) {
        self.wanted.store(true, Ordering::Relaxed);
    }

    /// Whether [`Self::want`] was called since the last check. Clears the flag.
    pub(crate) fn is_wanted(&self) -> bool {
        self.wanted.swap(false, Ordering::Relaxed)
    }

    /// The newest snapshot and what it covers.
    pub(crate) fn newest(&self) -> io::Result<Option<(SnapshotHead, SnapshotFile)>> {
        let mut missing = None;
        loop {
            let Some(name) = self.disk.list(&self.dir)?.into_iter().rfind(|name| name.ends_with(".snap"))
            else {
                return Ok(None);
            };
            match self.open_file(&self.dir.join(&name)) {
                // A newer one has just replaced it.
                Err(error) if error.kind() == io::ErrorKind::NotFound && missing.as_ref() != Some(&name) => {
                    missing = Some(name);
                }
                opened => {
                    let file = opened?;
                    return Ok(Some((SnapshotReader::new(&file)?.head().clone(), file)));
                }
            }
        }
    }

    fn open_file(&self, path: &Path) -> io::Result<SnapshotFile> {
        let file = self.disk.open(path)?;
        Ok(SnapshotFile { path: path.into(), bytes: file.bytes()?, file })
    }

    fn temporary_path(&self, head: &SnapshotHead) -> PathBuf {
        self.dir.join(format!("{}.tmp", name_of(head.meta.last_log_id.as_ref())))
    }

    /// Begins a snapshot; it counts only once [`SnapshotWriter::finish`] returns.
    pub(crate) fn begin(&self, head: &SnapshotHead) -> io::Result<SnapshotWriter> {
        let name = name_of(head.meta.last_log_id.as_ref());
        let temporary = self.temporary_path(head);
        let file = self.disk.create(&temporary)?;
        let mut writer = SnapshotWriter {
            store: self.clone(),
            temporary,
            path: self.dir.join(name),
            file,
            at: 0,
            flushed: 0,
            chunk: Vec::with_capacity(CHUNK_BYTES),
            content: 0,
        };
        let json = serde_json::to_vec(head)?;
        writer.put(MAGIC)?;
        writer.put_framed(&json)?;
        Ok(writer)
    }

    /// Copies `file` into this store, unless it is already the newest snapshot here.
    pub(crate) fn import(&self, meta: &SnapshotMeta, file: &SnapshotFile) -> io::Result<SnapshotFile> {
        if let Some((head, newest)) = self.newest()?
            && head.meta == *meta
        {
            return Ok(newest);
        }
        let mut partial = self.partial(meta.last_log_id.as_ref(), file.bytes)?;
        let mut chunk = vec![0; CHUNK_BYTES];
        while partial.have() < file.bytes {
            let length = usize::try_from(file.bytes - partial.have()).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
            file.file.read_at(&mut chunk[..length], partial.have())?;
            partial.push(&chunk[..length])?;
        }
        partial.finish()
    }

    /// Opens or creates the partial file for receiving the snapshot that ends at `last`.
    pub(crate) fn partial(&self, last: Option<&LogId>, total_bytes: u64) -> io::Result<PartialSnapshot> {
        let name = name_of(last);
        let part = format!("{name}.{total_bytes}.part");
        for other in self.disk.list(&self.dir)? {
            if other.ends_with(".part") && other != part {
                self.disk.remove(&self.dir.join(other))?;
            }
        }
        let path = self.dir.join(&part);
        let file = match self.disk.open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.disk.create(&path)?,
            opened => opened?,
        };
        let have = file.bytes()?.min(total_bytes);
        Ok(PartialSnapshot { store: self.clone(), temporary: path, path: self.dir.join(name), file, have })
    }

    fn adopt(&self, temporary: &Path, path: &Path, file: Arc<dyn DiskFile>) -> io::Result<SnapshotFile> {
        if let Err(error) = file.sync() {
            // After a failed flush the file would read back intact, and the next flush would succeed without writing
            // it.
            self.disk.remove(temporary)?;
            return Err(error);
        }
        self.disk.rename(temporary, path)?;
        self.disk.sync_dir(&self.dir)?;
        Ok(SnapshotFile { path: path.into(), bytes: file.bytes()?, file })
    }

    /// Removes the snapshots before the newest, also those that were only partly received.
    pub(crate) fn remove_old(&self) -> io::Result<()> {
        let names = self.disk.list(&self.dir)?;
        let newest = names.iter().rposition(|name| name.ends_with(".snap")).unwrap_or(0);
        for name in names[..newest].iter().filter(|name| name.ends_with(".snap") || name.ends_with(".part")) {
            match self.disk.remove(&self.dir.join(name)) {
                // One snapshot may be installed while another is written.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed?,
            }
        }
        Ok(())
    }
}

/// Writes a snapshot's content through [`io::Write`].
#[derive(Debug)]
pub(crate) struct SnapshotWriter {
    store: SnapshotStore,
    temporary: PathBuf,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    at: u64,
    /// Bytes that were flushed.
    flushed: u64,
    chunk: Vec<u8>,
    content: u64,
}

impl SnapshotWriter {
    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_at(bytes, self.at)?;
        self.at += bytes.len() as u64;
        self.store.progress.lock().written_bytes = self.at;
        if self.at - self.flushed >= FLUSH_BYTES {
            self.file.sync()?;
            self.flushed = self.at;
        }
        Ok(())
    }

    fn put_framed(&mut self, bytes: &[u8]) -> io::Result<()> {
        let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
        let mut frame = Vec::with_capacity(bytes.len() + 8);
        frame.extend_from_slice(&length.to_le_bytes());
        frame.extend_from_slice(&crc32c::crc32c(bytes).to_le_bytes());
        frame.extend_from_slice(bytes);
        self.put(&frame)
    }

    fn flush_chunk(&mut self) -> io::Result<()> {
        if !self.chunk.is_empty() {
            let chunk = std::mem::take(&mut self.chunk);
            self.put_framed(&chunk)?;
            self.content += chunk.len() as u64;
            self.chunk = chunk;
            self.chunk.clear();
        }
        Ok(())
    }

    /// Makes the snapshot durable and the newest.
    pub(crate) fn finish(mut self) -> io::Result<SnapshotFile> {
        self.flush_chunk()?;
        let total = self.content.to_le_bytes();
        self.put_framed(&[])?;
        self.put_framed(&total)?;
        self.store.adopt(&self.temporary, &self.path, self.file)
    }
}

impl Write for SnapshotWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(CHUNK_BYTES - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..taken]);
        if self.chunk.len() == CHUNK_BYTES {
            self.flush_chunk()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a snapshot's content through [`io::Read`]. Verifies each chunk, and fails on a truncated file.
#[derive(Debug)]
pub(crate) struct SnapshotReader {
    file: SnapshotFile,
    head: SnapshotHead,
    at: u64,
    chunk: Vec<u8>,
    chunk_at: usize,
    content: u64,
    ended: bool,
}

impl SnapshotReader {
    pub(crate) fn new(file: &SnapshotFile) -> io::Result<Self> {
        let mut magic = [0; 8];
        file.file.read_at(&mut magic, 0)?;
        let mut at = 8;
        if let Some(other) = json_repr::other_format(&magic, MAGIC) {
            let what = format!("snapshot {}: {other}", file.path.display());
            return Err(io::Error::new(io::ErrorKind::InvalidData, what));
        }
        if &magic != MAGIC {
            return Err(damaged(file, 0, "not a snapshot"));
        }
        let mut json = Vec::new();
        read_frame(file, &mut at, HEAD_BYTES_MAX, &mut json)?;
        let head = serde_json::from_slice(&json).map_err(|e| damaged(file, 8, &e.to_string()))?;
        Ok(Self { file: file.clone(), head, at, chunk: Vec::new(), chunk_at: 0, content: 0, ended: false })
    }

    pub(crate) fn head(&self) -> &SnapshotHead {
        &self.head
    }

    fn next_chunk(&mut self) -> io::Result<()> {
        read_frame(&self.file, &mut self.at, CHUNK_BYTES, &mut self.chunk)?;
        self.chunk_at = 0;
        self.content += self.chunk.len() as u64;
        if self.chunk.is_empty() {
            self.ended = true;
            let mut total = Vec::new();
            read_frame(&self.file, &mut self.at, 8, &mut total)?;
            if total != self.content.to_le_bytes() {
                return Err(damaged(&self.file, self.at, "length does not match"));
            }
        }
        Ok(())
    }
}

impl Read for SnapshotReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.chunk_at == self.chunk.len() && !self.ended {
            self.next_chunk()?;
        }
        let given = out.len().min(self.chunk.len() - self.chunk_at);
        out[..given].copy_from_slice(&self.chunk[self.chunk_at..self.chunk_at + given]);
        self.chunk_at += given;
        Ok(given)
    }
}

fn damaged(file: &SnapshotFile, offset: u64, what: &str) -> io::Error {
    let path = file.path.display();
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("snapshot {path} is damaged at offset {offset}: {what}"),
    )
}

/// Reads the frame at `at` into the reusable buffer `bytes`, and advances `at`.
fn read_frame(file: &SnapshotFile, at: &mut u64, bytes_max: usize, bytes: &mut Vec<u8>) -> io::Result<()> {
    let mut head = [0; 8];
    file.file.read_at(&mut head, *at).map_err(|e| damaged(file, *at, &e.to_string()))?;
    let word = |from: usize| u32::from_le_bytes([head[from], head[from + 1], head[from + 2], head[from + 3]]);
    let (length, crc) = (word(0) as usize, word(4));
    if length > bytes_max {
        return Err(damaged(file, *at, "a chunk is too long"));
    }
    bytes.resize(length, 0);
    file.file.read_at(bytes, *at + 8).map_err(|e| damaged(file, *at, &e.to_string()))?;
    if crc32c::crc32c(bytes) != crc {
        return Err(damaged(file, *at, "a checksum does not match"));
    }
    *at += 8 + length as u64;
    Ok(())
}

#[cfg(test)]
mod tests;
