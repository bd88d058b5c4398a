//! Schedules rounds, each of which gives every benchmark (one subject at one point of a sweep) a trial. Their number is
//! fixed or, with `auto`, they go on until the main comparisons are decided and each subject has enough *calm* trials:
//! those that no other work on the machine disturbed.
//!
//! Each round visits every point, so a drift of the machine cannot pass for the effect of a key, and an interrupted sweep
//! has whole lines.
//!
//! `auto` ends when the budget is spent, or when all of this is true:
//!
//! - In each figure of the headline, the best subject either beats each rival or is shown to be within 10 % of it.
//! - The same is known of every other pair whose medians are far apart.
//! - The interval of the ratio between winner and runner-up spans less than a factor of 2.
//! - Each gate against a baseline is proven or broken, and no limit lacks a trial in place of one that it has set aside.
//! - Each subject has enough calm trials. On a busy machine, it gets at most three trials for each calm one that is wanted.
//!
//! A subject whose questions are settled gets no more trials. One that alone lacks calm trials gets every second round
//! to itself.
//!
//! A fixed number of rounds is followed only by such trials in place of others, as far as the budget allows.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use queuebench_harness::profile::Profile;
use queuebench_harness::units::Span;
use queuebench_model::TRIALS_MIN;
use queuebench_reports::answer::Undecided;
use queuebench_reports::conclusion::undecided::{far_apart, imprecise, undecided};
use queuebench_reports::conclusion::{OpenLimit, VerdictTable, behind_in_calm_trials, short_of_calm_trials};
use queuebench_reports::run::{Run, Warning, WarningCode};

use super::{Extent, Purpose, Schedule, Step, TrialOrder};
use crate::run::engine::journal::summarized;
use crate::run::experiment::Gates;
use crate::run::testbed::benchmark::Benchmark;

/// Upper bound on the rounds of `auto`, whatever the time budget.
const ROUNDS_MAX: u32 = 100;
/// A fixed number of rounds grows to at most so many times as many by repeats, or to as many as two rounds would.
const REPEATS_FACTOR: u32 = 3;
/// A trial below this length is short: three of them may all miss a server's periodic work.
const SHORT_TRIAL: Duration = Duration::from_secs(5);
/// The number of calm trials that each subject gets if its trials are short.
const SHORT_TRIALS_MIN: usize = 6;

pub(crate) struct Rounds {
    /// The number of rounds. `None` for `auto`, which has a single point.
    fixed_rounds: Option<u32>,
    budget: Span,
    gates: Gates,
    /// What sets each point of a sweep apart, like `consumers = 4`. The one label of a plain run is empty.
    point_labels: Vec<String>,
    planned_rounds: u32,
    /// What is left of the latest round.
    steps: VecDeque<Step>,
    latest_round_began: Duration,
    latest_round_trials: usize,
    /// Whether the latest round was only for the subjects that lack calm trials.
    is_for_unlucky_only: bool,
    /// The benchmarks of all batches so far.
    benchmarks_begun: usize,
    /// The comparisons that were open when the budget ran out.
    left_open: Vec<String>,
    /// The benchmarks of the present batch that get no further trial.
    given_up: BTreeSet<usize>,
}

/// A further round of `auto`.
struct WantedRound {
    /// The indices of its benchmarks.
    benchmarks: Vec<usize>,
    /// The main reason for it, for the user.
    reason: String,
}

impl Rounds {
    pub(crate) fn new(profile: &Profile, gates: &Gates, point_labels: Vec<String>) -> Self {
        let is_auto = profile.trials == Profile::AUTO_TRIALS;
        Self {
            fixed_rounds: if is_auto { None } else { Some(profile.trials) },
            budget: profile.budget,
            gates: gates.clone(),
            point_labels,
            planned_rounds: 0,
            steps: VecDeque::new(),
            latest_round_began: Duration::ZERO,
            latest_round_trials: 0,
            is_for_unlucky_only: false,
            benchmarks_begun: 0,
            left_open: Vec::new(),
            given_up: BTreeSet::new(),
        }
    }

