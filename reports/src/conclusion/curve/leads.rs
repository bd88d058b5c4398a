//! Finds who has the lowest p95 in which range of rates.
//!
//! Three trials of one rate seldom prove a difference. So the rates at which one subject has the lowest median are judged
//! together. A subject that keeps up beats one that does not, whatever their latencies.

use queuebench_model::{Direction, Metric, TRIALS_MIN};
use serde::Serialize;

use super::{SubjectCurve, rates};
use crate::{
    conclusion::{
        DecidingWait,
        statistics::{Costs, CurvePoint, Rule, cost, median},
    },
    text::bounds,
};

/// A median that is lower by less than this factor does not begin or end a lead.
const CLEAR_FACTOR: f64 = 1.1;

/// Neighbouring rates with one answer.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Range {
    pub(crate) from_per_s: f64,
    pub(crate) to_per_s: f64,
    /// One subject that beats all others, or several between which the trials do not decide.
    pub(crate) best: Vec<String>,
    pub(crate) is_decided: bool,
}

/// All subjects at one rate.
struct Rung {
    rate_per_s: f64,
    /// The subject with the lowest median among those that kept up.
    best: usize,
    /// For each subject; `None` for the best itself.
    duels: Vec<Option<Duel>>,
}

/// The best of a rate against another subject.
enum Duel {
    /// The other did not keep up.
    Outlasts,
    /// The best may owe its lead to us.
    OwnChoice,
    Latency {
        costs: Costs,
        /// The other's median over the best's.
        factor: f64,
        /// Whether all trials of the other are slower than all of the best.
        are_apart: bool,
    },
}

/// Covers the rates at which somebody kept up and all can be compared.
pub(super) fn ranges(group: &[&SubjectCurve]) -> Vec<Range> {
    let rungs = rungs(group);
    let mut leaders = Vec::new();
    for same_best in rungs.chunk_by(|a, b| a.best == b.best && a.is_own_choice() == b.is_own_choice()) {
        let proven = proven_part(same_best);
        leaders
            .extend(same_best.iter().enumerate().map(|(at, rung)| proven.contains(&at).then_some(rung.best)));
    }
    let judged: Vec<(&Rung, Option<usize>)> = rungs.iter().zip(leaders).collect();
    let range = |alike: &[(&Rung, Option<usize>)]| {
        let rungs: Vec<&Rung> = alike.iter().map(|(rung, _)| *rung).collect();
        let leader = alike[0].1;
        let best = leader.map_or_else(|| contenders(&rungs, group.len()), |leader| vec![leader]);
        Range {
            from_per_s: rungs[0].rate_per_s,
            to_per_s: rungs[rungs.len() - 1].rate_per_s,
            best: best.into_iter().map(|at| group[at].name.clone()).collect(),
            is_decided: leader.is_some(),
        }
    };
    judged.chunk_by(|a, b| a.1 == b.1).map(range).collect()
}

fn rungs(group: &[&SubjectCurve]) -> Vec<Rung> {
    let all_rates = rates(group.iter().flat_map(|subject| &subject.curve.points));
    all_rates.into_iter().filter_map(|rate| Rung::at_rate(group, rate)).collect()
}

/// By rising rate.
pub(super) fn deciding_waits(group: &[&SubjectCurve]) -> Vec<DecidingWait> {
    let mut all = Vec::new();
    for Rung { rate_per_s, best, .. } in rungs(group).into_iter().filter(Rung::is_own_choice) {
        let stake =
            |at: usize| Some(group[at].stake(group[at].curve.at(rate_per_s).filter(|it| it.kept_up())?));
        let of_subject = |at: usize| {
            let other =
                stake(at).filter(|other| stake(best).is_some_and(|best| best.leads_by_wait_of(other)))?;
            Some(DecidingWait {
                subject: group[at].name.clone(),
                metric: Metric::EndToEndP95,
                rate_per_s: Some(rate_per_s),
                figure_us: other.figure,
                wait: other.wait?,
            })
        };
        all.extend((0..group.len()).filter_map(of_subject));
    }
    all
}

/// The indices of the longest part in which the best is proven to beat every other subject. It ends at the highest clear
/// rate, because that is where others fall behind.
fn proven_part(rungs: &[Rung]) -> std::ops::Range<usize> {
    let end = rungs.iter().rposition(Rung::is_clear).map_or(0, |at| at + 1);
    let start = (0..end).find(|start| rungs[*start].is_clear() && is_proven(&rungs[*start..end]));
    start.unwrap_or(end)..end
}

