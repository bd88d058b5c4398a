//! Message bodies: the bytes that follow the *envelope*, which holds a message's sequence number, due time and
//! checksum.
//!
//! A *slot* is the place of one message in its phase. A *shard* is one of the processes that send the load together.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use rand::{Rng as _, SeedableRng as _};
use rand_pcg::Pcg64Mcg;

use super::{Shard, mix};
use crate::envelope;
use crate::profile::{Mix, Payload, ProfileError, Recording, fitted};
use crate::units::Size;

/// The least size of the messages in the pool of a random or JSON payload. A body comes again only after this much
/// data, which is more than a batch or a compressor's window holds.
const POOL_BYTES: usize = 4 << 20;
/// The fewest bodies in such a pool, unless they take more than [`LARGE_POOL_BYTES`].
const POOL_MIN: usize = 61;
/// What large bodies may take for the sake of [`POOL_MIN`]. The sizes of a mix share it.
const LARGE_POOL_BYTES: f64 = 32e6;

/// The bodies of a phase, built before it starts.
#[derive(Clone, Debug)]
pub struct Bodies {
    form: Form,
    shard: Shard,
}

#[derive(Clone, Debug)]
enum Form {
    /// The slots take these bodies in turn.
    Pool(Arc<[Bytes]>),
    /// Each slot draws one of the pools by `seed`, and takes its body from that.
    Mixed { pools: Arc<[SizePool]>, seed: u64 },
    /// A trace's bodies, cut or repeated to the profile's `size` if it sets one.
    Recorded { trace: Arc<Recording>, size: Option<Size> },
}

/// The bodies of one size of a mix.
#[derive(Debug)]
struct SizePool {
    /// A draw goes to the first pool whose bound it does not exceed.
    highest_draw: u64,
    bodies: Vec<Bytes>,
}

impl Bodies {
    /// Builds the bodies that `payload` describes, for the whole plan. `for_shard` narrows them to one shard.
    ///
    /// # Errors
    /// When a payload file cannot be read.
    pub fn new(payload: &Payload, trace: Option<&Arc<Recording>>, seed: u64) -> Result<Self, ProfileError> {
        let form = match payload {
            Payload::Trace { size, .. } => {
                let trace = Arc::clone(trace.expect("validated: the payload's trace is there"));
                Form::Recorded { trace, size: *size }
            }
            // The pools are seeded by `mix(seed, number)`, which the draws must not repeat.
            Payload::Mixed(sizes) => Form::Mixed { pools: size_pools(sizes, seed)?.into(), seed: !seed },
            _ => Form::Pool(pool_of(payload, seed, 1.0)?.into()),
        };
        Ok(Self { form, shard: Shard::WHOLE })
    }

    /// Returns the same bodies, to be looked up by the slot numbers of `shard`. The bytes are shared, not copied.
    #[must_use]
    pub(crate) fn for_shard(&self, shard: Shard) -> Self {
        Self { shard, ..self.clone() }
    }

    /// Returns a copy in which each byte is replaced by a letter, a digit, `-` or `_`. A trace's bodies stay as they
    /// are.
    #[must_use]
    pub fn to_text(&self) -> Self {
        let in_letters = |pool: &[Bytes]| Vec::from_iter(pool.iter().map(|body| as_letters(body)));
        let form = match &self.form {
            Form::Pool(pool) => Form::Pool(in_letters(pool).into()),
            Form::Mixed { pools, seed } => {
                let pools = pools.iter().map(|pool| SizePool { bodies: in_letters(&pool.bodies), ..*pool });
                Form::Mixed { pools: pools.collect(), seed: *seed }
            }
            Form::Recorded { .. } => self.form.clone(),
        };
        Self { form, shard: self.shard }
    }

    /// Returns the body of the shard's slot `n`. The pool or trace repeats when the slots outnumber its bodies.
    #[inline]
    pub fn body(&self, n: u64) -> Cow<'_, [u8]> {
        let slot = self.shard.slot_in_whole_plan(n);
        match &self.form {
            Form::Pool(pool) => Cow::Borrowed(take_in_turn(pool, slot)),
            Form::Mixed { pools, seed } => Cow::Borrowed(draw(pools, *seed, slot)),
            Form::Recorded { trace, size } => fitted(trace.body(trace.place_of(slot)), *size),
        }
    }

    /// Like [`body`](Self::body), as bytes that can be shared. `None` for a trace, whose bodies are not kept that way.
    pub fn shared_body(&self, n: u64) -> Option<&Bytes> {
        let slot = self.shard.slot_in_whole_plan(n);
        match &self.form {
            Form::Pool(pool) => Some(take_in_turn(pool, slot)),
            Form::Mixed { pools, seed } => Some(draw(pools, *seed, slot)),
            Form::Recorded { .. } => None,
        }
    }
}

/// Builds the bodies of a payload that has one size, and makes up this `share` of the messages.
fn pool_of(payload: &Payload, seed: u64, share: f64) -> Result<Vec<Bytes>, ProfileError> {
    Ok(match payload {
        Payload::Fixed { size } => {
            let mut body = vec![0; body_len(*size)];
            fill_randomly(&mut body, 1.0, seed);
            vec![body.into()]
        }
        Payload::Random { size, random_ratio } => build_pool(body_len(*size), share, |body, index| {
            fill_randomly(body, *random_ratio, mix(seed, index))
        }),
        Payload::Json { size } => {
            build_pool(body_len(*size), share, |body, index| fill_with_json(body, mix(seed, index)))
        }
        Payload::File { .. } => vec![payload.read_file()?.expect("this payload has a file")],
        Payload::Trace { .. } | Payload::Mixed(_) => unreachable!("its messages have several sizes"),
    })
}

