//! Percentiles that count the failed messages as the slowest.
//!
//! With 2 % of failures, the p95 of all messages is about the p97 of those that were served. A record's percentiles lie too
//! far apart to tell that, and a limit is judged without the histograms. So a phase with failures keeps further values,
//! and so does one with a limit on a percentile that records do not have.

use serde::{Deserialize, Serialize};

use crate::{
    Latency, Statistic, Trial,
    histograms::{Histograms, Key, Kind, value_at_quantile},
};

/// Those that every run has, without the maximum.
const QUANTILES: [f64; 5] = [0.5, 0.9, 0.95, 0.99, 0.999];
/// The user may allow a part of the failures. So each percentile is kept for so many parts of them.
const STEPS: u64 = 8;

/// A message's place among the latencies of its phase, from 1 for the fastest, and its latency in microseconds.
type Ranked = (u64, f64);

/// Empty if every message was served and no limit names a further percentile, and in a record before 0.1.9.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ranks {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub response: Vec<Ranked>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub service: Vec<Ranked>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub schedule_lag: Vec<Ranked>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub end_to_end: Vec<Ranked>,
}

/// All that a phase knows of one kind of latency.
#[derive(Clone, Copy, Debug)]
pub struct Latencies<'p> {
    summary: Latency,
    ranks: &'p [Ranked],
}

/// As HdrHistogram counts.
#[expect(clippy::cast_possible_truncation, reason = "at most the count")]
fn rank(quantile: f64, count: u64) -> u64 {
    ((quantile * count as f64).ceil() as u64).max(1)
}

impl<'p> Latencies<'p> {
    pub(crate) fn new(summary: Latency, ranks: &'p [Ranked]) -> Self {
        Self { summary, ranks }
    }

    pub fn count(self) -> u64 {
        self.summary.count
    }

    /// The lowest value that a figure of the served messages may have; `None` if there are none.
    pub(crate) fn lowest(self, statistic: Statistic) -> Option<f64> {
        if self.count() == 0 { None } else { Some(self.range(statistic, self.count(), 0)[0]) }
    }

    /// As [`at`](Self::at). One failed message puts the mean beyond any limit.
    pub fn range(self, statistic: Statistic, served: u64, failed: u64) -> [f64; 2] {
        match statistic.quantile() {
            Some(quantile) => self.at(quantile, served, failed),
            None if failed > 0 => [f64::INFINITY; 2],
            None => [self.summary.mean; 2],
        }
    }

    /// The lowest and the highest value that a percentile of all messages may have. It is infinite if it falls on a failed one.
    pub fn at(self, quantile: f64, served: u64, failed: u64) -> [f64; 2] {
        let wanted = rank(quantile, served + failed);
        if wanted > served {
            return [f64::INFINITY; 2];
        }
        let Latency { count, min, p50, p90, p95, p99, p999, p9999, max, .. } = self.summary;
        let percentiles = [
            (0.0, min),
            (0.5, p50),
            (0.9, p90),
            (0.95, p95),
            (0.99, p99),
            (0.999, p999),
            (0.9999, p9999),
            (1.0, max),
        ];
        let known = percentiles
            .into_iter()
            .map(|(quantile, us)| (rank(quantile, count), us))
            .chain(self.ranks.iter().copied());
        let lowest = known.clone().filter(|(at, _)| *at <= wanted).map(|(_, us)| us).fold(0.0, f64::max);
        let highest = known.filter(|(at, _)| *at >= wanted).map(|(_, us)| us).fold(f64::INFINITY, f64::min);
        [lowest, highest.max(lowest)]
    }
}

impl Trial {
    /// Adds to the [`Ranks`] of each measured phase from the trial's histograms. Each of the `groups` gets every message.
    /// `further` are the quantiles that limits name, beyond those of every run.
    pub fn take_ranks(&mut self, subject: &str, histograms: &Histograms, groups: u64, further: &[f64]) {
        for phase in self.phases.iter_mut().filter(|phase| phase.measured) {
            let due = phase.ended() + phase.unsent;
            let Ranks { response, service, schedule_lag, end_to_end } = &mut phase.ranks;
            let kinds = [
                (response, Kind::Response, phase.response_us.count, due, further),
                (service, Kind::Service, phase.service_us.count, due, &[]),
                (schedule_lag, Kind::ScheduleLag, phase.schedule_lag_us.count, due, &[]),
                (end_to_end, Kind::EndToEnd, phase.end_to_end_us.count, due * groups, further),
            ];
            for (known, kind, served, due, further) in kinds {
                let mut ranks = wanted_ranks(served, due, further);
                ranks.extend(known.iter().map(|(rank, _)| *rank));
                ranks.retain(|rank| *rank <= served);
                ranks.sort_unstable();
                ranks.dedup();
                if !ranks.is_empty()
                    && let Some(histogram) =
                        histograms.unpacked(&Key::new(subject, self.index, &phase.name, kind))
                {
                    let value_us = |rank: u64| {
                        value_at_quantile(&histogram, (rank as f64 - 0.5) / served as f64) as f64 / 1e3
                    };
                    *known = ranks.into_iter().map(|rank| (rank, value_us(rank))).collect();
                }
            }
        }
    }
}

/// The places of the percentiles that a record's summary of the `served` messages does not give.
fn wanted_ranks(served: u64, due: u64, further: &[f64]) -> Vec<u64> {
    let failed = due.saturating_sub(served);
    let mut ranks = Vec::new();
    for step in 0..=STEPS {
        let total = served + failed * step / STEPS;
        ranks.extend(further.iter().map(|quantile| rank(*quantile, total)));
        if total > served {
            ranks.extend(QUANTILES.map(|quantile| rank(quantile, total)));
        }
    }
    ranks
}
