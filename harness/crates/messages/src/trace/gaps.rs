//! The gaps between the times of a trace's records, which are sorted.

use std::ops::RangeInclusive;

use super::recording::Record;

const SECOND_NS: i64 = 1_000_000_000;
/// A gap sets stray records apart if it is longer than this, and `STRAY_FACTOR` times the span of the others.
const STRAY_GAP_NS: u64 = 366 * 86_400 * SECOND_NS.unsigned_abs();
const STRAY_FACTOR: u64 = 10;

/// The smallest step of a coarse clock.
#[derive(Clone, Copy)]
pub(super) enum Tick {
    Second,
    Minute,
}

impl Tick {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Second => "second",
            Self::Minute => "minute",
        }
    }

    fn length_ns(self) -> i64 {
        match self {
            Self::Second => SECOND_NS,
            Self::Minute => 60 * SECOND_NS,
        }
    }
}

/// If all times are whole ticks, spreads the records of each tick evenly over it, and returns whether that moved any. Their
/// clock does not tell when they came within the tick, and as a burst they would wait behind each other.
pub(super) fn spread_over(tick: Tick, records: &mut [Record]) -> bool {
    let tick_ns = tick.length_ns();
    if records.iter().any(|record| record.at_ns % tick_ns != 0) {
        return false;
    }
    let mut has_moved = false;
    for sharing in records.chunk_by_mut(|one, next| { one.at_ns } == { next.at_ns }) {
        has_moved |= sharing.len() > 1;
        let gap_ns = tick_ns / i64::try_from(sharing.len()).unwrap_or(i64::MAX);
        for (record, place) in sharing.iter_mut().zip(0_i64..) {
            record.at_ns = record.at_ns.saturating_add(place * gap_ns);
        }
    }
    has_moved
}

/// The times of most records of a trace.
pub(super) struct UsualTimes {
    pub(super) range_ns: RangeInclusive<i64>,
    pub(super) count: usize,
}

/// Returns the times of most records, if others lie far from them, as those do that have -1 or 0 for an unknown time.
pub(super) fn usual_times(records: &[Record]) -> Option<UsualTimes> {
    let stretches = records.chunk_by(|one, next| next.at_ns.abs_diff(one.at_ns) <= STRAY_GAP_NS);
    let usual = stretches.max_by_key(|stretch| stretch.len())?;
    let range_ns = usual.first()?.at_ns..=usual.last()?.at_ns;
    let usual_span_ns = range_ns.end().abs_diff(*range_ns.start());
    let whole_span_ns = records.last()?.at_ns.abs_diff(records.first()?.at_ns);
    let has_strays = usual.len() > records.len() / 2 && whole_span_ns / STRAY_FACTOR > usual_span_ns;
    if has_strays { Some(UsualTimes { range_ns, count: usual.len() }) } else { None }
}

/// Whether there are several gaps between the records, and all are the same.
pub(super) fn is_regular(records: &[Record]) -> bool {
    let mut gaps_ns = records.windows(2).map(|pair| pair[1].at_ns.saturating_sub(pair[0].at_ns));
    let first_ns = gaps_ns.next();
    records.len() > 2 && gaps_ns.all(|gap_ns| Some(gap_ns) == first_ns)
}
