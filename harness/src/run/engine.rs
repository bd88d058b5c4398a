//! The loop that every run goes through. It starts the servers, checks that each system may get the load, warms it up, and then runs
//! the trials that a schedule chooses.
//!
//! A run goes through it once for its trials or its capacity search. The search for headroom and the soak test each go through it again.

use std::rc::Rc;
use std::time::Instant;

use queuebench_model::ProbeKind;
use queuebench_queue::with_causes;
use queuebench_reports::record::Calibration;
use queuebench_reports::run::Run;
use queuebench_reports::so_far::so_far;

use super::environment::CpuTicks;
use super::experiment::probe::per_second;
use super::experiment::{Experiment, Gates, Point, Task};
use super::testbed::Skip;
use super::testbed::benchmark::{Benchmark, TrialResult};
use super::testbed::trial_process::TrialParams;
use super::testbed::warm_up::WarmUpPlan;
use super::trial::calibrate;
use crate::profile::Profile;
use crate::ui::{TrialBar, Ui};

mod any_testbed;
pub(crate) mod follow_up;

pub(crate) mod journal;
mod report;
pub(crate) mod schedule;

pub(crate) use any_testbed::AnyTestbed;
use journal::{Journal, summarized};
pub use report::RunReport;
use schedule::{Extent, Purpose, Schedule, Step, Turn};

const INTERRUPTED: &str = "the run was interrupted";
/// Why a hold that is due has no result. A killed run leaves this in its record.
const ENDED_EARLY: &str = "the run ended early";
/// The results in a terminal's table are renewed at most every so many times as long as that takes.
const RESULTS_PAUSES: u32 = 20;

pub(crate) struct Engine<'s, S> {
    pub(crate) experiment: &'s Experiment,
    pub(crate) testbed: S,
    calibration: Option<Calibration>,
    /// When the servers were built; `None` before the first stage.
    built: Option<Instant>,
    trials_begun: usize,
    /// When the table may next get the results so far. `None` in a follow-up, whose record has only a part of them.
    results_due: Option<Instant>,
}

/// A point with the record of its trials.
pub(crate) struct Part {
    pub(crate) point: Point,
    pub(crate) journal: Journal,
}

impl<'s, S: AnyTestbed> Engine<'s, S> {
    pub(crate) fn new(experiment: &'s Experiment, testbed: S) -> Self {
        Self { experiment, testbed, calibration: None, built: None, trials_begun: 0, results_due: None }
    }

    /// Tries the benchmarks of these parts for as long as the schedule asks.
    pub(crate) async fn stage(
        &mut self,
        parts: &mut [Part],
        schedule: &mut dyn Schedule,
    ) -> anyhow::Result<()> {
        let mut benchmarks = self.benchmarks(parts);
        let (profile, is_first) = (&self.experiment.profile, self.built.is_none());
        // A server that recovers from a disk fault needs the cores that dozens of idle ones would take.
        let is_one_at_a_time = is_first
            && matches!(self.experiment.task, Task::Rounds)
            && profile.trials == 1
            && profile.breaks_disks();
        // The machine is idle now. But servers are busy for a second or two after their start, so without a warm-up
        // the calibration comes between their start and their first trial.
        let calibrates_first = is_one_at_a_time || !profile.warm_up_limit().is_zero();
        self.results_due = Some(self.testbed.now()).filter(|_| is_first && self.testbed.ui().has_table());
        if is_first {
            self.testbed.sweep().await;
            if calibrates_first {
                self.calibrate(&mut parts[0].journal).await;
            }
            Box::pin(self.testbed.prepare(&benchmarks, !is_one_at_a_time)).await;
            if benchmarks.iter().any(|benchmark| self.testbed.lacks_version(benchmark)) {
                benchmarks.retain(|benchmark| self.testbed.lacks_version(benchmark));
            }
        }
        let (built, mut ticks) = (*self.built.get_or_insert(self.testbed.now()), None);
        while !benchmarks.is_empty() {
            let batch = benchmarks.drain(..if is_one_at_a_time { 1 } else { benchmarks.len() }).collect();
            let ready = self.admit(batch, parts).await?;
            if self.is_over(parts) {
                break;
            }
            if ready.is_empty() {
                continue;
            }
            ready.iter().for_each(|benchmark| self.testbed.ui().add_subject(&benchmark.request.name));
            // The count begins here: minutes of building servers would dilute the stolen share.
            ticks = ticks.or_else(CpuTicks::now).filter(|_| self.testbed.is_this_machine());
            if !schedule.orders_warm_ups() {
                self.warm_up(&ready, parts).await;
            }
            // A first run begins right after its build, which keeps the machine busy for some seconds more.
            let is_due = !calibrates_first
                || self.calibration.is_some_and(|found| calibrate::is_disturbed(found, profile));
            if is_first && !is_one_at_a_time && is_due {
                self.calibrate(&mut parts[0].journal).await;
            }
            Box::pin(self.follow(schedule, &ready, parts, built)).await?;
            if is_one_at_a_time {
                self.testbed.clear().await;
            }
        }
        for Part { journal, .. } in parts {
            journal.take_candidates();
            schedule.end(&mut journal.record);
            self.record_calibration(journal);
            journal.record.environment.cpu_stolen_share = ticks.and_then(CpuTicks::stolen_since);
            self.save(journal)?;
        }
        Ok(())
    }

