//! Schedules the search for each subject's highest rate that meets the user's conditions. The subjects take turns.
//!
//! A *probe* is one trial at a chosen rate. It *holds* if it meets the conditions. The search raises the rate until a
//! probe fails, closes in by bisection, and then *confirms* the best rate with further probes.

use std::time::Duration;

use queuebench_harness::profile::Profile;
use queuebench_model as model;
use queuebench_model::{Capacity, CapacitySearch, Metric, Probe, ProbeKind, Stage, Trial};
use queuebench_reports::run::Run;

use super::probe::{self, JudgedProbe};
use super::{Decision, Keep, Purpose, Schedule, Step, TrialOrder};
use crate::capacity::{Search, Verdict};
use crate::run::experiment::CapacityTask;
use crate::run::testbed::benchmark::{Benchmark, TrialResult};

/// After this share of the time limit, the search stops and confirms the best rate so far.
const SEARCHING_SHARE: f64 = 0.75;
/// A trial without a result says nothing about the rate. After this many, the search gives up on the subject.
const FAILURES_MAX: u32 = 2;

/// The searches of all benchmarks, which take turns.
pub(crate) struct Searches {
    task: CapacityTask,
    /// In a search for headroom, the rate of the objective, which is known to hold.
    objective_per_s: Option<f64>,
    /// The share of the searched rate that its workload gets; 1 if there is only one.
    share: f64,
    /// What the latest probe has shown for all workloads together, and why it did not hold. `None` with one workload.
    pub(super) of_all_workloads: Option<(Verdict, String)>,
    subjects: Vec<SubjectSearch>,
    /// The turns so far, also those of subjects whose search had ended.
    turns: usize,
    /// When the search began, as the engine counts the time.
    begun: Duration,
}

struct SubjectSearch {
    name: String,
    search: Search,
    probes: Vec<Probe>,
    /// The rate whose trials give the subject's figures: the one being confirmed, or the highest that held, or else the
    /// lowest. `None` before the first judged probe.
    kept_per_s: Option<f64>,
    failures: u32,
}

impl Searches {
    pub(crate) fn new(task: CapacityTask, objective_per_s: Option<f64>) -> Self {
        Self {
            task,
            objective_per_s,
            share: 1.0,
            of_all_workloads: None,
            subjects: Vec::new(),
            turns: 0,
            begun: Duration::ZERO,
        }
    }

    /// Makes it the search of a workload that gets this `share` of each rate.
    pub(super) fn with_share(self, share: f64) -> Self {
        Self { share, ..self }
    }

    /// Judges a probe of the `benchmark` at the searched rate `total_per_s`, of which it had its share.
    pub(super) fn judge(
        &self,
        benchmark: &Benchmark,
        profile: &Profile,
        total_per_s: f64,
        kind: ProbeKind,
        trial: &Trial,
        record: &Run,
    ) -> JudgedProbe {
        probe::judge(&self.task.slo, benchmark, profile, total_per_s * self.share, kind, trial, record)
    }

    /// Returns the next trial of the benchmark with this index, or `None` if its search has ended. `position` is the
    /// trial's place in its round.
    fn next_probe(&self, benchmarks: &[Benchmark], index: usize, position: usize) -> Option<TrialOrder> {
        let subject = &self.subjects[index];
        // In a search for headroom, a subject that broke its guarantee has missed the objective, and so
        // has no headroom to search for.
        let has_broken_guarantee = subject.probes.iter().any(|probe| !probe.violations.is_empty());
        if self.objective_per_s.is_some() && has_broken_guarantee {
            return None;
        }
        if subject.failures >= FAILURES_MAX {
            return None;
        }
        let (rate_per_s, kind) = subject.search.next()?;
        // A server keeps the memory that it took in an overload, which would make a lower rate miss a limit on memory.
        let limits_memory = self.task.slo.iter().any(|slo| slo.metric() == Metric::RssPeak);
        let follows_overload = subject.probes.last().is_some_and(|last| !last.holds);
        Some(TrialOrder {
            benchmark: index,
            position,
            purpose: Purpose::Probe { rate_per_s, kind },
            profile: self.task.probe(&benchmarks[index].profile, rate_per_s * self.share),
            beside: Vec::new(),
            needs_fresh_servers: limits_memory && follows_overload,
        })
    }
}

impl Schedule for Searches {
    fn begin(&mut self, benchmarks: &[Benchmark], elapsed: Duration) {
        self.begun = elapsed;
        self.subjects.clear();
        for benchmark in benchmarks {
            let search = match self.objective_per_s {
                Some(rate) => Search::above(self.task.bounds, rate),
                None => Search::new(self.task.bounds),
            };
            self.subjects.push(SubjectSearch {
                name: benchmark.request.name.clone(),
                search,
                probes: Vec::new(),
                kept_per_s: None,
                failures: 0,
            });
        }
    }

    /// Returns the probe of the next subject whose search has not ended, or `None` if all have.
    fn next(&mut self, benchmarks: &[Benchmark], _: &[&Run], elapsed: Duration) -> Option<Step> {
        // Most of the time is spent, so stop searching and use the rest to confirm the best rates so far.
        if elapsed >= self.begun + self.task.time_limit.mul_f64(SEARCHING_SHARE) {
            for subject in &mut self.subjects {
                subject.search.skip_to_confirmation();
            }
        }
        // The order rotates from round to round, so it takes the turns of two rounds to be sure of asking everyone.
        for _ in 0..2 * benchmarks.len() {
            let round = self.turns / benchmarks.len();
            let position = self.turns % benchmarks.len();
            self.turns += 1;
            let index = (position + round) % benchmarks.len();
            if let Some(order) = self.next_probe(benchmarks, index, position) {
                return Some(Step::RunTrial(Box::new(order)));
            }
        }
        None
    }