/// Builds a pool for each size of a mix, and divides the draws among them by their shares.
fn size_pools(sizes: &Mix, seed: u64) -> Result<Vec<SizePool>, ProfileError> {
    let mut pools = Vec::new();
    let mut share_so_far = 0.0;
    for ((payload, share), number) in sizes.parts().zip(0..) {
        share_so_far += share;
        #[expect(clippy::cast_possible_truncation, reason = "a share of all draws")]
        let highest_draw = (share_so_far * u64::MAX as f64) as u64;
        // With one seed, a large body would begin with a small one, and a compressor would find that.
        pools.push(SizePool { highest_draw, bodies: pool_of(&payload, mix(seed, number), share)? });
    }
    Ok(pools)
}

/// Draws the size of `slot`, and returns its body of that size.
fn draw(pools: &[SizePool], seed: u64, slot: u64) -> &Bytes {
    let draw = mix(seed, slot);
    // Rounding may leave the last bound just below the highest draw.
    let index = pools.partition_point(|pool| pool.highest_draw < draw).min(pools.len() - 1);
    take_in_turn(&pools[index].bodies, slot)
}

/// Returns the pool's body for `slot`, starting again at the first body after the last.
#[inline]
fn take_in_turn(pool: &[Bytes], slot: u64) -> &Bytes {
    let index = usize::try_from(slot % pool.len() as u64).expect("below the length of the pool");
    &pool[index]
}

/// Returns the length of the body in a message of `size` bytes, which includes the envelope.
fn body_len(size: Size) -> usize {
    usize::try_from(size.0).unwrap_or(usize::MAX).saturating_sub(envelope::LEN)
}

/// Maps each byte to one of 64 printable characters. The length stays the same.
fn as_letters(body: &[u8]) -> Bytes {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    body.iter().map(|byte| LETTERS[usize::from(byte % 64)]).collect()
}

/// Builds a pool of bodies of `len` bytes each, so many that none repeats within a compressor's window. `fill` is
/// called with each zeroed body and its index.
fn build_pool(len: usize, share: f64, fill: impl Fn(&mut [u8], u64)) -> Vec<Bytes> {
    let message_bytes = len.saturating_add(envelope::LEN);
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a small count")]
    let affordable = (LARGE_POOL_BYTES * share / message_bytes as f64).ceil() as usize;
    let least = POOL_BYTES.div_ceil(message_bytes).max(POOL_MIN.min(affordable));
    // Each of k shards or producers takes every k-th slot. With a prime count, each still goes through the whole pool.
    let count = first_prime_from(least);
    // The bodies lie side by side in one buffer, so the processor prefetches the next one.
    let mut buffer = vec![0; count * len];
    for index in 0..count {
        fill(&mut buffer[index * len..(index + 1) * len], index as u64);
    }
    let buffer = Bytes::from(buffer);
    (0..count).map(|index| buffer.slice(index * len..(index + 1) * len)).collect()
}

/// Returns the smallest prime number that is at least `least`.
fn first_prime_from(least: usize) -> usize {
    let mut candidate = least;
    while (2..=candidate.isqrt()).any(|divisor| candidate.is_multiple_of(divisor)) {
        candidate += 1;
    }
    candidate
}

/// Fills the start of `body` with random bytes. `random_ratio`, from 0 to 1, is the share of the body that is filled.
fn fill_randomly(body: &mut [u8], random_ratio: f64, seed: u64) {
    let len = body.len();
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_precision_loss,
        reason = "a share of a length that fits memory"
    )]
    let random_len = (len as f64 * random_ratio) as usize;
    Pcg64Mcg::seed_from_u64(seed).fill_bytes(&mut body[..random_len.min(len)]);
}

/// Fills `body` with a JSON document (padded with spaces), as repetitive as typical JSON.
fn fill_with_json(body: &mut [u8], seed: u64) {
    const END: &str = "]}";
    let mut text = String::from(r#"{"readings":["#);
    let mut random = seed;
    let mut separator = "";
    loop {
        random = mix(random, 1);
        let reading = meter_reading(random);
        if text.len() + separator.len() + reading.len() + END.len() > body.len() {
            break;
        }
        text.push_str(separator);
        text.push_str(&reading);
        separator = ",";
    }
    text.push_str(END);
    // A tiny body is too short even for the empty document.
    let len = text.len().min(body.len());
    body[..len].copy_from_slice(&text.as_bytes()[..len]);
    body[len..].fill(b' ');
}

/// Formats a made-up reading of an electricity meter as a JSON object. Its values come from different bits of `random`.
fn meter_reading(random: u64) -> String {
    let device = random % 10_000;
    let whole_kwh = (random >> 16) & 0xff;
    let thousandths = (random >> 24) % 1_000;
    let is_ok = random & 1 == 0;
    format!(r#"{{"device":"meter-{device:04}","kwh":{whole_kwh}.{thousandths:03},"ok":{is_ok}}}"#)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_bodies_are_few_and_a_rare_size_has_fewer() {
        let count = |len, share| build_pool(len, share, |_, _| {}).len();
        assert_eq!([count(256 << 10, 1.0), count(16 << 20, 1.0), count(16 << 20, 0.001)], [61, 2, 1]);
    }
}