/// Either each rate proves the lead, or all of them together do. Each rate is one of many looks at the two subjects, and at
/// one of them a subject is lucky. So a rate alone is judged like a round of `--trials auto`.
fn is_proven(rungs: &[Rung]) -> bool {
    let proves =
        |costs: &Costs, rule: Rule, trials| costs.gap_at_least(rule) > rule.threshold(trials).ln_1p();
    let beats = |rival: usize| {
        let duels = Vec::from_iter(rungs.iter().filter_map(|rung| match &rung.duels[rival] {
            Some(Duel::Latency { costs, .. }) => Some(costs),
            Some(Duel::Outlasts | Duel::OwnChoice) | None => None,
        }));
        let in_rounds = Vec::from_iter(duels.iter().flat_map(|costs| &costs.in_rounds).copied());
        let trials = [in_rounds.len(); 2];
        let together = Costs { in_rounds, ..Costs::default() };
        duels.iter().all(|costs| proves(costs, Rule::Sequential, [costs.slower.len(), costs.faster.len()]))
            || duels.len() > 1 && proves(&together, Rule::Fixed, trials)
    };
    (0..rungs[0].duels.len()).all(beats)
}

/// Those that kept up with all of the rates, and were not clearly beaten at half of them; at least two.
fn contenders(rungs: &[&Rung], subjects: usize) -> Vec<usize> {
    let defeats =
        |at: usize| rungs.iter().filter(|rung| rung.duels[at].as_ref().is_some_and(Duel::is_clear)).count();
    let outlasted =
        |at: usize| rungs.iter().filter(|rung| matches!(rung.duels[at], Some(Duel::Outlasts))).count();
    let mut all: Vec<usize> = (0..subjects).collect();
    all.sort_by_key(|at| (outlasted(*at), defeats(*at)));
    let count = all.iter().filter(|at| outlasted(**at) == 0 && defeats(**at) * 2 <= rungs.len()).count();
    all.truncate(count.max(2));
    all.sort_unstable();
    all
}

impl Rung {
    /// `None` if nobody kept up, if a long trial gives another order, or if a subject that may keep up with this rate lacks trials at it.
    fn at_rate(group: &[&SubjectCurve], rate_per_s: f64) -> Option<Self> {
        let mut points = Vec::new();
        for SubjectCurve { curve, .. } in group {
            let has_ended = curve.first_behind().is_some_and(|end| {
                end.offered_per_s < rate_per_s && (end.trials >= TRIALS_MIN || end.is_surely_behind())
            });
            match curve.at(rate_per_s) {
                Some(point) if point.is_surely_behind() => points.push(None),
                Some(point) if point.steps.len() >= TRIALS_MIN => points.push(Some(point)),
                _ if has_ended => points.push(None),
                _ => return None,
            }
        }
        let keepers = points
            .iter()
            .enumerate()
            .filter_map(|(at, point)| Some((at, point.filter(|point| point.kept_up())?)));
        let (best, of_best) = keepers.clone().min_by(|a, b| median_us(a.1).total_cmp(&median_us(b.1)))?;
        // Short trials are ranked against short ones. The chart shows a long trial, and the answer must not contradict it.
        let shown_us = |point: &CurvePoint| point.median(|step| step.p95_us);
        if keepers.clone().any(|(_, point)| shown_us(point) < shown_us(of_best)) {
            return None;
        }
        let duel = |at: usize| {
            // One that fell behind has no p95 for our waits to explain.
            let other = group[at].stake(points[at].filter(|point| point.kept_up()).unwrap_or(of_best));
            if group[best].stake(of_best).owes_lead_to_us(&other) {
                return Duel::OwnChoice;
            }
            Duel::between(of_best, points[at], group[best].clock_error_us + group[at].clock_error_us)
        };
        let duels = (0..points.len()).map(|at| (at != best).then(|| duel(at)));
        Some(Self { rate_per_s, best, duels: duels.collect() })
    }

    fn is_own_choice(&self) -> bool {
        self.duels.iter().any(|duel| matches!(duel, Some(Duel::OwnChoice)))
    }

    fn is_clear(&self) -> bool {
        self.duels.iter().flatten().all(Duel::is_clear)
    }
}

pub(super) fn median_us(point: &CurvePoint) -> f64 {
    median(&Vec::from_iter(point.steps.iter().map(|step| step.p95_us))).unwrap_or_default()
}

fn range_us(point: &CurvePoint) -> (f64, f64) {
    bounds(point.steps.iter().map(|step| step.p95_us))
}

impl Duel {
    /// The best must also lead by the error that the clocks may have given both.
    fn between(best: &CurvePoint, other: Option<&CurvePoint>, clock_error_us: f64) -> Self {
        // Two trials of three against one of three is chance.
        let Some(other) = other.filter(|other| best.kept_share() - other.kept_share() <= 0.5) else {
            return Self::Outlasts;
        };
        let costs = |point: &CurvePoint, less_us: f64| {
            Vec::from_iter(point.steps.iter().map(|step| cost(step.p95_us - less_us, Direction::Lower)))
        };
        let faster = costs(best, 0.0);
        let slower = costs(other, clock_error_us);
        let in_rounds = slower.iter().zip(&faster).map(|(slower, faster)| slower - faster).collect();
        Self::Latency {
            costs: Costs { slower, faster, in_rounds },
            factor: median_us(other) / median_us(best),
            are_apart: range_us(other).0 - clock_error_us > range_us(best).1,
        }
    }

    fn is_clear(&self) -> bool {
        match self {
            Self::Outlasts => true,
            Self::OwnChoice => false,
            Self::Latency { factor, are_apart, .. } => *are_apart && *factor >= CLEAR_FACTOR,
        }
    }
}

