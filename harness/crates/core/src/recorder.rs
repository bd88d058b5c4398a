//! Records latencies and counts while the load runs.
//!
//! Each thread has recorders of its own, which are merged after the trial. Threads share only the counters in
//! `Progress` and the records that show an outage, such as the gaps of each topic and partition.
//!
//! A message is *due* when the plan wants it sent. A *window* is one step of the time series. Histograms hold
//! nanoseconds, with three significant digits for a phase and two for a window.

use std::sync::atomic::{AtomicU64, Ordering};

use hdrhistogram::Histogram;
use queuebench_model::histograms::{HIGHEST_NS, new_histogram};

use crate::clock::Nanos;

mod by_due_time;
mod live_feed;
mod outage_watch;
mod routes;
mod waits;
mod window_series;
mod windows;

pub(crate) use live_feed::LiveFeed;
pub(crate) use outage_watch::Heartbeat;
pub(crate) use routes::RouteRecorder;
pub(crate) use waits::{Bin, Grid, Slicing, WaitRecorder};
pub(crate) use window_series::{WindowSeries, quantile_us};
pub use windows::{WindowClock, Windows};

/// Creates an empty histogram for the latencies of one window.
fn window_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, HIGHEST_NS, 2).expect("the bounds are constants that fit")
}

/// What a producer's thread records as it sends.
#[derive(Debug)]
pub(crate) struct SendRecorder {
    /// Due time to actual send, by phase.
    pub(crate) schedule_lag: Vec<Histogram<u64>>,
    /// Messages sent, by phase.
    pub(crate) sent: Vec<u64>,
    /// Due messages that had to wait for the bound on messages in flight or for the subject's client, by phase.
    pub(crate) blocked: Vec<u64>,
    /// When the last message of a phase was sent.
    pub(crate) last_sent: Vec<Nanos>,
    /// Lag over time.
    pub(crate) windows: Windows,
}

impl SendRecorder {
    /// Creates an empty recorder for a trial with `phases` phases.
    pub(crate) fn new(phases: usize, windows: Windows) -> Self {
        Self {
            schedule_lag: (0..phases).map(|_| new_histogram()).collect(),
            sent: vec![0; phases],
            blocked: vec![0; phases],
            last_sent: vec![0; phases],
            windows,
        }
    }

    /// Records that a message of `phase` was sent at `now`, and its lag: how long after `due` that was.
    pub(crate) fn send(&mut self, phase: usize, due: Nanos, now: Nanos) {
        let lag = now.saturating_sub(due);
        self.schedule_lag[phase].saturating_record(lag.max(1));
        self.sent[phase] += 1;
        self.last_sent[phase] = now;
        self.windows.record(now, lag);
        if let Some(by_due_time) = &mut self.windows.by_due_time {
            by_due_time.send(due, now, self.blocked[phase]);
        }
    }

    /// Records that `count` messages of `phase` were sent without lag, the last of them at `now`.
    pub(crate) fn send_on_time(&mut self, phase: usize, now: Nanos, count: u64) {
        self.schedule_lag[phase].saturating_record_n(1, count);
        self.sent[phase] += count;
        self.last_sent[phase] = now;
        self.windows.record_n(now, 0, count);
    }
}

/// What is recorded as acknowledgements arrive.
#[derive(Debug)]
pub(crate) struct AckRecorder {
    /// Due time to acknowledgement, by phase.
    pub(crate) response: Vec<Histogram<u64>>,
    /// Actual send to acknowledgement, by phase.
    pub(crate) service: Vec<Histogram<u64>>,
    /// Messages refused, by phase.
    pub(crate) rejected: Vec<u64>,
    /// Messages with an unknown outcome, by phase.
    pub(crate) unknown: Vec<u64>,
    /// When the last message of a phase was acknowledged.
    pub(crate) last_acknowledged: Vec<Nanos>,
    /// Response over time.
    pub(crate) windows: Windows,
}

impl AckRecorder {
    /// Creates an empty recorder for a trial with `phases` phases.
    pub(crate) fn new(phases: usize, windows: Windows) -> Self {
        Self {
            response: (0..phases).map(|_| new_histogram()).collect(),
            service: (0..phases).map(|_| new_histogram()).collect(),
            rejected: vec![0; phases],
            unknown: vec![0; phases],
            last_acknowledged: vec![0; phases],
            windows,
        }
    }

    /// Records an acknowledgement at `now`, with its service time (from `sent`) and its response time (from `due`).
    pub(crate) fn acknowledge(&mut self, phase: usize, due: Nanos, sent: Nanos, now: Nanos) {
        self.service[phase].saturating_record(now.saturating_sub(sent).max(1));
        self.record_response_time(phase, due, now);
    }

