//! Tells whether a backlog keeps growing.
//!
//! There are two signs, and a stretch of a phase is behind if it shows either:
//!
//! - The waits rise steadily with the due time. A small overload shows only in this way.
//! - A large backlog is left at the end. A stall shows only in this way, because the messages that are due last wait the
//!   least.
//!
//! The rule looks for rising waits in the whole phase, in its last quarter, and in each peak of the load. A large backlog
//! counts at the end of the phase and in a peak. One that only the last quarter has gained leaves the phase undecided.
//! A backlog that rises and empties in a cycle does not grow, wherever the phase ends.

use std::ops::Range;

use super::cycle::Cycle;
use super::flow::{FEW_MESSAGES, Flow};
use super::trend::Trend;

/// A phase with fewer messages can fall behind, but cannot prove that the subject keeps up.
const MESSAGES_MIN: f64 = 20.0;
/// A stretch ends behind if its backlog has gained this share of its messages, or so many seconds of its load.
const GAIN_SHARE: f64 = 0.1;
const GAIN_LOAD_S: f64 = 1.0;
/// The gain must also exceed this many messages.
const GAIN_MESSAGES_MIN: f64 = 10.0;
/// Where no trend can be seen, a backlog that gains more than this share may be growing.
const DOUBTFUL_GAIN_SHARE: f64 = 0.02;
/// Within a part of a phase, waits must grow by this much. Random arrivals cause less at any sound load.
const PARTIAL_RISE_S: f64 = 0.25;
/// Random arrivals all but never exceed their mean by so many standard deviations.
const CHANCE_DEVIATIONS: f64 = 4.0;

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
    let trend = Trend::from_steps(&flow.steps);
    let cycle = Cycle::in_flow(flow);
    // A ramp, or a subject that tires, falls behind only towards the end.
    let last_quarter = whole.end - whole.end.div_ceil(4)..whole.end;
    // A higher rate takes a little longer without any overload.
    let rate_rises = flow.offered_per_s(&last_quarter) > (1.0 + GAIN_SHARE) * flow.offered_per_s(&whole);
    let least_s = if rate_rises { PARTIAL_RISE_S } else { 0.0 };
    let rise_min_s = least_s.max(FEW_MESSAGES / flow.offered_per_s(&whole));

    if trend.is_some_and(|trend| trend.rise_s >= rise_min_s)
        || ends_behind(flow, &whole, whole.end) && !matches!(cycle, Cycle::Level | Cycle::Possible)
        || cycle == Cycle::Grows
        || rises_in(flow, &last_quarter)
    {
        return Growth::Lasting;
    }
    if !overloading_peaks(flow).is_empty() {
        return Growth::AtPeak;
    }
    let is_in_doubt = match trend {
        Some(trend) => {
            // That is a short stall, or the beginning of an overload.
            let has_late_backlog = trend.tends_to_rise && !flow.is_calm(whole.end - 1)
                || ends_behind(flow, &last_quarter, whole.end)
                || ends_behind(flow, &whole, whole.end);
            trend.rise_s > 0.0 || has_late_backlog && cycle != Cycle::Level
        }
        None if flow.is_estimate => flow.gained() > DOUBTFUL_GAIN_SHARE * flow.due(&whole),
        None => flow.gained() > DOUBTFUL_GAIN_SHARE * flow.due(&whole) || done(flow) < MESSAGES_MIN,
    };
    if is_in_doubt || cycle == Cycle::MayGrow || flow.due(&whole) < MESSAGES_MIN {
        Growth::NotDecided
    } else {
        Growth::None
    }
}

/// The slices of the backlog that puts a subject behind. A stall that is over may have left a larger one.
pub(super) fn backlog_behind(flow: &Flow, growth: Growth) -> Range<usize> {
    let stretches = if growth == Growth::AtPeak { overloading_peaks(flow) } else { vec![flow.whole()] };
    let backlogs =
        stretches.iter().map(|stretch| flow.backlog_around(stretch.end - 1).unwrap_or(stretch.clone()));
    let size = |backlog: &Range<usize>| flow.largest_backlog(backlog).0;
    backlogs.max_by(|a, b| size(a).total_cmp(&size(b))).unwrap_or(flow.whole())
}

/// Whether the waits rise through the whole phase and still do in its second half. A step to slower work does not.
pub(super) fn keeps_rising(flow: &Flow) -> bool {
    let whole = flow.whole();
    rises_in(flow, &whole) && rises_in(flow, &(whole.end / 2..whole.end))
}

fn rises_in(flow: &Flow, stretch: &Range<usize>) -> bool {
    let least_s = PARTIAL_RISE_S.max(FEW_MESSAGES / flow.offered_per_s(stretch));
    Trend::from_steps(&flow.steps[stretch.clone()]).is_some_and(|trend| trend.rise_s >= least_s)
}

fn done(flow: &Flow) -> f64 {
    flow.steps.iter().map(|step| step.waits.count as f64).sum()
}

/// Whether a stretch has gained a backlog that is large for it, before the slice `end`.
///
/// A burst just before the end leaves one too. So the messages must also have waited clearly longer than usual.
fn ends_behind(flow: &Flow, stretch: &Range<usize>, end: usize) -> bool {
    let large = (GAIN_SHARE * flow.due(stretch)).min(GAIN_LOAD_S * flow.offered_per_s(stretch));
    let has_waited = flow.steps[stretch.clone()]
        .iter()
        .any(|step| step.left_over > 0.0 || step.waits.mean_us / 1e6 > flow.usual_wait_s + PARTIAL_RISE_S);
    flow.gained_in(&(stretch.start..end)) > large.max(GAIN_MESSAGES_MIN) && (has_waited || flow.is_estimate)
}

/// The stretches in which clearly more is due than on average, and in which the backlog grows.
fn overloading_peaks(flow: &Flow) -> Vec<Range<usize>> {
    let mean_per_s = flow.offered_per_s(&flow.whole());
    let mut found: Vec<Range<usize>> = Vec::new();
    for index in flow.whole().filter(|index| flow.offered_per_s(&(*index..index + 1)) > mean_per_s) {
        match found.last_mut() {
            Some(peak) if peak.end == index => peak.end += 1,
            _ => found.push(index..index + 1),
        }
    }
    found.retain(|peak| is_beyond_chance(flow.due(peak), mean_per_s * flow.length_s(peak)));
    found.retain(|peak| rises_in(flow, peak) || ends_behind(flow, peak, longest_wait(flow, peak) + 1));
    found
}

/// Whether a count of messages is clearly more than random arrivals with this mean would give.
pub fn is_beyond_chance(count: f64, mean: f64) -> bool {
    count > mean + CHANCE_DEVIATIONS * mean.sqrt()
}

/// The slice of a stretch whose messages waited longest. In an overload, they meet the largest backlog. In a stall, they
/// are the first to wait, and meet none.
fn longest_wait(flow: &Flow, stretch: &Range<usize>) -> usize {
    let wait_us = |index: &usize| {
        let step = &flow.steps[*index];
        if step.left_over > 0.0 { f64::INFINITY } else { step.waits.p95_us }
    };
    stretch.clone().max_by(|a, b| wait_us(a).total_cmp(&wait_us(b))).unwrap_or(stretch.start)
}