    fn save(&self, journal: &mut Journal) -> anyhow::Result<()> {
        self.testbed.annotate(&mut journal.record);
        journal.save()
    }

    /// Whether no more load may follow: after a stop signal, or if a required subject is missing.
    pub(crate) fn is_over(&self, parts: &[Part]) -> bool {
        self.testbed.is_stopped() || parts.iter().any(|part| !part.journal.missing.is_empty())
    }

    /// Skips the subjects that cannot do what their load asks, before their servers are built.
    fn benchmarks(&self, parts: &mut [Part]) -> Vec<Benchmark> {
        let is_on_budget = matches!(self.experiment.task, Task::Rounds)
            && self.experiment.profile.trials == Profile::AUTO_TRIALS;
        let mut benchmarks = Vec::new();
        for (at, Part { point, journal }) in parts.iter_mut().enumerate() {
            for request in &point.subjects {
                if let Some(reason) = request.obstacle(&point.profile) {
                    journal.skip(
                        &request.name,
                        Skip::Unable(reason),
                        &self.experiment.require,
                        self.testbed.ui(),
                    );
                    continue;
                }
                benchmarks.push(Benchmark {
                    point: at,
                    request: request.clone(),
                    profile: point.profile.clone(),
                    warm_up: WarmUpPlan::of(&point.profile, is_on_budget),
                    output: Rc::clone(&journal.output),
                });
            }
        }
        benchmarks
    }

    /// Returns the benchmarks whose servers run and may get the load.
    async fn admit(
        &mut self,
        benchmarks: Vec<Benchmark>,
        parts: &mut [Part],
    ) -> anyhow::Result<Vec<Benchmark>> {
        let mut ready = Vec::new();
        for benchmark in benchmarks {
            let (Part { point, journal }, name) = (&mut parts[benchmark.point], &benchmark.request.name);
            let (admitted, warnings) = Box::pin(self.testbed.admit(&benchmark)).await?;
            journal.warn(warnings);
            match admitted {
                Ok(mut subject) => {
                    point.objective.iter().for_each(|objective| objective.describe(&mut subject));
                    let ignored = point.ignored_keys.iter().filter(|(subject, _)| subject == name);
                    subject.ignored_keys = ignored.map(|(_, key)| key.clone()).collect();
                    subject.allowances = self.experiment.allowances();
                    subject.worker_limit_per_s = benchmark.profile.worker_limit_per_s();
                    journal.record.subjects.push(subject);
                    ready.push(benchmark);
                }
                Err(skip) if self.testbed.lacks_version(&benchmark) => {
                    journal.skip(name, skip, std::slice::from_ref(name), self.testbed.ui())
                }
                Err(skip) => journal.skip(name, skip, &self.experiment.require, self.testbed.ui()),
            }
            self.save(journal)?;
            if self.testbed.is_stopped() {
                break;
            }
        }
        Ok(ready)
    }

