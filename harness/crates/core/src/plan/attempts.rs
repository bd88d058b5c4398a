//! What the seed fixes for each attempt at a job: how long its work takes, and whether it fails.

use std::time::Duration;

use super::mix;
use crate::envelope::Envelope;
use crate::profile::{Consumer, Profile};

/// What a random draw decides.
#[derive(Clone, Copy)]
pub(crate) enum Draw {
    /// With `Angle`, the time that the work takes.
    Radius,
    Angle,
    /// Whether the attempt fails.
    Failure,
}

/// Returns how long the simulated work takes in the first attempt at a message; zero without a table `[consumer]`.
pub(crate) fn first_work(profile: &Profile, seed: u64, message: &Envelope) -> Duration {
    match &profile.consumer {
        Some(settings) => work(settings, seed, message, 1),
        None => Duration::ZERO,
    }
}

/// Returns how long the simulated work takes in this attempt at a message. Attempts are counted from 1.
pub(crate) fn work(settings: &Consumer, seed: u64, message: &Envelope, attempt: u32) -> Duration {
    // The Box-Muller transform needs two uniform numbers to draw one time from the work's distribution.
    let radius = draw(seed, message, attempt, Draw::Radius);
    let angle = draw(seed, message, attempt, Draw::Angle);
    settings.work.draw([radius, angle])
}

/// Returns a pseudo-random number between 0 and 1 that depends only on the arguments, so every system under test gets
/// the same one. Pass attempt 0 for a draw that concerns the message as a whole, such as whether it always fails.
pub(crate) fn draw(seed: u64, message: &Envelope, attempt: u32, what: Draw) -> f64 {
    let mut hash = seed;
    for part in [u64::from(message.producer), message.sequence, u64::from(attempt), what as u64] {
        hash = mix(hash, part);
    }
    // The middle of one of 2^32 equal steps, so the result is never 0, whose logarithm is infinite.
    let step = (hash >> 32) as u32;
    (f64::from(step) + 0.5) / 2_f64.powi(32)
}
