//! The 48-byte header that identifies and protects every message.
//!
//! It holds the trial, the producer, the sequence, the key, the phase and the due time, and a checksum over the rest of
//! the message. All integers are little-endian:
//!
//! | offset | bytes | field |
//! |---|---|---|
//! | 0 | 8 | XXH3-64 of everything from offset 8 on |
//! | 8 | 8 | trial id |
//! | 16 | 8 | sequence, per producer, from 0 |
//! | 24 | 8 | due time, monotonic clock of the sender, ns |
//! | 32 | 4 | length of the whole message |
//! | 36 | 4 | key index |
//! | 40 | 2 | producer |
//! | 42 | 2 | phase |
//! | 44 | 4 | magic `QBM1` |
//!
//! It lies in front of the body, unless the profile has the [`Stamp`] in a header.

use std::ops::Range;

use bytes::BytesMut;
use xxhash_rust::xxh3::xxh3_64;

use crate::clock::Nanos;

mod stamp;

pub use stamp::{HEADER_NAME, Stamp, is_of_a_run};

/// Bytes in front of every body; no payload can be smaller.
pub const LEN: usize = 48;

const MAGIC: u32 = u32::from_le_bytes(*b"QBM1");

/// Where each field begins. The checksum covers all from the trial id on.
mod offset {
    pub(super) const CHECKSUM: usize = 0;
    pub(super) const TRIAL_ID: usize = 8;
    pub(super) const SEQUENCE: usize = 16;
    pub(super) const DUE: usize = 24;
    pub(super) const LENGTH: usize = 32;
    pub(super) const KEY: usize = 36;
    pub(super) const PRODUCER: usize = 40;
    pub(super) const PHASE: usize = 42;
    pub(super) const MAGIC: usize = 44;
}

/// The header of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// Which trial of which run sent it.
    pub trial_id: u64,
    /// Its sequence number among its producer's messages.
    pub sequence: u64,
    /// When it was due.
    pub due: Nanos,
    /// Index of its key, 0 without keys.
    pub key: u32,
    /// The producer that sent it.
    pub producer: u16,
    /// The phase of the profile in which it was sent.
    pub phase: u16,
    /// The size of its message, as a profile counts it: with the envelope only if that is in the body.
    pub payload_bytes: u32,
}

/// What a received payload turned out to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Received {
    /// Intact, and of this trial.
    Intact(Envelope),
    /// Of another trial, another run or another program.
    Stray,
    /// Looks like one of ours, but was altered.
    Corrupted,
}

impl Envelope {
    /// Appends envelope and body to `buffer` and seals them with the checksum.
    ///
    /// # Panics
    /// When the message is longer than 4 GiB; profiles are validated against that.
    pub fn seal(&self, body: &[u8], buffer: &mut BytesMut) {
        let start = buffer.len();
        buffer.extend_from_slice(&self.head(body));
        buffer.extend_from_slice(body);
        let checksum = xxh3_64(&buffer[start + offset::TRIAL_ID..]);
        put(buffer, start + offset::CHECKSUM, checksum.to_le_bytes());
    }

    /// Encodes the envelope for a message with this `body`. The checksum is left at 0 for the caller to fill in.
    #[inline]
    fn head(&self, body: &[u8]) -> [u8; LEN] {
        let total = u32::try_from(LEN + body.len()).expect("profiles bound a payload far below 4 GiB");
        let mut head = [0_u8; LEN];
        put(&mut head, offset::TRIAL_ID, self.trial_id.to_le_bytes());
        put(&mut head, offset::SEQUENCE, self.sequence.to_le_bytes());
        put(&mut head, offset::DUE, self.due.to_le_bytes());
        put(&mut head, offset::LENGTH, total.to_le_bytes());
        put(&mut head, offset::KEY, self.key.to_le_bytes());
        put(&mut head, offset::PRODUCER, self.producer.to_le_bytes());
        put(&mut head, offset::PHASE, self.phase.to_le_bytes());
        put(&mut head, offset::MAGIC, MAGIC.to_le_bytes());
        head
    }

