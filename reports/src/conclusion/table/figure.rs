//! One figure of a subject, with what it proves, and the one comparison of two such figures.
//!
//! Rankings, `comparisons`, the changes between two runs and gates against a baseline all ask [`Figure::compare`]. So none
//! of them can crown a latency that leaves messages out, or beat a subject that the harness held back.

use std::collections::BTreeMap;

use queuebench_model::{Direction, Metric, Model, NOISE_THRESHOLD, Subject, TRIALS_MIN, Unit};

use super::{Row, Table};
use crate::{
    conclusion::statistics::{Rule, by_round, calm, difference, judge, measured_as, median, verdict},
    record::ComparisonVerdict,
};

/// Stands in for a ratio whose denominator is zero.
const RATIO_TO_ZERO: f64 = 1_000.0;

/// What a figure says about the true one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proves {
    Value,
    /// The harness was the limit. It can win, but it cannot lose.
    AtLeastAsGood,
    /// It leaves out a part of the load. It can lose, but it cannot win.
    AtMostAsGood,
    Nothing,
}

/// What a figure leaves out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Omission {
    /// The messages that were never sent or never arrived. They would have been the slowest.
    SlowestMessages,
    /// What went on after the load.
    AfterLoad,
    /// The requests that failed. A full queue must not win by rejecting quickly.
    Failures,
}

/// How the trials of two figures belong together.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Pairing {
    /// The subjects took turns, so a disturbance affects the trials of one round alike.
    InRounds(Rule),
    AcrossRuns,
}

#[derive(Clone, Debug)]
pub(crate) struct Figure {
    metric: Metric,
    by_round: BTreeMap<u32, f64>,
    pub(crate) proves: Proves,
    /// See [`Row::range`].
    range: Option<[f64; 2]>,
    /// Whether later rounds stand in for disturbed ones.
    has_repeats: bool,
    /// Subjects that keep up with an open rate deliver that rate. What is left between them is no difference.
    is_open_rate: bool,
}

/// One figure as a multiple of another, and whether it is better.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Compared {
    pub(crate) ratio: f64,
    /// `None` with too few trials.
    pub(crate) ci95: Option<[f64; 2]>,
    pub(crate) verdict: ComparisonVerdict,
}

impl Proves {
    pub(crate) fn can_win(self) -> bool {
        matches!(self, Self::Value | Self::AtLeastAsGood)
    }

    fn can_lose(self) -> bool {
        matches!(self, Self::Value | Self::AtMostAsGood)
    }

    /// What is left of the verdict of the bare numbers on this figure against another.
    pub(crate) fn against(self, other: Self, verdict: ComparisonVerdict) -> ComparisonVerdict {
        let is_proven = match verdict {
            ComparisonVerdict::Better => self.can_win() && other.can_lose(),
            ComparisonVerdict::Worse => other.can_win() && self.can_lose(),
            ComparisonVerdict::Same | ComparisonVerdict::NotEnoughData => self.can_win() && other.can_win(),
        };
        if is_proven { verdict } else { ComparisonVerdict::NotEnoughData }
    }
}

impl Row {
    /// The gravest one.
    pub(crate) fn omission(&self, metric: Metric) -> Option<Omission> {
        let ends_at_consumer = metric.is_end_to_end()
            || matches!(metric, Metric::WaitingP50 | Metric::WaitingP99 | Metric::FaultP95);
        let lacks_unsent = (ends_at_consumer || metric.is_response_time()) && self.unsent_share.is_some();
        if lacks_unsent || ends_at_consumer && self.lacks_messages {
            Some(Omission::SlowestMessages)
        } else if self.outlasting.contains(&metric) {
            Some(Omission::AfterLoad)
        } else {
            self.gains_by_failures(metric).then_some(Omission::Failures)
        }
    }

    /// Whether failed requests may have improved a figure. They cannot improve a rate, or a figure that counts them.
    pub(crate) fn gains_by_failures(&self, metric: Metric) -> bool {
        let counts_them =
            matches!(metric, Metric::Recovery | Metric::Unavailable | Metric::Errors | Metric::ErrorShare);
        metric.better() == Direction::Lower && !counts_them && self.failed.are_many()
    }

    /// Whether the figure is a latency in a growing backlog. A longer load gives a higher one, so its ratio means nothing.
    pub(crate) fn grows_with_load(&self, metric: Metric) -> bool {
        metric.is_end_to_end() && self.fell_behind()
            || metric.is_response_time() && self.producers_fell_behind()
    }

