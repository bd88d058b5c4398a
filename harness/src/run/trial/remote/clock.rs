//! How far another machine's clock is from the runner's.
//!
//! An agent reads its clock after a ping has left and before the answer arrives. So each ping bounds the offset on both
//! sides, however unequal the two ways are.

use crate::clock::Nanos;

/// Bounds on another clock's reading minus ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Offset {
    low_ns: i64,
    high_ns: i64,
}

impl Offset {
    pub(super) fn of_ping(sent: Nanos, theirs: Nanos, answered: Nanos) -> Self {
        let since = |ours| theirs.wrapping_sub(ours).cast_signed();
        Self { low_ns: since(answered), high_ns: since(sent) }
    }

    /// The bounds that two pings give together. If they contradict each other, a clock has jumped and the later holds.
    pub(super) fn narrowed(self, later: Self) -> Self {
        let both = Self { low_ns: self.low_ns.max(later.low_ns), high_ns: self.high_ns.min(later.high_ns) };
        if both.low_ns <= both.high_ns { both } else { later }
    }

    pub(super) fn estimate_ns(self) -> i64 {
        self.low_ns.midpoint(self.high_ns)
    }

    pub(super) fn round_trip_ns(self) -> u64 {
        self.high_ns.abs_diff(self.low_ns)
    }
}

/// The largest error of a latency between two shards, given their offsets before and after a segment. The segment used the
/// estimates from before. Drift that all shards share, such as that of the runner's own clock, cancels out.
pub(super) fn uncertainty_ns(before: &[Offset], after: &[Offset]) -> u64 {
    let mut largest = 0;
    for truth in [before, after] {
        let error = |shard: usize, bound: i64| bound.saturating_sub(before[shard].estimate_ns());
        for (a, of_a) in truth.iter().enumerate() {
            for (b, of_b) in truth.iter().enumerate().filter(|(b, _)| *b != a) {
                largest = largest.max(error(a, of_a.high_ns).abs_diff(error(b, of_b.low_ns)));
            }
        }
    }
    largest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fastest_way_out_and_the_fastest_way_back_bound_the_offset() {
        let ping = |out: u64, back: u64| Offset::of_ping(9_000, 9_000 + out - 5_000, 9_000 + out + back);
        let offset = ping(10, 900).narrowed(ping(700, 30));
        assert_eq!(offset, Offset { low_ns: -5_030, high_ns: -4_990 });
    }

    #[test]
    fn uncertainty_grows_by_the_drift_between_shards_only() {
        let around = |middles: [i64; 2]| middles.map(|it| Offset { low_ns: it - 50, high_ns: it + 50 });
        let before = around([0, 5_000]);
        assert_eq!(uncertainty_ns(&before, &before), 100);
        assert_eq!(uncertainty_ns(&before, &around([700, 5_700])), 100);
        assert_eq!(uncertainty_ns(&before, &around([0, 4_300])), 800);
    }
}
