//! Latencies and counts in windows of equal length.
//!
//! A thread fills one window at a time, and packs it when it is finished.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use hdrhistogram::Histogram;
use queuebench_model::{MessageTimes, PartRecorder, Parts, Route};

use super::by_due_time::{ByDueTime, Detail};
use super::live_feed::LiveFeed;
use super::outage_watch::{SharedTimes, ThreadTimes};
use super::routes::{self, RouteRecorder};
use super::waits::{Grid, WaitRecorder};
use super::{WindowSeries, window_histogram};
use crate::clock::Nanos;
use crate::counts::PhaseCounters;
use crate::profile::Profile;

/// The origin until a trial's load begins. A faster shard's message may arrive before that, and then counts as at the start.
const NOT_STARTED: Nanos = Nanos::MAX;

/// Where windows begin and how long they are, the same for all threads of a trial.
#[derive(Clone, Debug)]
pub struct WindowClock {
    /// Set when the load begins, after the threads that record were made.
    origin: Arc<AtomicU64>,
    length_ns: u64,
    /// `None` in a trial without faults, which needs no fine record by due time.
    by_due_time: Option<Detail>,
    /// Present in a trial without faults that looks for outages.
    outage_watch: Option<Arc<SharedTimes>>,
    /// Present with either of those two.
    by_route: Option<Arc<PartRecorder>>,
    /// `None` unless it was made from a profile.
    grid: Option<Grid>,
}

impl WindowClock {
    /// Creates a plain clock for windows of `length_ns`, which records nothing about timelines, faults or outages.
    pub fn new(length_ns: u64) -> Self {
        Self {
            origin: Arc::new(AtomicU64::new(0)),
            length_ns,
            by_due_time: None,
            outage_watch: None,
            by_route: None,
            grid: None,
        }
    }

    /// Creates the clock of a trial with this profile, in a shard whose topics are numbered from `first_topic`. With
    /// faults, the trial also records messages by due time and by route, to show what each fault did.
    pub(crate) fn for_profile(profile: &Profile, first_topic: u16) -> Self {
        let mut clock = Self {
            grid: Some(Grid::for_profile(profile)),
            origin: Arc::new(AtomicU64::new(NOT_STARTED)),
            ..Self::new(profile.window_ns())
        };
        if profile.has_faults() {
            clock.by_due_time =
                Some(if profile.has_rolling_fault() { Detail::TimesAndLatencies } else { Detail::Times });
            clock.by_route = Some(Arc::new(routes::recorder(&profile.workload, first_topic)));
        }
        clock
    }

    /// Creates the clock as [`for_profile`](Self::for_profile) does, for a system that can stop while this process goes
    /// on. If the profile has no faults, the trial looks for outages that somebody else caused.
    pub(crate) fn for_server(profile: &Profile, first_topic: u16) -> Self {
        let mut clock = Self::for_profile(profile, first_topic);
        if !profile.has_faults() {
            clock.outage_watch = Some(Arc::default());
            // This trial measures speed. A thinned recorder skips most requests at a high rate, and so costs little.
            clock.by_route = Some(Arc::new(routes::recorder(&profile.workload, first_topic).thinned()));
        }
        clock
    }

    pub(super) fn watches_for_outages(&self) -> bool {
        self.outage_watch.is_some()
    }

    /// Notes that this process did not run between `from` and `to`, so that the pause is not mistaken for an outage.
    pub(crate) fn note_own_pause(&self, from: Nanos, to: Nanos) {
        if let Some(watch) = &self.outage_watch {
            watch.note_own_pause([self.since_origin(from), self.since_origin(to)]);
        }
    }

    /// Notes that we could not see what a service finished between `from` and `to`, so that this period is not mistaken
    /// for an outage.
    pub(crate) fn note_unseen(&self, from: Nanos, to: Nanos) {
        if let Some(watch) = &self.outage_watch {
            watch.note_unseen([self.since_origin(from), self.since_origin(to)]);
        }
    }

    /// Takes what was recorded in order to find outages; `None` if the trial does not look for any. Call it after the
    /// records of all threads are merged.
    pub(crate) fn take_watched_times(&self) -> Option<MessageTimes> {
        self.outage_watch.as_ref().map(|watch| watch.take())
    }

    /// Creates one thread's record of messages by due time; `None` if the trial has no faults and does not look for
    /// outages.
    fn by_due_time(&self) -> Option<ByDueTime> {
        match &self.outage_watch {
            Some(watch) => Some(ByDueTime::of_outages(self.clone(), ThreadTimes::new(Arc::clone(watch)))),
            None => self.by_due_time.map(|detail| ByDueTime::new(self.clone(), detail)),
        }
    }

