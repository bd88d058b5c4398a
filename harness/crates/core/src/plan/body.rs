//! Message bodies: the bytes that follow the envelope.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use rand::{Rng as _, SeedableRng as _};
use rand_pcg::Pcg64Mcg;

use super::{Shard, mix};
use crate::envelope;
use crate::profile::{Payload, ProfileError, Recording, Trace, fitted};
use crate::units::Size;

/// The least size of the messages in the pool of a random or JSON payload. A body comes again only after this much
/// data, which is more than a batch or a compressor's window holds.
const POOL_BYTES: usize = 4 << 20;
/// The fewest bodies in such a pool.
const POOL_MIN: usize = 61;

/// The bodies of a phase, built before it starts.
#[derive(Clone, Debug)]
pub struct Bodies {
    form: Form,
    shard: Shard,
}

#[derive(Clone, Debug)]
enum Form {
    Pool(Arc<[Bytes]>),
    /// A trace's bodies, cut or repeated to the profile's `size` if it sets one. `all` is filled on the first call of
    /// `of_slot`.
    Recorded {
        trace: Arc<Recording>,
        size: Option<Size>,
        all: Arc<OnceLock<Vec<Bytes>>>,
    },
}

impl Bodies {
    /// Builds the pool.
    ///
    /// # Errors
    /// When a payload file cannot be read.
    pub fn new(payload: &Payload, trace: Option<&Trace>, seed: u64) -> Result<Self, ProfileError> {
        Self::of(payload, trace.map(|trace| Arc::new(trace.into())).as_ref(), seed)
    }

    pub(super) fn of(
        payload: &Payload,
        trace: Option<&Arc<Recording>>,
        seed: u64,
    ) -> Result<Self, ProfileError> {
        let body_len = |size: u64| usize::try_from(size).unwrap_or(usize::MAX).saturating_sub(envelope::LEN);
        let pool: Vec<Bytes> = match payload {
            Payload::Fixed { size } => {
                let mut body = vec![0; body_len(size.0)];
                random(&mut body, 1.0, seed);
                vec![body.into()]
            }
            Payload::Random { size, random_ratio } => {
                pool(body_len(size.0), |body, index| random(body, *random_ratio, mix(seed, index)))
            }
            Payload::Json { size } => pool(body_len(size.0), |body, index| json(body, mix(seed, index))),
            Payload::File { .. } => payload.read_file()?.into_iter().collect(),
            Payload::Trace { size, .. } => {
                let trace = Arc::clone(trace.expect("validated: the payload's trace is there"));
                let form = Form::Recorded { trace, size: *size, all: Arc::default() };
                return Ok(Self { form, shard: Shard::WHOLE });
            }
        };
        Ok(Self { form: Form::Pool(pool.into()), shard: Shard::WHOLE })
    }

    /// The same bodies, for the slots of one shard.
    #[must_use]
    pub fn for_shard(&self, shard: Shard) -> Self {
        Self { shard, ..self.clone() }
    }

    /// The same bodies with a letter, a digit, `-` or `_` in place of each byte. Those of a trace stay as they are.
    #[doc(hidden)]
    #[must_use]
    pub fn to_text(&self) -> Self {
        const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let Form::Pool(pool) = &self.form else { return self.clone() };
        let to_text = |body: &Bytes| body.iter().map(|byte| LETTERS[usize::from(byte % 64)]).collect();
        Self { form: Form::Pool(pool.iter().map(to_text).collect()), shard: self.shard }
    }

    /// The body of the shard's slot `n`.
    #[inline]
    pub fn body(&self, n: u64) -> Cow<'_, [u8]> {
        let n = self.slot(n);
        match &self.form {
            Form::Pool(pool) => Cow::Borrowed(&pool[place(n, pool.len())]),
            Form::Recorded { trace, size, .. } => fitted(trace.body(trace.place_of(n)), *size),
        }
    }

    /// The body of the shard's slot `n`, as shareable bytes. The first call copies every body of a trace, so use
    /// [`body`](Self::body) for sending.
    pub fn of_slot(&self, n: u64) -> &Bytes {
        let n = self.slot(n);
        match &self.form {
            Form::Pool(pool) => &pool[place(n, pool.len())],
            Form::Recorded { trace, size, all } => {
                let body = |place| Bytes::from(fitted(trace.body(place), *size).into_owned());
                &all.get_or_init(|| (0..trace.len()).map(body).collect())[trace.place_of(n)]
            }
        }
    }

    fn slot(&self, n: u64) -> u64 {
        n * u64::from(self.shard.of) + u64::from(self.shard.index)
    }

    /// The longest message with its envelope.
    pub fn max_message_bytes(&self) -> usize {
        let longest = match &self.form {
            Form::Pool(pool) => pool.iter().map(Bytes::len).max().unwrap_or(0),
            Form::Recorded { size: Some(size), .. } => return usize::try_from(size.0).unwrap_or(usize::MAX),
            Form::Recorded { trace, .. } => trace.longest(),
        };
        longest + envelope::LEN
    }
}

/// Builds the bodies side by side, so the processor prefetches the next one.
fn pool(len: usize, fill: impl Fn(&mut [u8], u64)) -> Vec<Bytes> {
    // A shard or a producer takes every k-th slot. With a prime count it still goes through the whole pool.
    let mut count = POOL_BYTES.div_ceil(len.saturating_add(envelope::LEN)).max(POOL_MIN);
    while (2..=count.isqrt()).any(|divisor| count.is_multiple_of(divisor)) {
        count += 1;
    }
    let ranges = (0..count).map(|index| index * len..(index + 1) * len);
    let mut all = vec![0; count * len];
    ranges.clone().zip(0..).for_each(|(range, index)| fill(&mut all[range], index));
    let all = Bytes::from(all);
    ranges.map(|range| all.slice(range)).collect()
}

#[inline]
fn place(n: u64, of: usize) -> usize {
    usize::try_from(n % of as u64).expect("an index into memory")
}

fn random(body: &mut [u8], random_ratio: f64, seed: u64) {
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
fn json(body: &mut [u8], seed: u64) {
    use std::fmt::Write as _;
    let mut text = String::from("{\"readings\":[");
    let mut n = seed;
    loop {
        n = mix(n, 1);
        let mut item = String::new();
        let comma = if text.ends_with('[') { "" } else { "," };
        let _ = write!(
            item,
            "{comma}{{\"device\":\"meter-{:04}\",\"kwh\":{}.{:03},\"ok\":{}}}",
            n % 10_000,
            n >> 16 & 0xff,
            (n >> 24) % 1_000,
            n & 1 == 0
        );
        if text.len() + item.len() + 2 > body.len() {
            break;
        }
        text.push_str(&item);
    }
    text.push_str("]}");
    let len = text.len().min(body.len());
    body[..len].copy_from_slice(&text.as_bytes()[..len]);
    body[len..].fill(b' ');
}
