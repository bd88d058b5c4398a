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

/// Bodies in the pool of a random or JSON payload. Enough that a backend's compression finds no repeats
/// within a batch; few enough to stay in the cache at usual sizes.
const POOL: usize = 64;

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
            Payload::Fixed { size } => vec![random(body_len(size.0), 1.0, seed)],
            Payload::Random { size, random_ratio } => {
                (0..POOL as u64).map(|i| random(body_len(size.0), *random_ratio, mix(seed, i))).collect()
            }
            Payload::Json { size } => {
                (0..POOL as u64).map(|i| json(body_len(size.0), mix(seed, i))).collect()
            }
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

#[inline]
fn place(n: u64, of: usize) -> usize {
    // A pool's length is a power of two unless it comes from a file, and a division takes tens of cycles.
    let place = if of.is_power_of_two() { n & (of as u64 - 1) } else { n % of as u64 };
    usize::try_from(place).expect("an index into memory")
}

fn random(len: usize, random_ratio: f64, seed: u64) -> Bytes {
    let mut body = vec![0; len];
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_precision_loss,
        reason = "a share of a length that fits memory"
    )]
    let random_len = (len as f64 * random_ratio) as usize;
    Pcg64Mcg::seed_from_u64(seed).fill_bytes(&mut body[..random_len.min(len)]);
    Bytes::from(body)
}

/// A JSON document of exactly `len` bytes (padded with spaces), as repetitive as typical JSON.
fn json(len: usize, seed: u64) -> Bytes {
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
        if text.len() + item.len() + 2 > len {
            break;
        }
        text.push_str(&item);
    }
    text.push_str("]}");
    let mut body = text.into_bytes();
    body.resize(len, b' ');
    Bytes::from(body)
}
