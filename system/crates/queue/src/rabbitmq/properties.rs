//! The messages of a service in AMQP. Five of their headers are properties, under the names that the management UI shows.

use std::io;

use bytes::{Buf as _, Bytes, BytesMut};

use super::content::{DELIVERY_MODE, HEADERS, MANDATORY, PERSISTENT, PRIORITY};
use super::frame::{self, Writer};
use crate::message::{Headers, Message, MessageId};

/// Properties with their bits, in the order of a frame. An empty name is one that is only skipped.
const BEFORE_TABLE: [(&str, u16); 2] = [("content_type", 1 << 15), ("content_encoding", 1 << 14)];
const AFTER_TABLE: [(&str, u16); 4] =
    [("correlation_id", 1 << 10), ("reply_to", 1 << 9), ("", 1 << 8), (MESSAGE_ID, 1 << 7)];
const MESSAGE_ID: &str = "message_id";
const SHORT_BYTES_MAX: usize = 255;

fn value_of<'m>(headers: &'m Headers, name: &str) -> Option<&'m Bytes> {
    headers.iter().find(|(known, _)| known == name && !name.is_empty()).map(|(_, value)| value)
}

fn is_property(name: &[u8]) -> bool {
    BEFORE_TABLE.iter().chain(&AFTER_TABLE).any(|(property, _)| property.as_bytes() == name)
}

/// Appends the frames that publish `message`. Returns false and appends nothing if AMQP cannot carry it.
///
/// The message gets the id that it goes out with, since that tells it apart if the server returns it.
pub(super) fn publish(
    into: &mut BytesMut,
    exchange: &str,
    routing_key: &[u8],
    message: &mut Message,
    longest_frame: usize,
) -> bool {
    let Message { id, payload, headers, .. } = message;
    *id = value_of(headers, MESSAGE_ID)
        .and_then(|id| MessageId::from_utf8(id.clone()).ok())
        .unwrap_or_default();
    let is_too_long = |(name, value): &(Bytes, Bytes)| {
        name.len() > SHORT_BYTES_MAX || is_property(name) && value.len() > SHORT_BYTES_MAX
    };
    if routing_key.len() > SHORT_BYTES_MAX || headers.iter().any(is_too_long) {
        return false;
    }
    let in_table = || headers.iter().filter(|(name, _)| !is_property(name));
    let mut flags = DELIVERY_MODE | if in_table().next().is_some() { HEADERS } else { 0 };
    for (name, bit) in BEFORE_TABLE.iter().chain(&AFTER_TABLE) {
        flags |= value_of(headers, name).map_or(0, |_| *bit);
    }
    let start = into.len();
    Writer(into)
        .method(frame::BASIC_PUBLISH, |to| to.u16(0).short(exchange).short(routing_key).u8(MANDATORY));
    Writer(into).frame(frame::HEADER, frame::CHANNEL, |to| {
        let mut to = to.u16(frame::BASIC_PUBLISH.0).u16(0).u64(payload.len() as u64).u16(flags);
        to = BEFORE_TABLE.iter().filter_map(|(name, _)| value_of(headers, name)).fold(to, Writer::short);
        if flags & HEADERS != 0 {
            to = to.sized(|to| in_table().fold(to, |to, (name, value)| to.text_field(name, value)));
        }
        AFTER_TABLE
            .iter()
            .filter_map(|(name, _)| value_of(headers, name))
            .fold(to.u8(PERSISTENT), Writer::short)
    });
    if into.len() - start > longest_frame {
        into.truncate(start);
        return false;
    }
    for part in payload.chunks(longest_frame - frame::OVERHEAD) {
        Writer(into).frame(frame::BODY, frame::CHANNEL, |to| to.raw(part));
    }
    true
}

/// The five properties of a header frame, and the texts, whole numbers and flags of its table.
pub(super) fn read(mut frame: Bytes) -> io::Result<Headers> {
    let frame = &mut frame;
    // The class, the weight and the length of the body.
    frame::take(frame, 12)?;
    let flags = frame.try_get_u16()?;
    let mut headers = Headers::new();
    read_shorts(frame, flags, &BEFORE_TABLE, &mut headers)?;
    if flags & HEADERS != 0 {
        frame::table(frame, |name, kind, mut value| match kind {
            b'S' | b'x' => headers.push((name, value)),
            b'b' | b's' | b'I' | b'l' | b'L' => {
                headers.push((name, value.get_int(value.len()).to_string().into()))
            }
            b'B' | b'u' | b'i' => headers.push((name, value.get_uint(value.len()).to_string().into())),
            b't' => headers.push((name, (value.get_u8() != 0).to_string().into())),
            _ => {}
        })?;
    }
    frame::take(frame, (flags & (DELIVERY_MODE | PRIORITY)).count_ones() as usize)?;
    read_shorts(frame, flags, &AFTER_TABLE, &mut headers)?;
    Ok(headers)
}

/// The raw items of the array `wanted` in the table of a header frame.
pub(super) fn array(mut frame: Bytes, wanted: &str) -> io::Result<Option<Bytes>> {
    let frame = &mut frame;
    frame::take(frame, 12)?;
    let flags = frame.try_get_u16()?;
    let mut items = None;
    if flags & HEADERS != 0 {
        read_shorts(frame, flags, &BEFORE_TABLE, &mut Headers::new())?;
        frame::table(frame, |name, kind, value| {
            if kind == b'A' && name == wanted {
                items = Some(value);
            }
        })?;
    }
    Ok(items)
}

fn read_shorts(
    frame: &mut Bytes,
    flags: u16,
    properties: &[(&'static str, u16)],
    into: &mut Headers,
) -> io::Result<()> {
    for (name, _) in properties.iter().filter(|(_, bit)| flags & bit != 0) {
        let value = frame::short_string(frame)?;
        if !name.is_empty() {
            into.push((Bytes::from_static(name.as_bytes()), value));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::content::Incoming;
    use super::super::frame::Frame;
    use super::*;

    #[test]
    fn properties_and_headers_come_back_and_a_returned_message_has_its_id() {
        let pairs =
            [("content_type", "text/json"), ("tenant", "a"), ("correlation_id", "7"), ("message_id", "m")];
        let headers: Headers = pairs.map(|(name, value)| (name.into(), value.into())).into();
        let mut message = Message { headers: headers.clone(), ..Message::new("{}") };
        let mut frames = BytesMut::new();
        assert!(publish(&mut frames, "orders", b"new", &mut message, 4_096));
        frame::next(&mut frames).unwrap();
        let Some(Frame::Header(header)) = frame::next(&mut frames).unwrap() else { panic!("no header") };
        assert_eq!(read(header.clone()).unwrap(), headers);
        assert_eq!(Incoming::new(header).unwrap().message.id, message.id);
        assert_eq!(message.id.as_str(), "m");
    }
}
