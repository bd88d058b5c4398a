//! Releases the slots of an open phase when they are due, for queues and stores alike. A *slot* is one message in the
//! phase's schedule: a number with a due time.
//!
//! A pacer runs on the thread that does its client's I/O, so a message passes through no other thread on its way out. A
//! wake-up costs far more than a message. So at a high rate, slots that are due within the profile's `pacing_slack`
//! form a *group*, which goes out when the last of them is due. No slot goes out early, and each keeps its own due
//! time. Only a store's probe may take the next slot before its time, and is then due at once.
//!
//! Each pacer takes its next group long before that is due. So the senders take turns, and one that its server holds up
//! leaves its turns to the others.

use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use queuebench_model::PacingFacts;

use queuebench_profile::threads::THREADS_MIN;

use super::phase::PhaseOrder;
use crate::clock::{self, Nanos, PreciseTimer};
use crate::plan::{Schedule, mix};

/// The most slots in a group, so that all producers get a part of a burst.
pub(super) const GROUP_MAX: usize = 64;
/// With more senders, groups get smaller. Otherwise each of thousands of topics would get its messages in rare bursts.
const SENDERS_WITH_FULL_GROUPS: u64 = 256;
/// The longest that a pacer rests before it takes its next group, and the shortest rest that is worth a wake-up.
const REST_NS: Range<Nanos> = 2_000_000..250_000_000;
/// The rate is judged over so many slots. Two random arrivals that are close by chance do not make it high.
const LOOK_AHEAD: u64 = 32;
/// A pacer that is behind sends for this long. Then it lets its client write, and read the responses.
const SENDING_MAX_NS: Nanos = 200_000;

/// When slots form a group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grouping {
    /// How long a slot may wait for others, to share their wake-up.
    wait_ns: Nanos,
    /// Slots form groups only while their mean gap is below this. With 0 they never do.
    gap_below_ns: Nanos,
    /// The most slots in a group.
    group_max: u64,
}

impl Grouping {
    /// Derives the rule for groups from a profile's `pacing`. With many `senders`, the groups get smaller, or each
    /// sender would get its messages in rare bursts.
    pub(super) fn new(pacing: PacingFacts, senders: u16) -> Self {
        // Slots form groups above a certain rate, which means below a certain gap between them. Without a slack, that
        // rate is infinite and the gap is 0.
        let grouping_rate_per_s = pacing.waits_above_per_s();
        let spacing = Duration::try_from_secs_f64(1.0 / grouping_rate_per_s).unwrap_or_default();
        let group_max = GROUP_MAX as u64 * SENDERS_WITH_FULL_GROUPS / u64::from(senders.max(1));
        Self {
            wait_ns: clock::nanos(pacing.slack()),
            gap_below_ns: clock::nanos(spacing),
            group_max: group_max.clamp(1, GROUP_MAX as u64),
        }
    }
}

/// A slot that is due.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DueSlot {
    /// Its number in the phase's plan.
    pub(crate) number: u64,
    pub(crate) due: Nanos,
}

/// One sender's pacer. The pacers of a phase share its slots: each takes the next group that no other has taken.
pub(crate) struct Pacer<'a> {
    schedule: &'a Schedule,
    order: &'a PhaseOrder,
    timer: PreciseTimer,
    /// What is left of the current group.
    group: Range<u64>,
    /// When that group goes out.
    release_at: Nanos,
    /// When the other tasks of this thread last had their turn.
    sending_since: Nanos,
    /// Whether it is one of so many that they must change their order. See [`rest_randomly`](Self::rest_randomly).
    rests_between_groups: bool,
}

impl<'a> Pacer<'a> {
    pub(crate) fn new(schedule: &'a Schedule, order: &'a PhaseOrder) -> io::Result<Self> {
        let timer = PreciseTimer::new(order.pacing)?;
        Ok(Self {
            schedule,
            order,
            timer,
            group: 0..0,
            release_at: 0,
            sending_since: clock::now(),
            rests_between_groups: false,
        })
    }

    /// Tells the pacer how many producers there are. With more than `THREADS_MIN`, it rests before it takes each group.
    pub(super) fn with_producer_count(self, producers: u16) -> Self {
        Self { rests_between_groups: usize::from(producers) > THREADS_MIN, ..self }
    }

    /// Sleeps for a random time, so that the pacers take their groups in a changing order.
    ///
    /// In a fixed order, a server that stalls once a second would always hit the same topics.
    async fn rest_randomly(&self) {
        let next = self.order.first_unclaimed_slot.load(Ordering::Relaxed);
        if next >= self.schedule.slots() {
            return;
        }
        // Rest for at most a quarter of the time until the next free slot is due, so that no slot becomes late.
        let longest_ns = (self.due(next).saturating_sub(clock::now()) / 4).min(REST_NS.end);
        if longest_ns > REST_NS.start {
            // `mix` is a hash, which serves as the random number.
            tokio::time::sleep(Duration::from_nanos(mix(self.group.end, next) % longest_ns)).await;
        }
    }

