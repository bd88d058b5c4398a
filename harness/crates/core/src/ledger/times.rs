//! When a producer's messages were sent, or acknowledged, in bounded memory.
//!
//! A time for each message would cost eight bytes and a cache miss. So each tick of the clock keeps only its first and
//! last time and its lowest and highest sequence. At a low rate that is the exact time of each message.

use serde::{Deserialize, Serialize};

use crate::clock::Nanos;

/// When there are this many ticks, their length doubles. They last at most 17 ms after 15 s of load, and 134 ms after
/// two minutes.
const TICKS_MAX: usize = 2_048;
/// With more producers than this, each keeps fewer ticks, but not fewer than [`TICKS_MIN`].
const PRODUCERS_WITH_ALL_TICKS: usize = 128;
const TICKS_MIN: usize = 64;
/// The first ticks last 2^20 ns, about a millisecond.
const FIRST_TICK_BITS: u32 = 20;

/// The messages from sequence `low` to `high` may have been noted between the times `from` and `to`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Tick {
    from: Nanos,
    to: Nanos,
    low: u64,
    high: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Times {
    current: Tick,
    /// When the current tick ends; 0 before the first.
    until: Nanos,
    past: Vec<Tick>,
    /// How often the length of the ticks has doubled.
    doublings: u32,
    /// The most ticks to keep; `None` means [`TICKS_MAX`].
    #[serde(skip)]
    room: Option<usize>,
}

impl Times {
    /// Creates empty times for one producer. All `producers` share a budget of ticks, so each keeps fewer if there are
    /// many.
    pub(super) fn for_one_of(producers: u16) -> Self {
        let room = TICKS_MAX * PRODUCERS_WITH_ALL_TICKS / usize::from(producers.max(1));
        Self { room: Some(room.clamp(TICKS_MIN, TICKS_MAX)), ..Self::default() }
    }

    /// Notes that the message with this `sequence` was sent, or acknowledged, at `now`.
    #[inline]
    pub(crate) fn note(&mut self, sequence: u64, now: Nanos) {
        if now >= self.until {
            self.begin_tick(sequence, now);
        }
        let tick = &mut self.current;
        tick.to = tick.to.max(now);
        tick.low = tick.low.min(sequence);
        tick.high = tick.high.max(sequence);
    }

    /// Ends the current tick, and begins the one in which `now` lies.
    #[cold]
    fn begin_tick(&mut self, sequence: u64, now: Nanos) {
        if self.has_begun() {
            self.past.push(self.current);
        }
        while self.past.len() >= self.room.unwrap_or(TICKS_MAX) {
            self.double_tick_length();
        }
        let bits = FIRST_TICK_BITS + self.doublings;
        self.until = ((now >> bits) + 1) << bits;
        self.current = Tick { from: now, to: now, low: sequence, high: sequence };
    }

    /// Doubles the length of a tick, and joins the past ticks that then lie in the same one. They are joined by their
    /// times and not in pairs, so that no tick reaches across an outage.
    fn double_tick_length(&mut self) {
        self.doublings += 1;
        let bits = FIRST_TICK_BITS + self.doublings;
        self.past.dedup_by(|next, tick| {
            let is_same = next.from >> bits == tick.from >> bits;
            if is_same {
                tick.to = next.to;
                tick.low = tick.low.min(next.low);
                tick.high = tick.high.max(next.high);
            }
            is_same
        });
    }

    fn has_begun(&self) -> bool {
        self.until > 0
    }

    /// Yields all ticks in order of time, including the current one.
    fn ticks(&self) -> impl DoubleEndedIterator<Item = &Tick> + Clone {
        let current = if self.has_begun() { Some(&self.current) } else { None };
        self.past.iter().chain(current)
    }

    /// Returns the earliest and the latest time at which `sequence` may have been noted; `None` if no tick covers it.
    pub(super) fn window(&self, sequence: u64) -> Option<[Nanos; 2]> {
        let mut possible = self.ticks().filter(|tick| (tick.low..=tick.high).contains(&sequence));
        let first = possible.next()?;
        let last = possible.next_back().unwrap_or(first);
        Some([first.from, last.to])
    }

    /// Returns the lowest sequence above `sequence` that may have a different [`window`](Self::window), or `u64::MAX`
    /// if there is none.
    pub(super) fn next_change(&self, sequence: u64) -> u64 {
        let edges = self.ticks().flat_map(|tick| [tick.low, tick.high + 1]);
        edges.filter(|edge| *edge > sequence).min().unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    #[test]
    fn a_low_rate_has_exact_times_in_any_order() {
        let mut times = Times::default();
        for (sequence, ms) in [(0, 10), (2, 20), (1, 30)] {
            times.note(sequence, ms * MS);
        }
        assert_eq!([1, 2, 3].map(|it| times.window(it)), [Some([30 * MS; 2]), Some([20 * MS; 2]), None]);
    }

    #[test]
    fn a_long_trial_has_narrow_windows_that_hold_the_true_time() {
        // Two minutes, with an outage in the middle. Neighbours change places.
        let time_of = |sequence: u64| ((sequence ^ 1) + if sequence < 60_000 { 1 } else { 5_000 }) * MS;
        let mut times = Times::default();
        (0..120_000).for_each(|place| times.note(place ^ 1, time_of(place ^ 1)));
        assert!(times.past.len() < TICKS_MAX);
        for sequence in (0..120_000).step_by(997).chain(59_990..60_010) {
            let [from, to] = times.window(sequence).unwrap();
            assert!((from..=to).contains(&time_of(sequence)) && to - from < 140 * MS, "{sequence}");
            assert_eq!(times.window(times.next_change(sequence) - 1), Some([from, to]));
        }
    }
}
