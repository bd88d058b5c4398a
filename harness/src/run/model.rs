//! Tests the engine, the judge and the outputs against a known truth.
//!
//! A seed draws a [`Case`]: a command line, what each subject can really do, and up to three mishaps. The real code
//! resolves and runs the command on a simulated testbed, whose trials return at once. [`expect`] derives the right answer
//! from the truth, [`outputs`] holds every output against the conclusion, and [`numbers`] reads the counts back from them.
//! [`answers`] holds the words at the top against the truth, also in further cases with several rivals. [`limits`]
//! holds gates against the objective and the answer.
//!
//! `QUEUEBENCH_MODEL_SEEDS=17..18 cargo test --workspace --lib model` repeats one experiment.

#![expect(clippy::cast_possible_truncation, reason = "small invented figures")]

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use clap::Parser;
use futures_util::FutureExt as _;
use queuebench_reports::conclusion::Conclusion;
use queuebench_reports::folder::RunFolder;
use queuebench_reports::record::Run;
use queuebench_reports::sweep::Sweep;

use super::engine::Engine;
use super::engine::journal::Journal;
use super::experiment::{Experiment, Remarks, secrets};
use super::{RunReport, begin_parts, finish, measure};
use crate::cli::flags::Command;

mod answers;
mod case;
mod curve;
mod expect;
mod faults;
mod flags;
mod limits;
mod numbers;
mod outputs;
mod sentences;
mod series;
mod testbed;
mod workloads;
mod written;

use queuebench_reports::run;

use case::Case;
use testbed::{SimulatedTestbed, Tried};

/// Each seed takes about a fifth of a second of CPU.
const SEEDS: Range<u64> = 0..30;
const FURTHER_SEEDS: Range<u64> = SEEDS.end..1_000;
const RIVAL_SEEDS: Range<u64> = 0..16;
const FURTHER_RIVAL_SEEDS: Range<u64> = RIVAL_SEEDS.end..600;
/// Drawing pages takes far longer than the rest, so only one experiment in so many does it.
const DRAWN_EVERY: u64 = 50;

#[derive(Parser)]
struct Line {
    #[command(subcommand)]
    command: Command,
}

/// A finished experiment.
struct Played {
    report: RunReport,
    sweep: Option<Sweep>,
    conclusion: Conclusion,
    /// What the testbed really did.
    tried: Vec<Tried>,
    folder: tempfile::TempDir,
}

