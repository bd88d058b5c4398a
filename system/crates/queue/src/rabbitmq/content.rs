//! Converts between a [`Message`] and AMQP content: the id is `message-id`, the key a header.

use std::io;

use bytes::{Buf as _, Bytes, BytesMut};

use super::frame::{self, Writer};
use crate::message::{Message, MessageId};

/// The highest `max_message_size` that RabbitMQ allows.
pub(super) const LONGEST_BODY: usize = 512 * 1024 * 1024;
pub(super) const KEY: &str = "queuebench-key";

/// Bits of the property flags, and the properties that lie between those we use.
const BEFORE_HEADERS: [u16; 2] = [1 << 15, 1 << 14];
pub(super) const HEADERS: u16 = 1 << 13;
pub(super) const DELIVERY_MODE: u16 = 1 << 12;
pub(super) const PRIORITY: u16 = 1 << 11;
const BEFORE_ID: [u16; 3] = [1 << 10, 1 << 9, 1 << 8];
const MESSAGE_ID: u16 = 1 << 7;

pub(super) const PERSISTENT: u8 = 2;
/// Makes the server return a message that it cannot route to any queue.
pub(super) const MANDATORY: u8 = 1;

/// Appends the frames that publish `message`. Returns false and appends nothing if AMQP cannot carry its headers.
pub(super) fn publish(into: &mut BytesMut, exchange: &str, message: &Message, longest_frame: usize) -> bool {
    let Message { id, key, payload, headers } = message;
    let has_headers = !key.is_empty() || !headers.is_empty();
    let flags =
        DELIVERY_MODE | if has_headers { HEADERS } else { 0 } | if id.is_empty() { 0 } else { MESSAGE_ID };
    let start = into.len();
    Writer(into).method(frame::BASIC_PUBLISH, |to| to.u16(0).short(exchange).short("").u8(MANDATORY));
    Writer(into).frame(frame::HEADER, frame::CHANNEL, |to| {
        let mut to = to.u16(frame::BASIC_PUBLISH.0).u16(0).u64(payload.len() as u64).u16(flags);
        if has_headers {
            to = to.sized(|to| {
                let to = if key.is_empty() { to } else { to.text_field(KEY, key) };
                headers.iter().fold(to, |to, (name, value)| to.text_field(name, value))
            });
        }
        if id.is_empty() { to.u8(PERSISTENT) } else { to.u8(PERSISTENT).short(id.as_bytes()) }
    });
    if into.len() - start > longest_frame
        || id.as_bytes().len() > 255
        || headers.iter().any(|(name, _)| name.len() > 255)
    {
        into.truncate(start);
        return false;
    }
    for part in payload.chunks(longest_frame - frame::OVERHEAD) {
        Writer(into).frame(frame::BODY, frame::CHANNEL, |to| to.raw(part));
    }
    true
}

/// A message whose header frame has arrived.
pub(super) struct Incoming {
    pub(super) message: Message,
    /// The message's offset, if it comes from a stream.
    pub(super) offset: Option<i64>,
    length: usize,
    parts: BytesMut,
}

impl Incoming {
    pub(super) fn new(mut header: Bytes) -> io::Result<Self> {
        let header = &mut header;
        header.try_get_u32()?;
        let length = usize::try_from(header.try_get_u64()?).ok().filter(|length| *length <= LONGEST_BODY);
        let flags = header.try_get_u16()?;
        let skip = |header: &mut Bytes, properties: &[u16]| {
            properties
                .iter()
                .filter(|bit| flags & **bit != 0)
                .try_for_each(|_| frame::short_string(header).map(drop))
        };
        let (mut message, mut offset) = (Message::default(), None);
        skip(header, &BEFORE_HEADERS)?;
        if flags & HEADERS != 0 {
            frame::table(header, |name, kind, mut value| match kind {
                b'S' | b'x' if name == KEY => message.key = value,
                b'S' | b'x' => message.headers.push((name, value)),
                b'l' if name == "x-stream-offset" => offset = Some(value.get_i64()),
                _ => {}
            })?;
        }
        frame::take(header, (flags & (DELIVERY_MODE | PRIORITY)).count_ones() as usize)?;
        skip(header, &BEFORE_ID)?;
        if flags & MESSAGE_ID != 0 {
            message.id = MessageId::from_utf8(frame::short_string(header)?).unwrap_or_default();
        }
        Ok(Self { message, offset, length: length.ok_or_else(frame::malformed)?, parts: BytesMut::new() })
    }

    /// Adds a body frame. A body of one frame is not copied.
    pub(super) fn add(&mut self, part: Bytes) {
        if part.len() == self.length {
            self.message.payload = part;
            return;
        }
        self.parts.extend_from_slice(&part);
        if self.parts.len() >= self.length {
            self.message.payload = self.parts.split().freeze();
        }
    }

    pub(super) fn is_whole(&self) -> bool {
        self.message.payload.len() >= self.length
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::frame::Frame;
    use super::*;

    fn read(mut wire: BytesMut) -> io::Result<Option<Message>> {
        let mut incoming = None;
        while let Some(frame) = frame::next(&mut wire)? {
            match frame {
                Frame::Header(header) => incoming = Some(Incoming::new(header)?),
                Frame::Body(part) => incoming.as_mut().ok_or_else(frame::malformed)?.add(part),
                Frame::Method(..) | Frame::Heartbeat => {}
            }
        }
        Ok(incoming.filter(Incoming::is_whole).map(|incoming| incoming.message))
    }

    proptest! {
        #[test]
        fn a_message_reads_back_and_a_cut_one_does_not(
            payload in vec(any::<u8>(), 0..900), key in vec(any::<u8>(), 0..9), id in ".{0,9}", at: prop::sample::Index,
        ) {
            let message = Message::new(payload).with_key(key).with_id(id);
            let mut wire = BytesMut::new();
            prop_assert!(publish(&mut wire, "e", &message, 256));
            prop_assert_eq!(read(wire.clone()).unwrap(), Some(message));
            wire.truncate(at.index(wire.len()));
            prop_assert_eq!(read(wire).unwrap(), None);
        }
    }

    #[test]
    fn an_id_that_amqp_cannot_carry_writes_nothing() {
        let mut wire = BytesMut::new();
        assert!(!publish(&mut wire, "e", &Message::new("").with_id("x".repeat(256)), 4096));
        assert!(wire.is_empty());
    }
}
