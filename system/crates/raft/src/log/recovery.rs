//! Reads the segments back at start.
//!
//! The stream ends at the first record with a bad checksum or an unexpected sequence number; a reused segment may end
//! in older records. Durable data was damaged if a later record marks the missing one as durable, or if another segment
//! follows that starts at a higher number. The store then refuses to open and reports the position. Otherwise the end
//! is a torn write. Recovery zeroes its remains, so that they cannot pass for the continuation of later writes, and the
//! log continues from there.
//!
//! A record that reads back is not necessarily on disk: after a failed flush, Linux keeps the data in the page cache as
//! if it had been flushed. So recovery rewrites every record that no later record marks as durable, which is at most
//! one batch.

use std::{collections::VecDeque, io, path::PathBuf};

use bytes::Bytes;

use super::{
    LogConfig,
    index::{Index, LogMetadata},
    record::{self, Kind, Record},
    segment::{self, HEADER_BYTES, Header, Segment},
};
use crate::{
    codec::{self, CodecError},
    disk::Disk,
    json_repr,
};

/// Number of a log's first record.
const FIRST_SEQ: u64 = 1;

/// Why a log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The disk failed.
    #[error("{what} failed")]
    Io {
        /// What was being done.
        what: String,
        /// The I/O error.
        source: io::Error,
    },
    /// The log existed before and is now missing.
    #[error("the log in {} is gone; restore the directory, or remove this member and add it again under a new id with an empty data directory", .0.display())]
    Missing(PathBuf),
    /// Durable data is unreadable.
    #[error("log segment {} is damaged at offset {offset}: {what}; restore the file, or remove this member and add it again under a new id", path.display())]
    Damaged {
        /// The segment.
        path: PathBuf,
        /// Where in it.
        offset: u64,
        /// What was found there.
        what: String,
    },
}

/// What was found on disk.
pub(super) struct Recovered {
    pub(super) index: Index,
    pub(super) next_seq: u64,
    pub(super) segments: Segments,
}

/// The segments, oldest first, and where the newest ends.
pub(super) struct Segments {
    pub(super) all: Vec<Segment>,
    pub(super) end: u64,
}

fn io_error(what: impl Into<String>) -> impl FnOnce(io::Error) -> OpenError {
    let what = what.into();
    move |source| OpenError::Io { what, source }
}

pub(super) fn recover(disk: &dyn Disk, config: &LogConfig, seed: u32) -> Result<Recovered, OpenError> {
    let names = disk.list(&config.dir).map_err(io_error(format!("listing {}", config.dir.display())))?;
    let mut index = Index::new(config.cache_bytes);
    let numbers: Vec<u64> = names.iter().filter_map(|name| segment::number_of(name)).collect();
    if numbers.is_empty() && config.exists {
        return Err(OpenError::Missing(config.dir.clone()));
    }
    let mut all: Vec<Segment> = Vec::new();
    let mut first_seq = None;
    let mut next_seq = None;
    let mut end = 0;
    for (position, &number) in numbers.iter().enumerate() {
        let path = config.dir.join(segment::file_name(number));
        let file = disk.open(&path).map_err(io_error(format!("opening {}", path.display())))?;
        let mut scan = Scan {
            seed,
            last: position + 1 == numbers.len(),
            segment: Segment { number, path, file, last_index: None, unused_from: None },
            unconfirmed: VecDeque::new(),
        };
        let content = scan.read()?;
        let header = scan.header(&content)?;
        if let Some(before) = all.last()
            && (before.number + 1 != number || next_seq.is_some_and(|seq| seq > header.first_seq))
        {
            let what = format!("it does not follow segment {:016x}", before.number);
            return Err(scan.damaged(0, what));
        }
        if let (Some(before), Some(seq)) = (all.last(), next_seq.filter(|seq| *seq != header.first_seq)) {
            let what = format!("record {seq} is invalid, but later segments exist");
            return Err(OpenError::Damaged { path: before.path.clone(), offset: end, what });
        }
        if all.is_empty() {
            index.marks = header.marks;
            first_seq = Some(header.first_seq);
        }
        let mut seq = header.first_seq;
        end = scan.replay(&content, &mut seq, &mut index)?;
        next_seq = Some(seq);
        if !scan.last {
            scan.segment.unused_from = Some(end);
        }
        all.push(scan.segment);
    }
    // Segments are removed from the front only after a purge that is found further on.
    let missing = match index.marks.purged {
        Some(purged) => index.first_index().is_some_and(|first| first > purged.index.saturating_add(1)),
        None => first_seq.is_some_and(|seq| seq != FIRST_SEQ),
    };
    if let (true, Some(segment)) = (missing, all.first()) {
        let what = "segments before it are missing".into();
        return Err(OpenError::Damaged { path: segment.path.clone(), offset: 0, what });
    }
    let next_seq = match next_seq {
        // What a killed process wrote may still be in the page cache only; from here on it counts as durable.
        Some(seq) => {
            for segment in &all {
                segment.file.sync().map_err(io_error(format!("flushing {}", segment.path.display())))?;
            }
            disk.sync_dir(&config.dir).map_err(io_error(format!("flushing {}", config.dir.display())))?;
            seq
        }
        None => {
            let marks = LogMetadata::default();
            let make = || {
                let file = segment::prepare(disk, &config.dir, segment::bytes_within(disk, config, 0), None)?;
                let header = Header { number: 1, first_seq: FIRST_SEQ, marks };
                segment::begin(disk, &config.dir, file, &header, seed)
            };
            all.push(make().map_err(io_error(format!("making a segment in {}", config.dir.display())))?);
            end = HEADER_BYTES;
            FIRST_SEQ
        }
    };
    Ok(Recovered { index, next_seq, segments: Segments { all, end } })
}

