//! The finished windows of a trial, from all its threads.
//!
//! A window's histogram takes 37 kB, and a long trial has three series of 20,000 windows. So they stay packed, and are
//! unpacked only while their figures are taken.

use std::ops::Range;

use hdrhistogram::Histogram;
use queuebench_model::histograms::Packed;

use super::window_histogram;

/// Finished windows, each of which may come in several parts.
#[derive(Debug, Default)]
pub(crate) struct WindowSeries {
    /// Sorted by index.
    parts: Vec<Part>,
}

/// What one thread recorded in one window.
#[derive(Debug)]
struct Part {
    index: u64,
    latency: Packed,
    failed: u64,
}

impl WindowSeries {
    /// Adds latencies in nanoseconds and a number of failures to the window at `index`.
    pub(super) fn add(&mut self, index: u64, latency: &Histogram<u64>, failed: u64) {
        let place = self.parts.partition_point(|part| part.index <= index);
        self.parts.insert(place, Part { index, latency: Packed::from_histogram(latency), failed });
    }

    /// Adds the windows of another thread.
    pub(super) fn absorb(&mut self, other: Self) {
        self.parts.extend(other.parts);
        self.parts.sort_by_key(|part| part.index);
    }

    /// The number of windows up to the last one in which anything happened.
    pub(crate) fn window_count(&self) -> u64 {
        self.parts.last().map_or(0, |part| part.index + 1)
    }

    /// The latencies of these windows together, in nanoseconds.
    pub(crate) fn latency(&self, windows: Range<u64>) -> Histogram<u64> {
        let packed = Vec::from_iter(self.parts_of(windows).iter().map(|part| &part.latency));
        Packed::sum(&packed).unwrap_or_else(window_histogram)
    }

    /// The failures in these windows.
    pub(crate) fn failed(&self, windows: Range<u64>) -> u64 {
        self.parts_of(windows).iter().map(|part| part.failed).sum()
    }

    fn parts_of(&self, windows: Range<u64>) -> &[Part] {
        let rest = &self.parts[self.parts.partition_point(|part| part.index < windows.start)..];
        &rest[..rest.partition_point(|part| part.index < windows.end)]
    }
}

/// Returns a quantile of `latency` in microseconds, or `None` if it has no message.
#[expect(clippy::cast_precision_loss, reason = "latencies are far below 2^53")]
pub(crate) fn quantile_us(latency: &Histogram<u64>, quantile: f64) -> Option<f64> {
    if latency.is_empty() {
        return None;
    }
    Some(latency.value_at_quantile(quantile) as f64 / 1e3)
}