    /// Returns a recorder for the requests on one `route`, such as publishing to a topic. Returns `None` if the trial
    /// does not record by route, or has no such route, as for a queue of dead letters.
    pub(crate) fn route(&self, route: Route) -> Option<RouteRecorder> {
        RouteRecorder::new(self.clone(), Arc::clone(self.by_route.as_ref()?), route)
    }

    /// Returns what was recorded on all routes, which is empty if the trial does not record by route. Call it once the
    /// recording threads have ended.
    pub(crate) fn take_route_records(&self) -> Parts {
        self.by_route.as_ref().map(|parts| parts.finish()).unwrap_or_default()
    }

    /// Converts a time of the monotonic clock to the time since the load began. An earlier time becomes 0.
    #[inline]
    pub(crate) fn since_origin(&self, at: Nanos) -> Nanos {
        at.saturating_sub(self.origin.load(Ordering::Relaxed))
    }

    /// Sets the time at which the load, and so the first window, begins.
    pub(crate) fn start(&self, origin: Nanos) {
        self.origin.store(origin, Ordering::Relaxed);
        if let Some(watch) = &self.outage_watch {
            watch.start(origin);
        }
    }

    /// Length of a window.
    pub(crate) fn length_ns(&self) -> u64 {
        self.length_ns
    }

    /// Returns the index of the window that contains `now`, and the time at which that window ends.
    fn window_at(&self, now: Nanos) -> (u64, Nanos) {
        let origin = self.origin.load(Ordering::Relaxed);
        let origin = if origin == NOT_STARTED { now } else { origin };
        let index = now.saturating_sub(origin) / self.length_ns;
        (index, origin + (index + 1) * self.length_ns)
    }
}

/// One thread's windows.
#[derive(Debug)]
pub struct Windows {
    clock: WindowClock,
    /// The number of the current window.
    index: u64,
    /// When the current window ends; saves a division at every message.
    current_end: Nanos,
    /// The latencies of the current window.
    current: Histogram<u64>,
    failed: u64,
    finished: WindowSeries,
    recent_p95_ns: Arc<AtomicU64>,
    live_feed: Option<LiveFeed>,
    /// Present in a trial with faults, and in one that looks for outages.
    pub(crate) by_due_time: Option<Box<ByDueTime>>,
    pub(crate) waits: Option<WaitRecorder>,
    /// Present once a worker of this thread has begun a job.
    pub(crate) taken: Option<WaitRecorder>,
}

impl Windows {
    /// An empty series of windows.
    pub fn new(clock: WindowClock) -> Self {
        Self {
            by_due_time: clock.by_due_time().map(Box::new),
            waits: clock.grid.as_ref().map(WaitRecorder::new),
            taken: None,
            clock,
            index: 0,
            current_end: 0,
            current: window_histogram(),
            failed: 0,
            finished: WindowSeries::default(),
            recent_p95_ns: Arc::default(),
            live_feed: None,
        }
    }

    /// Makes these windows add each finished one to the trial's shared counters, through `live_feed`.
    pub(crate) fn with_live_feed(self, live_feed: LiveFeed) -> Self {
        Self { live_feed: Some(live_feed), ..self }
    }

    /// Returns the trial's shared counters of `phase`; `None` if these windows do not add to any.
    pub(super) fn counters_of(&self, phase: usize) -> Option<&PhaseCounters> {
        self.live_feed.as_ref()?.counters_of(phase)
    }

    /// Keeps the message of `phase` that was just recorded out of the trial's shared counters.
    pub(super) fn leave_out(&mut self, phase: usize) {
        if let Some(live_feed) = &mut self.live_feed {
            live_feed.leave_out(phase);
        }
    }

    pub(crate) fn clock(&self) -> &WindowClock {
        &self.clock
    }

    /// Records a latency at `now`. One thread's times must not go backwards.
    #[inline]
    pub(crate) fn record(&mut self, now: Nanos, latency_ns: u64) {
        self.record_n(now, latency_ns, 1);
    }

    /// Records the same latency so many `times`.
    #[inline]
    pub(super) fn record_n(&mut self, now: Nanos, latency_ns: u64, times: u64) {
        self.advance_to(now);
        self.current.saturating_record_n(latency_ns.max(1), times);
    }

    /// Records for the timeline that a message of `phase` is done.
    #[inline]
    pub(super) fn note_wait(&mut self, phase: usize, due: Nanos, now: Nanos) {
        if let Some(waits) = &mut self.waits {
            waits.record_done(phase, self.clock.since_origin(due), self.clock.since_origin(now));
        }
    }

    /// Records for the timeline that a job of `phase` is begun.
    pub(super) fn note_taken(&mut self, phase: usize, due: Nanos, now: Nanos) {
        if let Some(grid) = &self.clock.grid {
            let taken = self.taken.get_or_insert_with(|| WaitRecorder::new(grid));
            taken.record_done(phase, self.clock.since_origin(due), self.clock.since_origin(now));
        }
    }