    /// Whether all trials of the first `rounds` rounds have been handed to the engine.
    pub(super) fn has_finished(&self, rounds: usize) -> bool {
        let planned = self.planned_rounds as usize;
        // The steps that are left belong to the last planned round.
        if self.steps.is_empty() { planned >= rounds } else { planned > rounds }
    }

    /// Returns the indices of the benchmarks that get the next round, or `None` if there is no further round. For an
    /// extra round of `auto`, it also queues a line that tells the user the reason.
    fn choose_benchmarks(
        &mut self,
        benchmarks: &[Benchmark],
        records: &[&Run],
        elapsed: Duration,
    ) -> Option<Vec<usize>> {
        if (self.planned_rounds as usize) < self.fixed_rounds.map_or(TRIALS_MIN, |rounds| rounds as usize) {
            return self.without_given_up((0..benchmarks.len()).collect());
        }
        if let Some(rounds) = self.fixed_rounds {
            return self.choose_repeats(rounds, benchmarks, records, elapsed);
        }
        if self.planned_rounds >= ROUNDS_MAX {
            return None;
        }
        let record = records.first()?;
        let (so_far, table) = summarized(record);
        let open_limits = self.gates.open_limits(record);
        let mut round = wanted_round(&benchmarks.first()?.profile, &so_far, &table, &open_limits)?;
        round.benchmarks = self.without_given_up(round.benchmarks)?;

        // Disturbed trials are left out of the figures only if every subject has enough calm ones. So the unlucky
        // subjects that alone lack calm trials get every second round to themselves, and the end of the budget if a
        // full round does not fit.
        let mut unlucky = behind_in_calm_trials(&so_far);
        unlucky.retain(|index| round.benchmarks.contains(index));
        let is_their_turn = !self.is_for_unlucky_only || !self.fits_budget(round.benchmarks.len(), elapsed);
        self.is_for_unlucky_only = !unlucky.is_empty() && is_their_turn;
        if self.is_for_unlucky_only {
            round = WantedRound { reason: too_few_calm_trials(&so_far, &unlucky), benchmarks: unlucky };
        }

        if !self.fits_budget(round.benchmarks.len(), elapsed) {
            // Remember what is still undecided, for the warning in `write_findings`.
            self.left_open = limit_names(&open_limits);
            self.left_open.extend(comparison_names(&undecided(&so_far, &table)));
            return None;
        }
        let left = self.budget.0.saturating_sub(elapsed);
        self.steps.push_back(Step::Say(format!("{}; {} s left", round.reason, left.as_secs())));
        Some(round.benchmarks)
    }

    /// After the `rounds` that the user asked for: the benchmarks that need a trial in place of one that a limit has set
    /// aside. Returns `None` if there is none, or no time for them.
    fn choose_repeats(
        &mut self,
        rounds: u32,
        benchmarks: &[Benchmark],
        records: &[&Run],
        elapsed: Duration,
    ) -> Option<Vec<usize>> {
        if self.planned_rounds >= REPEATS_FACTOR.saturating_mul(rounds.max(2)) {
            return None;
        }
        let mut chosen = BTreeSet::new();
        let mut limits = Vec::new();
        for (point, record) in records.iter().enumerate() {
            for limit in self.gates.open_limits(record).into_iter().filter(|limit| limit.is_repeat) {
                let is_meant = |it: &Benchmark| it.point == point && it.request.name == limit.subject;
                chosen.extend(benchmarks.iter().position(|first| first.with_those_beside().any(is_meant)));
                limits.push(limit.what);
            }
        }
        let chosen = self.without_given_up(chosen.into_iter().collect())?;
        if !self.fits_budget(chosen.len(), elapsed) {
            return None;
        }
        self.steps
            .push_back(Step::Say(format!("repeating a trial that does not count for {}", limits.join("; "))));
        Some(chosen)
    }

