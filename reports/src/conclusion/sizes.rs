//! The figures of each message size, over the trials of a phase whose payload has `sizes`.

use std::collections::BTreeMap;

use queuebench_model::{Latency, Metric, SizeFigures};

use super::{Concluded, Subject, statistics::median};
use crate::run::mixed_sizes;

/// What one subject did with the messages of one size.
#[derive(Debug, PartialEq)]
pub(crate) struct OfSize {
    pub(crate) bytes: u64,
    /// In all trials that count.
    pub(crate) sent: u64,
    /// Those of them that have no latency: they were rejected, got no response, or did not arrive.
    pub(crate) failed: u64,
    /// What the subject acknowledged. The rate of deliveries would include an earlier phase's backlog. `None` if it is unknown.
    pub(crate) bytes_per_s: Option<f64>,
    /// The p50, p95 and p99, each as the median of the trials. One is `None` if the trials have too few messages for it,
    /// and infinite if it reaches the failed messages.
    pub(crate) percentiles: [Option<f64>; 3],
    /// `None` if none has a latency.
    pub(crate) longest_us: Option<f64>,
}

/// The messages of one size in one trial, with the latency that the phase leads with.
struct Sample {
    sent: u64,
    acknowledged: u64,
    failed: u64,
    latency_us: Latency,
}

impl Sample {
    /// `groups` is how many groups must receive each message, or `None` if the latency ends with the response.
    fn new(figures: &SizeFigures, groups: Option<u64>) -> Self {
        let latency_us = if groups.is_some() { figures.end_to_end_us } else { figures.response_us };
        let served = latency_us.count / groups.unwrap_or(1).max(1);
        Self {
            sent: figures.sent(),
            acknowledged: figures.response_us.count,
            failed: figures.sent().saturating_sub(served),
            latency_us,
        }
    }

    /// The percentile above which one in `one_in` messages lies.
    fn percentile(&self, one_in: u64, figure: fn(&Latency) -> f64) -> Option<f64> {
        if self.failed * one_in > self.sent {
            Some(f64::INFINITY)
        } else {
            (self.sent >= one_in).then(|| figure(&self.latency_us))
        }
    }
}

impl Concluded {
    /// The mean size of the messages that were served. `None` if the phase's messages have one size, or none was served.
    pub(crate) fn mean_bytes_served(&self, subject: &Subject, phase: &str) -> Option<f64> {
        let mut messages = 0;
        let mut bytes = 0;
        for size in self.sizes(subject, phase) {
            messages += size.sent - size.failed;
            bytes += (size.sent - size.failed) * size.bytes;
        }
        (messages > 0).then(|| bytes as f64 / messages as f64)
    }

    /// The figures of each size, from the smallest. Empty if the phase's messages have one size.
    pub(crate) fn sizes(&self, subject: &Subject, phase: &str) -> Vec<OfSize> {
        let is_end_to_end = self.latency_metric(phase).is_end_to_end();
        let groups = is_end_to_end.then_some(self.profile.consumer_groups);
        let mut by_size = BTreeMap::<u64, Vec<Sample>>::new();
        for (_, counted) in subject.measured().counted(phase) {
            for figures in &counted.sizes {
                by_size.entry(figures.bytes).or_default().push(Sample::new(figures, groups));
            }
        }
        // A rare size may never have been drawn. Its empty row shows that it was not tested.
        if !by_size.is_empty() {
            for (bytes, _) in mixed_sizes(self.profile.payload_in(phase)) {
                by_size.entry(bytes).or_default();
            }
        }
        let all_acknowledged: u64 = by_size.values().flatten().map(|sample| sample.acknowledged).sum();
        let per_s = subject.median(phase, Metric::Throughput);

        let mut sizes = Vec::new();
        for (bytes, samples) in by_size {
            let acknowledged: u64 = samples.iter().map(|sample| sample.acknowledged).sum();
            let share = acknowledged as f64 / all_acknowledged.max(1) as f64;
            let of_trials = |one_in, figure| {
                median(&Vec::from_iter(samples.iter().filter_map(|sample| sample.percentile(one_in, figure))))
            };
            let with_latency = samples.iter().filter(|sample| sample.latency_us.count > 0);
            sizes.push(OfSize {
                bytes,
                sent: samples.iter().map(|sample| sample.sent).sum(),
                failed: samples.iter().map(|sample| sample.failed).sum(),
                bytes_per_s: per_s.map(|per_s| per_s * share * bytes as f64),
                percentiles: [
                    of_trials(2, |latency| latency.p50),
                    of_trials(20, |latency| latency.p95),
                    of_trials(100, |latency| latency.p99),
                ],
                longest_us: with_latency.map(|sample| sample.latency_us.max).max_by(f64::total_cmp),
            });
        }
        sizes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(acknowledged: u64, failed: u64, received: u64, groups: Option<u64>) -> Sample {
        let latency = |count, p95| Latency { count, p95, ..Latency::default() };
        let figures = SizeFigures {
            bytes: 100,
            failed,
            response_us: latency(acknowledged, 1.0),
            end_to_end_us: latency(received, 2.0),
        };
        Sample::new(&figures, groups)
    }

    #[test]
    fn a_percentile_needs_enough_messages_and_does_not_hide_the_failed_ones() {
        let p95 = |sample: Sample| sample.percentile(20, |latency| latency.p95);
        assert_eq!(p95(sample(100, 0, 200, Some(2))), Some(2.0));
        assert_eq!(p95(sample(100, 0, 0, None)), Some(1.0));
        assert_eq!(p95(sample(19, 0, 19, Some(1))), None);
        assert_eq!(p95(sample(94, 6, 94, Some(1))), Some(f64::INFINITY));
        assert_eq!(p95(sample(100, 0, 100, Some(2))), Some(f64::INFINITY), "one group got nothing");
    }
}