    /// Judges a probe, moves its subject's search on, and writes the results so far into the record.
    fn take_result(
        &mut self,
        benchmark: &Benchmark,
        order: &TrialOrder,
        result: &TrialResult,
        record: &mut Run,
    ) -> Decision {
        let mut line_for_user = None;
        // The search has not moved since it chose this trial, so it still names the trial's rate.
        let keep = match (result, self.subjects[order.benchmark].search.next()) {
            (TrialResult::Whole(finished), Some((rate_per_s, kind))) => {
                let trial = &*finished.judged(record);
                let judged = self.judge(benchmark, &order.profile, rate_per_s, kind, trial, record);
                let mut for_search = judged.for_search();
                let JudgedProbe { mut probe, line, assessment } = judged;
                if let Some((of_all, reason)) = self.of_all_workloads.take() {
                    for_search = of_all;
                    if probe.holds && of_all != Verdict::Held {
                        probe.holds = false;
                        probe.reason = Some(reason);
                    }
                }
                let subject = &mut self.subjects[order.benchmark];
                line_for_user = Some(line);
                let recorded = &mut record.subjects[order.benchmark];
                // A probe that did not hold is counted as an overload, in which failed requests are expected.
                recorded.count_trial(Stage::Probes, !probe.holds, trial);
                let reason = trial.cut_short.clone().or_else(|| probe.reason.clone());
                let keep = subject.add_probe(probe, for_search);

                // If no rate has held, the report must say whether the last probe missed or was only unclear. The
                // verdicts after `Missed` are `NotJudged` and `CutShort`.
                let is_unclear = assessment.verdict > model::Verdict::Missed;
                let (highest_per_s, _) = subject.search.found();
                recorded.stages.open_search = match reason {
                    Some(reason) if is_unclear && highest_per_s.is_none() => {
                        Some((assessment.verdict, reason))
                    }
                    _ => None,
                };
                keep
            }
            (TrialResult::Failed(_), _) => {
                let subject = &mut self.subjects[order.benchmark];
                subject.failures += 1;
                // Only the failure that ends the search is recorded.
                if subject.failures < FAILURES_MAX { Keep::Nothing } else { Keep::Always }
            }
            // Half a trial says nothing about its rate.
            (TrialResult::Whole(finished) | TrialResult::Interrupted(finished), _) => {
                let trial = finished.judged(record);
                let is_overload = true;
                record.subjects[order.benchmark].count_trial(Stage::Probes, is_overload, &trial);
                if self.subjects[order.benchmark].kept_per_s.is_none() {
                    Keep::AsCandidate
                } else {
                    Keep::Nothing
                }
            }
        };
        // Write the results after every probe, so that a killed run keeps what was found.
        self.write_findings(record);
        Decision { keep, line_for_user }
    }

    /// Writes each subject's capacity so far into the record.
    fn write_findings(&self, record: &mut Run) {
        if self.subjects.is_empty() {
            record.capacity = None;
            return;
        }
        let CapacityTask { slo, bounds, .. } = &self.task;
        record.capacity = Some(CapacitySearch {
            slo: slo.iter().map(ToString::to_string).collect(),
            bounds_per_s: [self.objective_per_s.unwrap_or(bounds.floor_per_s()), bounds.to_per_s]
                .map(|per_s| per_s * self.share),
            precision: bounds.precision,
            confirmations: bounds.confirmations,
            subjects: self.subjects.iter().map(|subject| subject.capacity_so_far(self.share)).collect(),
        });
    }
}

impl SubjectSearch {
    /// Moves the search on by a judged probe, and returns whether that probe counts for the subject's figures.
    fn add_probe(&mut self, probe: Probe, verdict: Verdict) -> Keep {
        let keep = self.what_to_keep(&probe);
        if keep == Keep::InPlaceOfCandidates {
            self.kept_per_s = Some(probe.offered_per_s);
        }
        self.search.tell(verdict);
        self.probes.push(probe);
        keep
    }

    /// Decides whether a new probe counts for the subject's figures, so that even an interrupted search reports those
    /// of the highest rate that held. While no rate has held, the figures are those of the lowest rate tried.
    fn what_to_keep(&self, probe: &Probe) -> Keep {
        let rate_per_s = probe.offered_per_s;
        // All confirmations of one rate count together, and the first of them replaces the earlier probes.
        if probe.kind == ProbeKind::Confirmation {
            let follows_confirmation =
                self.probes.last().is_some_and(|last| last.kind == ProbeKind::Confirmation);
            let confirms_again = follows_confirmation && self.kept_per_s == Some(rate_per_s);
            return if confirms_again { Keep::AsCandidate } else { Keep::InPlaceOfCandidates };
        }
        let Some(kept_per_s) = self.kept_per_s else { return Keep::InPlaceOfCandidates };
        let any_has_held = self.probes.iter().any(|earlier| earlier.holds);
        let is_better = if any_has_held {
            probe.holds && rate_per_s > kept_per_s
        } else {
            probe.holds || rate_per_s < kept_per_s
        };
        if is_better { Keep::InPlaceOfCandidates } else { Keep::Nothing }
    }

    fn capacity_so_far(&self, share: f64) -> Capacity {
        let (highest_per_s, limited_by) = self.search.found();
        Capacity {
            subject: self.name.clone(),
            highest_per_s: highest_per_s.map(|per_s| per_s * share),
            limit_ci95: self.search.interval95().map(|ends| ends.map(|per_s| per_s * share)),
            limited_by,
            probes: self.probes.clone(),
        }
    }
}
