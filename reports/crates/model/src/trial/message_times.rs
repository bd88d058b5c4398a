//! The times of a trial's messages, from which its outages and the cost of its faults are measured.
//!
//! Only the runner knows when a fault came. So each shard hands over its [`MessageTimes`], which merge without loss. The
//! runner replaces them with a [`FaultCost`](super::FaultCost) for each fault, and only those stay in the record.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{DueLatencies, OutageWatch, Parts, merge};

/// When messages were due, and how they fared. Times are in nanoseconds since the trial's start.
///
/// Its size is bounded: it halves its precision whenever it is full. The methods that a recording thread calls are
/// inlined, because this crate is compiled without optimisation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageTimes {
    /// How many consumer groups get each message; 0 for operations.
    pub groups: u16,
    /// The periods in which the profile keeps consumers away. Their messages wait by design. Of a service, the periods
    /// in which we could not see what it finished.
    pub unread: Vec<[u64; 2]>,
    /// When a client of a store learnt of a new leader, in no order.
    pub new_leaders: Vec<u64>,
    pub bin_ns: u64,
    /// By due time, divided by `bin_ns`.
    pub bins: BTreeMap<u64, DueBin>,
    /// By the start of their slice, which is as long as `BINS_PER_SLICE` bins.
    #[serde(default)]
    pub latencies: BTreeMap<u64, DueLatencies>,
    #[serde(default)]
    pub parts: Parts,
    /// Present in a trial without faults, which has no `latencies`.
    #[serde(default)]
    pub watch: Option<OutageWatch>,
}

/// The messages that were due within one bin.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DueBin {
    pub first_due: u64,
    pub last_due: u64,
    pub sent: u64,
    pub rejected: u64,
    pub responses: Delays,
    pub deliveries: Delays,
}

/// How long some messages took from their due times.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delays {
    pub count: u64,
    pub longest: u64,
    /// At index `n`, how many took longer than `PRECISION_NS << n`, and at most twice that.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    by_doubling: Vec<u64>,
}

impl Delays {
    #[inline]
    pub fn add(&mut self, delay: u64) {
        self.count += 1;
        self.longest = self.longest.max(delay);
        if let Some(doubling) = (delay.saturating_sub(1) / MessageTimes::PRECISION_NS).checked_ilog2() {
            self.add_slow(doubling as usize, 1);
        }
    }

    #[inline]
    fn add_slow(&mut self, doubling: usize, count: u64) {
        if self.by_doubling.len() <= doubling {
            self.by_doubling.resize(doubling + 1, 0);
        }
        self.by_doubling[doubling] += count;
    }

    #[inline]
    fn absorb(&mut self, other: &Self) {
        self.count += other.count;
        self.longest = self.longest.max(other.longest);
        for (doubling, count) in other.by_doubling.iter().enumerate() {
            self.add_slow(doubling, *count);
        }
    }

    /// The lowest limit of at least `wanted_ns` that [`Self::longer_than`] counts exactly.
    pub fn limit_from(wanted_ns: u64) -> u64 {
        wanted_ns.div_ceil(MessageTimes::PRECISION_NS).next_power_of_two() * MessageTimes::PRECISION_NS
    }

    pub fn longer_than(&self, limit_ns: u64) -> u64 {
        let doubling = (limit_ns / MessageTimes::PRECISION_NS).max(1).ilog2();
        self.by_doubling.iter().skip(doubling as usize).sum()
    }
}

impl Default for MessageTimes {
    fn default() -> Self {
        Self {
            groups: 0,
            unread: Vec::new(),
            new_leaders: Vec::new(),
            bin_ns: Self::PRECISION_NS,
            bins: BTreeMap::new(),
            latencies: BTreeMap::new(),
            parts: Parts::default(),
            watch: None,
        }
    }
}

impl MessageTimes {
    /// The schedulers of an idle machine cause shorter pauses than this, without any fault.
    pub const PRECISION_NS: u64 = 10_000_000;
    /// The most bins. That is full precision for five minutes, in some 15 MB with the latencies.
    const ENTRIES_MAX: usize = 1 << 15;
    const BINS_PER_SLICE: u64 = 20;

    #[inline]
    pub fn send(&mut self, due: u64) {
        self.bin(due).sent += 1;
    }

    #[inline]
    pub fn reject(&mut self, due: u64) {
        self.bin(due).rejected += 1;
    }

    #[inline]
    pub fn acknowledge(&mut self, due: u64, now: u64) {
        self.bin(due).responses.add(now.saturating_sub(due));
        self.slice(due).responses.add(now.saturating_sub(due));
    }

