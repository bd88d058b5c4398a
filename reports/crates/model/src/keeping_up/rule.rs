//! Tells whether a backlog keeps growing.
//!
//! A small overload shows only in the waits: they rise steadily with the due time. A stall shows only in the backlog,
//! because the messages that are due last wait the least. So a stretch of a phase is behind if either shows.

use std::ops::Range;

use super::flow::Flow;
use crate::Waits;

/// A stretch is compared with itself in so many parts. Fewer than half of them show no trend.
const PARTS: usize = 12;
const MESSAGES_MIN: f64 = 20.0;
/// Waits rise if they gain this share of the time that passes. A subject that is so much too slow does that.
const RISE_SHARE: f64 = 0.01;
/// A rise is clear at so many standard deviations of the Mann-Kendall test. Of 12 parts, that is 52 of the 66 pairs.
/// Noise does it in one phase of 300, and a single pause never does.
const CLEAR_DEVIATIONS: f64 = 2.6;
/// If this share of the pairs rises, a rise is not ruled out.
const DOUBTFUL_SHARE: f64 = 2.0 / 3.0;
/// A rise must add up to so many waiting messages.
const RISE_MESSAGES_MIN: f64 = 5.0;
/// A stretch ends behind if its backlog has gained this share of its messages, or so many seconds of its load.
const GAIN_SHARE: f64 = 0.1;
const GAIN_LOAD_S: f64 = 1.0;
const GAIN_MESSAGES_MIN: f64 = 10.0;
/// Where no trend can be seen, a backlog that gains more than this share may be growing.
const DOUBTFUL_GAIN_SHARE: f64 = 0.02;
/// Within a part of a phase, waits must grow by this much. Random arrivals cause less at any sound load.
const PARTIAL_RISE_S: f64 = 0.25;
/// A peak has so many standard deviations more messages than random arrivals at the mean rate.
const PEAK_DEVIATIONS: f64 = 4.0;

/// The mildest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Growth {
    None,
    NotDecided,
    /// The backlog grew during a peak of the load, and no longer at the end of the phase.
    AtPeak,
    Lasting,
}

impl Growth {
    pub(super) fn is_behind(self) -> bool {
        self >= Self::AtPeak
    }
}

pub(super) fn growth(flow: &Flow) -> Growth {
    let whole = flow.whole();
    let trend = Trend::of(flow, &whole);
    let rise_min_s = RISE_MESSAGES_MIN / flow.offered_per_s(&whole);
    let rises_in = |stretch: &Range<usize>| {
        let least_s = PARTIAL_RISE_S.max(RISE_MESSAGES_MIN / flow.offered_per_s(stretch));
        Trend::of(flow, stretch).is_some_and(|trend| trend.rise_s >= least_s)
    };
    // A ramp, or a subject that tires, falls behind only towards the end.
    let mut ends = [2, 4].into_iter().map(|part| whole.end - whole.end.div_ceil(part)..whole.end);
    // A stall over the last tenth of a phase makes the messages of that time wait half as long on average.
    let stall_wait_s = (flow.length_s(&whole) * GAIN_SHARE / 4.0).min(PARTIAL_RISE_S);

    if trend.is_some_and(|trend| trend.rise_s >= rise_min_s)
        || ends_behind(flow, &whole, stall_wait_s)
        || ends.any(|end| rises_in(&end))
    {
        return Growth::Lasting;
    }
    if peaks(flow).iter().any(|peak| rises_in(peak) || ends_behind(flow, peak, PARTIAL_RISE_S)) {
        return Growth::AtPeak;
    }
    let is_in_doubt = match trend {
        Some(trend) => trend.rise_s > 0.0 || trend.is_doubtful,
        None if flow.is_estimate => flow.gained() > DOUBTFUL_GAIN_SHARE * flow.due(&whole),
        None => flow.gained() > DOUBTFUL_GAIN_SHARE * flow.due(&whole) || done(flow) < MESSAGES_MIN,
    };
    if is_in_doubt || flow.due(&whole) < MESSAGES_MIN { Growth::NotDecided } else { Growth::None }
}

