//! Rounds over all benchmarks: a fixed number or, with `auto`, until the main comparisons are decided and disturbed trials are
//! made up for.
//!
//! Each round visits every point, so a drift of the machine cannot pass for the effect of a key, and an interrupted sweep
//! has whole lines.
//!
//! `auto` ends when the budget is spent, or when all of this is true:
//!
//! - In each figure of the headline, the best subject either beats each rival or is shown to be within 10 % of it.
//! - The same is known of every other pair whose medians are far apart.
//! - The interval of the ratio between winner and runner-up spans less than a factor of 2.
//! - Each gate against a baseline is proven or broken.
//! - Each subject has enough calm trials. On a busy machine, it gets at most three trials for each calm one that is wanted.
//!
//! A subject whose questions are settled gets no more trials. One that alone lacks calm trials gets every second round
//! to itself.

use std::collections::VecDeque;
use std::time::Duration;

use queuebench_model::TRIALS_MIN;
use queuebench_reports::answer::Undecided;
use queuebench_reports::conclusion::undecided::{far_apart, imprecise, undecided};
use queuebench_reports::conclusion::{behind_in_calm_trials, short_of_calm_trials};
use queuebench_reports::gate::GateResult;
use queuebench_reports::run::{Run, Warning, WarningCode};

use super::{Extent, Purpose, Schedule, Step, Turn};
use crate::profile::Profile;
use crate::run::engine::journal::summarized;
use crate::run::experiment::Gates;
use crate::run::testbed::benchmark::Benchmark;
use crate::units::Span;

/// Upper bound on the rounds of `auto`, whatever the time budget.
const ROUNDS_MAX: u32 = 100;
/// Three trials below this length are too little time to meet a server's periodic work.
const SHORT_TRIAL: Duration = Duration::from_secs(5);
/// The calm trials that each subject gets if they are short.
const SHORT_TRIALS_MIN: usize = 6;

pub(crate) struct Rounds {
    /// `None` for `auto`, which has a single point.
    fixed: Option<u32>,
    budget: Span,
    gates: Gates,
    /// Of each point; empty in a plain run.
    labels: Vec<String>,
    /// The rounds that have been planned.
    planned: u32,
    /// What is left of the last of them.
    steps: VecDeque<Step>,
    /// When it began, and its number of trials.
    last: (Duration, usize),
    /// Whether it was only for the subjects that lack calm trials.
    catches_up: bool,
    /// The benchmarks of all batches so far.
    benchmarks_begun: usize,
    /// The comparisons that were open when the budget ran out.
    left_open: Option<String>,
}

impl Rounds {
    pub(crate) fn new(profile: &Profile, gates: &Gates, labels: Vec<String>) -> Self {
        Self {
            fixed: Some(profile.trials).filter(|trials| *trials != Profile::AUTO_TRIALS),
            budget: profile.budget,
            gates: gates.clone(),
            labels,
            planned: 0,
            steps: VecDeque::new(),
            last: Default::default(),
            catches_up: false,
            benchmarks_begun: 0,
            left_open: None,
        }
    }

    /// Whether all trials of so many rounds have been ordered.
    pub(super) fn has_finished(&self, rounds: usize) -> bool {
        self.planned as usize >= rounds + usize::from(!self.steps.is_empty())
    }

    /// The benchmarks of the next round; `None` if there is none.
    fn choose(&mut self, benchmarks: &[Benchmark], record: &Run, elapsed: Duration) -> Option<Vec<usize>> {
        if self.planned >= self.fixed.unwrap_or(ROUNDS_MAX) {
            return None;
        }
        if self.fixed.is_some() || (self.planned as usize) < TRIALS_MIN {
            return Some((0..benchmarks.len()).collect());
        }
        let so_far = summarized(record);
        let open_gates = self.gates.open_results(&so_far);
        let (mut next, mut why) = wanted(&benchmarks.first()?.profile, &so_far, &open_gates)?;
        let (left, (begun, trials)) = (self.budget.0.saturating_sub(elapsed), self.last);
        let each_ns = elapsed.saturating_sub(begun).as_nanos() / trials.max(1) as u128;
        // The time of one more trial is kept for stopping the servers and drawing the report.
        let fits = |round: &[usize]| left.as_nanos() >= each_ns * (round.len() as u128 + 1);
        // One unlucky subject would make the disturbed trials of all count. It gets every second round to itself,
        // and what is left at the end.
        let mut behind = behind_in_calm_trials(&so_far);
        behind.retain(|at| next.contains(at));
        self.catches_up = !behind.is_empty() && (!self.catches_up || !fits(&next));
        if self.catches_up {
            (why, next) = (too_few_calm(&so_far, &behind), behind);
        }
        if !fits(&next) {
            self.left_open = listed(described(&open_gates).chain(named(&undecided(&so_far))));
            return None;
        }
        self.steps.push_back(Step::Say(format!("{why}; {} s left", left.as_secs())));
        Some(next)
    }