    /// Returns those of the `chosen` benchmarks that may get another trial, or `None` if none may.
    fn without_given_up(&self, mut chosen: Vec<usize>) -> Option<Vec<usize>> {
        chosen.retain(|index| !self.given_up.contains(index));
        if chosen.is_empty() { None } else { Some(chosen) }
    }

    /// Whether the time budget has room for `trials` more trials, if they take as long as those of the latest round.
    fn fits_budget(&self, trials: usize, elapsed: Duration) -> bool {
        let latest_round = elapsed.saturating_sub(self.latest_round_began);
        let trial_ns = latest_round.as_nanos() / self.latest_round_trials.max(1) as u128;
        let left = self.budget.0.saturating_sub(elapsed);
        // The time of one more trial is kept for stopping the servers and drawing the report.
        left.as_nanos() >= trial_ns * (trials as u128 + 1)
    }

    /// Queues the steps of a round in which each of the `chosen` benchmarks gets one trial.
    fn plan_round(&mut self, benchmarks: &[Benchmark], chosen: &[usize]) {
        let round = self.planned_rounds;
        if self.is_report_due() {
            self.steps.push_back(Step::DrawProvisionalReport(format!("it has the first {round} rounds")));
        }
        // If benchmarks run one at a time, each is a batch of its own, and their positions count on across the batches.
        let in_earlier_batches = self.benchmarks_begun - benchmarks.len();
        let extent = self.extent(benchmarks.len());
        let mut chosen_by_point: Vec<&[usize]> =
            chosen.chunk_by(|a, b| benchmarks[*a].point == benchmarks[*b].point).collect();
        // Every second round visits the points backwards, so that no point always follows the same neighbour.
        if round % 2 == 1 {
            chosen_by_point.reverse();
        }
        for of_point in chosen_by_point {
            let label = &self.point_labels[benchmarks[of_point[0]].point];
            if let Some(rounds) = self.fixed_rounds
                && round < rounds
                && !label.is_empty()
            {
                self.steps.push_back(Step::Say(format!("round {} of {rounds}, {label}", round + 1)));
            }
            for position in 0..of_point.len() {
                // The order rotates, so that each round has another subject first.
                let benchmark = of_point[(position + round as usize) % of_point.len()];
                self.steps.push_back(Step::RunTrial(Box::new(TrialOrder {
                    benchmark,
                    position: in_earlier_batches + position,
                    purpose: Purpose::Round { round, extent },
                    profile: benchmarks[benchmark].profile.clone(),
                    beside: benchmarks[benchmark].beside.iter().map(|other| other.profile.clone()).collect(),
                    needs_fresh_servers: false,
                })));
            }
        }
        self.planned_rounds += 1;
    }

    /// Whether to draw a provisional page before the next round. A run with one point gets one after 3, 6, 12, …
    /// rounds.
    fn is_report_due(&self) -> bool {
        let done = self.planned_rounds as usize;
        self.point_labels.len() == 1
            && done.is_multiple_of(TRIALS_MIN)
            && (done / TRIALS_MIN).is_power_of_two()
    }

    /// Returns what the progress display counts towards: the time budget, or the total of trials (0 if that is
    /// unknown). `benchmarks` is the number of benchmarks in the present batch.
    fn extent(&self, benchmarks: usize) -> Extent {
        let Some(rounds) = self.fixed_rounds else { return Extent::Budget(self.budget.0) };
        let trials = rounds as usize * benchmarks;
        // Benchmarks that run one at a time come in batches, whose number is not known here.
        let may_have_more_batches = self.benchmarks_begun > benchmarks || trials == 1;
        let is_repeat = self.planned_rounds >= rounds;
        Extent::Trials(if may_have_more_batches || is_repeat { 0 } else { trials })
    }
}