    /// Records the response time (from `due`) of a message that is acknowledged at `now`. A closed phase calls this in
    /// place of `acknowledge`, and so records no separate service time.
    #[inline]
    pub(crate) fn record_response_time(&mut self, phase: usize, due: Nanos, now: Nanos) {
        let response = now.saturating_sub(due);
        self.response[phase].saturating_record(response.max(1));
        self.last_acknowledged[phase] = now;
        self.windows.record(now, response);
        self.windows.note_wait(phase, due, now);
        if let Some(by_due_time) = &mut self.windows.by_due_time {
            by_due_time.acknowledge(due, now);
        }
    }

    /// Records how long a request of `phase` had waited when it was given up at `now`. The caller must also count it as
    /// refused or unknown.
    pub(crate) fn time_out(&mut self, phase: usize, due: Nanos, now: Nanos) {
        self.windows.note_time_out(phase, due, now);
    }

    /// Counts a message of `phase` that was refused at `now`.
    pub(crate) fn reject(&mut self, phase: usize, now: Nanos) {
        self.rejected[phase] += 1;
        self.windows.count_failure(now);
        if let Some(counters) = self.windows.counters_of(phase) {
            counters.rejected.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts `count` messages of `phase` whose outcome stays unknown.
    pub(crate) fn count_unknown(&mut self, phase: usize, count: u64) {
        self.unknown[phase] += count;
        if let Some(counters) = self.windows.counters_of(phase) {
            counters.unknown.fetch_add(count, Ordering::Relaxed);
        }
    }

    /// Counts a refused message as `reject` does, and also by its due time if the trial looks for faults or outages.
    pub(crate) fn reject_with_due_time(&mut self, phase: usize, due: Nanos, now: Nanos) {
        self.reject(phase, now);
        if let Some(by_due_time) = &mut self.windows.by_due_time {
            by_due_time.reject(due);
        }
    }
}

/// What a consumer's thread records as it receives.
#[derive(Debug)]
pub struct ReceiveRecorder {
    /// Due time to receipt, by phase of the message.
    pub(crate) end_to_end: Vec<Histogram<u64>>,
    /// End-to-end over time.
    pub(crate) windows: Windows,
}

impl ReceiveRecorder {
    /// Creates an empty recorder for a trial with `phases` phases.
    pub fn new(phases: usize, windows: Windows) -> Self {
        Self { end_to_end: (0..phases).map(|_| new_histogram()).collect(), windows }
    }

    /// Records the end-to-end latency, from `due` to `now`, of a received message of `phase`.
    #[inline]
    pub fn receive(&mut self, phase: usize, due: Nanos, now: Nanos) {
        let end_to_end = now.saturating_sub(due);
        if let Some(histogram) = self.end_to_end.get_mut(phase) {
            histogram.saturating_record(end_to_end.max(1));
        }
        self.count_over_time(phase, due, now);
    }

    /// Records that a worker began the first attempt at a job of `phase` at `now`. The job then leaves the backlog.
    pub(crate) fn begin_job(&mut self, phase: usize, due: Nanos, now: Nanos) {
        self.windows.note_taken(phase, due, now);
    }

    /// Records a receipt in the series over time, but keeps it out of its phase's latencies and counters. This is for a
    /// job that was acknowledged without work, after its closed phase had ended.
    pub(crate) fn receive_uncounted(&mut self, phase: usize, due: Nanos, now: Nanos) {
        self.count_over_time(phase, due, now);
        self.windows.leave_out(phase);
    }

    /// Adds a receipt to the time series, the timeline and the record of outages.
    #[inline]
    fn count_over_time(&mut self, phase: usize, due: Nanos, now: Nanos) {
        self.windows.record(now, now.saturating_sub(due));
        self.windows.note_wait(phase, due, now);
        if let Some(by_due_time) = &mut self.windows.by_due_time {
            by_due_time.deliver(due, now);
        }
    }
}

/// Counters that the coordinator reads while the load runs. Each has one writer, so an increment is a load
/// and a store.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// Messages sent, received or acknowledged, depending on the owner.
    pub(crate) done: AtomicU64,
    /// Messages with an unknown outcome.
    pub(crate) unknown: AtomicU64,
    /// Messages refused.
    pub(crate) failed: AtomicU64,
}

impl Progress {
    /// Adds `n` to a counter. The caller must be its only writer, since the load and the store are not one atomic step.
    pub(crate) fn add(counter: &AtomicU64, n: u64) {
        counter.store(counter.load(Ordering::Relaxed) + n, Ordering::Release);
    }

    /// Reads a counter.
    pub(crate) fn read(counter: &AtomicU64) -> u64 {
        counter.load(Ordering::Acquire)
    }
}
