//! How often comparisons err on simulated trials. The tests print the figures of `docs/figures.md`.

use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;

use super::{tests::p95, *};
use crate::{
    conclusion::{
        limit::baseline::{fewest_beyond_noise, noise},
        statistics::is_decided,
    },
    sample::normal,
};

/// How trials vary.
#[derive(Clone, Copy, Debug)]
struct Noise {
    /// The standard deviation of their logarithms.
    spread: f64,
    /// The share that takes 3 to 20 times as long, unseen by any signal.
    disturbed: f64,
}

const USUAL: Noise = Noise { spread: 0.1, disturbed: 0.1 };
/// The limit of the simulated gate, as a multiple of the baseline.
const LIMIT: f64 = 1.1;

impl Noise {
    fn trial(self, level: f64, rng: &mut Pcg64) -> f64 {
        let times = if rng.random_bool(self.disturbed) { rng.random_range(3.0..20.0) } else { 1.0 };
        level * times * (self.spread * normal(rng)).exp()
    }

    fn trials(self, count: usize, level: f64, rng: &mut Pcg64) -> Vec<f64> {
        (0..count).map(|_| self.trial(level, rng)).collect()
    }
}

/// The percentage of `runs` comparisons for which `test` holds.
fn percent(runs: u64, test: impl Fn(&mut Pcg64) -> bool) -> f64 {
    let rng = &mut Pcg64::seed_from_u64(1);
    (0..runs).filter(|_| test(rng)).count() as f64 * 100.0 / runs as f64
}

fn interval(after: &[f64], before: &[f64]) -> [f64; 2] {
    p95(after).compare(&p95(before), Pairing::AcrossRuns).unwrap().ci95.unwrap()
}

fn gate_fails(after: &[f64], before: &[f64]) -> bool {
    let [low, high] = interval(after, before);
    let widened = LIMIT * median(before).unwrap() * noise(before, Direction::Lower);
    let beyond_noise = after.iter().filter(|value| **value > widened).count();
    low > LIMIT || high > LIMIT && beyond_noise >= fewest_beyond_noise(after.len())
}

fn gate_failures(runs: u64, noise: Noise, trials: usize, ratio: f64) -> f64 {
    percent(runs, |rng| gate_fails(&noise.trials(trials, ratio, rng), &noise.trials(trials, 1.0, rng)))
}

#[test]
fn a_gate_catches_a_twofold_slow_down_and_spares_an_unchanged_build() {
    for trials in [3, 5] {
        assert!(gate_failures(4_000, USUAL, trials, 2.0) >= 95.0);
        // Two trials that something unseen has slowed look like a change.
        assert!(gate_failures(4_000, USUAL, trials, 1.0) < 8.0);
        assert!(gate_failures(4_000, Noise { spread: 0.03, disturbed: 0.0 }, trials, 1.0) < 0.5);
    }
}

#[test]
#[ignore = "needs more than ten seconds"]
fn long_check_error_rates_of_gates() {
    const RUNS: u64 = 20_000;
    for (spread, disturbed) in [(0.03, 0.0), (0.1, 0.1), (0.1, 0.3), (0.3, 0.1), (0.5, 0.0)] {
        let noise = Noise { spread, disturbed };
        for trials in [3, 5] {
            let [unchanged, little, twofold, fivefold] =
                [1.0, 1.3, 2.0, 5.0].map(|ratio| gate_failures(RUNS, noise, trials, ratio));
            let twins = percent(RUNS, |rng| {
                let [a, b] = [(); 2].map(|()| p95(&noise.trials(trials, 1.0, rng)));
                a.compare(&b, Pairing::InRounds(Rule::Fixed)).unwrap().verdict != ComparisonVerdict::Same
            });
            println!(
                "{noise:?}, {trials} trials: the gate fails {unchanged:.1} % unchanged, {little:.0} % at 1.3x, \
                 {twofold:.1} % at 2x and {fivefold:.1} % at 5x; {twins:.1} % of twins differ"
            );
            assert!(unchanged < 20.0 && fivefold > 75.0);
        }
    }
    for before in [3, 5] {
        let [unchanged, twofold] = [1.0, 2.0].map(|ratio| {
            percent(RUNS / 4, |rng| {
                let (before, after) = (USUAL.trials(before, 1.0, rng), USUAL.trials(30, ratio, rng));
                let is_decided = |count: &usize| {
                    let [low, high] = interval(&after[..*count], &before);
                    low > LIMIT || high <= LIMIT
                };
                let count = (TRIALS_MIN..=after.len()).find(is_decided).unwrap_or(after.len());
                gate_fails(&after[..count], &before)
            })
        });
        println!(
            "auto against {before} trials: the gate fails {unchanged:.1} % unchanged, {twofold:.1} % at 2x"
        );
        assert!(unchanged < 8.0 && twofold >= 95.0);
    }
}

/// Outcomes of sequential comparisons of two subjects.
#[derive(Debug, Default)]
struct Tally {
    different: u64,
    alike: u64,
    open: u64,
    trials: usize,
}

fn sequential(runs: u64, ratio: f64, spread: f64) -> Tally {
    const MOST: usize = 30;
    let noise = Noise { spread, disturbed: 0.0 };
    let rng = &mut Pcg64::seed_from_u64(1);
    let mut tally = Tally::default();
    for _ in 0..runs {
        let [a, b] = [ratio, 1.0].map(|level| noise.trials(MOST, level, rng));
        let decided = (TRIALS_MIN..=MOST).find_map(|count| {
            let found = p95(&a[..count]).compare(&p95(&b[..count]), Pairing::InRounds(Rule::Sequential))?;
            is_decided(found.ci95, found.verdict).then_some((count, found.verdict))
        });
        tally.trials += decided.map_or(MOST, |(count, _)| count);
        match decided {
            Some((_, ComparisonVerdict::Same)) => tally.alike += 1,
            Some(_) => tally.different += 1,
            None => tally.open += 1,
        }
    }
    println!("ratio {ratio}, trials vary by {spread}: {tally:?}");
    tally
}

fn check_sequential(runs: u64) {
    for spread in [0.02, 0.07, 0.2] {
        assert!(sequential(runs, 1.0, spread).different * 100 <= runs * 6);
    }
    assert!(sequential(runs, 1.1, 0.035).different * 100 >= runs * 95);
    assert_eq!(sequential(runs, 4.0, 0.1).different, runs);
}

#[test]
fn sequential_trials_rarely_err_and_detect_ten_percent() {
    check_sequential(100);
}

#[test]
#[ignore = "needs more than ten seconds"]
fn long_check_error_rates_of_sequential_trials() {
    check_sequential(1_000);
    assert!(sequential(1_000, 1.0, 0.5).different < 120);
}
