//! Builds the timeline of each open phase from what the threads recorded.
//!
//! A timeline cuts a phase into *slices* of time. A *track* gives the waits and the backlog of each slice, for one
//! sense of "done": acknowledged, received, or taken by a worker. The threads record waits in *bins* by due time, and
//! count the messages that are done in *ticks*.

use std::ops::Range;
use std::time::Duration;

use queuebench_model::{Slice, Timeline, Track, Until, Waits};

use super::TrialConfig;
use super::assemble::Collected;
use crate::clock::{Nanos, seconds};
use crate::plan::{Plan, Schedule};
use crate::profile::Consumers;
use crate::recorder::{Bin, Grid, Slicing, WaitRecorder};

/// A slice with so many times the messages of its phase's average is a batch.
const BATCH_FACTOR: u64 = 4;
/// The usual wait is the mean of at least so many messages, so that it has slow work as well as fast.
const USUAL_MESSAGES_MIN: u64 = 20;

/// Builds a timeline for each phase that was begun. A closed phase, and one that sends nothing, gets `None`.
pub(super) fn build_for_phases(
    collected: &Collected,
    plan: &Plan,
    config: &TrialConfig,
    groups: u16,
) -> Vec<Option<Timeline>> {
    let grid = Grid::for_profile(&config.profile);
    let sliced_phases = slice_phases(collected, plan, config, &grid);
    let producers: Vec<_> = collected.producers.iter().flat_map(|thread| &thread.ack.windows.waits).collect();
    let consumers: Vec<_> =
        collected.consumers.iter().flat_map(|thread| &thread.recorder.windows.waits).collect();
    let workers: Vec<_> =
        collected.consumers.iter().flat_map(|thread| &thread.recorder.windows.taken).collect();
    // A message is acknowledged once, and received once by each group.
    let mut responses = build_tracks(&producers, &sliced_phases, &grid, 1, Until::Answered);
    let mut deliveries = build_tracks(&consumers, &sliced_phases, &grid, groups.into(), Until::Consumed);
    let mut taken = build_tracks(&workers, &sliced_phases, &grid, groups.into(), Until::Consumed);

    let mut timelines = Vec::new();
    for (index, sliced) in sliced_phases.iter().enumerate() {
        let timeline = match (sliced, responses[index].take()) {
            (Some(sliced), Some(responses)) if !producers.is_empty() => Some(Timeline {
                slices: sliced.slices(),
                responses,
                deliveries: if groups > 0 { deliveries[index].take() } else { None },
                taken: if workers.is_empty() { None } else { taken[index].take() },
                is_unread: config.profile.phases[index].consumers != Consumers::Running,
            }),
            _ => None,
        };
        timelines.push(timeline);
    }
    if timelines.iter().flatten().all(lies_in_stall) {
        for timeline in timelines.iter_mut().flatten() {
            count_all_waits_as_backlog(timeline);
        }
    }
    timelines
}

/// Whether nothing was acknowledged during the phase, and its messages then ended together. Those of a subject that is
/// only slow end as far apart as they were due.
fn lies_in_stall(timeline: &Timeline) -> bool {
    let slices = &timeline.responses.slices;
    let mut filled = timeline.slices.iter().zip(slices).filter(|(_, waits)| waits.count > 0);
    let (Some((first, first_waits)), Some((last, last_waits))) = (filled.next(), filled.next_back()) else {
        return false;
    };
    let fall_s = (first_waits.min_us - last_waits.min_us) / 1e6;
    slices.iter().all(|waits| waits.done == 0) && fall_s > (last.end_s - first.end_s) / 2.0
}

/// If every message of a trial met a stall, even its shortest wait is not the way of a message.
fn count_all_waits_as_backlog(timeline: &mut Timeline) {
    let tracks = [Some(&mut timeline.responses), timeline.deliveries.as_mut(), timeline.taken.as_mut()];
    for track in tracks.into_iter().flatten() {
        track.usual_wait_us = 0.0;
        track.done = track.slices.iter().map(|waits| waits.done).sum();
    }
}

/// Cuts each phase that was begun into slices; `None` for a closed one, and for one that sends nothing.
fn slice_phases<'p>(
    collected: &Collected,
    plan: &'p Plan,
    config: &TrialConfig,
    grid: &Grid,
) -> Vec<Option<SlicedPhase<'p>>> {
    let mut sliced_phases = Vec::new();
    for (index, (mark, phase)) in collected.marks.iter().zip(&plan.phases).enumerate() {
        let start = mark.start.saturating_sub(collected.origin);
        let end = mark.planned_end.saturating_sub(collected.origin);
        let sends = !config.profile.phases[index].only_consumes();
        sliced_phases.push(match (grid.slicing(index), &phase.schedule) {
            (Some(slicing), Some(schedule)) if sends => SlicedPhase::new(start..end, slicing, schedule),
            _ => None,
        });
    }
    sliced_phases
}