fn done(flow: &Flow) -> f64 {
    flow.steps.iter().map(|step| step.waits.count as f64).sum()
}

/// Whether a stretch leaves a backlog that is large for it.
///
/// A burst just before the end leaves one too. So the messages must also have waited `wait_s` longer than usual.
fn ends_behind(flow: &Flow, stretch: &Range<usize>, wait_s: f64) -> bool {
    let large = (GAIN_SHARE * flow.due(stretch)).min(GAIN_LOAD_S * flow.offered_per_s(stretch));
    let has_waited = flow.steps[stretch.clone()]
        .iter()
        .any(|step| step.left_over > 0.0 || step.waits.mean_us / 1e6 > flow.usual_wait_s + wait_s);
    flow.gained_in(stretch) > large.max(GAIN_MESSAGES_MIN) && (has_waited || flow.is_estimate)
}

/// The stretches in which clearly more is due than on average.
fn peaks(flow: &Flow) -> Vec<Range<usize>> {
    let mean_per_s = flow.offered_per_s(&flow.whole());
    let mut found: Vec<Range<usize>> = Vec::new();
    for index in flow.whole().filter(|index| flow.offered_per_s(&(*index..index + 1)) > mean_per_s) {
        match found.last_mut() {
            Some(peak) if peak.end == index => peak.end += 1,
            _ => found.push(index..index + 1),
        }
    }
    found.retain(|peak| {
        let usual = mean_per_s * flow.length_s(peak);
        flow.due(peak) > usual + PEAK_DEVIATIONS * usual.sqrt()
    });
    found
}

/// How the waits of a stretch change with the due time.
#[derive(Clone, Copy)]
struct Trend {
    /// By how much they rise over the whole stretch; 0 unless that is clear.
    rise_s: f64,
    is_doubtful: bool,
}

impl Trend {
    /// `None` if too few parts have messages.
    ///
    /// The shortest wait shows a queue that all share, however much the work varies. The mean shows one that only some
    /// messages meet, such as that of one partition.
    fn of(flow: &Flow, stretch: &Range<usize>) -> Option<Self> {
        let parts = parts(flow, stretch);
        if parts.len() < PARTS / 2 {
            return None;
        }
        let count = parts.len() as f64;
        let deviation = (count * (count - 1.0) * (2.0 * count + 5.0) / 18.0).sqrt();
        let mut trend = Self { rise_s: 0.0, is_doubtful: true };
        let figures: [fn(&Waits) -> f64; 2] = [|waits| waits.min_us, |waits| waits.mean_us];
        for wait_us in figures {
            let mut slopes = Vec::new();
            for (index, (earlier_s, earlier)) in parts.iter().enumerate() {
                for (later_s, later) in &parts[index + 1..] {
                    slopes.push((wait_us(later) - wait_us(earlier)) / 1e6 / (later_s - earlier_s));
                }
            }
            slopes.sort_by(f64::total_cmp);
            let pairs = slopes.len() as f64;
            let rising = slopes.iter().filter(|slope| **slope > RISE_SHARE).count() as f64;
            if rising - (pairs - rising) >= CLEAR_DEVIATIONS * deviation {
                trend.rise_s = trend.rise_s.max(slopes[slopes.len() / 2] * flow.length_s(stretch));
            }
            trend.is_doubtful &= rising >= DOUBTFUL_SHARE * pairs;
        }
        Some(trend)
    }
}

/// The middle and the waits of each part of a stretch that has messages.
fn parts(flow: &Flow, stretch: &Range<usize>) -> Vec<(f64, Waits)> {
    let steps = &flow.steps[stretch.clone()];
    let count = steps.len().min(PARTS);
    let part = |number: usize| {
        let steps = &steps[number * steps.len() / count..(number + 1) * steps.len() / count];
        let mut waits = Waits::default();
        for step in steps {
            waits.absorb(&step.waits);
        }
        (f64::midpoint(steps[0].start_s, steps[steps.len() - 1].end_s), waits)
    };
    (0..count).map(part).filter(|(_, waits)| waits.count > 0).collect()
}
