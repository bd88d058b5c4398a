//! One record of the stream.
//!
//! `payload length u32 | crc32c u32 | sequence number u64 | durable below u64 | kind u8 | payload`, little-endian. The
//! checksum covers everything after it. Its seed is a secret of the data directory, so client data cannot pass for a
//! record. Sequence numbers have no gaps. `durable below` says which records were known to be flushed when this one was
//! created. Recovery uses it to tell a torn tail (no later valid record marks it durable) from damage to durable data.

use std::{io, sync::Arc};

use bytes::{Buf, Bytes};

use crate::{codec, disk::DiskFile, types::Entry};

/// Bytes before the payload.
pub(super) const HEADER_BYTES: usize = 25;
/// Longest payload that is accepted.
const PAYLOAD_BYTES_MAX: usize = 64 << 20;

/// The type of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Entry = 1,
    Vote = 2,
    Committed = 3,
    Truncate = 4,
    Purge = 5,
}

impl Kind {
    fn from_tag(tag: u8) -> Option<Self> {
        [Self::Entry, Self::Vote, Self::Committed, Self::Truncate, Self::Purge]
            .into_iter()
            .find(|kind| *kind as u8 == tag)
    }
}

/// A record that was read and whose checksum holds.
#[derive(Debug)]
pub(super) struct Record {
    pub(super) seq: u64,
    pub(super) durable_below: u64,
    pub(super) kind: Kind,
    pub(super) payload: Bytes,
    /// Length of the record, including its header.
    pub(super) bytes: usize,
}

/// Checksum start value for a data directory.
pub(super) fn seed(store: u64) -> u32 {
    crc32c::crc32c(&store.to_le_bytes())
}

/// Appends a record to `out` and returns its offset there and its length.
pub(super) fn put(
    out: &mut Vec<u8>,
    seed: u32,
    seq: u64,
    durable_below: u64,
    kind: Kind,
    fill: impl FnOnce(&mut Vec<u8>),
) -> io::Result<(usize, u32)> {
    let at = out.len();
    // Build the header in one piece, because this runs for every entry.
    let mut header = [0; HEADER_BYTES];
    header[8..16].copy_from_slice(&seq.to_le_bytes());
    header[16..24].copy_from_slice(&durable_below.to_le_bytes());
    header[24] = kind as u8;
    out.extend_from_slice(&header);
    fill(out);
    let payload = out.len() - at - HEADER_BYTES;
    if payload > PAYLOAD_BYTES_MAX {
        out.truncate(at);
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "a log entry is larger than 64 MiB"));
    }
    let payload = u32::try_from(payload).map_err(io::Error::other)?;
    let crc = crc32c::crc32c_append(seed, &out[at + 8..]);
    out[at..at + 4].copy_from_slice(&payload.to_le_bytes());
    out[at + 4..at + 8].copy_from_slice(&crc.to_le_bytes());
    Ok((at, u32::try_from(out.len() - at).map_err(io::Error::other)?))
}

/// Sequence number and length of a plausible record at the front of `input`. The record may be incomplete.
pub(super) fn peek_header(input: &[u8]) -> Option<(u64, usize)> {
    let mut head = input.get(..HEADER_BYTES)?;
    // Do the check that rejects most offsets first, because recovery tries every offset.
    Kind::from_tag(head[HEADER_BYTES - 1])?;
    let payload = head.get_u32_le() as usize;
    head.advance(4);
    let (seq, durable_below) = (head.get_u64_le(), head.get_u64_le());
    let plausible = payload <= PAYLOAD_BYTES_MAX && durable_below <= seq;
    plausible.then_some((seq, HEADER_BYTES + payload))
}

/// Reads the record at the front of `input`, if there is a whole one.
pub(super) fn get(input: &Bytes, seed: u32) -> Option<Record> {
    let (seq, bytes) = peek_header(input)?;
    let mut head = input.get(4..HEADER_BYTES)?;
    let crc = head.get_u32_le();
    head.advance(8);
    let durable_below = head.get_u64_le();
    let kind = Kind::from_tag(head.get_u8())?;
    let covered = input.get(8..bytes)?;
    if crc32c::crc32c_append(seed, covered) != crc {
        return None;
    }
    Some(Record { seq, durable_below, kind, payload: input.slice(HEADER_BYTES..bytes), bytes })
}

/// Entries whose records lie near one another in one file, to be read with one call.
#[derive(Debug)]
pub(super) struct Extent {
    pub(super) file: Arc<dyn DiskFile>,
    /// Where each record begins and how long it is, in the order of the file.
    pub(super) records: Vec<(u64, u32)>,
}

impl Extent {
    /// Longest stretch of more than one record.
    const BYTES: u64 = 1 << 20;

    fn bounds(&self) -> (u64, u64) {
        let from = self.records.first().map_or(0, |(offset, _)| *offset);
        let to = self.records.last().map_or(0, |(offset, bytes)| offset + u64::from(*bytes));
        (from, to)
    }

    /// Adds the next entry's record if it follows closely in the same file. Returns whether it did.
    pub(super) fn try_extend(&mut self, file: &Arc<dyn DiskFile>, offset: u64, bytes: u32) -> bool {
        let (from, to) = self.bounds();
        let close = offset >= to && offset + u64::from(bytes) - from <= Self::BYTES;
        let takes = close && Arc::ptr_eq(file, &self.file);
        if takes {
            self.records.push((offset, bytes));
        }
        takes
    }

    /// Reads the entries back, checking their records again.
    pub(super) fn read(&self, seed: u32, entries: &mut Vec<Entry>) -> io::Result<()> {
        let (from, to) = self.bounds();
        let mut bytes = vec![0; usize::try_from(to - from).map_err(io::Error::other)?];
        self.file.read_at(&mut bytes, from)?;
        let bytes = Bytes::from(bytes);
        for &(offset, _) in &self.records {
            let at = usize::try_from(offset - from).map_err(io::Error::other)?;
            let record = get(&bytes.slice(at..), seed).filter(|record| record.kind == Kind::Entry);
            let record = record.ok_or_else(|| {
                let what = format!("log record at offset {offset} is damaged");
                io::Error::new(io::ErrorKind::InvalidData, what)
            })?;
            entries.push(codec::get_entry(record.payload)?);
        }
        Ok(())
    }
}