/// An open phase in slices. Times are since the trial's start.
///
/// A slice is a bin of the threads. What is left of a bin at either end of the phase joins its neighbour if it is less
/// than half. So every shard has the same number of slices, wherever its phase begins.
struct SlicedPhase<'p> {
    start: Nanos,
    ends: Vec<Nanos>,
    first_bin: u64,
    schedule: &'p Schedule,
}

impl<'p> SlicedPhase<'p> {
    /// Cuts the `time` of a phase into slices. Returns `None` if the phase was stopped before it began.
    fn new(time: Range<Nanos>, slicing: Slicing, schedule: &'p Schedule) -> Option<Self> {
        if time.is_empty() {
            return None;
        }
        let length_ns = slicing.length_ns;
        // Round to the nearest bin, so that less than half a bin at the start joins the first slice.
        let first_bin = (time.start + length_ns / 2) / length_ns;
        let inner = (1..slicing.count).map(|number| (first_bin + number) * length_ns);
        let mut ends: Vec<Nanos> = inner.filter(|end| end + length_ns / 2 <= time.end).collect();
        ends.push(time.end);
        Some(Self { start: time.start, ends, first_bin, schedule })
    }

    fn end(&self) -> Nanos {
        self.ends[self.ends.len() - 1]
    }

    /// Yields the start and end of each slice.
    fn slice_times(&self) -> impl Iterator<Item = Range<Nanos>> {
        let starts = std::iter::once(&self.start).chain(&self.ends);
        starts.zip(&self.ends).map(|(start, end)| *start..*end)
    }

    /// How many messages the plan has due within `time`.
    fn due_within(&self, time: &Range<Nanos>) -> u64 {
        self.due_before(time.end) - self.due_before(time.start)
    }

    fn due_before(&self, at: Nanos) -> u64 {
        self.schedule.slots_within(Duration::from_nanos(at - self.start))
    }

    /// Returns the slices for the record: when each ends within the phase, and how many messages were due in it.
    fn slices(&self) -> Vec<Slice> {
        self.slice_times()
            .map(|time| Slice { end_s: seconds(time.end - self.start), due: self.due_within(&time) })
            .collect()
    }

    /// Merges the bins that all threads recorded for `phase` into one bin for each slice.
    fn merge_bins(&self, threads: &[&WaitRecorder], phase: usize) -> Vec<Bin> {
        let mut slices = vec![Bin::new(0); self.ends.len()];
        for bin in threads.iter().flat_map(|thread| thread.phases[phase].ring.iter().flatten()) {
            // Bins before the first slice or after the last one join that slice.
            let index = usize::try_from(bin.number.saturating_sub(self.first_bin)).unwrap_or(usize::MAX);
            slices[index.min(self.ends.len() - 1)].absorb(bin);
        }
        slices
    }
}

/// How many messages of all phases were done by each moment.
struct DoneOverTime {
    tick_ns: Nanos,
    /// The number of each tick with messages, and how many were done by its end.
    by_tick: Vec<(u64, u64)>,
}

impl DoneOverTime {
    /// Merges the threads' counts of each tick, and turns them into running totals.
    fn from_threads(threads: &[&WaitRecorder], tick_ns: Nanos) -> Self {
        let mut by_tick: Vec<(u64, u64)> = threads.iter().flat_map(|thread| &thread.ticks).copied().collect();
        by_tick.sort_unstable();
        let mut total = 0;
        for (_, count) in &mut by_tick {
            total += *count;
            *count = total;
        }
        Self { tick_ns, by_tick }
    }

    /// Returns how many messages were done by the time `at`. Those of a tick count as spread evenly over it.
    fn total_by(&self, at: Nanos) -> u64 {
        let tick = at / self.tick_ns;
        let before = self.before_tick(tick);
        let in_tick = self.before_tick(tick + 1) - before;
        before + proportion(in_tick, at % self.tick_ns, self.tick_ns)
    }

    fn before_tick(&self, tick: u64) -> u64 {
        let earlier = self.by_tick.partition_point(|(number, _)| *number < tick);
        self.by_tick[..earlier].last().map_or(0, |(_, total)| *total)
    }

    fn within(&self, time: &Range<Nanos>) -> u64 {
        self.total_by(time.end) - self.total_by(time.start)
    }
}

/// How many requests were waiting at each moment, of those that later timed out.
struct AwaitingTimeout {
    tick_ns: Nanos,
    /// The number of each tick in which that changed, and how many waited at its end.
    by_tick: Vec<(u64, i64)>,
}

