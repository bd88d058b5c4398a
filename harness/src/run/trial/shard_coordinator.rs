//! Coordinates the shards of one trial: when each segment begins, and when the trial is over. A segment is a series of
//! phases that follow each other without a pause.
//!
//! A shard knows only its own counts, and another shard's consumers may receive its messages. So the shards wait for
//! orders between segments and at the end, and the coordinator decides. It does no I/O: it takes events and the time,
//! and returns orders.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use queuebench_harness::event::{Event, Order, Snapshot};
use queuebench_harness::profile::{CATCH_UP_MAX, Profile};
use queuebench_harness::trial::Arrival;

/// How far ahead a segment is announced, so that every shard gets the order in time.
pub(super) const LEAD_NS: u64 = 30_000_000;

/// How long partitions may still move after the last consumer has joined. Members notice the second round of a
/// rebalance at their next heartbeat, after up to 3 s.
const REBALANCE: Duration = Duration::from_secs(4);

/// The coordinator of one trial.
pub(super) struct ShardCoordinator {
    phases: usize,
    /// The first phase of each segment that is still to begin.
    segment_starts: VecDeque<usize>,
    /// The number of consumer groups, each of which receives every message.
    groups: u64,
    /// Whether the consumers run, by phase. Without them, no wait brings the backlog down.
    consumes: Vec<bool>,
    /// Whether the trial has faults, so that messages may arrive twice.
    has_faults: bool,
    /// Whether each shard decides the end of its drain by itself.
    drain_alone: bool,
    drain_deadline: Duration,
    /// The pause before the first phase.
    rebalance_wait: Duration,
    shards: Vec<ShardState>,
    /// Since when all shards have been waiting for the next order.
    all_wait_since: Option<Instant>,
    /// The messages that all shards have received, and when that number last rose.
    received: u64,
    received_at: Instant,
    ended: bool,
}

#[derive(Clone, Copy, Default)]
struct ShardState {
    /// The phase that the shard waits for; past the last phase, it drains.
    waits_for: Option<usize>,
    totals: Snapshot,
}

impl ShardCoordinator {
    pub(super) fn new(profile: &Profile, shards: u16, now: Instant) -> Self {
        Self {
            phases: profile.phases.len(),
            segment_starts: profile.segments().into_iter().map(|phases| phases.start).collect(),
            groups: u64::from(profile.workload.reading_groups()),
            consumes: profile.phases.iter().map(|phase| profile.consumes_in(phase)).collect(),
            has_faults: profile.has_faults(),
            drain_alone: !profile.shares_messages_among(shards),
            drain_deadline: profile.drain_deadline.0,
            rebalance_wait: Duration::ZERO,
            shards: vec![ShardState::default(); usize::from(shards)],
            all_wait_since: None,
            received: 0,
            received_at: now,
            ended: false,
        }
    }

    /// Delays the first phase until the consumer group has rebalanced, if the queue in `config` rebalances and that
    /// phase is measured. The first shard's consumers hand partitions over to those of later shards, which must not
    /// count as latency. An unmeasured first phase, a warm-up, covers that time by itself.
    pub(super) fn waiting_for_rebalance(self, profile: &Profile, config: &serde_json::Value) -> Self {
        let rebalances = crate::admission::queue_of(config).is_some_and(|queue| queue.abilities().rebalances);
        let waits =
            rebalances && self.shards.len() > 1 && profile.phases.first().is_some_and(|first| first.measured);
        Self { rebalance_wait: if waits { REBALANCE } else { Duration::ZERO }, ..self }
    }

    /// Notes a shard's totals and the phase that it waits for, and the time at which any shard last received a message.
    /// Events that carry no totals are ignored.
    pub(super) fn observe(&mut self, shard: usize, event: &Event, now: Instant) {
        let Some(state) = self.shards.get_mut(shard) else { return };
        match event {
            Event::Waiting { phase, totals } => {
                state.waits_for = Some(*phase);
                state.totals = *totals;
            }
            Event::Progress(totals) => state.totals = *totals,
            _ => return,
        }
        let received = self.shards.iter().map(|shard| shard.totals.received).sum();
        if received > self.received {
            self.received = received;
            self.received_at = now;
        }
    }