#[cfg(test)]
mod tests {
    use queuebench_model::RateStep;
    use rand::SeedableRng as _;
    use rand_pcg::Pcg64;

    use super::*;
    use crate::{conclusion::statistics::Curve, run::Run, sample};

    const RATES: [f64; 8] = [2e3, 5e3, 1e4, 2e4, 3e4, 4e4, 5e4, 1e5];

    /// Three trials at each rate, which vary by `spread` around `p95_ms`. From 100 ms on, the subject is behind.
    fn curve(like: &SubjectCurve, name: &str, p95_ms: &[f64], spread: f64, rng: &mut Pcg64) -> SubjectCurve {
        let mut steps = Vec::new();
        for (offered_per_s, ms) in RATES.into_iter().zip(p95_ms) {
            for _ in 0..3 {
                let p95_us = ms * 1e3 * (spread * sample::normal(rng)).exp();
                steps.push(RateStep { offered_per_s, p95_us, kept_up: *ms < 100.0, ..RateStep::default() });
            }
        }
        SubjectCurve { name: name.to_owned(), curve: Curve::from_steps(&steps), ..like.clone() }
    }

    fn server() -> SubjectCurve {
        SubjectCurve::new(&Run::decode(&sample::raw(1).0).subjects[1], Curve::default())
    }

    fn said(ranges: &[Range]) -> Vec<String> {
        ranges
            .iter()
            .map(|range| format!("{} {}..{}", range.best.join("|"), range.from_per_s, range.to_per_s))
            .collect()
    }

    #[test]
    fn the_lead_passes_on_and_stays_with_the_subject_that_keeps_up() {
        let (like, rng) = (server(), &mut Pcg64::seed_from_u64(1));
        let nats = curve(&like, "nats", &[0.36, 0.75, 1.8, 2.4, 13.0, 8.7, 650.0], 0.1, rng);
        let kafka = curve(&like, "kafka", &[2.6, 3.1, 4.9, 4.4, 4.6, 4.5, 3.6, 9.0], 0.1, rng);
        assert_eq!(said(&ranges(&[&nats, &kafka])), ["nats 2000..20000", "kafka 30000..100000"]);
    }

    #[test]
    fn trials_that_vary_widely_lose_if_all_are_far_behind() {
        let like = server();
        let subject = |name: &str, p95_ms: [f64; 3]| {
            let steps = p95_ms.map(|ms| RateStep {
                offered_per_s: 7e4,
                p95_us: ms * 1e3,
                kept_up: true,
                ..RateStep::default()
            });
            SubjectCurve { name: name.to_owned(), curve: Curve::from_steps(&steps), ..like.clone() }
        };
        let kafka = subject("kafka", [4.2, 4.4, 4.9]);
        for (of_nats, wanted) in [([11.0, 30.0, 160.0], "kafka"), ([6.0, 30.0, 160.0], "nats|kafka")] {
            assert_eq!(ranges(&[&subject("nats", of_nats), &kafka])[0].best.join("|"), wanted);
        }
    }

    #[test]
    fn close_rivals_are_named_without_the_one_that_both_beat() {
        let (like, rng) = (server(), &mut Pcg64::seed_from_u64(1));
        let a = curve(&like, "a", &[1.0, 1.0, 1.0, 500.0], 0.02, rng);
        let b = curve(&like, "b", &[1.03, 0.97, 1.03, 1.0], 0.02, rng);
        let slow = curve(&like, "slow", &[9.0; 4], 0.02, rng);
        assert_eq!(said(&ranges(&[&a, &slow, &b])), ["a|b 2000..10000", "b 20000..20000"]);
    }

    #[test]
    fn one_that_falls_behind_within_a_range_is_no_contender_in_it() {
        let (like, rng) = (server(), &mut Pcg64::seed_from_u64(1));
        let a = curve(&like, "a", &[1.0; 4], 0.02, rng);
        let b = curve(&like, "b", &[1.03, 0.97, 1.03, 0.97], 0.02, rng);
        let weak = curve(&like, "weak", &[1.05, 1.05, 1.05, 500.0], 0.02, rng);
        assert_eq!(said(&ranges(&[&a, &weak, &b])), ["a|b 2000..20000"]);
    }

    #[test]
    fn a_subject_seldom_leads_its_twin_and_nearly_always_one_that_is_half_as_fast() {
        let like = server();
        let runs_with_a_lead = |factor: f64| {
            let has_lead = |seed: &u64| {
                let rng = &mut Pcg64::seed_from_u64(*seed);
                let pair =
                    [curve(&like, "a", &[1.0; 8], 0.2, rng), curve(&like, "b", &[factor; 8], 0.2, rng)];
                ranges(&[&pair[0], &pair[1]]).iter().any(|range| range.is_decided)
            };
            (0..400).filter(has_lead).count()
        };
        assert!(runs_with_a_lead(1.0) <= 40, "{} of 400", runs_with_a_lead(1.0));
        assert!(runs_with_a_lead(2.0) >= 396, "{} of 400", runs_with_a_lead(2.0));
    }
}
