//! Medians and their percentile-bootstrap intervals, reproducible from a seed.
//!
//! With up to five values the interval is simply their range; resampling cannot narrow it.

use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;

/// Resamples per interval. With 2,000, the 2.5 % points vary less than a few trials do.
const RESAMPLES: usize = 2_000;

/// With up to this many values, the minimum and the maximum are each the median of more than 2.5 % of all resamples.
const RANGE_ONLY_MAX: usize = 5;

/// The median (the mean of the middle two for an even count); `None` if there are no values.
pub fn median(values: &[f64]) -> Option<f64> {
    let mut sorted = values.to_vec();
    (!sorted.is_empty()).then(|| median_in_place(&mut sorted))
}

fn median_in_place(values: &mut [f64]) -> f64 {
    values.sort_unstable_by(f64::total_cmp);
    let middle = values.len() / 2;
    if values.len() % 2 == 1 { values[middle] } else { f64::midpoint(values[middle - 1], values[middle]) }
}

/// The 95 % percentile-bootstrap interval of the median. `values` must not be empty.
pub fn interval95(values: &[f64], seed: u64) -> [f64; 2] {
    if values.len() <= RANGE_ONLY_MAX {
        return values.iter().fold([f64::INFINITY, f64::NEG_INFINITY], |[low, high], value| {
            [low.min(*value), high.max(*value)]
        });
    }
    let mut rng = Pcg64::seed_from_u64(seed);
    let mut resample = vec![0.0; values.len()];
    let mut drawn: Vec<f64> = (0..RESAMPLES)
        .map(|_| {
            resample.fill_with(|| values[rng.random_range(0..values.len())]);
            median_in_place(&mut resample)
        })
        .collect();
    drawn.sort_unstable_by(f64::total_cmp);
    let tail = RESAMPLES / 40;
    [drawn[tail - 1], drawn[RESAMPLES - tail]]
}

/// A seed for one interval, so that adding a subject changes no other's interval (FNV-1a over the parts).
pub fn seed_of(seed: u64, parts: &[&str]) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64 ^ seed;
    for part in parts {
        for byte in part.bytes().chain([0xff]) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
    hash
}