    /// Returns the order to begin the next segment or to end the trial, if one is due. None is due before all shards
    /// wait for it. `clock_ns` is the machine's monotonic clock, on which a segment's start is given.
    pub(super) fn decide(&mut self, now: Instant, clock_ns: u64) -> Option<Order> {
        let next_phase = self.segment_starts.front().copied().unwrap_or(self.phases);
        let all_wait = self.shards.iter().all(|shard| shard.waits_for == Some(next_phase));
        if self.ended || !all_wait {
            self.all_wait_since = None;
            return None;
        }
        let waiting_since = *self.all_wait_since.get_or_insert(now);
        let waited = now.duration_since(waiting_since);

        if next_phase < self.phases {
            if !self.may_begin(next_phase, waited) {
                return None;
            }
            self.segment_starts.pop_front();
            self.all_wait_since = None;
            return Some(Order::Begin { phase: next_phase, at_ns: clock_ns + LEAD_NS });
        }

        // All segments are over, and the shards drain: their consumers receive the messages that are left.
        let is_overdue = waited >= self.drain_deadline;
        let quiet = now.duration_since(self.received_at.max(waiting_since));
        if !(self.drain_alone || is_overdue || self.has_drained(quiet)) {
            return None;
        }
        self.ended = true;
        Some(Order::End { deadline_passed: is_overdue && self.outstanding() > 0 })
    }

    /// Whether the segment that starts with `phase` may begin, after all shards have `waited` so long for it. The first
    /// segment waits for any rebalance. A later one waits until the consumers have caught up, at most `CATCH_UP_MAX`.
    fn may_begin(&self, phase: usize, waited: Duration) -> bool {
        if phase == 0 {
            return waited >= self.rebalance_wait;
        }
        let is_catching_up = self.consumes[phase - 1] && self.outstanding() > 0;
        !is_catching_up || waited >= CATCH_UP_MAX
    }

    /// Whether no further message is to be expected, when none has arrived for the time `quiet`. Either the counts
    /// prove that all have arrived, or the silence is long and the queue reports itself empty.
    fn has_drained(&self, quiet: Duration) -> bool {
        let totals = self.totals();
        let arrival = Arrival {
            outstanding: self.outstanding(),
            counts_uncertain: self.has_faults || totals.unknown > 0,
            quiet,
        };
        arrival.is_complete() || (arrival.is_silent() && totals.emptied)
    }

    /// Whether the shards were told that nothing more is expected.
    pub(super) fn has_ended(&self) -> bool {
        self.ended
    }

    /// Returns how many receipts are still due, over all shards: each consumer group must receive each acknowledged
    /// message.
    pub(super) fn outstanding(&self) -> u64 {
        let acknowledged: u64 = self.shards.iter().map(|shard| shard.totals.acknowledged).sum();
        (acknowledged * self.groups).saturating_sub(self.received)
    }