    pub(crate) fn proves(&self, metric: Metric) -> Proves {
        match (self.omission(metric), self.doubt.is_limited) {
            (None, false) => Proves::Value,
            (None, true) => Proves::AtLeastAsGood,
            (Some(_), false) => Proves::AtMostAsGood,
            (Some(_), true) => Proves::Nothing,
        }
    }
}

impl Table {
    pub(crate) fn figure(&self, subject: &Subject, phase: &str, metric: Metric) -> Figure {
        let phases = || measured_as(subject, phase).map(|(_, phase)| phase);
        Figure {
            metric,
            by_round: by_round(subject, phase, metric),
            proves: self.row(subject, phase).proves(metric),
            range: self.row(subject, phase).range(metric),
            has_repeats: phases().any(|phase| phase.is_left_out),
            is_open_rate: metric.unit() == Unit::PerSecond
                && phases().all(|phase| phase.model == Model::Open),
        }
    }
}

impl Figure {
    /// From trials that carried their whole load, such as those of a kept step of a curve.
    pub(crate) fn of_values(metric: Metric, values: impl Iterator<Item = f64>) -> Self {
        let by_round = (0..).zip(values).collect();
        Self { metric, by_round, proves: Proves::Value, range: None, has_repeats: false, is_open_rate: false }
    }

    pub(crate) fn values(&self) -> Vec<f64> {
        self.by_round.values().copied().collect()
    }

    /// This figure against another. `None` if they have no ratio.
    pub(crate) fn compare(&self, other: &Self, pairing: Pairing) -> Option<Compared> {
        let better = self.metric.better();
        let (ratio, ci95, threshold) = match pairing {
            Pairing::InRounds(rule) => {
                let (ratio, ci95, _) = judge(&self.log_ratios(other), better, rule)?;
                (ratio, ci95, if self.is_open_rate { NOISE_THRESHOLD } else { rule.threshold() })
            }
            Pairing::AcrossRuns => {
                let (ratio, ci95) = unpaired_ratio(&self.values(), &other.values())?;
                (ratio, ci95, NOISE_THRESHOLD)
            }
        };
        let of_numbers = ci95
            .filter(|_| !self.overlaps(other))
            .map_or(ComparisonVerdict::NotEnoughData, |ci95| verdict(ci95, better, threshold));
        Some(Compared { ratio, ci95, verdict: self.proves.against(other.proves, of_numbers) })
    }

    /// Whether either is known only as a range, and the other reaches into that.
    fn overlaps(&self, other: &Self) -> bool {
        let range = |figure: &Self| figure.range.or_else(|| Some([median(&figure.values())?; 2]));
        let is_vague = self.range.or(other.range).is_some();
        is_vague
            && range(self)
                .zip(range(other))
                .is_some_and(|(own, other)| own[0] <= other[1] && other[0] <= own[1])
    }

    /// Skips rounds in which either value is missing or zero. The exception is zero throughput against non-zero throughput:
    /// skipping that round would favour the subject that failed.
    fn log_ratios(&self, other: &Self) -> Vec<f64> {
        let is_rate = self.metric.better() == Direction::Higher;
        calm::paired(&self.by_round, &other.by_round, self.has_repeats || other.has_repeats)
            .into_iter()
            .filter_map(|(own, other)| match (own > 0.0, other > 0.0) {
                (true, true) => Some((own / other).ln()),
                (true, false) if is_rate => Some(RATIO_TO_ZERO.ln()),
                (false, true) if is_rate => Some(-RATIO_TO_ZERO.ln()),
                _ => None,
            })
            .collect()
    }
}

/// The ratio of two medians, with its interval if both have enough trials. `None` if either is missing or zero.
fn unpaired_ratio(above: &[f64], below: &[f64]) -> Option<(f64, Option<[f64; 2]>)> {
    let positive = |values| median(values).filter(|median| *median > 0.0);
    let ratio = positive(above)? / positive(below)?;
    // Zero has no logarithm, so a trial with the value zero counts as a very small value.
    let logarithms = |values: &[f64]| Vec::from_iter(values.iter().map(|value| value.max(1e-3).ln()));
    let ci95 = (below.len().min(above.len()) >= TRIALS_MIN).then(|| {
        let interval = difference::unpaired95(&logarithms(below), &logarithms(above));
        difference::widened_to(interval, ratio.ln()).map(f64::exp)
    });
    Some((ratio, ci95))
}
