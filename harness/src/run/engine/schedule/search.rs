//! The search for the highest rate of every subject, trial by trial, interleaved.

use std::time::Duration;

use queuebench_model as model;
use queuebench_model::{Capacity, CapacitySearch, LoadVerdict, Metric, Probe, ProbeKind, Stage};
use queuebench_reports::run::Run;

use super::probe::{self, Judged};
use super::{Keep, Purpose, Schedule, Step, Turn};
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
    /// A rate that is known to hold.
    above_per_s: Option<f64>,
    subjects: Vec<SubjectSearch>,
    /// The turns so far, also those of subjects whose search had ended.
    turns: usize,
    begun: Duration,
}

struct SubjectSearch {
    name: String,
    search: Search,
    probes: Vec<Probe>,
    /// The rate whose trials give the figures: the one being confirmed, or the highest that held, or else the lowest.
    kept_per_s: Option<f64>,
    failures: u32,
}

impl Searches {
    pub(crate) fn new(task: CapacityTask, above_per_s: Option<f64>) -> Self {
        Self { task, above_per_s, subjects: Vec::new(), turns: 0, begun: Duration::ZERO }
    }
}

impl Schedule for Searches {
    fn begin(&mut self, benchmarks: &[Benchmark], elapsed: Duration) {
        let bounds = self.task.bounds;
        let begin = |benchmark: &Benchmark| SubjectSearch {
            name: benchmark.request.name.clone(),
            search: self.above_per_s.map_or_else(|| Search::new(bounds), |rate| Search::above(bounds, rate)),
            probes: Vec::new(),
            kept_per_s: None,
            failures: 0,
        };
        (self.subjects, self.begun) = (benchmarks.iter().map(begin).collect(), elapsed);
    }

    fn next(&mut self, benchmarks: &[Benchmark], _: &[&Run], elapsed: Duration) -> Option<Step> {
        if elapsed >= self.begun + self.task.time_limit.mul_f64(SEARCHING_SHARE) {
            self.subjects.iter_mut().for_each(|subject| subject.search.skip_to_confirmation());
        }
        // So many turns include a whole round.
        (0..2 * benchmarks.len()).find_map(|_| {
            let (round, position) = (self.turns / benchmarks.len(), self.turns % benchmarks.len());
            self.turns += 1;
            let benchmark = (position + round) % benchmarks.len();
            let subject = &self.subjects[benchmark];
            // A subject that broke its promise has missed the objective, and so has no headroom.
            if self.above_per_s.is_some() && subject.probes.iter().any(|probe| !probe.violations.is_empty()) {
                return None;
            }
            let (rate_per_s, kind) = subject.search.next().filter(|_| subject.failures < FAILURES_MAX)?;
            let profile = self.task.probe(&benchmarks[benchmark].profile, rate_per_s);
            // A server keeps the memory that it took at a higher rate.
            let needs_fresh_servers = self.task.slo.iter().any(|slo| slo.metric() == Metric::RssPeak)
                && subject.probes.last().is_some_and(|last| !last.holds);
            Some(Step::Try(Box::new(Turn {
                benchmark,
                position,
                purpose: Purpose::Probe { rate_per_s, kind },
                profile,
                needs_fresh_servers,
            })))
        })
    }

    fn tell(
        &mut self,
        benchmark: &Benchmark,
        turn: &Turn,
        result: &TrialResult,
        record: &mut Run,
    ) -> (Keep, Option<String>) {
        let subject = &mut self.subjects[turn.benchmark];
        let told = match (result, subject.search.next()) {
            (TrialResult::Whole(finished), Some(step)) => {
                let trial = &*finished.judged(record);
                let Judged { probe, line, finding } =
                    probe::judge(&self.task.slo, benchmark, &turn.profile, step, trial, record);
                let recorded = &mut record.subjects[turn.benchmark];
                recorded.count_trial(Stage::Probes, !probe.holds, trial);
                let why = trial.cut_short.clone().or_else(|| probe.reason.clone());
                let keep = subject.take(probe, finding.verdict);
                let is_open = finding.verdict > model::Verdict::Missed && subject.search.found().0.is_none();
                recorded.stages.open_search = why.filter(|_| is_open).map(|why| (finding.verdict, why));
                (keep, Some(line))
            }
            (TrialResult::Failed(_), _) => {
                subject.failures += 1;
                (if subject.failures < FAILURES_MAX { Keep::Nothing } else { Keep::Always }, None)
            }
            // Half a trial says nothing about its rate.
            (TrialResult::Whole(finished) | TrialResult::Interrupted(finished), _) => {
                let trial = finished.judged(record);
                record.subjects[turn.benchmark].count_trial(Stage::Probes, true, &trial);
                (if subject.kept_per_s.is_none() { Keep::AsCandidate } else { Keep::Nothing }, None)
            }
        };
        // A killed run keeps what was found.
        self.end(record);
        told
    }

    fn end(&self, record: &mut Run) {
        let CapacityTask { slo, bounds, .. } = &self.task;
        record.capacity = (!self.subjects.is_empty()).then(|| CapacitySearch {
            slo: slo.iter().map(ToString::to_string).collect(),
            bounds_per_s: [self.above_per_s.unwrap_or(bounds.floor_per_s()), bounds.to_per_s],
            precision: bounds.precision,
            confirmations: bounds.confirmations,
            subjects: self.subjects.iter().map(SubjectSearch::found).collect(),
        });
    }
}

impl SubjectSearch {
    fn take(&mut self, probe: Probe, verdict: model::Verdict) -> Keep {
        let (rate, confirms) = (probe.offered_per_s, |probe: &Probe| probe.kind == ProbeKind::Confirmation);
        let has_held = self.probes.iter().any(|earlier| earlier.holds);
        // A search that is interrupted reports the highest rate that held.
        let is_better =
            |kept: f64| if probe.holds { !has_held || rate > kept } else { !has_held && rate < kept };
        let keep = if confirms(&probe)
            && self.kept_per_s == Some(rate)
            && self.probes.last().is_some_and(confirms)
        {
            Keep::AsCandidate
        } else if confirms(&probe) || self.kept_per_s.is_none_or(is_better) {
            self.kept_per_s = Some(rate);
            Keep::InPlaceOfCandidates
        } else {
            Keep::Nothing
        };
        self.search.tell(match probe.load_verdict {
            _ if probe.holds => Verdict::Held,
            LoadVerdict::GeneratorLimited => Verdict::HarnessLimited,
            _ if verdict == model::Verdict::Missed => Verdict::Broke,
            // The subject may well carry this rate.
            _ => Verdict::HarnessLimited,
        });
        self.probes.push(probe);
        keep
    }

    fn found(&self) -> Capacity {
        let (highest_per_s, limited_by) = self.search.found();
        let (subject, probes) = (self.name.clone(), self.probes.clone());
        Capacity { subject, highest_per_s, limit_ci95: self.search.interval95(), limited_by, probes }
    }
}
