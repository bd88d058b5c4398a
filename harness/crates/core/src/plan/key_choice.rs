//! Chooses the key of each *slot*, which is the place of one message in its phase.

use std::sync::Arc;

use super::{Shard, mix};
use crate::profile::{Keys, Recording};

/// Maps a slot to a key index, reproducibly and without state.
#[derive(Clone, Debug)]
pub struct KeyChoice {
    seed: u64,
    shard: Shard,
    form: Form,
}

#[derive(Clone, Debug)]
enum Form {
    None,
    /// The number of keys.
    Uniform(u32),
    /// Cumulative shares of the keys, ascending to 1.
    Zipf(Arc<[f64]>),
    Recorded(Arc<Recording>),
}

impl KeyChoice {
    /// Prepares the choice of keys for one shard in one phase, by the distribution `keys`.
    pub fn new(keys: Keys, trace: Option<&Arc<Recording>>, seed: u64, shard: Shard) -> Self {
        let form = match keys {
            Keys::None => Form::None,
            Keys::Uniform { count } => Form::Uniform(count),
            Keys::Zipf { count, exponent } => Form::Zipf(cumulative_zipf_shares(count, exponent)),
            Keys::Trace => match trace {
                Some(trace) => Form::Recorded(Arc::clone(trace)),
                None => Form::None,
            },
        };
        Self { seed, shard, form }
    }

    /// Returns the index into `Plan::keys` of the key that the shard's slot `n` carries. A load without keys always
    /// gets 0, the index of the empty key.
    pub fn of_slot(&self, n: u64) -> u32 {
        let slot = self.shard.slot_in_whole_plan(n);
        match &self.form {
            Form::None => 0,
            Form::Uniform(count) => {
                // Multiply and shift instead of a remainder: uniform, and needs no division.
                let key = (u128::from(mix(self.seed, slot)) * u128::from(*count)) >> 64;
                u32::try_from(key).expect("below a 32-bit count")
            }
            Form::Zipf(shares) => {
                // Draw a number from 0 to 1, and take the first key whose cumulative share exceeds it.
                #[expect(clippy::cast_precision_loss, reason = "53 bits of a hash are what a double holds")]
                let draw = (mix(self.seed, slot) >> 11) as f64 / (1_u64 << 53) as f64;
                let key = shares.partition_point(|&share| share <= draw);
                u32::try_from(key).expect("below a 32-bit count")
            }
            Form::Recorded(trace) => trace.key(trace.place_of(slot)),
        }
    }
}

/// Computes the cumulative Zipf distribution: entry k is the share of all messages that have one of the keys 0 to k.
fn cumulative_zipf_shares(count: u32, exponent: f64) -> Arc<[f64]> {
    let mut sum = 0.0;
    let mut shares = Vec::with_capacity(count as usize);
    for rank in 1..=count {
        sum += f64::from(rank).powf(-exponent);
        shares.push(sum);
    }
    for share in &mut shares {
        *share /= sum;
    }
    // Rounding must not leave a draw past the last key.
    if let Some(last) = shares.last_mut() {
        *last = 1.0;
    }
    shares.into()
}