    /// The last point goes first, since it usually has the heaviest load.
    async fn warm_up(&mut self, benchmarks: &[Benchmark], parts: &mut [Part]) {
        for benchmark in benchmarks.chunk_by(|a, b| a.point == b.point).rev().flatten() {
            if let Some(warm_up) = Box::pin(self.testbed.warm_up(benchmark)).await {
                parts[benchmark.point].journal.take_warm_up(&benchmark.request.name, warm_up);
            }
        }
    }

    async fn calibrate(&mut self, journal: &mut Journal) {
        let length = self.experiment.calibration_length();
        if length == calibrate::Length::Short && self.calibration.is_some() {
            return;
        }
        let request =
            calibrate::Request { load: &self.experiment.profile, length, folder: journal.folder.path() };
        match Box::pin(self.testbed.calibrate(request)).await {
            Ok(latest) => self.calibration = calibrate::least_disturbed(self.calibration, latest),
            Err(failure) => journal.failures.push(format!("calibration: {}", with_causes(&*failure))),
        }
        self.record_calibration(journal);
    }

    fn record_calibration(&self, journal: &mut Journal) {
        journal.record.calibration = self.calibration;
        if self.calibration.is_some() {
            journal.warn(self.experiment.calibration_length().warning());
        }
    }

    async fn follow(
        &mut self,
        schedule: &mut dyn Schedule,
        benchmarks: &[Benchmark],
        parts: &mut [Part],
        built: Instant,
    ) -> anyhow::Result<()> {
        schedule.begin(benchmarks, self.testbed.now() - built);
        while !self.testbed.is_stopped() {
            let records: Vec<_> = parts.iter().map(|part| &part.journal.record).collect();
            match schedule.next(benchmarks, &records, self.testbed.now() - built) {
                None => break,
                Some(Step::Say(line)) => self.testbed.ui().say_stage(&line),
                Some(Step::WarmUp(benchmark)) => {
                    self.warm_up(&benchmarks[benchmark..=benchmark], parts).await
                }
                Some(Step::Report(why)) => {
                    parts[0].journal.report_provisionally(&why, self.testbed.ui())?;
                }
                Some(Step::Try(turn)) => {
                    let benchmark = &benchmarks[turn.benchmark];
                    let (name, journal) = (&benchmark.request.name, &mut parts[benchmark.point].journal);
                    // The progress of the rounds counts towards their own total.
                    self.trials_begun += usize::from(!matches!(turn.purpose, Purpose::Climb { .. }));
                    let bar = bar(self.testbed.ui(), name, &turn, self.trials_begun, built);
                    let (label, index) = match turn.purpose {
                        Purpose::Round { round, .. } => (round.to_string(), round),
                        Purpose::Climb { number } => (format!("curve-{number}"), 0),
                        _ => (self.trials_begun.to_string(), 0),
                    };
                    let params = TrialParams {
                        label,
                        index,
                        position: turn.position.try_into()?,
                        is_warm_up: false,
                        profile: &turn.profile,
                    };
                    let Some(mut result) =
                        self.trial(benchmark, turn.needs_fresh_servers, &params, &bar).await
                    else {
                        bar.end(INTERRUPTED);
                        break;
                    };
                    if let TrialResult::Whole(finished) | TrialResult::Interrupted(finished) = &mut result {
                        journal.complete(name, finished);
                    }
                    let (keep, line) = schedule.tell(benchmark, &turn, &result, &mut journal.record);
                    show(&bar, &result, line.as_deref(), &journal.record);
                    journal.take(name, &turn.purpose, result, keep);
                    self.save(journal)?;
                    self.show_results(journal);
                }
            }
        }
        Ok(())
    }