    /// The totals of all shards.
    pub(super) fn totals(&self) -> Snapshot {
        self.shards.iter().map(|shard| shard.totals).fold(Snapshot::default(), |sum, one| Snapshot {
            elapsed_s: sum.elapsed_s.max(one.elapsed_s),
            sent: sum.sent + one.sent,
            acknowledged: sum.acknowledged + one.acknowledged,
            received: sum.received + one.received,
            unknown: sum.unknown + one.unknown,
            // All shards ask the same queue whether it is empty, so one answer is enough.
            emptied: sum.emptied || one.emptied,
            rate_per_s: sum.rate_per_s + one.rate_per_s,
            // Percentiles cannot be summed, so show the highest.
            p95_us: [sum.p95_us, one.p95_us].into_iter().flatten().max_by(f64::total_cmp),
            backlog: sum.backlog.saturating_add(one.backlog),
            preparing: sum.preparing.or(one.preparing),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROFILE: &str = r#"
name = "two-phases"
drain_deadline = "20s"
[workload]
payload = "128B"
[[phase]]
name = "a"
model = "open"
rate = "1k/s"
duration = "1s"
[[phase]]
name = "b"
model = "open"
rate = "1k/s"
duration = "1s"
drain_first = true
"#;

    fn totals(acknowledged: u64, received: u64, unknown: u64) -> Snapshot {
        Snapshot { acknowledged, received, unknown, ..Snapshot::default() }
    }

    fn waiting(phase: usize, acknowledged: u64, received: u64) -> Event {
        Event::Waiting { phase, totals: totals(acknowledged, received, 0) }
    }

    fn coordinator() -> (ShardCoordinator, Instant) {
        let now = Instant::now();
        (ShardCoordinator::new(&Profile::parse(PROFILE, "test").unwrap(), 2, now), now)
    }

    #[test]
    fn a_phase_begins_for_all_at_once_and_only_when_all_wait() {
        let (mut coordinator, now) = coordinator();
        coordinator.observe(0, &waiting(0, 0, 0), now);
        assert_eq!(coordinator.decide(now, 5), None);
        coordinator.observe(1, &waiting(0, 0, 0), now);
        assert_eq!(coordinator.decide(now, 5), Some(Order::Begin { phase: 0, at_ns: 5 + LEAD_NS }));
        assert_eq!(coordinator.decide(now, 5), None, "once");
    }

    #[test]
    fn shards_get_no_order_between_phases_on_one_clock() {
        let profile = Profile::parse(&PROFILE.replace("drain_first = true", ""), "test").unwrap();
        let now = Instant::now();
        let mut coordinator = ShardCoordinator::new(&profile, 2, now);
        for shard in 0..2 {
            coordinator.observe(shard, &waiting(0, 0, 0), now);
        }
        coordinator.decide(now, 0).unwrap();
        for shard in 0..2 {
            coordinator.observe(shard, &waiting(2, 0, 0), now);
        }
        coordinator.decide(now, 0);
        coordinator.decide(now + Duration::from_secs(1), 0);
        assert!(coordinator.has_ended());
    }

    #[test]
    fn a_measured_first_phase_waits_for_kafkas_rebalance() {
        let profile = Profile::parse(PROFILE, "test").unwrap();
        for (backend, waits) in [("kafka", true), ("nats", false)] {
            let request = queuebench_harness::subject::SubjectRequest::new(backend, &profile, None).unwrap();
            let config =
                queuebench_harness::subject::configure_at(&request, &profile, &Default::default(), "qb")
                    .unwrap()
                    .json;
            let (coordinator, now) = coordinator();
            let mut coordinator = coordinator.waiting_for_rebalance(&profile, &config);
            for shard in 0..2 {
                coordinator.observe(shard, &waiting(0, 0, 0), now);
            }
            let begins = [now, now + REBALANCE].map(|at| coordinator.decide(at, 0).is_some());
            assert_eq!(begins, [!waits, waits]);
        }
    }

    #[test]
    fn sent_and_received_counts_add_up_across_shards() {
        let (mut coordinator, now) = coordinator();
        for phase in 0..2 {
            coordinator.observe(0, &waiting(phase, 100, 0), now);
            coordinator.observe(1, &waiting(phase, 0, 60), now);
            if phase == 1 {
                assert_eq!(coordinator.decide(now, 0), None, "40 are on their way");
                coordinator.observe(1, &Event::Progress(totals(0, 100, 0)), now);
            }
            assert!(matches!(coordinator.decide(now, 0), Some(Order::Begin { .. })));
        }
        coordinator.observe(0, &waiting(2, 150, 0), now);
        coordinator.observe(1, &waiting(2, 0, 149), now);
        assert_eq!(coordinator.decide(now, 0), None);
        coordinator.observe(1, &Event::Progress(totals(0, 150, 0)), now);
        assert_eq!(coordinator.decide(now, 0), None, "a second copy may follow");
        let settled = now + Duration::from_millis(300);
        assert_eq!(coordinator.decide(settled, 0), Some(Order::End { deadline_passed: false }));
    }

    #[test]
    fn silence_of_an_empty_queue_and_the_deadline_end_the_wait() {
        let drained = |receipts_until: u64, emptied: bool| {
            let (mut coordinator, now) = coordinator();
            for phase in 0..2 {
                for shard in 0..2 {
                    coordinator.observe(shard, &waiting(phase, 0, 0), now);
                }
                coordinator.decide(now, 0).unwrap();
            }
            for shard in 0..2 {
                coordinator.observe(shard, &waiting(2, 1_000, 0), now);
            }
            assert_eq!(coordinator.decide(now, 0), None);
            for second in 1..=30 {
                let at = Duration::from_secs(second);
                let received = second.min(receipts_until);
                let stand = Snapshot { emptied: emptied && second > received, ..totals(1_000, received, 0) };
                coordinator.observe(0, &Event::Progress(stand), now + at);
                if let Some(order) = coordinator.decide(now + at, 0) {
                    return Some((second, order));
                }
            }
            None
        };
        assert_eq!(drained(2, true), Some((5, Order::End { deadline_passed: false })));
        assert_eq!(drained(60, true), Some((20, Order::End { deadline_passed: true })));
        // A killed server redelivers some messages only after their first delivery has timed out.
        assert_eq!(drained(2, false), Some((20, Order::End { deadline_passed: true })));
    }
}
