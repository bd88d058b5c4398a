//! The encoding of a message as a stream entry.

use std::collections::VecDeque;

use bytes::BytesMut;

use super::resp::{self, Malformed, Reply};
use super::{HEADER, ID, KEY, PAYLOAD};
use crate::delivery::Entry;
use crate::message::{Message, MessageId};

/// The id of a stream entry: milliseconds and a sequence number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct EntryId(pub(super) u64, pub(super) u64);

impl EntryId {
    pub(super) fn read(text: &[u8]) -> Option<Self> {
        let dash = text.iter().rposition(|byte| *byte == b'-')?;
        Some(Self(resp::decimal(&text[..dash])?, resp::decimal(&text[dash + 1..])?))
    }

    /// One number, in the order of the ids.
    pub(super) fn offset(self) -> u128 {
        u128::from(self.0) << 64 | u128::from(self.1)
    }

    /// Appends the ids as command arguments.
    pub(super) fn write_all(ids: &[Self], into: &mut BytesMut) {
        // Many entries share a millisecond.
        for ids in ids.chunk_by(|a, b| a.0 == b.0) {
            let (mut time, mut number) = (itoa::Buffer::new(), itoa::Buffer::new());
            let time = time.format(ids[0].0).as_bytes();
            for id in ids {
                let number = number.format(id.1).as_bytes();
                resp::begin_word(into, time.len() + 1 + number.len());
                into.extend_from_slice(time);
                into.extend_from_slice(b"-");
                into.extend_from_slice(number);
                into.extend_from_slice(b"\r\n");
            }
        }
    }
}

impl std::fmt::Display for EntryId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.0, self.1)
    }
}

/// Appends the next entry of a reply to `into`, unless it was deleted while it was pending.
#[inline]
pub(super) fn read(
    reply: &mut Reply,
    attempt: Option<u32>,
    into: &mut VecDeque<Entry<EntryId>>,
) -> Result<(), Malformed> {
    reply.list()?;
    let id = EntryId::read(reply.word()?).ok_or(Malformed)?;
    let words = reply.list()?;
    if words == 0 {
        return Ok(());
    }
    let mut message = Message::default();
    for _ in 0..words / 2 {
        match reply.word()? {
            PAYLOAD => message.payload = reply.text()?,
            KEY => message.key = reply.text()?,
            ID => message.id = MessageId::from_utf8(reply.text()?).map_err(|_| Malformed)?,
            // Other clients may add arbitrary fields, which become headers.
            other => {
                let length = other.strip_prefix(HEADER).unwrap_or(other).len();
                message.headers.push((reply.end_of_word(length), reply.text()?));
            }
        }
    }
    into.push_back(Entry::new(id, message, attempt));
    Ok(())
}
