//! Judges whether the limit of a subject stayed in one place during a search.

use queuebench_model::Capacity;

use crate::run::highest_held;

/// Single trials often hold a step above the rate that repeated ones confirm. Beyond this factor, the limit has moved.
const MOVED_RATIO: f64 = 1.5;

/// The rate of a trial that held far above the confirmed rate; `None` if the limit did not move.
pub(crate) fn held_far_above(capacity: &Capacity) -> Option<f64> {
    let confirmed_per_s = capacity.highest_per_s?;
    highest_held(capacity).filter(|held_per_s| *held_per_s > MOVED_RATIO * confirmed_per_s)
}