    /// Records for the timeline that a request of `phase` is given up.
    pub(super) fn note_time_out(&mut self, phase: usize, due: Nanos, now: Nanos) {
        if let Some(waits) = &mut self.waits {
            waits.time_out(phase, self.clock.since_origin(due), self.clock.since_origin(now));
        }
    }

    /// Returns how long the timed-out requests of `phase` had waited; `None` if none was recorded.
    pub(crate) fn timed_out(&self, phase: usize) -> Option<&Histogram<u64>> {
        self.waits.as_ref()?.phases[phase].timed_out.as_ref()
    }

    /// Records a failure at `now`.
    pub(crate) fn count_failure(&mut self, now: Nanos) {
        self.advance_to(now);
        self.failed += 1;
    }

    /// A shared cell with the 95th percentile of the last finished window; 0 before there is one. Other threads read it
    /// without blocking the recording thread.
    pub(crate) fn recent_p95_ns(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.recent_p95_ns)
    }

    /// Makes the window of `now` the current one.
    #[inline]
    fn advance_to(&mut self, now: Nanos) {
        if now >= self.current_end {
            self.switch_window(now);
        }
    }

    /// Finishes the current window, if `now` lies in a later one.
    #[cold]
    fn switch_window(&mut self, now: Nanos) {
        let (index, until) = self.clock.window_at(now);
        self.current_end = until;
        if index > self.index {
            self.finish_window();
            self.index = index;
        }
    }

    /// Packs the current window, publishes its p95 and counts for the live dashboard, and
    /// empties it.
    fn finish_window(&mut self) {
        if self.current.is_empty() && self.failed == 0 {
            return;
        }
        if !self.current.is_empty() {
            self.recent_p95_ns.store(self.current.value_at_quantile(0.95), Ordering::Relaxed);
        }
        if let Some(live_feed) = &mut self.live_feed
            && let Some(waits) = &self.waits
        {
            let steps = self.current.iter_recorded();
            let values = Vec::from_iter(steps.map(|step| (step.value_iterated_to(), step.count_at_value())));
            live_feed.add(&values, self.current.len(), waits);
        }
        self.finished.add(self.index, &self.current, self.failed);
        self.current.reset();
        self.failed = 0;
    }

    /// Adds this thread's windows to `series`, which collects those of all threads.
    pub(crate) fn merge_into(mut self, series: &mut WindowSeries) {
        self.drain_into(series);
    }

    /// Moves this thread's windows into `series`, which collects those of all threads. The records by due time and for
    /// the timeline stay in `self`.
    pub(crate) fn drain_into(&mut self, series: &mut WindowSeries) {
        self.finish_window();
        series.absorb(std::mem::take(&mut self.finished));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_of_threads_merge_without_loss() {
        let mut series = WindowSeries::default();
        for thread in 0..3 {
            let clock = WindowClock::new(100);
            clock.start(1_000);
            let mut windows = Windows::new(clock);
            for n in 0..50 {
                windows.record(1_000 + n * 10, 1_000 * (thread + 1));
            }
            windows.count_failure(1_490);
            windows.merge_into(&mut series);
        }
        assert_eq!(series.window_count(), 5);
        assert!((0..5).all(|index| series.latency(index..index + 1).len() == 30));
        assert_eq!([series.failed(0..4), series.failed(4..5)], [0, 3]);
        let median = series.latency(0..1).value_at_quantile(0.5);
        assert!((2_000..2_020).contains(&median), "two digits: {median}");
    }

    #[test]
    fn a_message_from_before_the_start_is_not_put_far_ahead() {
        let clock = WindowClock::for_profile(&Profile::load("smoke", |_| ()).unwrap(), 0);
        let uptime = 3_600_000_000_000;
        assert_eq!((clock.since_origin(uptime), clock.window_at(uptime).0), (0, 0));
        clock.start(uptime);
        assert_eq!(clock.since_origin(uptime + 5), 5);
    }

    #[test]
    fn the_recent_percentile_is_that_of_the_last_window_with_latencies() {
        let mut windows = Windows::new(WindowClock::new(100));
        let recent = windows.recent_p95_ns();
        for n in 1..=100 {
            windows.record(5, n * 1_000_000);
        }
        assert_eq!(recent.load(Ordering::Relaxed), 0, "the window is not over");
        for failed_at in [150, 250] {
            windows.count_failure(failed_at);
            let recent_ns = recent.load(Ordering::Relaxed);
            assert!((95_000_000..=96_000_000).contains(&recent_ns), "{recent_ns}");
        }
    }
}
