//! The figures of each group and each topic of a phase.

use serde::{Deserialize, Serialize};

use crate::{Latencies, Latency, Metric, Phase};

/// Where the latencies end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Until {
    Answered,
    Consumed,
}

/// A phase's latencies by group, by topic, or by both.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Breakdown {
    pub until: Until,
    /// How many parts had messages.
    pub parts: usize,
    pub standing_out: usize,
    /// Of all that do not stand out.
    pub others_us: Latency,
    /// At most 64: first those that stand out, and the highest p95 first.
    pub slowest: Vec<PartFigures>,
}

/// One group, one topic, or one group of one topic. Both count from 1.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartFigures {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<u32>,
    /// Within 1 %.
    pub latency_us: Latency,
    /// The most messages that were due and not served, as one group sees them. It follows from the latencies.
    pub largest_backlog: u64,
    /// Whether it is slower than the others, beyond chance.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stands_out: bool,
    /// Whether it stands out, and its backlog keeps growing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub falls_behind: bool,
    /// Its messages that were rejected or got no response. It is 0 unless it fails more than the others, beyond chance.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub failed: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl PartFigures {
    pub fn failed_share(&self) -> f64 {
        self.failed as f64 / (self.failed + self.latency_us.count).max(1) as f64
    }
}

impl Breakdown {
    /// The listed parts that stand out.
    pub fn outliers(&self) -> impl Iterator<Item = &PartFigures> {
        self.slowest.iter().filter(|part| part.stands_out)
    }
}

impl Phase {
    /// The parts that stand out in one kind of latency, each with the parts that it is compared with.
    pub fn outliers(&self, until: Until) -> impl Iterator<Item = (&Breakdown, &PartFigures)> {
        let all = self.breakdowns.iter().filter(move |breakdown| breakdown.until == until);
        all.flat_map(|breakdown| breakdown.outliers().map(move |part| (breakdown, part)))
    }
}

impl Until {
    /// `None` unless the metric is a response time or an end-to-end latency.
    pub fn for_metric(metric: Metric) -> Option<Self> {
        if metric.is_end_to_end() {
            Some(Self::Consumed)
        } else {
            metric.is_response_time().then_some(Self::Answered)
        }
    }

    /// The figure of `latency` that such a metric names. For a percentile that it lacks, that is the next lower one.
    pub fn lowest_figure(metric: Metric, latency: &Latency) -> f64 {
        Self::figure_range(metric, latency)[0]
    }

    /// The lowest and the highest value that this figure may have.
    pub fn figure_range(metric: Metric, latency: &Latency) -> [f64; 2] {
        match metric.for_operations() {
            Metric::ResponseP50 => [latency.p50; 2],
            Metric::ResponseP90 => [latency.p90; 2],
            Metric::ResponseP95 => [latency.p95; 2],
            Metric::ResponseP99 => [latency.p99; 2],
            Metric::ResponseP999 => [latency.p999; 2],
            Metric::Further(_, statistic) if latency.count > 0 => {
                Latencies::new(*latency, &[]).range(statistic, latency.count, 0)
            }
            _ => [latency.max; 2],
        }
    }
}