struct Scan {
    seed: u32,
    last: bool,
    segment: Segment,
    /// Sequence numbers and offsets of the last segment's records that no later record marks as durable. Every other
    /// segment was flushed before its successor was started.
    unconfirmed: VecDeque<(u64, usize)>,
}

impl Scan {
    fn damaged(&self, offset: u64, what: impl Into<String>) -> OpenError {
        OpenError::Damaged { path: self.segment.path.clone(), offset, what: what.into() }
    }

    fn read(&self) -> Result<Bytes, OpenError> {
        let what = || format!("reading {}", self.segment.path.display());
        let bytes = self.segment.file.bytes().map_err(io_error(what()))?;
        let mut content = vec![0; usize::try_from(bytes).map_err(|e| io_error(what())(io::Error::other(e)))?];
        self.segment.file.read_at(&mut content, 0).map_err(io_error(what()))?;
        Ok(Bytes::from(content))
    }

    fn header(&self, content: &Bytes) -> Result<Header, OpenError> {
        if let Some(other) = json_repr::other_format(content.get(..8).unwrap_or_default(), segment::MAGIC) {
            let what = format!("opening {}", self.segment.path.display());
            return Err(io_error(what)(io::Error::new(io::ErrorKind::InvalidData, other)));
        }
        Header::decode(content, self.seed)
            .filter(|header| header.number == self.segment.number)
            .ok_or_else(|| self.damaged(0, "no valid header of this data directory"))
    }

    fn replay(&mut self, content: &Bytes, seq: &mut u64, index: &mut Index) -> Result<u64, OpenError> {
        let mut at = usize::try_from(HEADER_BYTES).unwrap_or(0);
        while let Some(record) = record::get(&content.slice(at.min(content.len())..), self.seed) {
            if record.seq != *seq {
                break;
            }
            let bytes = record.bytes;
            if self.last {
                self.unconfirmed.push_back((record.seq, at));
                while self.unconfirmed.pop_front_if(|(seq, _)| *seq < record.durable_below).is_some() {}
            }
            self.apply(record, at as u64, index)?;
            *seq = seq.saturating_add(1);
            at += bytes;
        }
        if self.last {
            self.end_of_stream(&content.slice(at.min(content.len())..), *seq, at as u64)?;
        }
        if let Some((_, from)) = self.unconfirmed.front() {
            let what = || format!("writing the end of {} again", self.segment.path.display());
            self.segment.file.write_at(&content[*from..at], *from as u64).map_err(io_error(what()))?;
        }
        Ok(at as u64)
    }

    /// Decides whether what follows the last good record is the torn end of a write, and zeroes it if so.
    fn end_of_stream(&self, rest: &Bytes, seq: u64, at: u64) -> Result<(), OpenError> {
        let mut torn = 0;
        // A new segment is mostly zeros, which need no scan.
        for later in 0..without_zeros_at_end(rest).len() {
            // Older records are left from an earlier use of the file.
            let newer = |(number, _): &(u64, usize)| *number >= seq && *number - seq <= u64::from(u32::MAX);
            let Some((_, bytes)) = record::peek_header(&rest[later..]).filter(newer) else { continue };
            if let Some(record) = record::get(&rest.slice(later..), self.seed)
                && record.durable_below > seq
            {
                let what = format!("record {seq} is invalid, but the later record {} is valid", record.seq);
                return Err(self.damaged(at, what));
            }
            torn = torn.max(later + bytes).min(rest.len());
        }
        if torn == 0 {
            return Ok(());
        }
        tracing::warn!(file = %self.segment.path.display(), offset = at, bytes = torn, "torn end of the log removed");
        let what = || format!("repairing {}", self.segment.path.display());
        self.segment.file.write_at(&vec![0; torn], at).map_err(io_error(what()))?;
        self.segment.file.sync().map_err(|error| {
            // The next start must see what is still on the disk, not zeros that only the page cache has.
            let _ = self.segment.file.write_at(&rest[..torn], at);
            io_error(what())(error)
        })
    }

    fn apply(&mut self, record: Record, at: u64, index: &mut Index) -> Result<(), OpenError> {
        let bytes = u32::try_from(record.bytes).map_err(|_| self.damaged(at, "a record is too long"))?;
        index.count(bytes);
        let mut payload = record.payload;
        let invalid = |error: CodecError| self.damaged(at, error.to_string());
        match record.kind {
            Kind::Entry => {
                let log_id = codec::get_log_id(&mut payload).map_err(invalid)?;
                if log_id.index == u64::MAX || index.next_index().is_some_and(|next| next != log_id.index) {
                    return Err(self.damaged(at, format!("entry {} does not follow", log_id.index)));
                }
                index.push_on_disk(log_id, &self.segment.file, at, bytes);
                self.segment.last_index = self.segment.last_index.max(Some(log_id.index));
            }
            Kind::Vote => index.marks.vote = Some(codec::get_vote(&mut payload).map_err(invalid)?),
            Kind::Committed => {
                index.marks.committed = codec::get_log_id_option(&mut payload).map_err(invalid)?
            }
            Kind::Truncate => {
                let last = codec::get_log_id_option(&mut payload).map_err(invalid)?;
                index.truncate_after(last.map(|id| id.index));
            }
            Kind::Purge => index.purge(codec::get_log_id(&mut payload).map_err(invalid)?),
        }
        Ok(())
    }
}

/// Compares whole blocks first, since a segment has tens of megabytes.
fn without_zeros_at_end(mut bytes: &[u8]) -> &[u8] {
    const ZEROS: &[u8] = &[0; 4096];
    while let Some(rest) = bytes.strip_suffix(ZEROS) {
        bytes = rest;
    }
    let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    &bytes[..end]
}
