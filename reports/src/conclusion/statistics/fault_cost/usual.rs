//! How messages are served without a fault.
//!
//! A slow start must not set the standard. So the load is cut into slices, and only the *calm* ones count: those that
//! are nearly as fast as the best slice of the load around the fault.

use std::collections::BTreeSet;

use queuebench_model::{Delays, MessageTimes};

use super::{Bin, Period, Side, seconds};
use crate::text::bounds;

/// A slice has so many bins, unless there are fewer in all.
const SLICE_BINS: usize = 20;
/// A calm slice is at most so many times slower than the best.
const CALM_FACTOR: u64 = 8;
/// What is usual follows from the last so many calm slices, which is 4 s at 100 messages a second or more.
const CALM_SLICES_MAX: usize = 20;
/// Fewer bins do not tell what is usual.
const CALM_BINS_MIN: usize = 5;

#[derive(Clone, Copy)]
pub(super) struct Usual {
    /// A message is delayed beyond these.
    response_limit_ns: u64,
    delivery_limit_ns: u64,
    /// The share of the messages that is hit without a fault.
    pub(super) hit_share: f64,
    /// From the first calm message to the last.
    pub(super) calm: Period,
    /// The longest part of that time in which every slice was calm. `None` if no calm time came before the fault.
    pub(super) unbroken_calm: Option<Period>,
    groups: u16,
}

impl Usual {
    /// From the calm time among `bins` before `at_s`; `None` if there was none.
    pub(super) fn before(at_s: f64, bins: &[Bin<'_>], alike: &[Bin<'_>], groups: u16) -> Option<Self> {
        let earlier = &bins[..bins.partition_point(|bin| bin.first_s < at_s)];
        let undisturbed: Vec<&Bin<'_>> = earlier.iter().filter(|bin| !bin.reaches(at_s)).collect();
        let calm = calm_bins(&undisturbed, alike);
        if calm.len() < CALM_BINS_MIN {
            return None;
        }
        let usual = Self::from_calm_bins(&calm, groups);
        let hit: u64 = calm.iter().map(|bin| usual.not_served(bin)).sum();
        let sent: u64 = calm.iter().map(|bin| bin.counts.sent).sum();
        let calm_dues = BTreeSet::from_iter(calm.iter().map(|bin| bin.counts.first_due));
        let stretches = undisturbed.split(|bin| !calm_dues.contains(&bin.counts.first_due));
        let longest = stretches.max_by_key(|stretch| stretch.len())?;
        Some(Self {
            hit_share: hit as f64 / sent.max(1) as f64,
            unbroken_calm: Some([longest.first()?.first_s, longest.last()?.last_s]),
            ..usual
        })
    }

    /// From the calm time after a fault that had none before it. That shows an outage, but no return to an earlier state.
    pub(super) fn at_best(alike: &[Bin<'_>], groups: u16) -> Self {
        Self::from_calm_bins(&calm_bins(&Vec::from_iter(alike), alike), groups)
    }

    /// The delay threshold is twice the p90 of the calm time, rounded up to 10, 20, 40 ms and so on.
    fn from_calm_bins(bins: &[&Bin<'_>], groups: u16) -> Self {
        let [response_ns, delivery_ns] = tails_ns(bins).map(Option::unwrap_or_default);
        let (first_s, last_s) = bounds(bins.iter().map(|bin| bin.first_s));
        Self {
            calm: [first_s, last_s],
            unbroken_calm: None,
            response_limit_ns: Delays::limit_from(2 * response_ns),
            delivery_limit_ns: Delays::limit_from(2 * delivery_ns.max(response_ns)),
            hit_share: 0.0,
            groups,
        }
    }

    /// The delay threshold.
    pub(super) fn limit_s(self, side: Side) -> f64 {
        seconds(match side {
            Side::Publishing => self.response_limit_ns,
            Side::Delivering => self.delivery_limit_ns,
        })
    }

    /// A message that was both acknowledged and delivered late counts once, and so does one that several groups got late.
    pub(super) fn delayed(self, bin: &Bin<'_>) -> u64 {
        let responses = &bin.counts.responses;
        let deliveries = bin.deliveries.map_or(0, |delays| delays.longer_than(self.delivery_limit_ns));
        let delivered_late = deliveries.div_ceil(self.groups.max(1).into());
        responses.longer_than(self.response_limit_ns).max(delivered_late).min(responses.count)
    }

    /// The messages that were acknowledged late, or delivered late.
    pub(super) fn late(self, side: Side, bin: &Bin<'_>) -> u64 {
        self.missed(side, bin).saturating_sub(bin.failed())
    }

    /// The messages that were not acknowledged in time, or not delivered in time.
    pub(super) fn missed(self, side: Side, bin: &Bin<'_>) -> u64 {
        match side {
            Side::Publishing => bin.failed() + bin.counts.responses.longer_than(self.response_limit_ns),
            Side::Delivering => self.not_served(bin),
        }
    }

    /// The messages that were not acknowledged and delivered in time.
    pub(super) fn not_served(self, bin: &Bin<'_>) -> u64 {
        if bin.is_undelivered { bin.counts.sent } else { bin.failed() + self.delayed(bin) }
    }
}

/// The bins of the last calm slices, in no order.
fn calm_bins<'b>(bins: &[&'b Bin<'b>], alike: &[Bin<'_>]) -> Vec<&'b Bin<'b>> {
    let best_ns = slices(&Vec::from_iter(alike)).into_iter().filter_map(tail_ns).min().unwrap_or(u64::MAX);
    // A slice with a p90 of up to 40 ms is always calm, however fast the best one is.
    let calm_ns = best_ns.max(MessageTimes::PRECISION_NS / 2).saturating_mul(CALM_FACTOR);
    let mut calm = slices(bins);
    calm.retain(|slice| tail_ns(slice).is_some_and(|tail_ns| tail_ns <= calm_ns));
    calm.into_iter().rev().take(CALM_SLICES_MAX).flatten().copied().collect()
}

fn slices<'s, 'b>(mut bins: &'s [&'b Bin<'b>]) -> Vec<&'s [&'b Bin<'b>]> {
    let mut all = Vec::new();
    while !bins.is_empty() {
        // A short rest joins the last slice. By itself, it could be the best by chance.
        let (slice, rest) = bins.split_at(if bins.len() < 2 * SLICE_BINS { bins.len() } else { SLICE_BINS });
        all.push(slice);
        bins = rest;
    }
    all
}

/// The longer of the two tails; `None` if no message was acknowledged.
fn tail_ns(bins: &[&Bin<'_>]) -> Option<u64> {
    let [response_ns, delivery_ns] = tails_ns(bins);
    Some(response_ns?.max(delivery_ns.unwrap_or(0)))
}

/// The p90 of the bins' slowest responses, and that of their slowest deliveries.
fn tails_ns(bins: &[&Bin<'_>]) -> [Option<u64>; 2] {
    let responses = bins.iter().map(|bin| &bin.counts.responses).collect();
    let deliveries = bins.iter().filter_map(|bin| bin.deliveries).collect();
    [responses, deliveries].map(|all: Vec<&Delays>| {
        let mut longest: Vec<u64> =
            all.iter().filter(|delays| delays.count > 0).map(|delays| delays.longest).collect();
        longest.sort_unstable();
        longest.get(longest.len() * 9 / 10).copied()
    })
}
