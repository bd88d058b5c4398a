//! Just enough of Kafka's protocol for the requests that our client library lacks. It works over plaintext only.
//!
//! The crate `kafka-protocol` would add 99,000 generated lines to every first build, for these few requests.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The largest response that is read.
const MAX_FRAME: u32 = 1 << 20;
pub(super) const CORRELATION: u32 = 0x7162_7631;

/// A request, written field by field. Its strings are names of under 127 bytes.
pub(super) struct WireRequest(Vec<u8>);

impl WireRequest {
    pub(super) fn new(api: u16, version: u16) -> Self {
        let header = Self(Vec::new()).bytes(&api.to_be_bytes()).bytes(&version.to_be_bytes());
        header.bytes(&CORRELATION.to_be_bytes()).string("queuebench")
    }

    /// For a version with tagged fields.
    pub(super) fn flexible(api: u16, version: u16) -> Self {
        Self::new(api, version).no_tags()
    }

    pub(super) fn bytes(mut self, bytes: &[u8]) -> Self {
        self.0.extend(bytes);
        self
    }

    pub(super) fn i32(self, number: i32) -> Self {
        self.bytes(&number.to_be_bytes())
    }

    pub(super) fn string(self, text: &str) -> Self {
        self.bytes(&[0, length_of(text)]).bytes(text.as_bytes())
    }

    pub(super) fn compact_string(self, text: &str) -> Self {
        self.bytes(&[length_of(text) + 1]).bytes(text.as_bytes())
    }

    pub(super) fn no_tags(self) -> Self {
        self.bytes(&[0])
    }

    /// Returns the response, from its correlation id on. The caller limits the time.
    pub(super) async fn send(self, address: &str) -> io::Result<Vec<u8>> {
        let mut stream = TcpStream::connect(address).await?;
        let length = u32::try_from(self.0.len()).map_err(io::Error::other)?;
        stream.write_all(&[&length.to_be_bytes()[..], &self.0].concat()).await?;
        let length = stream.read_u32().await?;
        if length > MAX_FRAME {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut frame = Vec::new();
        stream.take(u64::from(length)).read_to_end(&mut frame).await?;
        Ok(frame)
    }
}

fn length_of(text: &str) -> u8 {
    u8::try_from(text.len()).unwrap_or_default()
}

/// A cursor over a frame; reads past the end return `None`.
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        let (front, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(front)
    }

    pub(super) fn i16(&mut self) -> Option<i16> {
        self.bytes(2)?.try_into().ok().map(i16::from_be_bytes)
    }

    pub(super) fn varint(&mut self) -> Option<u64> {
        let mut value = 0_u64;
        for shift in (0..63).step_by(7) {
            let byte = self.bytes(1)?[0];
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Some(value);
            }
        }
        None
    }

    pub(super) fn skip_tagged(&mut self) -> Option<()> {
        for _ in 0..self.varint()? {
            self.varint()?;
            let size = usize::try_from(self.varint()?).ok()?;
            self.bytes(size)?;
        }
        Some(())
    }
}