    /// Waits until the next slot may go out, and returns it. Cancel safe.
    ///
    /// Returns `None` after the last slot, after a halt, and when a late phase runs out of time. The remaining slots
    /// then stay unsent, which the phase reports.
    pub(crate) async fn next(&mut self) -> io::Result<Option<DueSlot>> {
        let order = self.order;
        if self.rests_between_groups && self.group.is_empty() {
            self.rest_randomly().await;
        }
        let mut now = clock::now();
        if !self.claim_group_if_empty() {
            return Ok(None);
        }
        if now < self.release_at {
            now = self.timer.until(self.release_at, || order.halt.is_triggered()).await?;
            self.sending_since = now;
        }
        // A pacer that is behind never sleeps, so it must yield for its client to write and read.
        if now - self.sending_since > SENDING_MAX_NS {
            tokio::task::yield_now().await;
            now = clock::now();
            self.sending_since = now;
        }
        Ok(self.take_slot(now))
    }

    /// Returns the next slot if it may go out at `now` without a wait. `None` means that the caller must await `next`,
    /// which may rest, sleep, yield or find the phase over. `now` must not lie in the future.
    #[inline]
    pub(crate) fn try_next(&mut self, now: Nanos) -> Option<DueSlot> {
        if self.rests_between_groups && self.group.is_empty() {
            return None;
        }
        if !self.claim_group_if_empty() {
            return None;
        }
        let is_released = now >= self.release_at;
        let must_yield = now > self.sending_since + SENDING_MAX_NS;
        if is_released && !must_yield { self.take_slot(now) } else { None }
    }

    /// Takes the next group, if the current one is empty. Returns false if the phase has none left.
    #[inline]
    fn claim_group_if_empty(&mut self) -> bool {
        if self.group.is_empty() {
            let Some(group) = self.claim_next_group() else { return false };
            self.release_at = self.due(group.end - 1);
            self.group = group;
        }
        true
    }

    /// Takes the next slot out of the current group. Returns `None` once the phase is over.
    #[inline]
    fn take_slot(&mut self, now: Nanos) -> Option<DueSlot> {
        if self.order.is_over(now) {
            return None;
        }
        self.group.next().map(|number| DueSlot { number, due: self.due(number) })
    }

    /// Takes the slot that `next` was waiting for, before its time, and makes it due now. Returns `None` if the phase
    /// is not running, if no slot is waiting, or if `is_wanted` rejects the slot's number.
    pub(crate) fn take_early(&mut self, is_wanted: impl FnOnce(u64) -> bool) -> Option<DueSlot> {
        let now = clock::now();
        let is_running =
            (self.order.start..self.order.latest_end).contains(&now) && !self.order.halt.is_triggered();
        if !is_running || self.group.is_empty() || !is_wanted(self.group.start) {
            return None;
        }
        self.group.next().map(|number| DueSlot { number, due: self.due(number).min(now) })
    }

    /// Claims the next group of slots, by moving the counter that all pacers share past them. Returns `None` if all
    /// slots of the phase are taken.
    fn claim_next_group(&self) -> Option<Range<u64>> {
        let mut first = self.order.first_unclaimed_slot.load(Ordering::Relaxed);
        while first < self.schedule.slots() {
            let end = group_end(self.schedule, first, self.order.grouping);
            match self.order.first_unclaimed_slot.compare_exchange(
                first,
                end,
                Ordering::Relaxed,
                Ordering::Relaxed,
            ) {
                Ok(_) => return Some(first..end),
                Err(next) => first = next,
            }
        }
        None
    }

    /// When a slot is due on this machine's clock.
    fn due(&self, slot: u64) -> Nanos {
        self.order.start + self.schedule.due_ns(slot)
    }
}