impl Schedule for Rounds {
    fn begin(&mut self, benchmarks: &[Benchmark], _: Duration) {
        self.planned_rounds = 0;
        self.benchmarks_begun += benchmarks.len();
        self.given_up.clear();
    }

    fn give_up(&mut self, index: usize) {
        self.given_up.insert(index);
    }

    /// Returns the next step of the present round, and plans a new round when that one is used up.
    fn next(&mut self, benchmarks: &[Benchmark], records: &[&Run], elapsed: Duration) -> Option<Step> {
        if self.steps.is_empty() {
            let chosen = self.choose_benchmarks(benchmarks, records, elapsed)?;
            self.latest_round_began = elapsed;
            self.latest_round_trials = chosen.len();
            self.plan_round(benchmarks, &chosen);
        }
        self.steps.pop_front()
    }

    /// Adds a warning to the record if the budget ran out while comparisons were undecided.
    fn write_findings(&self, record: &mut Run) {
        if self.left_open.is_empty() {
            return;
        }
        let or_baseline =
            if self.gates.baseline.is_some() { ", or a baseline with more trials," } else { "" };
        let text = format!(
            "The budget of {} ran out before these comparisons were decided: {}. A longer \
             --budget{or_baseline} may decide them.",
            self.budget,
            self.left_open.join("; ")
        );
        record.warnings.push(Warning::new(WarningCode::BudgetSpent, None, text));
    }
}

/// Returns a round for the subjects that lack calm trials, or are part of an undecided gate or comparison. Returns
/// `None` if there is no such subject.
fn wanted_round(
    profile: &Profile,
    so_far: &Run,
    table: &VerdictTable,
    open_limits: &[OpenLimit],
) -> Option<WantedRound> {
    let is_short = profile.planned_duration() < SHORT_TRIAL;
    let calm_trials = if is_short { SHORT_TRIALS_MIN } else { TRIALS_MIN };
    // `auto` has a single point, so the index of a subject is also that of its benchmark.
    let mut benchmarks = short_of_calm_trials(so_far, calm_trials);
    for (index, subject) in so_far.subjects.iter().enumerate() {
        if open_limits.iter().any(|limit| limit.subject == subject.name) {
            benchmarks.push(index);
        }
    }

    // The user hears only the first reason.
    let mut reason = None;
    if !open_limits.is_empty() {
        reason = Some(format!("still inconclusive: {}", limit_names(open_limits).join("; ")));
    }
    for (state, comparisons) in [
        ("still inconclusive", undecided(so_far, table)),
        ("still inconclusive", far_apart(so_far, table)),
        ("still uncertain by more than a factor of 2", imprecise(so_far, table)),
    ] {
        benchmarks.extend(comparisons.iter().flat_map(|comparison| comparison.subjects));
        if reason.is_none() && !comparisons.is_empty() {
            reason = Some(format!("{state}: {}", comparison_names(&comparisons).join("; ")));
        }
    }
    if benchmarks.is_empty() {
        return None;
    }
    benchmarks.sort_unstable();
    benchmarks.dedup();
    let reason = reason.unwrap_or_else(|| too_few_calm_trials(so_far, &benchmarks));
    Some(WantedRound { benchmarks, reason })
}

/// Words the reason for an extra round of the subjects with these indices, for the user.
fn too_few_calm_trials(run: &Run, subjects: &[usize]) -> String {
    let names: Vec<&str> = subjects.iter().map(|index| run.subjects[*index].name.as_str()).collect();
    format!("too few undisturbed trials yet: {}", names.join(", "))
}

fn comparison_names(comparisons: &[Undecided]) -> Vec<String> {
    comparisons.iter().map(|comparison| comparison.what.clone()).collect()
}

fn limit_names(limits: &[OpenLimit]) -> Vec<String> {
    limits.iter().map(|limit| limit.what.clone()).collect()
}
