//! What the seed fixes for each attempt at a job: how long its work takes, and whether it fails.

use std::time::Duration;

use super::mix;
use crate::envelope::Envelope;
use crate::profile::{Consumer, Profile};

/// What a random draw decides.
#[derive(Clone, Copy)]
pub(crate) enum Draw {
    Radius,
    Angle,
    Failure,
}

/// How long the first attempt at a message takes.
pub(crate) fn first_work(profile: &Profile, seed: u64, message: &Envelope) -> Duration {
    profile.consumer().map_or(Duration::ZERO, |settings| work(settings, seed, message, 1))
}

pub(crate) fn work(settings: &Consumer, seed: u64, message: &Envelope, attempt: u32) -> Duration {
    settings.work.draw([Draw::Radius, Draw::Angle].map(|what| draw(seed, message, attempt, what)))
}

/// A number between 0 and 1 that is the same for every subject. Attempt 0 stands for the message as a whole.
pub(crate) fn draw(seed: u64, message: &Envelope, attempt: u32, what: Draw) -> f64 {
    let bits =
        [message.producer.into(), message.sequence, attempt.into(), what as u64].into_iter().fold(seed, mix);
    (f64::from((bits >> 32) as u32) + 0.5) / 2_f64.powi(32)
}
