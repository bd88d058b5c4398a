//! Frames on the stream between runner and agent.
//!
//! `kubectl exec` can cut its output short and still exit with 0, so nothing is concluded from the end of a stream. A
//! frame has two lengths and a checksum, then a JSON message and a body of bytes. The frame's number seeds the
//! checksum, so a missing frame shows too.

use std::io::{Error, ErrorKind, Result};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const CHECKSUM_BYTES: usize = 8;
/// The checksum, and the lengths of the message and the body.
const HEADER_BYTES: usize = 16;
const CONTENT_BYTES_MAX: usize = 16 << 20;

#[derive(Default)]
pub(crate) struct Encoder {
    frames: u64,
}

impl Encoder {
    /// Returns the bytes of the stream's next frame, which carries `message` and `body`.
    pub(crate) fn encode(&mut self, message: &impl Serialize, body: &[u8]) -> Result<Vec<u8>> {
        let message = serde_json::to_vec(message)?;
        let mut frame = vec![0; CHECKSUM_BYTES];
        for part in [&message, body] {
            frame.put_u32(part.len().try_into().map_err(Error::other)?);
        }
        frame.extend_from_slice(&message);
        frame.extend_from_slice(body);
        let checksum = xxh3_64_with_seed(&frame[CHECKSUM_BYTES..], self.frames);
        frame[..CHECKSUM_BYTES].copy_from_slice(&checksum.to_be_bytes());
        self.frames += 1;
        Ok(frame)
    }
}

#[derive(Default)]
pub(crate) struct Decoder {
    frames: u64,
    unread: BytesMut,
}

impl Decoder {
    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        self.unread.extend_from_slice(bytes);
    }

    /// Whether the bytes after the last whole frame end with `text`.
    pub(crate) fn ends_with(&self, text: &str) -> bool {
        self.unread.ends_with(text.as_bytes())
    }

    /// Takes the next frame from the bytes fed so far, and returns its message and body. Returns `None` while the frame
    /// is incomplete. Fails if the frame is damaged, or an earlier one is missing.
    pub(crate) fn decode<T: DeserializeOwned>(&mut self) -> Result<Option<(T, Bytes)>> {
        let Some(mut header) = self.unread.get(..HEADER_BYTES) else { return Ok(None) };
        let checksum = header.get_u64();
        let message_bytes = header.get_u32() as usize;
        let body_bytes = header.get_u32() as usize;
        if message_bytes.saturating_add(body_bytes) > CONTENT_BYTES_MAX {
            return Err(damaged());
        }
        let frame_bytes = HEADER_BYTES + message_bytes + body_bytes;
        if self.unread.len() < frame_bytes {
            return Ok(None);
        }
        let mut frame = self.unread.split_to(frame_bytes).freeze();
        if xxh3_64_with_seed(&frame[CHECKSUM_BYTES..], self.frames) != checksum {
            return Err(damaged());
        }
        self.frames += 1;
        let body = frame.split_off(HEADER_BYTES + message_bytes);
        Ok(Some((serde_json::from_slice(&frame[HEADER_BYTES..])?, body)))
    }
}

fn damaged() -> Error {
    Error::new(ErrorKind::InvalidData, "the stream is damaged: a frame failed its checksum")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first(bytes: &[u8]) -> Result<Option<(String, Bytes)>> {
        let mut decoder = Decoder::default();
        decoder.feed(bytes);
        decoder.decode()
    }

    #[test]
    fn a_frame_that_is_cut_altered_or_out_of_turn_gives_no_message() {
        let mut encoder = Encoder::default();
        let [frame, second] = ["one", "two"].map(|message| encoder.encode(&message, b"body").unwrap());
        assert_eq!(first(&frame).unwrap(), Some(("one".to_owned(), Bytes::from("body"))));
        assert!(first(&second).is_err());
        for at in 0..frame.len() {
            assert_eq!(first(&frame[..at]).unwrap(), None);
            let mut altered = [&frame[..], &second].concat();
            altered[at] ^= 1;
            assert!(!matches!(first(&altered), Ok(Some(_))), "byte {at}");
        }
    }
}