    /// Derives the trial id of one process from the id in its plan. The lower half is random, so two processes with the
    /// same plan can tell their messages apart. The upper half stays, so each can recognise that the other has its
    /// plan.
    pub fn id_of_process(of_plan: u64, random: u64) -> u64 {
        of_plan ^ (random >> 32)
    }

    /// Whether a stray message comes from another process with the same plan, which shows that a shard was started
    /// twice.
    #[cold]
    pub fn is_of_same_plan(payload: &[u8], trial_id: u64) -> bool {
        if payload.len() < LEN || u32_at(payload, offset::MAGIC) != MAGIC {
            return false;
        }
        // See `id_of_process`: the processes of one plan share the upper half of their ids.
        u64_at(payload, offset::TRIAL_ID) >> 32 == trial_id >> 32
    }

    /// Reads the producer and sequence from a corrupted payload. Returns `None` if the payload is too short, or does
    /// not have this trial's id.
    pub fn claimed_identity(payload: &[u8], trial_id: u64) -> Option<(u16, u64)> {
        if payload.len() < LEN || u64_at(payload, offset::TRIAL_ID) != trial_id {
            return None;
        }
        Some((u16_at(payload, offset::PRODUCER), u64_at(payload, offset::SEQUENCE)))
    }

    /// Opens a received payload. A payload that carries this trial's id or our magic but fails its checksum
    /// or its length is corrupted; everything else that is not ours is stray.
    pub fn open(payload: &[u8], trial_id: u64) -> Received {
        let Some((head, _)) = payload.split_at_checked(LEN) else {
            // A truncated message of ours still shows the id.
            let is_ours = payload
                .get(offset::TRIAL_ID..offset::SEQUENCE)
                .is_some_and(|id| id == trial_id.to_le_bytes());
            return if is_ours { Received::Corrupted } else { Received::Stray };
        };
        Self::check(head, xxh3_64(&payload[offset::TRIAL_ID..]), payload.len(), Stamp::Body, trial_id)
    }

    /// Checks the encoded envelope `head`, and decodes it if the message is intact and of this trial. `checksum` and
    /// `length` are computed from the message as it arrived, and `length` includes the envelope.
    #[inline]
    fn check(head: &[u8], checksum: u64, length: usize, stamp: Stamp, trial_id: u64) -> Received {
        let has_magic = u32_at(head, offset::MAGIC) == MAGIC;
        let is_intact = u64_at(head, offset::CHECKSUM) == checksum
            && usize::try_from(u32_at(head, offset::LENGTH)) == Ok(length)
            && has_magic;
        let is_of_this_trial = u64_at(head, offset::TRIAL_ID) == trial_id;
        if !is_intact {
            // The damage may have hit the trial id or the magic, so either one is enough to call the message ours.
            return if is_of_this_trial || has_magic { Received::Corrupted } else { Received::Stray };
        }
        if !is_of_this_trial {
            return Received::Stray;
        }
        Received::Intact(Self {
            trial_id,
            sequence: u64_at(head, offset::SEQUENCE),
            due: u64_at(head, offset::DUE),
            key: u32_at(head, offset::KEY),
            producer: u16_at(head, offset::PRODUCER),
            phase: u16_at(head, offset::PHASE),
            payload_bytes: stamp.payload_bytes(length - LEN),
        })
    }
}

const ID_LEN: usize = 36;
/// Where a message's id has the digits of its trial, its producer and its sequence.
const TRIAL_DIGITS: Range<usize> = 0..16;
const PRODUCER_DIGITS: Range<usize> = 17..21;
const SEQUENCE_DIGITS: Range<usize> = 22..ID_LEN;

const HEX_DIGITS: &[u8; 16] = b"0123456789abcdef";

/// Formats a message's id: the trial, the producer and the sequence as 16, 4 and 14 hexadecimal digits, joined by
/// dashes.
#[inline]
pub fn message_id(trial: u64, producer: u16, sequence: u64) -> [u8; ID_LEN] {
    let mut text = [b'-'; ID_LEN];
    write_hex(&mut text[TRIAL_DIGITS], trial);
    write_hex(&mut text[PRODUCER_DIGITS], u64::from(producer));
    write_hex(&mut text[SEQUENCE_DIGITS], sequence);
    text
}

