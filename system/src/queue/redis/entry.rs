//! The encoding of a message as a stream entry.

use bytes::BytesMut;

use super::resp::{self, Malformed, Reply};
use super::{HEADER, ID, KEY, PAYLOAD};
use crate::delivery::Entry;
use crate::message::{Message, MessageId};

/// The id of a stream entry: milliseconds and a sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct EntryId(pub(super) u64, pub(super) u64);

impl EntryId {
    pub(super) fn read(text: &[u8]) -> Option<Self> {
        let dash = text.iter().rposition(|byte| *byte == b'-')?;
        Some(Self(resp::decimal(&text[..dash])?, resp::decimal(&text[dash + 1..])?))
    }

    /// Appends the id as a command argument.
    pub(super) fn write(self, into: &mut BytesMut) {
        let (mut time, mut number) = (itoa::Buffer::new(), itoa::Buffer::new());
        let (time, number) = (time.format(self.0), number.format(self.1));
        resp::begin_word(into, time.len() + 1 + number.len());
        for part in [time, "-", number, "\r\n"] {
            into.extend_from_slice(part.as_bytes());
        }
    }
}

impl std::fmt::Display for EntryId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.0, self.1)
    }
}

/// The next entry of a reply; `None` for one that was deleted while it was pending.
#[inline]
pub(super) fn read(reply: &mut Reply, attempt: Option<u32>) -> Result<Option<Entry<EntryId>>, Malformed> {
    reply.list()?;
    let id = EntryId::read(reply.word()?).ok_or(Malformed)?;
    let words = reply.list()?;
    if words == 0 {
        return Ok(None);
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
    Ok(Some(Entry::new(id, message, attempt)))
}
