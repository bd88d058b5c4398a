//! The store's form in snapshots.
//!
//! Numbers are little-endian and fixed in width; byte strings are prefixed with their length. The order is: format
//! number, scalar fields, the last consistency check, leases, every key with its versions in key order, uncompacted
//! changes, cached responses. Format 1, which is still read, has neither checks nor leases.

use std::{
    io::{self, Read, Write},
    sync::Arc,
};

use bytes::{Buf, BufMut, Bytes};
use imbl::OrdSet;

use super::store::{History, LastCheck, Lease, Store, Version};

pub(super) const FORMAT: u64 = 2;
/// The oldest format that is read.
const FORMAT_MIN: u64 = 1;
/// Longest field that is accepted when a snapshot is read.
const FIELD_BYTES_MAX: usize = 64 << 20;
/// Size of one read. It is much larger than a typical field, so that most fields come from the buffer.
const BUFFER_BYTES: usize = 256 << 10;

/// Writes a store.
pub(super) fn write(store: &Store, out: &mut dyn Write) -> io::Result<()> {
    write_keys(store, out)?;
    let mut buffer = Vec::new();
    out.write_all(&(store.answer_order.len() as u64).to_le_bytes())?;
    for id in &store.answer_order {
        buffer.clear();
        put_bytes(&mut buffer, id);
        put_bytes(&mut buffer, store.answers.get(id).map_or(&[], |answer| &answer[..]));
        out.write_all(&buffer)?;
    }
    Ok(())
}

/// Writes everything except the cached responses. The same state gives the same bytes on every member.
fn write_keys(store: &Store, out: &mut dyn Write) -> io::Result<()> {
    let mut buffer = Vec::new();
    buffer.put_u64_le(FORMAT);
    buffer.put_i64_le(store.revision);
    buffer.put_i64_le(store.compacted);
    buffer.put_u64_le(u64::from(store.no_space));
    buffer.put_u64_le(store.bytes);
    buffer.put_i64_le(store.checked.number);
    buffer.put_u64_le(store.checked.answers);
    buffer.put_u64_le(store.checked.format);
    buffer.put_u64_le(store.checked.hash.into());
    buffer.put_u64_le(store.checked.differs.into());
    buffer.put_u64_le(store.leases.len() as u64);
    for (id, lease) in &store.leases {
        // A lease's keys are not written here, because each key records its lease.
        buffer.put_i64_le(*id);
        buffer.put_i64_le(lease.ttl);
    }
    buffer.put_u64_le(store.keys.len() as u64);
    out.write_all(&buffer)?;
    for (key, history) in &store.keys {
        buffer.clear();
        put_bytes(&mut buffer, key);
        buffer.put_u64_le(history.len() as u64);
        for version in history.iter() {
            buffer.put_i64_le(version.mod_revision);
            buffer.put_i64_le(version.create_revision);
            buffer.put_i64_le(version.version);
            buffer.put_i64_le(version.lease);
            buffer.put_u8(u8::from(version.value.is_some()));
            if let Some(value) = &version.value {
                put_bytes(&mut buffer, value);
            }
        }
        out.write_all(&buffer)?;
    }
    out.write_all(&(store.changes.len() as u64).to_le_bytes())?;
    for (revision, key) in &store.changes {
        buffer.clear();
        buffer.put_i64_le(*revision);
        put_bytes(&mut buffer, key);
        out.write_all(&buffer)?;
    }
    Ok(())
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u64_le(bytes.len() as u64);
    out.put_slice(bytes);
}

/// A checksum of the state without the cached responses. Those keep the encoding of the version that produced them, so
/// they differ between members for a while after a rolling upgrade.
pub(super) fn hash(store: &Store) -> u32 {
    let mut hash = crc32c::Crc32cWriter::new(io::sink());
    // Writing to a sink cannot fail.
    let _ = write_keys(store, &mut hash);
    hash.crc32c()
}