impl AwaitingTimeout {
    /// Merges the threads' changes in each tick, and turns them into running totals.
    fn from_threads(threads: &[&WaitRecorder], tick_ns: Nanos) -> Self {
        let mut by_tick = Vec::from_iter(threads.iter().flat_map(|thread| thread.awaiting_timeout.clone()));
        by_tick.sort_unstable();
        let mut waiting = 0;
        for (_, change) in &mut by_tick {
            waiting += *change;
            *change = waiting;
        }
        Self { tick_ns, by_tick }
    }

    /// How many waited at the start of the tick in which `at` lies.
    fn at(&self, at: Nanos) -> u64 {
        let earlier = self.by_tick.partition_point(|(tick, _)| *tick < at / self.tick_ns);
        self.by_tick[..earlier].last().map_or(0, |(_, waiting)| waiting.unsigned_abs())
    }
}

/// `count` times `part / whole`, rounded.
#[expect(clippy::cast_possible_truncation, reason = "counts of messages")]
fn proportion(count: u64, part: u64, whole: u64) -> u64 {
    (count as f64 * part as f64 / whole.max(1) as f64).round() as u64
}

/// Builds one track for each phase from what these `threads` recorded, or `None` for a phase without slices. `copies`
/// is how often each message is recorded, which is once for each consumer group. `until` says what ends a message's
/// wait.
fn build_tracks(
    threads: &[&WaitRecorder],
    sliced_phases: &[Option<SlicedPhase<'_>>],
    grid: &Grid,
    copies: u64,
    until: Until,
) -> Vec<Option<Track>> {
    let done = DoneOverTime::from_threads(threads, grid.tick_ns);
    let awaiting_timeout = AwaitingTimeout::from_threads(threads, grid.tick_ns);
    let mut bins: Vec<Vec<Bin>> = Vec::new();
    for (phase, sliced) in sliced_phases.iter().enumerate() {
        bins.push(match sliced {
            Some(sliced) => sliced.merge_bins(threads, phase),
            None => Vec::new(),
        });
    }
    let usual_wait_us = usual_wait_us(&bins, until);
    // No message is done sooner than the shortest wait, so a phase's `done` is counted that much later.
    let filled_bins = bins.iter().flatten().filter(|bin| bin.count > 0);
    let shortest_ns = filled_bins.map(|bin| bin.min_us * 1_000).min().unwrap_or(0);

    let mut all = Vec::new();
    let mut due_earlier: u64 = 0;
    for (phase, (sliced, bins)) in sliced_phases.iter().zip(&bins).enumerate() {
        all.push(sliced.as_ref().map(|sliced| Track {
            copies,
            usual_wait_us,
            // The backlog at the start: earlier messages that are not yet done, plus requests that will time out.
            inherited: due_earlier.saturating_sub(done.total_by(sliced.start))
                + awaiting_timeout.at(sliced.start),
            done: done.within(&(sliced.start + shortest_ns..sliced.end() + shortest_ns)),
            slices: waits_by_slice(sliced, bins, &done, &awaiting_timeout, due_earlier),
        }));
        due_earlier += threads.iter().map(|thread| thread.phases[phase].done).sum::<u64>();
    }
    all
}

/// Tells how many messages were due and not done at each moment of one slice.
struct SliceBacklog<'a> {
    sliced: &'a SlicedPhase<'a>,
    time: &'a Range<Nanos>,
    /// The messages of the slice that the threads recorded, and those that the plan has.
    count: u64,
    planned: u64,
    /// The messages of all earlier slices and phases.
    due_earlier: u64,
    done: &'a DoneOverTime,
    awaiting_timeout: &'a AwaitingTimeout,
}

impl SliceBacklog<'_> {
    /// Returns how many messages were due and not done at the time `at`, including requests that later timed out.
    fn at(&self, at: Nanos) -> u64 {
        // The threads count only whole slices. Within one, the plan tells which share of its messages was due.
        let due_in_slice = if at == self.time.end {
            self.count
        } else {
            proportion(self.count, self.sliced.due_within(&(self.time.start..at)), self.planned)
        };
        (self.due_earlier + due_in_slice).saturating_sub(self.done.total_by(at))
            + self.awaiting_timeout.at(at)
    }
}