/// Fills `digits` with the lowest hexadecimal digits of `value`. It runs for each message, for which `format!` is too slow.
#[inline]
fn write_hex(digits: &mut [u8], mut value: u64) {
    for digit in digits.iter_mut().rev() {
        *digit = HEX_DIGITS[usize::from(value.to_le_bytes()[0] & 15)];
        value >>= 4;
    }
}

/// Reads the producer and the sequence from a [`message_id`] of this trial. Returns `None` for any other id.
pub fn read_message_id(id: &str, trial: u64) -> Option<(u16, u64)> {
    if id.len() != ID_LEN || read_hex(id, TRIAL_DIGITS)? != trial {
        return None;
    }
    let producer = u16::try_from(read_hex(id, PRODUCER_DIGITS)?).ok()?;
    let sequence = read_hex(id, SEQUENCE_DIGITS)?;
    Some((producer, sequence))
}

/// Parses the range `digits` of `text` as a hexadecimal number; `None` if it is not one.
fn read_hex(text: &str, digits: Range<usize>) -> Option<u64> {
    u64::from_str_radix(text.get(digits)?, 16).ok()
}

/// Writes a field that begins at the offset `at`.
#[inline]
fn put<const N: usize>(bytes: &mut [u8], at: usize, field: [u8; N]) {
    bytes[at..at + N].copy_from_slice(&field);
}

/// The bytes of the field that begins at the offset `at`.
#[inline]
fn field<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let mut field = [0; N];
    field.copy_from_slice(&bytes[at..at + N]);
    field
}

#[inline]
fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(field(bytes, at))
}

#[inline]
fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(field(bytes, at))
}

#[inline]
fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes(field(bytes, at))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn envelope() -> Envelope {
        Envelope {
            trial_id: 7,
            sequence: 42,
            due: 1_234_567,
            key: 3,
            producer: 1,
            phase: 2,
            payload_bytes: 52,
        }
    }

    fn sealed(body: &[u8]) -> Vec<u8> {
        let mut buffer = BytesMut::new();
        envelope().seal(body, &mut buffer);
        buffer.to_vec()
    }

    #[test]
    fn a_sealed_envelope_opens() {
        assert_eq!(Envelope::open(&sealed(b"body"), 7), Received::Intact(envelope()));
        assert_eq!(
            Envelope::open(&sealed(b""), 7),
            Received::Intact(Envelope { payload_bytes: 48, ..envelope() })
        );
    }

    #[test]
    fn another_trials_message_is_stray() {
        assert_eq!(Envelope::open(&sealed(b"body"), 8), Received::Stray);
        assert_eq!(Envelope::open(b"hello", 7), Received::Stray);
        assert_eq!(Envelope::open(&[0; 100], 7), Received::Stray);
    }

    #[test]
    fn a_truncated_message_is_corrupted() {
        let whole = sealed(b"body");
        for cut in [16, 30, LEN, whole.len() - 1] {
            assert_eq!(Envelope::open(&whole[..cut], 7), Received::Corrupted, "cut at {cut}");
        }
    }

    proptest! {
        /// No single flipped bit goes unnoticed.
        #[test]
        fn a_flipped_bit_is_always_detected(body in proptest::collection::vec(any::<u8>(), 0..300), at in any::<prop::sample::Index>()) {
            let mut bytes = sealed(&body);
            let bit = at.index(bytes.len() * 8);
            bytes[bit / 8] ^= 1 << (bit % 8);
            prop_assert!(!matches!(Envelope::open(&bytes, 7), Received::Intact(_)));
        }
    }

    #[test]
    fn message_ids_are_unique_and_readable() {
        let text = |t, p, s| String::from_utf8(message_id(t, p, s).to_vec()).unwrap();
        assert_eq!(text(0xabc, 1, 255), "0000000000000abc-0001-000000000000ff");
        assert_ne!(text(1, 2, 3), text(1, 3, 2));
    }
}
