//! What a thread records for the timeline of each open phase: how long messages waited, by their due time, and how many
//! were done by each moment.
//!
//! A phase's timeline is cut into *slices*, and a *bin* collects the messages due within one slice's length. A thread
//! does not know when a phase begins. So its bins lie on the trial's clock, and each phase has a ring of them. *Ticks*
//! are finer steps, in which only the finished messages are counted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hdrhistogram::Histogram;
use queuebench_model::histograms::new_histogram;

use crate::clock::{self, Nanos};
use crate::profile::{Model, Phase, Profile, RateShape};

/// The wanted length of a slice, unless the bounds below on their number forbid it. A changing rate needs finer slices.
const STEADY_SLICE: Duration = Duration::from_millis(250);
const CHANGING_SLICE: Duration = Duration::from_millis(100);
const SLICES_MIN: u64 = 12;
const SLICES_MAX: u64 = 240;
/// The messages that are done are counted in ticks of at least this length, and the load has at most so many.
const TICK_MIN_NS: Nanos = 5_000_000;
const TICKS_MAX: u64 = 20_000;

/// How the time of a trial is cut, the same for all its threads.
#[derive(Clone, Debug)]
pub(crate) struct Grid {
    /// By phase; `None` for a closed one.
    phases: Arc<[Option<Slicing>]>,
    pub(crate) tick_ns: Nanos,
}

/// How many slices a phase has, and how long each is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slicing {
    pub(crate) count: u64,
    pub(crate) length_ns: Nanos,
}

impl Slicing {
    /// Chooses the number and length of a phase's slices. Returns `None` for a closed phase, which has no timeline.
    fn for_phase(phase: &Phase) -> Option<Self> {
        if phase.model != Model::Open {
            return None;
        }
        let is_steady = matches!(phase.rate, Some(RateShape::Constant(_)));
        let wanted_ns = clock::nanos(if is_steady { STEADY_SLICE } else { CHANGING_SLICE });
        let duration_ns = clock::nanos(phase.duration.0);
        let count = duration_ns.div_ceil(wanted_ns).clamp(SLICES_MIN, SLICES_MAX);
        Some(Self { count, length_ns: duration_ns.div_ceil(count).max(1) })
    }
}

impl Grid {
    pub(crate) fn for_profile(profile: &Profile) -> Self {
        Self {
            phases: profile.phases.iter().map(Slicing::for_phase).collect(),
            tick_ns: (clock::nanos(profile.planned_duration()) / TICKS_MAX).max(TICK_MIN_NS),
        }
    }

    /// Returns how `phase` is cut into slices; `None` if it is closed or does not exist.
    pub(crate) fn slicing(&self, phase: usize) -> Option<Slicing> {
        *self.phases.get(phase)?
    }
}

/// The messages of one phase that were due within one bin.
#[derive(Clone, Debug)]
pub(crate) struct Bin {
    /// Its start on the trial's clock, divided by its length.
    pub(crate) number: u64,
    pub(crate) count: u64,
    pub(crate) total_us: u64,
    pub(crate) min_us: u64,
    /// One digit is enough for a chart. It also has the requests that timed out.
    pub(crate) waits_us: Histogram<u64>,
}

impl Bin {
    pub(crate) fn new(number: u64) -> Self {
        let waits_us = Histogram::new(1).expect("one digit is a valid precision");
        Self { number, count: 0, total_us: 0, min_us: u64::MAX, waits_us }
    }

    pub(crate) fn absorb(&mut self, other: &Self) {
        self.count += other.count;
        self.total_us = self.total_us.saturating_add(other.total_us);
        self.min_us = self.min_us.min(other.min_us);
        self.waits_us.add(&other.waits_us).expect("the histogram grows as needed");
    }

    /// Adds a wait to the histogram only. The caller updates the count, the sum and the minimum if the message was
    /// done.
    #[inline]
    fn add_to_histogram(&mut self, wait_us: u64) {
        self.waits_us.record(wait_us).expect("the histogram grows as needed");
    }
}

/// One thread's messages of one phase.
#[derive(Debug, Default)]
pub(crate) struct PhaseWaits {
    slicing: Option<Slicing>,
    pub(crate) done: u64,
    /// Empty until the first message.
    pub(crate) ring: Vec<Option<Bin>>,
    /// The bin of the last message, and the due times in it. That saves a division at most messages.
    place: usize,
    due_times: std::ops::Range<Nanos>,
    /// How long the requests waited that timed out.
    pub(crate) timed_out: Option<Histogram<u64>>,
}