/// Computes the waits and the backlog of each slice of one phase. `due_earlier` counts the messages of earlier phases.
fn waits_by_slice(
    sliced: &SlicedPhase<'_>,
    bins: &[Bin],
    done: &DoneOverTime,
    awaiting_timeout: &AwaitingTimeout,
    mut due_earlier: u64,
) -> Vec<Waits> {
    let mut all = Vec::new();
    for (time, bin) in sliced.slice_times().zip(bins) {
        let backlog = SliceBacklog {
            sliced,
            time: &time,
            count: bin.count,
            planned: sliced.due_within(&time),
            due_earlier,
            done,
            awaiting_timeout,
        };
        // The peak of the backlog is sought at both ends of the slice, and at every tick between them.
        let ticks = (time.start.div_ceil(done.tick_ns)..time.end.div_ceil(done.tick_ns))
            .map(|tick| tick * done.tick_ns);
        let moments = [time.start, time.end].into_iter().chain(ticks);
        let (peak, peak_at) = moments.map(|at| (backlog.at(at), at)).max().unwrap_or_default();
        let p95_us = bin.waits_us.median_equivalent(bin.waits_us.value_at_quantile(0.95));
        all.push(Waits {
            count: bin.count,
            min_us: if bin.count == 0 { 0.0 } else { bin.min_us as f64 },
            mean_us: (bin.total_us / bin.count.max(1)) as f64,
            p95_us: if bin.waits_us.is_empty() { 0.0 } else { p95_us as f64 },
            done: done.within(&time),
            backlog: backlog.at(time.end),
            peak,
            peak_s: seconds(peak_at - sliced.start),
        });
        due_earlier += bin.count;
    }
    all
}

/// Estimates how long a message takes without a backlog. It joins successive slices until they have enough messages,
/// and returns the lowest mean wait of those stretches. With too few messages, it returns the mean of all.
///
/// A slice with far more messages than the average is a batch. Its messages wait for each other on the way to a
/// consumer, so each counts with the slice's shortest wait. That is not done for responses, since a server may work on
/// a whole batch of requests at once.
fn usual_wait_us(phases: &[Vec<Bin>], until: Until) -> f64 {
    let mut means_us = Vec::new();
    let mut count = 0;
    let mut total_us: u64 = 0;
    for bins in phases {
        let all: u64 = bins.iter().map(|bin| bin.count).sum();
        for bin in bins {
            let is_batch = until != Until::Answered && bin.count * bins.len() as u64 > BATCH_FACTOR * all;
            count += bin.count;
            total_us = total_us.saturating_add(if is_batch { bin.count * bin.min_us } else { bin.total_us });
            if count >= USUAL_MESSAGES_MIN {
                means_us.push(total_us / count);
                total_us = 0;
                count = 0;
            }
        }
    }
    means_us.into_iter().min().unwrap_or(total_us / count.max(1)) as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recorder::{AckRecorder, WindowClock, Windows};
    use crate::trial::tests::{plan, spec};

    #[test]
    fn a_request_is_in_the_backlog_until_it_times_out() {
        const MS: Nanos = 1_000_000;
        let spec = spec(
            "name = 't'\nworkload = { payload = '128B' }\n\
             phase = [{ name = 'load', model = 'open', rate = '100/s', duration = '4s' }]",
        );
        let clock = WindowClock::for_profile(&spec.profile, 0);
        clock.start(0);
        let mut recorder = AckRecorder::new(1, Windows::new(clock));
        // The server stops for good after 2 s.
        for due in (0..400).map(|number| number * 10 * MS) {
            if due < 2_000 * MS {
                recorder.record_response_time(0, due, due + MS);
            } else {
                recorder.time_out(0, due, due + 1_500 * MS);
            }
        }
        let plan = plan(&spec);
        let grid = Grid::for_profile(&spec.profile);
        let sliced = SlicedPhase::new(
            0..4_000 * MS,
            grid.slicing(0).unwrap(),
            plan.phases[0].schedule.as_ref().unwrap(),
        );
        let threads = Vec::from_iter(&recorder.windows.waits);
        let slices = build_tracks(&threads, &[sliced], &grid, 1, Until::Answered).remove(0).unwrap().slices;
        let by_half_second = Vec::from_iter(slices.iter().skip(1).step_by(2).map(|waits| waits.backlog));
        assert_eq!(by_half_second, [0, 0, 0, 0, 50, 100, 150, 150]);
    }

    #[test]
    fn a_stall_ends_its_messages_together_and_a_slow_subject_does_not() {
        let timeline = |waits_s: [f64; 2]| Timeline {
            slices: vec![Slice { end_s: 1.0, due: 100 }, Slice { end_s: 2.0, due: 100 }],
            responses: Track {
                slices: waits_s.map(|s| Waits { count: 100, min_us: s * 1e6, ..Waits::default() }).into(),
                ..Track::default()
            },
            ..Timeline::default()
        };
        assert!(lies_in_stall(&timeline([3.0, 2.0])));
        assert!(!lies_in_stall(&timeline([3.0, 3.0])));
    }

    #[test]
    fn the_requests_of_a_batch_may_all_be_in_work_and_its_messages_wait_for_each_other() {
        let mut bins = vec![Bin::new(0); 12];
        bins[0] = Bin { count: 100, total_us: 100 * 500_000, min_us: 1_000, ..Bin::new(0) };
        let phases = [bins];
        assert_eq!([Until::Answered, Until::Consumed].map(|until| usual_wait_us(&phases, until)), [5e5, 1e3]);
    }
}
