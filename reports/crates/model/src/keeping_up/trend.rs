//! How the waits of some slices change with the due time.

use super::flow::Step;
use crate::Waits;

/// A stretch is compared with itself in so many parts. Fewer than half of them show no trend.
const PARTS: usize = 12;
/// Waits rise if they gain this share of the time that passes. A subject that is so much too slow does that.
const RISE_SHARE: f64 = 0.01;
/// A rise is clear at so many standard deviations of the Mann-Kendall test. Of 12 parts, that is 52 of the 66 pairs.
/// Noise does it in one phase of 300, and a single pause never does.
const CLEAR_DEVIATIONS: f64 = 2.6;
/// The waits tend to go the way of this share of the pairs.
const TENDING_SHARE: f64 = 2.0 / 3.0;

#[derive(Clone, Copy)]
pub(super) struct Trend {
    /// By how much they rise over the whole stretch; 0 unless that is clear.
    pub(super) rise_s: f64,
    pub(super) tends_to_rise: bool,
    pub(super) tends_to_fall: bool,
    /// The mean waits of the fastest and the slowest part.
    pub(super) lowest_s: f64,
    pub(super) highest_s: f64,
}

impl Trend {
    /// `None` if too few parts have messages.
    pub(super) fn from_steps(steps: &[Step]) -> Option<Self> {
        let parts = parts(steps);
        if parts.len() < PARTS / 2 {
            return None;
        }
        let mut slopes = Vec::new();
        for (index, earlier) in parts.iter().enumerate() {
            for later in &parts[index + 1..] {
                slopes.push((later.wait_s - earlier.wait_s) / (later.middle_s - earlier.middle_s));
            }
        }
        slopes.sort_by(f64::total_cmp);
        let pairs = slopes.len() as f64;
        let rising = slopes.iter().filter(|slope| **slope > RISE_SHARE).count() as f64;
        let falling = slopes.iter().filter(|slope| **slope < -RISE_SHARE).count() as f64;
        let count = parts.len() as f64;
        let deviation = (count * (count - 1.0) * (2.0 * count + 5.0) / 18.0).sqrt();
        let is_clear = rising - (pairs - rising) >= CLEAR_DEVIATIONS * deviation;
        let length_s = steps[steps.len() - 1].end_s - steps[0].start_s;
        let waits_s = || parts.iter().map(|part| part.wait_s);
        Some(Self {
            rise_s: if is_clear { slopes[slopes.len() / 2] * length_s } else { 0.0 },
            tends_to_rise: rising >= TENDING_SHARE * pairs,
            tends_to_fall: falling >= TENDING_SHARE * pairs,
            lowest_s: waits_s().fold(f64::INFINITY, f64::min),
            highest_s: waits_s().fold(0.0, f64::max),
        })
    }
}

struct Part {
    middle_s: f64,
    /// The mean also shows a backlog that only some messages meet, such as that of one partition.
    wait_s: f64,
}

/// Those that have messages.
fn parts(steps: &[Step]) -> Vec<Part> {
    let count = steps.len().min(PARTS);
    let part = |number: usize| {
        let steps = &steps[number * steps.len() / count..(number + 1) * steps.len() / count];
        let mut waits = Waits::default();
        for step in steps {
            waits.absorb(&step.waits);
        }
        let middle_s = f64::midpoint(steps[0].start_s, steps[steps.len() - 1].end_s);
        (waits.count > 0).then_some(Part { middle_s, wait_s: waits.mean_us / 1e6 })
    };
    (0..count).filter_map(part).collect()
}