    /// Draws the conclusion so far between two trials, where it disturbs none.
    fn show_results(&mut self, journal: &Journal) {
        let began = self.testbed.now();
        if self.results_due.is_some_and(|due| due <= began) {
            self.testbed.ui().show_results(so_far(&summarized(&journal.record).into()));
            self.results_due = Some(began + (self.testbed.now() - began) * RESULTS_PAUSES);
        }
    }

    /// `None` if a stop signal came while its fresh servers started.
    async fn trial(
        &mut self,
        benchmark: &Benchmark,
        needs_fresh_servers: bool,
        params: &TrialParams<'_>,
        bar: &TrialBar,
    ) -> Option<TrialResult> {
        // Fresh servers warm up with the load that they will get.
        let fresh =
            needs_fresh_servers.then(|| Benchmark { profile: params.profile.clone(), ..benchmark.clone() });
        if needs_fresh_servers {
            self.testbed.discard(benchmark).await;
        }
        let mut result = self.testbed.trial(fresh.as_ref().unwrap_or(benchmark), params, bar).await;
        match &mut result {
            TrialResult::Failed(_) if needs_fresh_servers && self.testbed.is_stopped() => return None,
            TrialResult::Interrupted(finished) => {
                finished.result.trial.cut_short = Some(INTERRUPTED.to_owned())
            }
            _ => {}
        }
        Some(result)
    }

    /// Judges a part and draws its report. Without `gates`, neither they nor growth are checked.
    pub(crate) fn finish(
        &self,
        Part { point, mut journal }: Part,
        gates: Option<&Gates>,
    ) -> anyhow::Result<RunReport> {
        let is_interrupted = self.testbed.is_stopped();
        journal.close(is_interrupted);
        let judges_growth = gates.is_some() && point.profile.judge_growth;
        journal.judge(gates.unwrap_or(&Gates::default()), judges_growth, is_interrupted);
        journal.finish(is_interrupted, gates.and_then(|gates| gates.baseline.as_ref()))
    }
}

fn bar(ui: &Ui, name: &str, turn: &Turn, number: usize, built: Instant) -> TrialBar {
    let planned = turn.profile.planned_duration();
    match turn.purpose {
        Purpose::Round { round, extent: Extent::Trials(total) } => {
            ui.trial(name, round + 1, number, total, planned)
        }
        Purpose::Round { round, extent: Extent::Budget(budget) } => {
            ui.trial(name, round + 1, number, 0, planned).within(budget.saturating_sub(built.elapsed()))
        }
        Purpose::Probe { rate_per_s, kind } => {
            let step = match kind {
                ProbeKind::Growth => "growing",
                ProbeKind::Bisection => "closing in",
                ProbeKind::Confirmation => "confirming",
            };
            ui.work_on(name, format!("[{number}] {name}, {step} at {}", per_second(rate_per_s)), planned)
        }
        Purpose::Climb { number } => ui.work_on(name, format!("{name}, ramp {number}"), planned),
        hold @ Purpose::Hold { .. } => ui.work_on(name, format!("[{number}] {name}, {hold}"), planned),
    }
}

fn show(bar: &TrialBar, result: &TrialResult, line: Option<&str>, record: &Run) {
    let trial = match (result, line) {
        (TrialResult::Failed(reason), _) => return bar.fail(reason),
        (TrialResult::Whole(finished), Some(line)) if !finished.judged(record).is_broken() => {
            return bar.end_routine(line);
        }
        (_, Some(line)) => return bar.end(line),
        (TrialResult::Whole(finished) | TrialResult::Interrupted(finished), None) => finished.judged(record),
    };
    let disturbed = trial.phases.iter().filter(|phase| phase.measured && phase.is_disturbed());
    let disturbed: Vec<&str> = disturbed.map(|phase| phase.name.as_str()).collect();
    if !disturbed.is_empty() {
        bar.remark(&format!("the machine disturbed {}", disturbed.join(", ")));
    }
    bar.finish_trial(&trial);
}
