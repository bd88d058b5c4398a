//! One figure of a subject, with what it proves, and the one comparison of two such figures.
//!
//! Rankings, `comparisons`, the changes between two runs and gates against a baseline all ask [`Figure::compare`]. So none
//! of them can crown a latency that leaves messages out, or beat a subject that the harness held back.

use std::collections::BTreeMap;

use queuebench_model::{Direction, Metric, Model, NOISE_THRESHOLD, Subject, TRIALS_MIN, Unit};

use super::{ClockDoubt, Row, VerdictTable};
use crate::{
    conclusion::{
        figures::Figures,
        statistics::{Costs, Rule, calm, cost, interval_of, measured_as, median, verdict},
    },
    record::ComparisonVerdict,
    run::Run,
};

/// Stands in for a ratio whose denominator is zero.
const RATIO_TO_ZERO: f64 = 1_000.0;
/// Stands in for the latency of a trial whose messages did not arrive. It is a day.
const NEVER_US: f64 = 86_400e6;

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

impl Pairing {
    fn rule(self) -> Rule {
        match self {
            Self::InRounds(rule) => rule,
            Self::AcrossRuns => Rule::Fixed,
        }
    }

    fn has_rounds(self) -> bool {
        matches!(self, Self::InRounds(_))
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Figure {
    metric: Metric,
    by_round: BTreeMap<u32, f64>,
    /// The disturbed rounds. They are in no median, but may still prove a difference.
    left_out: BTreeMap<u32, f64>,
    /// The rounds whose latency has failed, leaves out the slowest messages, or is missing. An interval takes them
    /// as the slowest rounds, or a trial that never ends would help.
    unfinished: Vec<u32>,
    pub(crate) proves: Proves,
    /// See [`Row::range`].
    range: Option<[f64; 2]>,
    clock_doubt: Option<ClockDoubt>,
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

    /// A table's latency is that of the requests that were served, so failed ones make it no bound.
    pub(crate) fn is_lower_bound(&self, metric: Metric) -> bool {
        self.omission(metric).is_some_and(|omission| omission != Omission::Failures)
    }

    /// Whether failed requests may have improved a figure. They cannot improve a rate, or a figure that counts them.
    pub(crate) fn gains_by_failures(&self, metric: Metric) -> bool {
        let counts_them =
            matches!(metric, Metric::Recovery | Metric::Unavailable | Metric::Errors | Metric::ErrorShare);
        metric.better() == Direction::Lower && !counts_them && self.has_many_failures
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

impl VerdictTable {
    pub(crate) fn figure(&self, run: &Run, subject: &Subject, phase: &str, metric: Metric) -> Figure {
        let row = self.row(subject, phase);
        let figures = Figures::new(run, subject);
        let mut by_round = figures.by_round(phase, metric);
        let mut unfinished =
            Vec::from_iter(by_round.extract_if(.., |_, value| value.is_infinite()).map(|(round, _)| round));
        // If half of the trials lack messages, the whole figure is only a bound.
        if metric.is_end_to_end() && !row.lacks_messages {
            for (trial, phase) in subject.counted(phase) {
                if phase.lacks_own() && (trial.lacks_messages() || phase.end_to_end_us.count == 0) {
                    unfinished.push(trial.index);
                }
            }
        }
        Figure {
            metric,
            by_round,
            left_out: figures.left_out_by_round(phase, metric),
            unfinished,
            proves: row.proves(metric),
            range: row.range(metric),
            clock_doubt: row.clock_doubt(metric),
            is_open_rate: metric.unit() == Unit::PerSecond
                && measured_as(subject, phase).all(|(_, phase)| phase.model == Model::Open),
        }
    }
}

impl Figure {
    /// From trials that carried their whole load, such as those of a kept step of a curve.
    pub(crate) fn of_values(metric: Metric, values: impl Iterator<Item = f64>) -> Self {
        Self {
            metric,
            by_round: (0..).zip(values).collect(),
            left_out: BTreeMap::new(),
            unfinished: Vec::new(),
            proves: Proves::Value,
            range: None,
            clock_doubt: None,
            is_open_rate: false,
        }
    }

    pub(crate) fn values(&self) -> Vec<f64> {
        self.by_round.values().copied().collect()
    }

    /// The value of each round that counts for an interval.
    fn ranked_rounds(&self) -> BTreeMap<u32, f64> {
        let mut all = self.by_round.clone();
        all.extend(self.unfinished.iter().map(|round| (*round, NEVER_US)));
        all
    }

    /// This figure against another. `None` if they have no ratio.
    pub(crate) fn compare(&self, other: &Self, pairing: Pairing) -> Option<Compared> {
        let better = self.metric.better();
        let (ratio, trials) = self.ratio_to(other, pairing)?;
        let ci95 = (trials >= TRIALS_MIN).then(|| {
            let gaps = [self.gap_at_least(other, pairing), other.gap_at_least(self, pairing)];
            let ([low, high], by_clocks) = (interval_of(ratio, gaps, better), self.clock_factors(other));
            [low * by_clocks[0], high * by_clocks[1]]
        });
        let all_trials = [self, other].map(|figure| figure.ranked_rounds().len() + figure.left_out.len());
        let mut threshold = pairing.rule().threshold(all_trials);
        if self.is_open_rate {
            threshold = threshold.max(NOISE_THRESHOLD);
        }
        let of_numbers = ci95
            .filter(|_| !self.overlaps(other))
            .map_or(ComparisonVerdict::NotEnoughData, |ci95| verdict(ci95, better, threshold));
        Some(Compared { ratio, ci95, verdict: self.proves.against(other.proves, of_numbers) })
    }

    /// The least and the most by which the clocks' error may multiply this figure over the other. More trials do not
    /// narrow that, since each may be off in the same direction.
    fn clock_factors(&self, other: &Self) -> [f64; 2] {
        let [own, other] =
            [self, other].map(|figure| figure.clock_doubt.map_or([1.0; 2], ClockDoubt::factors));
        [own[0] / other[1], own[1] / other[0]]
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

    /// The ratio, and the number of trials a side behind it. `None` if either figure is missing or zero.
    fn ratio_to(&self, other: &Self, pairing: Pairing) -> Option<(f64, usize)> {
        if pairing.has_rounds() {
            let log_ratios = self.log_ratios(other);
            return Some((median(&log_ratios)?.exp(), log_ratios.len()));
        }
        let positive = |figure: &Self| median(&figure.values()).filter(|median| *median > 0.0);
        let trials = self.ranked_rounds().len().min(other.ranked_rounds().len());
        Some((positive(self)? / positive(other)?, trials))
    }

    /// Skips rounds in which either value is missing or zero. The exception is zero throughput against non-zero throughput:
    /// skipping that round would favour the subject that failed.
    fn log_ratios(&self, other: &Self) -> Vec<f64> {
        let is_rate = self.metric.better() == Direction::Higher;
        calm::paired(&self.by_round, &other.by_round, self.either_has_left_out(other))
            .into_iter()
            .filter_map(|(own, other)| match (own > 0.0, other > 0.0) {
                (true, true) => Some((own / other).ln()),
                (true, false) if is_rate => Some(RATIO_TO_ZERO.ln()),
                (false, true) if is_rate => Some(-RATIO_TO_ZERO.ln()),
                _ => None,
            })
            .collect()
    }

    fn either_has_left_out(&self, other: &Self) -> bool {
        !self.left_out.is_empty() || !other.left_out.is_empty()
    }

    /// The least by which this figure is worse than the other, as a logarithm.
    ///
    /// Calm trials alone may be too few for a proof that all trials give. But a disturbance that hit only this side proves
    /// nothing against it. So such a trial counts as no worse than this side's best calm one.
    fn gap_at_least(&self, other: &Self, pairing: Pairing) -> f64 {
        let has_left_out = self.either_has_left_out(other);
        let gap = |own: &BTreeMap<u32, f64>, other: &BTreeMap<u32, f64>, repeats| {
            let rounds = if pairing.has_rounds() { calm::paired(own, other, repeats) } else { Vec::new() };
            let costs = Costs {
                slower: own.values().copied().collect(),
                faster: other.values().copied().collect(),
                in_rounds: rounds.into_iter().map(|(own, other)| own - other).collect(),
            };
            costs.gap_at_least(pairing.rule())
        };
        let costs = |values: &BTreeMap<u32, f64>| -> BTreeMap<u32, f64> {
            values.iter().map(|(round, value)| (*round, cost(*value, self.metric.better()))).collect()
        };
        let [mut of_own, mut of_other] = [self, other].map(|figure| costs(&figure.ranked_rounds()));
        let of_calm = gap(&of_own, &of_other, has_left_out);
        if !has_left_out {
            return of_calm;
        }
        let best_calm = of_own.values().copied().fold(f64::INFINITY, f64::min);
        for (round, cost) in costs(&self.left_out) {
            let hit_both = pairing.has_rounds() && other.left_out.contains_key(&round);
            of_own.insert(round, if hit_both { cost } else { cost.min(best_calm) });
        }
        of_other.extend(costs(&other.left_out));
        of_calm.max(gap(&of_own, &of_other, false))
    }
}

#[cfg(test)]
mod error_rate_tests;
#[cfg(test)]
mod tests;
