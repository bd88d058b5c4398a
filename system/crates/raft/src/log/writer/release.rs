//! Gives disk space back when the disk is nearly full.
//!
//! Pre-allocated and reused segments only make flushes faster. Without them the log takes little more than its entries.

use std::io;

use super::{Writer, segment};

impl Writer {
    /// Frees the spare segment, the unused ends of segments, and all that is purged.
    pub(super) fn release_space(&mut self) -> io::Result<()> {
        if self.cancel_spare() {
            segment::remove_spare(&*self.disk, &self.config.dir);
        }
        self.shrink_segments()?;
        let Some(purged) = self.written.0.purged else { return Ok(()) };
        self.remove_upto(purged.index, 0)?;
        // Only a whole segment can be removed, and not the one that is written to.
        if self.end <= segment::short_bytes(&self.config) || self.purged_at_rotation == Some(purged) {
            return Ok(());
        }
        let bytes = segment::short_bytes_within(&*self.disk, &self.config);
        match segment::prepare(&*self.disk, &self.config.dir, bytes, None) {
            Ok(file) => self.begin_segment(file)?,
            Err(error) if crate::disk::is_full(&error) => return Ok(()),
            Err(error) => return Err(error),
        }
        self.remove_upto(purged.index, 0)
    }

    /// The newest segment keeps a short end, so that a vote still fits if another program takes all free space.
    fn shrink_segments(&mut self) -> io::Result<()> {
        for segment in &mut self.segments {
            if let Some(end) = segment.unused_from.take() {
                segment.file.shrink_to(end)?;
            }
        }
        let Some(newest) = self.segments.last() else { return Ok(()) };
        newest.file.shrink_to(self.end + segment::short_bytes(&self.config))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use openraft::{
        RaftLogReader as _,
        storage::{IOFlushed, RaftLogStorage as _},
        type_config::TypeConfigExt as _,
    };

    use crate::{
        disk::{
            Disk as _,
            memory::{Fault, MemoryDisk},
        },
        log::{LogConfig, LogHandle, LogStore},
        types::{Command, Entry, LeaderId, LogId, Payload, Types},
    };

    const ENTRIES: u64 = 20;

    fn open(disk: &MemoryDisk) -> (LogStore, LogHandle) {
        let config = LogConfig { segment_bytes: 4096, ..LogConfig::new("/wal", 1) };
        LogStore::open(Arc::new(disk.clone()), config).unwrap()
    }

    fn id(index: u64) -> LogId {
        LogId { leader_id: LeaderId { term: 1, node_id: 1 }, index }
    }

    /// Purges up to `purged` and releases space. The power fails after so many operations of that.
    async fn release(purged: u64, operations: u64) -> MemoryDisk {
        let disk = MemoryDisk::new();
        let (mut log, handle) = open(&disk);
        for index in 0..ENTRIES {
            let entry = Entry { log_id: id(index), payload: Payload::Normal(Command(vec![1; 300].into())) };
            let (done, durable) = Types::oneshot();
            log.append([entry], IOFlushed::signal(done)).await.unwrap();
            durable.await.unwrap().unwrap();
        }
        disk.fail_at(disk.operations() + operations, Fault::PowerLoss);
        log.purge(id(purged)).await.unwrap();
        log.usage().release_space();
        handle.close();
        disk
    }

    #[tokio::test]
    async fn even_the_newest_segment_is_removed_once_it_is_purged() {
        let disk = release(ENTRIES - 1, 1000).await;
        let names = disk.list("/wal".as_ref()).unwrap();
        assert_eq!(names, ["0000000000000003.log"]);
    }

    #[tokio::test]
    async fn a_power_loss_meanwhile_loses_no_entry() {
        for (purged, operations) in
            [15, ENTRIES - 1].into_iter().flat_map(|purged| (1..20).map(move |at| (purged, at)))
        {
            let disk = release(purged, operations).await;
            for survives in [0, 1, u64::MAX] {
                let (mut log, handle) = open(&disk.after_power_loss(|bound| survives.min(bound - 1)));
                assert_eq!(log.get_log_state().await.unwrap().last_log_id, Some(id(ENTRIES - 1)));
                let kept = log.get_log_reader().await.try_get_log_entries(purged + 1..).await.unwrap();
                assert_eq!(kept.len() as u64, ENTRIES - 1 - purged, "after {operations} operations");
                handle.close();
            }
        }
    }
}