/// Reads a store back, of any format since [`FORMAT_MIN`].
pub(super) fn read(input: &mut dyn Read) -> io::Result<Store> {
    let mut input = Input { input, buffer: Vec::new(), at: 0, format: FORMAT };
    input.format = input.u64()?;
    if !(FORMAT_MIN..=FORMAT).contains(&input.format) {
        let what = format!("the snapshot has format {}; known are {FORMAT_MIN} to {FORMAT}", input.format);
        return Err(invalid(what));
    }
    let mut store = Store {
        revision: input.i64()?,
        compacted: input.i64()?,
        no_space: input.u64()? != 0,
        bytes: input.u64()?,
        ..Store::default()
    };
    if input.format > 1 {
        store.checked = LastCheck {
            number: input.i64()?,
            answers: input.u64()?,
            format: input.u64()?,
            hash: u32::try_from(input.u64()?).map_err(io::Error::other)?,
            differs: input.u64()? != 0,
        };
        for _ in 0..input.u64()? {
            let (id, ttl) = (input.i64()?, input.i64()?);
            store.leases.insert(id, Lease { ttl, keys: OrdSet::new() });
        }
    }
    for _ in 0..input.u64()? {
        let key = input.bytes()?;
        let versions = input.u64()?;
        if versions == 0 {
            return Err(invalid("a key of the snapshot has no version".into()));
        }
        let mut history = History::new(input.version()?);
        for _ in 1..versions {
            history.push(input.version()?);
        }
        if let Some(lease) = store.leases.get_mut(&history.newest().lease) {
            lease.keys.insert(key.clone());
        }
        store.keys.insert(key, Arc::new(history));
    }
    for _ in 0..input.u64()? {
        let revision = input.i64()?;
        let key = input.bytes()?;
        // The same bytes as in the map, not a second copy of every key.
        let key = store.keys.get_key_value(&key).map_or(key.clone(), |(stored, _)| stored.clone());
        store.changes.push_back((revision, key));
    }
    for _ in 0..input.u64()? {
        let (id, answer) = (input.bytes()?, input.bytes()?);
        store.remember(id, answer);
    }
    Ok(store)
}

fn invalid(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// Takes fields out of a buffer that is filled with large reads.
struct Input<'a> {
    input: &'a mut dyn Read,
    buffer: Vec<u8>,
    /// Bytes of the buffer that are consumed.
    at: usize,
    format: u64,
}

impl Input<'_> {
    /// The next `length` bytes.
    #[inline]
    fn take(&mut self, length: usize) -> io::Result<&[u8]> {
        if self.buffer.len() - self.at < length {
            self.fill(length)?;
        }
        let from = self.at;
        self.at += length;
        Ok(&self.buffer[from..self.at])
    }

    /// Reads until the buffer holds `length` unconsumed bytes.
    #[cold]
    fn fill(&mut self, length: usize) -> io::Result<()> {
        self.buffer.drain(..self.at);
        self.at = 0;
        while self.buffer.len() < length {
            let have = self.buffer.len();
            // Grow piece by piece, so that a corrupt length allocates no memory.
            self.buffer.resize(have + BUFFER_BYTES, 0);
            let read = self.input.read(&mut self.buffer[have..]);
            self.buffer.truncate(have + *read.as_ref().unwrap_or(&0));
            if read? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(())
    }

    fn u64(&mut self) -> io::Result<u64> {
        self.take(8).map(|mut bytes| bytes.get_u64_le())
    }

    fn i64(&mut self) -> io::Result<i64> {
        self.take(8).map(|mut bytes| bytes.get_i64_le())
    }

    fn bytes(&mut self) -> io::Result<Bytes> {
        let length = usize::try_from(self.u64()?).unwrap_or(usize::MAX);
        if length > FIELD_BYTES_MAX {
            return Err(invalid("a field of the snapshot is too long".into()));
        }
        // A copy, not a part of the buffer: one key would keep all its neighbours in memory.
        self.take(length).map(Bytes::copy_from_slice)
    }

    fn version(&mut self) -> io::Result<Version> {
        let (mod_revision, create_revision, version) = (self.i64()?, self.i64()?, self.i64()?);
        let lease = if self.format > 1 { self.i64()? } else { 0 };
        let value = if self.take(1)? == [0] { None } else { Some(self.bytes()?) };
        Ok(Version { mod_revision, create_revision, version, lease, value })
    }
}

#[cfg(test)]
mod tests;