/// What is wrong with an experiment: the kind of each fault, and its details.
#[derive(Default)]
struct Findings(Vec<(&'static str, String)>);

impl Findings {
    fn require(&mut self, holds: bool, kind: &'static str, details: impl std::fmt::Debug) {
        if !holds {
            self.0.push((kind, format!("{details:?}")));
        }
    }
}

impl Played {
    fn from_case(case: &Case, is_drawn: bool) -> Self {
        // Records are flushed, which costs nothing in memory.
        let folder = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let baseline = case.baseline().map(|earlier| Self::from_case(&earlier, false));
        let profile = folder.path().join("load.toml");
        std::fs::write(&profile, case.profile()).unwrap();
        let words = case.command(&profile, baseline.as_ref().map(|it| it.report.folder.as_path()));
        let (request, _) = Line::try_parse_from(words).unwrap().command.into_request();
        let experiment = request.resolve(Remarks(&|_| ())).unwrap();
        let (report, tried) = run(experiment, case, folder.path(), is_drawn).unwrap();
        let sweep = Sweep::open(&RunFolder::open(&report.folder).unwrap()).unwrap();
        let conclusion = report.conclusion(sweep.as_ref());
        Self { report, sweep, conclusion, tried, folder }
    }

    fn points(&self) -> Vec<(&Run, &Conclusion)> {
        match &self.sweep {
            Some(sweep) => sweep.runs().zip(&self.conclusion.points).collect(),
            None => vec![(&self.report.run, &self.conclusion)],
        }
    }

    fn exit_code(&self) -> u8 {
        self.report.exit(self.sweep.as_ref()).code()
    }
}

fn run(
    mut experiment: Experiment,
    case: &Case,
    out: &Path,
    is_drawn: bool,
) -> anyhow::Result<(RunReport, Vec<Tried>)> {
    let points = std::mem::take(&mut experiment.points);
    let axes = &experiment.axes;
    let compared = experiment.compared.clone();
    let profile = secrets::shown(&experiment.profile)?;
    let record = run::Run { id: "model".to_owned(), compared, profile: profile.into(), ..Default::default() };
    let mut whole = Journal::begin(record, RunFolder::create(out, "model")?, String::new())?;
    whole.writes_all = is_drawn;
    let (sweep, mut parts) = begin_parts(whole, axes, points)?;
    let mut engine = Engine::new(&experiment, SimulatedTestbed::new(case));
    measure(&mut engine, axes, &mut parts).now_or_never().expect("the simulated testbed never waits")?;
    Ok((finish(&engine, sweep, axes, parts)?, engine.testbed.tried))
}

fn findings(seed: u64) -> Findings {
    let (case, mut found) = (Case::draw(seed), Findings::default());
    let played = Played::from_case(&case, seed.is_multiple_of(DRAWN_EVERY));
    expect::check(&case, &played, &mut found);
    outputs::check(&played, &mut found);
    limits::check(&played, &mut found);
    numbers::check(&case, &played, &mut found);
    answers::check(&case, &played, &mut found);
    found
}

fn findings_of_rivals(seed: u64) -> Findings {
    let case = Case::draw_rivals(seed);
    let mut found = Findings::default();
    answers::check(&case, &Played::from_case(&case, false), &mut found);
    found
}

fn chosen_seeds(usual: Range<u64>) -> Range<u64> {
    std::env::var("QUEUEBENCH_MODEL_SEEDS").map_or(usual, |text| {
        let (from, to) = text.split_once("..").expect("a range like 0..100");
        from.parse().unwrap()..to.parse().unwrap()
    })
}

#[test]
fn every_conclusion_agrees_with_the_truth_and_every_output_with_the_conclusion() {
    check(chosen_seeds(SEEDS), Case::draw, findings);
}

#[test]
fn every_answer_names_who_fails_and_who_carries_the_load() {
    check(chosen_seeds(RIVAL_SEEDS), Case::draw_rivals, findings_of_rivals);
}

#[test]
#[ignore = "needs minutes"]
fn long_check_the_same_holds_for_further_seeds() {
    check(FURTHER_SEEDS, Case::draw, findings);
}

#[test]
#[ignore = "needs a minute"]
fn long_check_the_same_holds_for_further_rivals() {
    check(FURTHER_RIVAL_SEEDS, Case::draw_rivals, findings_of_rivals);
}

/// Fails with all faults by their kind. `draw` gives the case of a seed, to show it.
fn check(seeds: Range<u64>, draw: fn(u64) -> Case, findings: fn(u64) -> Findings) {
    let (seeds, by_kind) =
        (parking_lot::Mutex::new(seeds), parking_lot::Mutex::new(BTreeMap::<_, Vec<_>>::new()));
    let work = || {
        for seed in std::iter::from_fn(|| seeds.lock().next()) {
            let found = std::panic::catch_unwind(|| findings(seed).0);
            for (kind, details) in found.unwrap_or_else(|_| vec![("a panic", String::new())]) {
                by_kind.lock().entry(kind).or_default().push((seed, details));
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let mut told = String::new();
    for (kind, all) in by_kind.into_inner() {
        told += &format!("\n{kind}, {} times:\n", all.len());
        for (seed, details) in all.iter().take(5) {
            told += &format!("  seed {seed}: {details}\n    {:?}\n", draw(*seed));
        }
    }
    assert!(told.is_empty(), "{told}");
}