/// Returns the exclusive end of the group that begins with the slot `first`.
///
/// At a low rate, each slot is a group of its own. At a high rate, the group has the slots that are due within
/// `grouping.wait_ns` of the first, up to `grouping.group_max`.
fn group_end(schedule: &Schedule, first: u64, grouping: Grouping) -> u64 {
    let first_due = schedule.due_ns(first);

    let slots_ahead = LOOK_AHEAD.min(schedule.slots() - 1 - first);
    let span_ahead_ns = schedule.due_ns(first + slots_ahead).saturating_sub(first_due);
    // Due times are rounded. The extra nanosecond keeps a rate exactly at the threshold from counting as high.
    let is_rate_high = span_ahead_ns + 1 < slots_ahead.saturating_mul(grouping.gap_below_ns);
    if !is_rate_high {
        return first + 1;
    }

    let limit = schedule.slots().min(first + grouping.group_max);
    let fits_whole = schedule.due_ns(limit - 1).saturating_sub(first_due) < grouping.wait_ns;
    if fits_whole {
        return limit;
    }
    for slot in first + 1..limit {
        if schedule.due_ns(slot).saturating_sub(first_due) >= grouping.wait_ns {
            return slot;
        }
    }
    limit
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Shard;
    use crate::profile::RateShape;
    use crate::units::Rate;

    const SLACK_NS: Nanos = 250_000;

    fn schedule(rate: &RateShape, poisson: Option<u64>) -> Schedule {
        Schedule::new(rate, Duration::from_secs(1), poisson, None, Shard::WHOLE)
    }

    fn constant(per_s: f64) -> RateShape {
        RateShape::Constant(Rate::per_second(per_s))
    }

    fn grouping(wait_ns: Nanos, above_per_s: Option<u64>) -> Grouping {
        Grouping::new(PacingFacts::new(false, Duration::from_nanos(wait_ns), above_per_s), 1)
    }

    #[test]
    fn groups_begin_above_the_rate_that_is_given() {
        let first_group = |per_s| {
            let schedule = schedule(&constant(per_s), None);
            (0..1_000)
                .map(|first| group_end(&schedule, first, grouping(SLACK_NS, Some(20_000))) - first)
                .max()
        };
        assert_eq!([10e3, 20e3, 30e3].map(first_group), [1, 1, 8].map(Some));
    }

    fn groups(schedule: &Schedule, slack_ns: Nanos) -> Vec<Range<u64>> {
        let mut groups = Vec::new();
        let mut first = 0;
        while first < schedule.slots() {
            let end = group_end(schedule, first, grouping(slack_ns, None));
            groups.push(first..end);
            first = end;
        }
        groups
    }

    #[test]
    fn the_slack_bounds_the_wake_ups_and_the_wait() {
        for poisson in [None, Some(1), Some(2)] {
            for per_s in [20e3, 40e3, 200e3] {
                let schedule = schedule(&constant(per_s), poisson);
                let groups = groups(&schedule, SLACK_NS);
                assert!(groups.len() <= 4_010, "{} wake-ups at {per_s}/s", groups.len());
                assert_eq!(groups.last().unwrap().end, schedule.slots());
                for group in groups {
                    assert!(schedule.due_ns(group.end - 1) - schedule.due_ns(group.start) < SLACK_NS);
                }
            }
        }
    }

    #[test]
    fn at_a_low_rate_or_without_slack_each_slot_has_its_own_wake_up() {
        for (per_s, poisson, slack_ns) in [(8e3, None, SLACK_NS), (1e3, Some(1), SLACK_NS), (1e5, None, 0)] {
            let schedule = schedule(&constant(per_s), poisson);
            assert_eq!(groups(&schedule, slack_ns).len() as u64, schedule.slots(), "{per_s}/s");
        }
    }

    #[tokio::test]
    async fn no_slot_goes_out_before_the_last_of_its_group_is_due() {
        let schedule = schedule(&constant(1e5), None);
        let start = clock::now();
        let order = PhaseOrder {
            index: 0,
            start,
            planned_end: Nanos::MAX,
            latest_end: Nanos::MAX,
            first_unclaimed_slot: Default::default(),
            in_flight: 1,
            pacing: clock::Pacing::Sleep,
            grouping: grouping(100_000, None),
            halt: super::super::phase::Halt::new(),
        };
        let mut pacer = Pacer::new(&schedule, &order).unwrap();
        let mut dues_at =
            |ns| Vec::from_iter(std::iter::from_fn(|| pacer.try_next(start + ns)).map(|it| it.due));
        assert!(dues_at(89_999).is_empty());
        assert_eq!(dues_at(189_999), Vec::from_iter((0..10).map(|slot| start + slot * 10_000)));
        assert_eq!(dues_at(190_000).len(), 10);
        assert!(dues_at(60_000_000_000).is_empty(), "the other tasks of its thread get their turn");
    }

    #[test]
    fn thousands_of_producers_get_small_groups() {
        let pacing = PacingFacts::new(false, Duration::from_nanos(SLACK_NS), None);
        let first_group =
            |producers| group_end(&schedule(&constant(1e6), None), 0, Grouping::new(pacing, producers));
        assert_eq!([256, 4_000, 10_000].map(first_group), [64, 4, 1]);
    }

    #[test]
    fn only_the_fast_part_of_a_phase_goes_out_in_groups() {
        let steps = RateShape::Steps(vec![Rate::per_second(1e3), Rate::per_second(1e4)]);
        let groups = groups(&schedule(&steps, None), SLACK_NS);
        assert_eq!(groups[499..502], [499..500, 500..503, 503..506]);
    }
}