    fn plan(&mut self, benchmarks: &[Benchmark], chosen: &[usize]) {
        let (round, done) = (self.planned, self.planned as usize);
        // After 3, 6, 12, … rounds.
        if self.labels.len() == 1 && done.is_multiple_of(TRIALS_MIN) && (done / TRIALS_MIN).is_power_of_two()
        {
            self.steps.push_back(Step::Report(format!("it has the first {round} rounds")));
        }
        // Benchmarks that run one at a time come in batches, whose number is not known here.
        let earlier = self.benchmarks_begun - benchmarks.len();
        let total = |rounds| {
            if earlier == 0 && (rounds, benchmarks.len()) != (1, 1) {
                rounds as usize * benchmarks.len()
            } else {
                0
            }
        };
        let extent = self.fixed.map(total).map_or(Extent::Budget(self.budget.0), Extent::Trials);
        let mut points: Vec<_> =
            chosen.chunk_by(|a, b| benchmarks[*a].point == benchmarks[*b].point).collect();
        // No point should always follow the same neighbour.
        if round % 2 == 1 {
            points.reverse();
        }
        for point in points {
            let label = &self.labels[benchmarks[point[0]].point];
            let rounds = self.fixed.filter(|_| !label.is_empty());
            self.steps
                .extend(rounds.map(|rounds| Step::Say(format!("round {} of {rounds}, {label}", round + 1))));
            for position in 0..point.len() {
                let benchmark = point[(position + done) % point.len()];
                let (purpose, profile) =
                    (Purpose::Round { round, extent }, benchmarks[benchmark].profile.clone());
                self.steps.push_back(Step::Try(Box::new(Turn {
                    benchmark,
                    position: earlier + position,
                    purpose,
                    profile,
                    needs_fresh_servers: false,
                })));
            }
        }
        self.planned += 1;
    }
}

impl Schedule for Rounds {
    fn begin(&mut self, benchmarks: &[Benchmark], _: Duration) {
        self.planned = 0;
        self.benchmarks_begun += benchmarks.len();
    }

    fn next(&mut self, benchmarks: &[Benchmark], records: &[&Run], elapsed: Duration) -> Option<Step> {
        if self.steps.is_empty() {
            let chosen = self.choose(benchmarks, records.first()?, elapsed)?;
            self.last = (elapsed, chosen.len());
            self.plan(benchmarks, &chosen);
        }
        self.steps.pop_front()
    }

    fn end(&self, record: &mut Run) {
        record.warnings.extend(self.left_open.as_ref().map(|names| {
            let or_baseline =
                if self.gates.baseline.is_some() { ", or a baseline with more trials," } else { "" };
            let text = format!(
                "The budget of {} ran out before these comparisons were decided: {names}. A longer \
                 --budget{or_baseline} may decide them.",
                self.budget
            );
            Warning::new(WarningCode::BudgetSpent, None, text)
        }));
    }
}

/// The subjects that need another trial, and the main reason; `None` if none does.
fn wanted(profile: &Profile, so_far: &Run, open_gates: &[GateResult]) -> Option<(Vec<usize>, String)> {
    let is_short = profile.planned_duration() < SHORT_TRIAL;
    let wanted = if is_short { SHORT_TRIALS_MIN } else { TRIALS_MIN };
    let mut next = short_of_calm_trials(so_far, wanted);
    let has_open_gate = |at: &usize| open_gates.iter().any(|open| open.subject == so_far.subjects[*at].name);
    next.extend((0..so_far.subjects.len()).filter(has_open_gate));
    let mut why = listed(described(open_gates)).map(|gates| format!("still inconclusive: {gates}"));
    for (state, pairs) in [
        ("still inconclusive", undecided(so_far)),
        ("still inconclusive", far_apart(so_far)),
        ("not yet within a factor of 2", imprecise(so_far)),
    ] {
        next.extend(pairs.iter().flat_map(|pair| pair.subjects));
        why = why.or_else(|| Some(format!("{state}: {}", listed(named(&pairs))?)));
    }
    next.sort_unstable();
    next.dedup();
    let why = why.unwrap_or_else(|| too_few_calm(so_far, &next));
    (!next.is_empty()).then_some((next, why))
}

fn too_few_calm(run: &Run, subjects: &[usize]) -> String {
    let names: Vec<&str> = subjects.iter().map(|at| run.subjects[*at].name.as_str()).collect();
    format!("too few undisturbed trials yet: {}", names.join(", "))
}

fn named(pairs: &[Undecided]) -> impl Iterator<Item = String> {
    pairs.iter().map(|pair| pair.what.clone())
}

fn described(results: &[GateResult]) -> impl Iterator<Item = String> {
    results
        .iter()
        .map(|result| format!("the gate {} for {} in {}", result.gate, result.subject, result.phase))
}

fn listed(comparisons: impl Iterator<Item = String>) -> Option<String> {
    let all = Vec::from_iter(comparisons);
    (!all.is_empty()).then(|| all.join("; "))
}