impl PhaseWaits {
    /// Returns the bin of a message that was due at `due`, counted from the trial's start; `None` in a closed phase.
    #[inline]
    fn bin(&mut self, due: Nanos) -> Option<&mut Bin> {
        let slicing = self.slicing?;
        if !self.due_times.contains(&due) {
            self.select_bin(due, slicing);
        }
        self.ring[self.place].as_mut()
    }

    /// Makes the bin that covers `due` the current one, and creates it at first use.
    #[cold]
    #[expect(clippy::cast_possible_truncation, reason = "a ring has a few hundred places")]
    fn select_bin(&mut self, due: Nanos, slicing: Slicing) {
        let Slicing { count, length_ns } = slicing;
        // The ring has spare places, since a phase may begin within a bin, and the clocks of shards differ a little.
        let places = count + 3;
        self.ring.resize(places as usize, None);
        let number = due / length_ns;
        self.place = (number % places) as usize;
        self.due_times = number * length_ns..(number + 1).saturating_mul(length_ns);
        self.ring[self.place].get_or_insert_with(|| Bin::new(number));
    }
}

/// One thread's messages of all phases. Times are since the trial's start.
#[derive(Debug)]
pub(crate) struct WaitRecorder {
    pub(crate) phases: Vec<PhaseWaits>,
    tick_ns: Nanos,
    tick_end: Nanos,
    /// The number of each tick in which messages were done, and how many.
    pub(crate) ticks: Vec<(u64, u64)>,
    /// By tick: the requests that became due in it and later timed out, less those that timed out in it.
    pub(crate) awaiting_timeout: BTreeMap<u64, i64>,
}

impl WaitRecorder {
    pub(super) fn new(grid: &Grid) -> Self {
        Self {
            phases: grid
                .phases
                .iter()
                .map(|&slicing| PhaseWaits { slicing, ..PhaseWaits::default() })
                .collect(),
            tick_ns: grid.tick_ns,
            tick_end: 0,
            ticks: Vec::new(),
            awaiting_timeout: BTreeMap::new(),
        }
    }

    /// Records that a message of `phase` is done: its wait in the bin of `due`, and its completion in the tick of
    /// `now`.
    #[inline]
    pub(super) fn record_done(&mut self, phase: usize, due: Nanos, now: Nanos) {
        let Some(of_phase) = self.phases.get_mut(phase) else { return };
        of_phase.done += 1;
        if let Some(bin) = of_phase.bin(due) {
            let wait_us = wait_us(due, now);
            bin.count += 1;
            bin.total_us = bin.total_us.saturating_add(wait_us);
            bin.min_us = bin.min_us.min(wait_us);
            bin.add_to_histogram(wait_us);
        }
        // The times of a service's consumer group are estimates and may go back, so both ends of the tick are checked.
        let is_in_last_tick = now < self.tick_end && now + self.tick_ns >= self.tick_end;
        match self.ticks.last_mut() {
            Some((_, done)) if is_in_last_tick => *done += 1,
            _ => {
                let tick = now / self.tick_ns;
                self.tick_end = (tick + 1) * self.tick_ns;
                self.ticks.push((tick, 1));
            }
        }
    }

    /// Records that a request of `phase` that was due at `due` was given up at `now`. Its wait enters the histograms,
    /// but it does not count as done.
    pub(super) fn time_out(&mut self, phase: usize, due: Nanos, now: Nanos) {
        let Some(of_phase) = self.phases.get_mut(phase) else { return };
        of_phase
            .timed_out
            .get_or_insert_with(new_histogram)
            .saturating_record(now.saturating_sub(due).max(1));
        if let Some(bin) = of_phase.bin(due) {
            bin.add_to_histogram(wait_us(due, now));
            // A running sum of these steps gives the number of such requests that were waiting at each tick.
            *self.awaiting_timeout.entry(due / self.tick_ns).or_default() += 1;
            *self.awaiting_timeout.entry(now / self.tick_ns).or_default() -= 1;
        }
    }
}

/// Returns the time from `due` to `now` in microseconds. It is at least 1, the least value that a histogram takes.
#[inline]
fn wait_us(due: Nanos, now: Nanos) -> u64 {
    (now.saturating_sub(due) / 1_000).max(1)
}
