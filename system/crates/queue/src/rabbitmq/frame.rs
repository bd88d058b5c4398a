//! Frames and field types of AMQP 0-9-1. Reading shares the input buffer and copies nothing.

use std::io;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

/// A class and a method of it. The reply to a request is the next method of its class.
pub(super) type Method = (u16, u16);

pub(super) const CONNECTION_START: Method = (10, 10);
pub(super) const CONNECTION_START_OK: Method = (10, 11);
pub(super) const CONNECTION_TUNE: Method = (10, 30);
pub(super) const CONNECTION_TUNE_OK: Method = (10, 31);
pub(super) const CONNECTION_OPEN: Method = (10, 40);
pub(super) const CONNECTION_CLOSE: Method = (10, 50);
pub(super) const CONNECTION_BLOCKED: Method = (10, 60);
pub(super) const CHANNEL_OPEN: Method = (20, 10);
pub(super) const CHANNEL_CLOSE: Method = (20, 40);
pub(super) const CHANNEL_CLOSE_OK: Method = (20, 41);
pub(super) const EXCHANGE_DECLARE: Method = (40, 10);
pub(super) const EXCHANGE_DELETE: Method = (40, 20);
pub(super) const EXCHANGE_BIND: Method = (40, 30);
pub(super) const QUEUE_DECLARE: Method = (50, 10);
pub(super) const QUEUE_BIND: Method = (50, 20);
pub(super) const QUEUE_DELETE: Method = (50, 40);
pub(super) const BASIC_QOS: Method = (60, 10);
pub(super) const BASIC_QOS_OK: Method = (60, 11);
pub(super) const BASIC_CONSUME: Method = (60, 20);
pub(super) const BASIC_CANCEL: Method = (60, 30);
pub(super) const BASIC_PUBLISH: Method = (60, 40);
pub(super) const BASIC_DELIVER: Method = (60, 60);
pub(super) const BASIC_ACK: Method = (60, 80);
pub(super) const BASIC_NACK: Method = (60, 120);
pub(super) const CONFIRM_SELECT: Method = (85, 10);

/// Flags of a declaration.
pub(super) const PASSIVE: u8 = 1;
pub(super) const DURABLE: u8 = 2;

const METHOD: u8 = 1;
pub(super) const HEADER: u8 = 2;
pub(super) const BODY: u8 = 3;
pub(super) const HEARTBEAT: u8 = 8;
const END: u8 = 0xCE;

/// The only channel that a connection opens.
pub(super) const CHANNEL: u16 = 1;
/// The maximum frame size that we offer, RabbitMQ's default.
pub(super) const LONGEST: u32 = 128 * 1024;
/// Type, channel and length before a frame's content, and the end mark behind it.
pub(super) const OVERHEAD: usize = 8;

pub(super) enum Frame {
    Method(Method, Bytes),
    Header(Bytes),
    Body(Bytes),
    Heartbeat,
}

pub(super) fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the answer is not AMQP 0-9-1")
}

/// Takes the first frame out of `input`, if all of it is there.
pub(super) fn next(input: &mut BytesMut) -> io::Result<Option<Frame>> {
    let Some(&[kind, _, _, a, b, c, d]) = input.first_chunk() else { return Ok(None) };
    let length = u32::from_be_bytes([a, b, c, d]);
    if length > LONGEST {
        return Err(malformed());
    }
    let length = length as usize;
    match input.get(length + OVERHEAD - 1) {
        None => return Ok(None),
        Some(&END) => input.advance(OVERHEAD - 1),
        Some(_) => return Err(malformed()),
    }
    let mut content = input.split_to(length).freeze();
    input.advance(1);
    Ok(Some(match kind {
        METHOD => Frame::Method((content.try_get_u16()?, content.try_get_u16()?), content),
        HEADER => Frame::Header(content),
        BODY => Frame::Body(content),
        HEARTBEAT => Frame::Heartbeat,
        _ => return Err(malformed()),
    }))
}

pub(super) fn take(from: &mut Bytes, length: usize) -> io::Result<Bytes> {
    if length <= from.len() { Ok(from.split_to(length)) } else { Err(malformed()) }
}

pub(super) fn short_string(from: &mut Bytes) -> io::Result<Bytes> {
    let length = from.try_get_u8()?;
    take(from, length.into())
}

fn long_string(from: &mut Bytes) -> io::Result<Bytes> {
    let length = from.try_get_u32()?;
    take(from, length as usize)
}

/// Calls `field` with the name, the type and the raw value of each field of a table.
pub(super) fn table(from: &mut Bytes, mut field: impl FnMut(Bytes, u8, Bytes)) -> io::Result<()> {
    let fields = &mut long_string(from)?;
    while !fields.is_empty() {
        let name = short_string(fields)?;
        let (kind, value) = value(fields)?;
        field(name, kind, value);
    }
    Ok(())
}

/// The type and the raw value of a table's field after its name, or of an array's item.
pub(super) fn value(from: &mut Bytes) -> io::Result<(u8, Bytes)> {
    let kind = from.try_get_u8()?;
    let value = match kind {
        b'V' => take(from, 0),
        b't' | b'b' | b'B' => take(from, 1),
        b's' | b'u' => take(from, 2),
        b'I' | b'i' | b'f' => take(from, 4),
        b'D' => take(from, 5),
        // Celery's client writes a long number as `L`.
        b'l' | b'L' | b'd' | b'T' => take(from, 8),
        b'S' | b'x' | b'A' | b'F' => long_string(from),
        _ => Err(malformed()),
    };
    Ok((kind, value?))
}

/// Appends frames and their fields to a buffer.
pub(super) struct Writer<'a>(pub(super) &'a mut BytesMut);

impl Writer<'_> {
    pub(super) fn frame(self, kind: u8, channel: u16, content: impl FnOnce(Self) -> Self) -> Self {
        self.u8(kind).u16(channel).sized(content).u8(END)
    }

    pub(super) fn method(self, (class, method): Method, arguments: impl FnOnce(Self) -> Self) -> Self {
        let channel = if class == CONNECTION_OPEN.0 { 0 } else { CHANNEL };
        self.frame(METHOD, channel, |to| arguments(to.u16(class).u16(method)))
    }

    /// A long string or a table: `content` with its length before it.
    pub(super) fn sized(self, content: impl FnOnce(Self) -> Self) -> Self {
        let at = self.0.len();
        let this = content(self.u32(0));
        let length = u32::try_from(this.0.len() - at - 4).unwrap_or(u32::MAX);
        this.0[at..at + 4].copy_from_slice(&length.to_be_bytes());
        this
    }

    /// Callers keep `text` within 255 bytes.
    pub(super) fn short(self, text: impl AsRef<[u8]>) -> Self {
        let length = u8::try_from(text.as_ref().len()).unwrap_or(u8::MAX);
        self.u8(length).raw(&text.as_ref()[..length.into()])
    }

    pub(super) fn text_field(self, name: impl AsRef<[u8]>, value: &[u8]) -> Self {
        self.short(name).u8(b'S').sized(|to| to.raw(value))
    }

    pub(super) fn number_field(self, name: &str, value: i64) -> Self {
        self.short(name).u8(b'l').raw(&value.to_be_bytes())
    }

    pub(super) fn raw(self, bytes: &[u8]) -> Self {
        self.0.put_slice(bytes);
        self
    }

    pub(super) fn u8(self, value: u8) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub(super) fn u16(self, value: u16) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub(super) fn u32(self, value: u32) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub(super) fn u64(self, value: u64) -> Self {
        self.raw(&value.to_be_bytes())
    }
}
