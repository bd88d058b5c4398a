//! Holds the judge against queues in simulated time.
//!
//! A seed draws a [`Case`]: a load, a subject and what goes wrong. [`queue`] computes when each message is due,
//! acknowledged, taken and done. [`record`] feeds these times to the real recorder, and [`check`] holds the real
//! conclusion against the [`truth`]. Neither `queue` nor `truth` uses any code of the judge.
//!
//! The cases have ramps, spikes, random arrivals, batches, slow and random work, partitions, deliveries in bursts,
//! rejections, pauses of our own, and faults. Each run has one subject and one trial, so no other trial outvotes a mistake.
//! A verdict counts only where the truth is clear. The test does not cover comparisons, curves or closed phases.
//!
//! One kind of mistake is known. A subject whose unseen work suddenly becomes many times slower may be said to fall
//! behind, because a client cannot always tell that from a backlog.
//!
//! `QUEUEBENCH_SIMULATION_SEEDS=17..18 cargo test --workspace --lib simulation::verdicts -- --nocapture` repeats one run.

#![expect(clippy::cast_possible_truncation, reason = "small invented figures")]

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use parking_lot::Mutex;

mod case;
mod check;
mod exceptions;
mod on_paper;
mod outages;
mod queue;
mod record;
mod service;
mod truth;

use case::Case;
use check::{Checked, Mistake};

const SEEDS: Range<u64> = 0..60;
const MORE_SEEDS: Range<u64> = 0..200;
/// No rule was fitted to these.
const FURTHER_SEEDS: Range<u64> = 1_000_000..1_002_000;
/// So many seeds are shown for each kind of mistake.
const EXAMPLES_MAX: usize = 6;

#[derive(Default)]
struct Tally {
    runs: usize,
    false_passes: usize,
    /// The gates that had to fail, and those of them that passed as not decided.
    gates: usize,
    undecided_passes: usize,
    runs_with_undecided_pass: usize,
    wrong_answers: usize,
    clear_cases: usize,
    undecided: usize,
    /// The seed and the details of each mistake, by its kind and its topic.
    examples: BTreeMap<(Mistake, &'static str), Vec<(u64, String)>>,
}

impl Tally {
    fn from_seeds(seeds: Range<u64>) -> Self {
        let seeds = Mutex::new(seeds);
        let tally = Mutex::new(Self::default());
        let work = || {
            for seed in std::iter::from_fn(|| seeds.lock().next()) {
                let checked = check::run(&Case::draw(seed));
                tally.lock().add(seed, checked);
            }
        };
        std::thread::scope(|scope| {
            for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
                scope.spawn(work);
            }
        });
        tally.into_inner()
    }

    fn add(&mut self, seed: u64, checked: Checked) {
        let count = |kind: Mistake| checked.mistakes.iter().filter(|(found, ..)| *found == kind).count();
        self.runs += 1;
        self.false_passes += count(Mistake::FalsePass).min(1);
        self.gates += checked.gates;
        self.undecided_passes += checked.undecided_passes;
        self.runs_with_undecided_pass += checked.undecided_passes.min(1);
        self.wrong_answers += count(Mistake::Wrong).min(1);
        self.clear_cases += checked.clear_cases;
        self.undecided += count(Mistake::Undecided);
        for (kind, topic, details) in checked.mistakes {
            self.examples.entry((kind, topic)).or_default().push((seed, details));
        }
    }

    /// The bounds are about two to three times the shares in `docs/figures.md`. They allow no false pass in the first seeds.
    fn assert_few_mistakes(&self) {
        println!("{self}");
        assert!(self.false_passes * 250 < self.runs.max(250), "too many gates passed wrongly");
        assert!(self.wrong_answers * 40 < self.runs.max(40), "too many verdicts or figures are wrong");
        assert!(self.undecided * 50 < self.clear_cases.max(50), "too many clear cases are undecided");
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for ((kind, topic), all) in &self.examples {
            writeln!(f, "{kind:?}, {topic}: {} times", all.len())?;
            for (seed, details) in all.iter().take(EXAMPLES_MAX) {
                writeln!(f, "  seed {seed}: {details}\n    {:.2?}", Case::draw(*seed))?;
            }
        }
        let Self { runs, false_passes, wrong_answers, clear_cases, undecided, .. } = self;
        writeln!(
            f,
            "{} of {} gates that had to fail passed as inconclusive, in {} runs",
            self.undecided_passes, self.gates, self.runs_with_undecided_pass
        )?;
        write!(
            f,
            "{runs} runs: {false_passes} with a gate that passed wrongly, {wrong_answers} with a wrong verdict or figure; \
             {undecided} of {clear_cases} clear cases undecided"
        )
    }
}

fn chosen_seeds(usual: Range<u64>) -> Range<u64> {
    std::env::var("QUEUEBENCH_SIMULATION_SEEDS").map_or(usual, |text| {
        let (from, to) = text.split_once("..").expect("a range like 0..100");
        from.parse().unwrap()..to.parse().unwrap()
    })
}

#[test]
fn verdicts_gates_and_figures_agree_with_the_truth() {
    Tally::from_seeds(chosen_seeds(SEEDS)).assert_few_mistakes();
}

#[test]
#[ignore = "needs minutes"]
fn long_check_the_same_holds_for_further_seeds() {
    Tally::from_seeds(MORE_SEEDS).assert_few_mistakes();
    Tally::from_seeds(FURTHER_SEEDS).assert_few_mistakes();
}
