//! Where a message carries its envelope: in front of its body, or in a header.
//!
//! Headers are text, so a header holds the envelope's bytes as hexadecimal digits. The checksum is then the hash of the
//! body, seeded with the hash of the envelope from offset 8 on. So envelope and body need not be copied into one
//! buffer.

use bytes::{Bytes, BytesMut};
use queuebench_queue::message::{Headers, Message};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::{Envelope, HEX_DIGITS, LEN, Received, offset, put, u64_at};

/// The name of the header that holds the envelope.
pub const HEADER_NAME: &str = "qb-stamp";

/// Where a message carries its envelope.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Stamp {
    /// In front of the body. Every subject can carry that.
    #[default]
    Body,
    /// In the header [`HEADER_NAME`], so that the body goes out as it was made.
    Header,
}

/// A received message, with its envelope found.
#[derive(Debug)]
pub enum Stamped<'a> {
    InBody(&'a [u8]),
    InHeader([u8; LEN], &'a [u8]),
    /// The header is there, and holds no envelope.
    Unreadable,
    Without,
}

impl Stamp {
    /// The length of the header's value.
    pub const HEADER_LEN: usize = 2 * LEN;

    pub fn is_in_body(&self) -> bool {
        *self == Self::Body
    }

    /// Returns the size of a message whose body has `body_bytes`.
    #[inline]
    pub fn payload_bytes(self, body_bytes: usize) -> u32 {
        let bytes = if self.is_in_body() { LEN + body_bytes } else { body_bytes };
        u32::try_from(bytes).unwrap_or(u32::MAX)
    }

    /// Looks for the envelope of a received message, in its body or in its header as `self` says. It is not checked
    /// yet.
    #[inline]
    pub fn find(self, message: &Message) -> Stamped<'_> {
        match self {
            Self::Body => Stamped::InBody(&message.payload),
            Self::Header => find_in_header(message),
        }
    }

    /// Returns the body without the envelope. The message must be intact.
    pub fn body(self, message: &Message) -> Bytes {
        let start = if self.is_in_body() { LEN } else { 0 };
        message.payload.slice(start..)
    }
}

/// Whether a message is an intact one of any queuebench trial, with its envelope either in the body or in a header.
pub fn is_of_a_run(message: &Message) -> bool {
    for stamp in [Stamp::Body, Stamp::Header] {
        let stamped = stamp.find(message);
        if stamped.head().len() < LEN {
            continue;
        }
        let trial_id = u64_at(stamped.head(), offset::TRIAL_ID);
        if matches!(stamped.open(trial_id), Received::Intact(_)) {
            return true;
        }
    }
    false
}

/// Finds and decodes the envelope in the header `HEADER_NAME`.
fn find_in_header(message: &Message) -> Stamped<'_> {
    // Some client libraries change the case of a name.
    let header = message.headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(HEADER_NAME.as_bytes()));
    let Some((_, digits)) = header else { return Stamped::Without };
    match decode(digits) {
        Some(head) => Stamped::InHeader(head, &message.payload),
        None => Stamped::Unreadable,
    }
}

/// Decodes the hexadecimal value of the header into the envelope's bytes; `None` if its length or a digit is wrong.
fn decode(digits: &[u8]) -> Option<[u8; LEN]> {
    if digits.len() != Stamp::HEADER_LEN {
        return None;
    }

    let mut head = [0; LEN];
    for (byte, &[high, low]) in head.iter_mut().zip(digits.as_chunks::<2>().0) {
        *byte = (digit_value(high)? << 4) | digit_value(low)?;
    }
    Some(head)
}

/// Returns the value of a hexadecimal digit; `None` for any other byte. We write only lower case, so an upper-case
/// digit was altered on its way, and is refused too.
#[inline]
fn digit_value(digit: u8) -> Option<u8> {
    match digit {
        b'0'..=b'9' => Some(digit - b'0'),
        b'a'..=b'f' => Some(digit - b'a' + 10),
        _ => None,
    }
}

/// Computes the checksum of a message whose envelope is in a header.
fn checksum(head: &[u8; LEN], body: &[u8]) -> u64 {
    xxh3_64_with_seed(body, xxh3_64(&head[offset::TRIAL_ID..]))
}

impl Stamped<'_> {
    /// Checks whether the message is intact and of this trial, and decodes its envelope if so. An unreadable header
    /// makes it corrupted, and a missing header makes it stray.
    #[inline]
    pub fn open(&self, trial_id: u64) -> Received {
        match self {
            Self::InBody(payload) => Envelope::open(payload, trial_id),
            Self::InHeader(head, body) => {
                Envelope::check(head, checksum(head, body), LEN + body.len(), Stamp::Header, trial_id)
            }
            Self::Unreadable => Received::Corrupted,
            Self::Without => Received::Stray,
        }
    }

    /// Returns bytes that begin with the envelope. They are empty if its header is missing or unreadable.
    pub fn head(&self) -> &[u8] {
        match self {
            Self::InBody(payload) => payload,
            Self::InHeader(head, _) => head,
            Self::Unreadable | Self::Without => &[],
        }
    }
}

impl Envelope {
    /// Returns the headers that carry this envelope, with a checksum over it and `body`. `digits` is an empty buffer in
    /// which the header's value is built.
    pub fn seal_in_header(&self, body: &[u8], mut digits: BytesMut) -> Headers {
        let mut head = self.head(body);
        let checksum = checksum(&head, body);
        put(&mut head, offset::CHECKSUM, checksum.to_le_bytes());
        let pairs = head.map(|byte| [HEX_DIGITS[usize::from(byte >> 4)], HEX_DIGITS[usize::from(byte & 15)]]);
        digits.extend_from_slice(pairs.as_flattened());
        vec![(Bytes::from_static(HEADER_NAME.as_bytes()), digits.freeze())]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_in_a_header_protects_itself_and_the_body() {
        let envelope = Envelope {
            trial_id: 7,
            sequence: 42,
            due: 1_234_567,
            key: 3,
            producer: 1,
            phase: 2,
            payload_bytes: 2,
        };
        let message =
            Message { headers: envelope.seal_in_header(b"{}", BytesMut::new()), ..Message::new("{}") };
        let open = |message: &Message| Stamp::Header.find(message).open(7);
        assert_eq!(open(&message), Received::Intact(envelope));
        assert!(is_of_a_run(&message) && !is_of_a_run(&Message::new("{}")));
        assert_eq!(Stamp::Header.find(&message).open(8), Received::Stray);
        assert_eq!(open(&Message::new("{}")), Received::Stray);
        assert_eq!(open(&Message { payload: "[]".into(), ..message.clone() }), Received::Corrupted);
        for bit in 0..Stamp::HEADER_LEN * 8 {
            let mut digits = message.headers[0].1.to_vec();
            digits[bit / 8] ^= 1 << (bit % 8);
            let altered = Message { headers: vec![(HEADER_NAME.into(), digits.into())], ..message.clone() };
            assert_eq!(open(&altered), Received::Corrupted, "bit {bit}");
        }
    }
}
