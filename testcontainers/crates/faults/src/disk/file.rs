//! The content of one file, with an undo log back to its last flush.
//!
//! Appends need no memory. A sector that is overwritten or truncated is kept in memory until the next flush.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use rand::RngExt as _;
use rand_pcg::Pcg64Mcg;

/// The unit that a disk writes atomically.
const SECTOR: u64 = 512;

#[derive(Debug)]
pub(super) struct Content {
    /// An unlinked file on the real disk, so it disappears with this process.
    backing: Arc<File>,
    length: u64,
    flushed_length: u64,
    /// The shortest length since the last flush. All data beyond it was appended.
    shortest: u64,
    /// The flushed content of each sector that has changed since, by offset.
    undo: BTreeMap<u64, Vec<u8>>,
}

impl Content {
    pub(super) fn new(directory: &Path) -> io::Result<Self> {
        let backing = Arc::new(tempfile::tempfile_in(directory)?);
        Ok(Self { backing, length: 0, flushed_length: 0, shortest: 0, undo: BTreeMap::new() })
    }

    pub(super) fn length(&self) -> u64 {
        self.length
    }

    pub(super) fn read(&self, offset: u64, most: u64) -> io::Result<Vec<u8>> {
        read(&self.backing, offset, most.min(self.length.saturating_sub(offset)))
    }

    pub(super) fn write(&mut self, offset: u64, data: &[u8]) -> io::Result<()> {
        let end = offset + data.len() as u64;
        self.save(offset, end)?;
        self.backing.write_all_at(data, offset)?;
        self.length = self.length.max(end);
        Ok(())
    }

    pub(super) fn set_length(&mut self, length: u64) -> io::Result<()> {
        self.save(length, self.length)?;
        self.backing.set_len(length)?;
        self.length = length;
        self.shortest = self.shortest.min(length);
        Ok(())
    }

    fn save(&mut self, from: u64, to: u64) -> io::Result<()> {
        for sector in from / SECTOR..to.min(self.flushed_length).div_ceil(SECTOR) {
            let offset = sector * SECTOR;
            if let Entry::Vacant(place) = self.undo.entry(offset) {
                place.insert(read(&self.backing, offset, SECTOR.min(self.flushed_length - offset))?);
            }
        }
        Ok(())
    }

    /// Marks the current content durable. Returns the real file, so that the caller can pay the cost of a real flush.
    pub(super) fn flush(&mut self) -> Arc<File> {
        self.undo.clear();
        self.flushed_length = self.length;
        self.shortest = self.length;
        Arc::clone(&self.backing)
    }

    /// Reverts to the last flush. If `torn`, about half of the overwritten sectors and a prefix of the appended data
    /// survive. A truncation survives with the appends after it, as on ext4, where it frees the old blocks.
    pub(super) fn revert(&mut self, torn: Option<&mut Pcg64Mcg>) -> io::Result<()> {
        let mut length = self.flushed_length;
        let shortest = self.shortest;
        if let Some(random) = torn
            && (shortest == length || random.random())
        {
            self.undo.retain(|offset, sector| {
                sector.truncate(usize::try_from(shortest.saturating_sub(*offset)).unwrap_or(usize::MAX));
                !sector.is_empty() && random.random()
            });
            length = shortest.max(random.random_range(shortest..=self.length) / SECTOR * SECTOR);
        }
        self.backing.set_len(length)?;
        for (offset, sector) in &self.undo {
            self.backing.write_all_at(sector, *offset)?;
        }
        self.length = length;
        self.flush();
        Ok(())
    }
}

fn read(file: &File, offset: u64, length: u64) -> io::Result<Vec<u8>> {
    let mut data = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    file.read_exact_at(&mut data, offset)?;
    Ok(data)
}