    #[inline]
    pub fn deliver(&mut self, due: u64, now: u64) {
        self.bin(due).deliveries.add(now.saturating_sub(due));
        self.slice(due).deliveries.add(now.saturating_sub(due));
    }

    /// Those of the slices that lie wholly between two due times.
    pub fn latencies_within(&self, from: u64, to: u64) -> DueLatencies {
        let mut all = DueLatencies::default();
        for (_, slice) in
            self.latencies.range(from..).take_while(|(start, _)| **start + self.slice_ns() <= to)
        {
            all.absorb(slice);
        }
        all
    }

    /// Adds the times of another thread or shard.
    #[inline]
    pub fn absorb(&mut self, mut other: Self) {
        self.groups = self.groups.max(other.groups);
        self.unread.append(&mut other.unread);
        self.new_leaders.append(&mut other.new_leaders);
        if other.bin_ns > self.bin_ns {
            self.widen_bins(other.bin_ns);
        }
        other.bins.into_values().for_each(|bin| self.add_bin(bin));
        self.add_slices(&other.latencies);
        self.bound_bins();
        self.parts.absorb(other.parts);
        self.watch = merge::combine(self.watch.take(), other.watch, OutageWatch::merged);
    }

    /// Adds messages that were due within the same [`PRECISION_NS`](Self::PRECISION_NS).
    #[inline]
    pub fn absorb_bin(&mut self, bin: DueBin) {
        self.add_bin(bin);
        self.bound_bins();
    }

    #[inline]
    fn slice_ns(&self) -> u64 {
        Self::BINS_PER_SLICE * self.bin_ns
    }

    #[inline]
    fn slice(&mut self, due: u64) -> &mut DueLatencies {
        let start = due - due % self.slice_ns();
        self.latencies.entry(start).or_default()
    }

    #[inline]
    fn add_slices(&mut self, slices: &BTreeMap<u64, DueLatencies>) {
        for (start, latencies) in slices {
            self.slice(*start).absorb(latencies);
        }
    }

    #[inline]
    fn bin(&mut self, due: u64) -> &mut DueBin {
        self.bound_bins();
        let empty = || DueBin { first_due: due, ..DueBin::default() };
        let bin = self.bins.entry(due / self.bin_ns).or_insert_with(empty);
        bin.first_due = bin.first_due.min(due);
        bin.last_due = bin.last_due.max(due);
        bin
    }

    #[inline]
    fn bound_bins(&mut self) {
        while self.bins.len() > Self::ENTRIES_MAX {
            self.widen_bins(2 * self.bin_ns);
        }
    }

    #[inline]
    fn widen_bins(&mut self, bin_ns: u64) {
        self.bin_ns = bin_ns;
        std::mem::take(&mut self.bins).into_values().for_each(|bin| self.add_bin(bin));
        let narrow = std::mem::take(&mut self.latencies);
        self.add_slices(&narrow);
    }

    #[inline]
    fn add_bin(&mut self, other: DueBin) {
        let index = other.first_due / self.bin_ns;
        let Some(bin) = self.bins.get_mut(&index) else {
            self.bins.insert(index, other);
            return;
        };
        bin.first_due = bin.first_due.min(other.first_due);
        bin.last_due = bin.last_due.max(other.last_due);
        bin.sent += other.sent;
        bin.rejected += other.rejected;
        bin.responses.absorb(&other.responses);
        bin.deliveries.absorb(&other.deliveries);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_load_loses_precision_and_no_message() {
        let mut times = MessageTimes::default();
        for due in (0..40_000).map(|number| number * 3 * MessageTimes::PRECISION_NS) {
            times.send(due);
            times.acknowledge(due, due + 15_000_000);
        }
        let mut merged = MessageTimes::default();
        merged.send(5);
        merged.absorb(times);
        assert!(merged.bins.len() <= MessageTimes::ENTRIES_MAX);
        let sum = |of: fn(&DueBin) -> u64| merged.bins.values().map(of).sum::<u64>();
        assert_eq!(sum(|bin| bin.sent), 40_001);
        assert_eq!(sum(|bin| bin.responses.longer_than(10_000_000)), 40_000);
        assert_eq!(sum(|bin| bin.responses.longer_than(20_000_000)), 0);
        assert!(merged.latencies.keys().all(|start| start % merged.slice_ns() == 0));
        let p95_us = merged.latencies_within(0, u64::MAX).responses.percentile_us(95).unwrap();
        assert!((p95_us / 15e3 - 1.0).abs() < 0.016, "{p95_us}");
    }
}
