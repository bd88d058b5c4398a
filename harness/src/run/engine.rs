//! The loop that every run goes through. It starts the servers, checks that each system may get the load, warms it up,
//! and then runs the trials that a schedule chooses.
//!
//! A run goes through it once for its trials or its capacity search. The search for headroom and the soak test each go through it again.
//!
//! Each go through the loop is a *stage*. A *subject* is a system under test, a *point* is one complete load (a sweep
//! has several), and a *benchmark* is one subject at one point. The *calibration* measures the harness's own cost and
//! delay.

use std::rc::Rc;
use std::time::Instant;

use queuebench_harness::profile::Profile;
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
use crate::admission::Misnamed;
use crate::ui::{TrialBar, Ui};

mod any_testbed;
pub(crate) mod follow_up;

pub(crate) mod journal;
mod report;
pub(crate) mod schedule;
mod workloads;

pub(crate) use any_testbed::AnyTestbed;
use journal::Journal;
pub(crate) use report::RunReport;
use schedule::{Decision, Extent, Purpose, Schedule, Step, TrialOrder};

const INTERRUPTED: &str = "the run was interrupted";
/// The reason recorded for a planned soak test that has no result. A killed run leaves this in its record.
const ENDED_EARLY: &str = "the run ended early";
/// The results in a terminal's table are computed again only after this many times as long as the last computation
/// took.
const TABLE_PAUSE_FACTOR: u32 = 20;

pub(crate) struct Engine<'s, S> {
    pub(crate) experiment: &'s Experiment,
    pub(crate) testbed: S,
    calibration: Option<Calibration>,
    /// When the servers were built; `None` before the first stage.
    servers_built_at: Option<Instant>,
    trials_begun: usize,
    /// When the terminal's table may next get the results so far. `None` without a table, and in a later stage, whose
    /// record has only some of the results.
    next_table_update: Option<Instant>,
}

/// A point with the record of its trials.
pub(crate) struct Part {
    pub(crate) point: Point,
    pub(crate) journal: Journal,
}

impl<'s, S: AnyTestbed> Engine<'s, S> {
    pub(crate) fn new(experiment: &'s Experiment, testbed: S) -> Self {
        Self {
            experiment,
            testbed,
            calibration: None,
            servers_built_at: None,
            trials_begun: 0,
            next_table_update: None,
        }
    }

    /// Runs one stage: prepares the servers of the `parts`, and runs trials of their benchmarks for as long as the
    /// schedule asks. The first stage of a run also builds the servers and calibrates.
    pub(crate) async fn run_stage(
        &mut self,
        parts: &mut [Part],
        schedule: &mut dyn Schedule,
    ) -> anyhow::Result<()> {
        let mut benchmarks = self.possible_benchmarks(parts);
        // `servers_built_at` is set below, when the first stage has built the servers.
        let is_first = self.servers_built_at.is_none();
        let is_one_at_a_time = is_first && self.runs_one_at_a_time();
        let shows_results = is_first && self.testbed.ui().has_table();
        self.next_table_update = if shows_results { Some(self.testbed.now()) } else { None };
        if is_first {
            self.prepare_machine(&mut benchmarks, &mut parts[0].journal).await;
        }
        let servers_built_at = *self.servers_built_at.get_or_insert(self.testbed.now());

        let mut ticks_at_start = None;
        while !benchmarks.is_empty() {
            // Usually all benchmarks form one batch, and this loop runs once.
            let batch_size = if is_one_at_a_time { 1 } else { benchmarks.len() };
            let ready = self.admit(benchmarks.drain(..batch_size).collect(), parts).await?;
            let ready = workloads::join(ready, parts, &self.experiment.require, self.testbed.ui());
            if self.is_over(parts) {
                break;
            }
            if ready.is_empty() {
                continue;
            }
            for benchmark in &ready {
                self.testbed.ui().add_subject(&benchmark.request.name);
            }
            // Start counting the CPU time that a hypervisor steals. Minutes of building servers would dilute its share.
            if ticks_at_start.is_none() && self.testbed.runs_load_here() {
                ticks_at_start = CpuTicks::now();
            }
            if !schedule.orders_warm_ups() {
                self.warm_up(&ready, parts).await;
            }
            if is_first && !is_one_at_a_time && self.needs_late_calibration() {
                self.calibrate(&mut parts[0].journal).await;
            }
            Box::pin(self.follow_schedule(schedule, &ready, parts, servers_built_at)).await?;
            self.note_stops_at_limits(&ready, parts);
            if is_one_at_a_time {
                // Stop this benchmark's servers, so that the next benchmark has the machine to itself.
                self.testbed.stop_servers().await;
            }
        }
        self.end_stage(parts, schedule, ticks_at_start)
    }

    /// Completes the record of each part with the results of the stage, and saves it. `ticks_at_start` is the machine's
    /// CPU time before the first load, if that ran here.
    fn end_stage(
        &self,
        parts: &mut [Part],
        schedule: &dyn Schedule,
        ticks_at_start: Option<CpuTicks>,
    ) -> anyhow::Result<()> {
        for Part { journal, .. } in parts {
            // Trials that were held back in case a later one replaced them become final.
            journal.keep_candidates();
            schedule.write_findings(&mut journal.record);
            self.record_calibration(journal);
            journal.record.environment.cpu_stolen_share = ticks_at_start.and_then(CpuTicks::stolen_since);
            self.save(journal)?;
        }
        Ok(())
    }

    /// Makes each stop at a server's limit a failure of the run. A schedule may have left out the trial that it ended.
    fn note_stops_at_limits(&self, benchmarks: &[Benchmark], parts: &mut [Part]) {
        for benchmark in benchmarks {
            let failures = &mut parts[benchmark.point].journal.failures;
            if let Some(reason) = self.testbed.stopped_at_limit(benchmark)
                && !failures.iter().any(|failure| failure.ends_with(&reason))
            {
                failures.push(format!("{}: {reason}", benchmark.request.name));
            }
        }
    }

    /// Whether each benchmark of the first stage has the machine to itself, from the start of its servers to their
    /// stop. That is so in a run of a single round with disk faults: a server that recovers from such a fault needs the
    /// cores that dozens of idle servers would take.
    fn runs_one_at_a_time(&self) -> bool {
        let Experiment { task, profile, .. } = self.experiment;
        matches!(task, Task::Rounds)
            && profile.trials == 1
            && profile.breaks_disks()
            && profile.workloads.is_empty()
    }

    /// Whether the run calibrates before the servers start, while the machine is idle. A run without a warm-up
    /// calibrates between the servers' start and the first trial instead, which lets the servers get over the busy
    /// second or two after their start.
    fn calibrates_first(&self) -> bool {
        self.runs_one_at_a_time() || !self.experiment.profile.warm_up_limit().is_zero()
    }

    /// Whether to calibrate just before the first trial: if the run has not calibrated earlier, or other work disturbed
    /// that calibration. A first run begins right after its build, which keeps the machine busy for some seconds more.
    fn needs_late_calibration(&self) -> bool {
        let profile = &self.experiment.profile;
        !self.calibrates_first()
            || self.calibration.is_some_and(|found| calibrate::is_disturbed(found, profile))
    }

    /// Does what comes before a run's first stage: it removes the leftovers of killed runs, calibrates and builds the servers.
    async fn prepare_machine(&mut self, benchmarks: &mut Vec<Benchmark>, journal: &mut Journal) {
        self.testbed.remove_leftovers().await;
        if self.calibrates_first() {
            self.calibrate(journal).await;
        }
        let starts_early = !self.runs_one_at_a_time();
        Box::pin(self.testbed.build_servers(benchmarks, starts_early)).await;
        // If a requested server version cannot be obtained, the run must end. Keep only the benchmarks that lack their
        // version: `admit` reports them as missing, and no other server is started in vain.
        if benchmarks.iter().any(|benchmark| self.testbed.lacks_version(benchmark)) {
            benchmarks.retain(|benchmark| self.testbed.lacks_version(benchmark));
        }
    }

    /// Adds what is known of the servers so far to the journal's record, and saves the record.
    fn save(&self, journal: &mut Journal) -> anyhow::Result<()> {
        self.testbed.describe_servers(&mut journal.record);
        journal.save()
    }

    /// Whether no more load may follow: after a stop signal, or if a required subject is missing.
    pub(crate) fn is_over(&self, parts: &[Part]) -> bool {
        self.testbed.is_stopped() || parts.iter().any(|part| !part.journal.missing.is_empty())
    }

    /// Returns one benchmark for each subject of each part. A subject that cannot do what its load asks is recorded as
    /// skipped instead, before its servers are built.
    fn possible_benchmarks(&self, parts: &mut [Part]) -> Vec<Benchmark> {
        let Experiment { task, profile, require, .. } = self.experiment;
        // With `trials = "auto"` the rounds have a time budget, which also limits the warm-up.
        let is_on_budget = matches!(task, Task::Rounds) && profile.trials == Profile::AUTO_TRIALS;
        let mut benchmarks = Vec::new();
        for (index, Part { point, journal }) in parts.iter_mut().enumerate() {
            for request in &point.subjects {
                if let Some(reason) = point.obstacle(request) {
                    journal.skip(&request.name, Skip::Unable(reason.to_owned()), require, self.testbed.ui());
                    continue;
                }
                benchmarks.push(Benchmark {
                    point: index,
                    request: request.clone(),
                    profile: point.profile.clone(),
                    warm_up: WarmUpPlan::from_profile(&point.profile, is_on_budget),
                    output: Rc::clone(&journal.output),
                    beside: Vec::new(),
                });
            }
        }
        benchmarks
    }

    /// Starts the servers of each benchmark, and adds its subject to the record or records why it is skipped. Returns
    /// the benchmarks that may get the load. An error ends the whole run.
    async fn admit(
        &mut self,
        benchmarks: Vec<Benchmark>,
        parts: &mut [Part],
    ) -> anyhow::Result<Vec<Benchmark>> {
        let mut ready = Vec::new();
        for benchmark in benchmarks {
            let Part { point, journal } = &mut parts[benchmark.point];
            let name = &benchmark.request.name;
            let (admitted, warnings) = Box::pin(self.testbed.admit(&benchmark)).await?;
            journal.warn(warnings);
            match admitted {
                Ok(mut subject) => {
                    if let Some(objective) = &point.objective {
                        objective.describe(&mut subject);
                    }
                    let ignored = point.ignored_keys.iter().filter(|(subject, _)| subject == name);
                    subject.ignored_keys = ignored.map(|(_, key)| key.clone()).collect();
                    // Allowances are the user's limits that permit some messages to fail.
                    subject.allowances = self.experiment.allowances();
                    subject.worker_limit_per_s = benchmark.profile.worker_limit_per_s();
                    journal.record.subjects.push(subject);
                    self.record_broken_passes(&benchmark, journal);
                    ready.push(benchmark);
                }
                Err(skip) => {
                    // A subject whose server version cannot be obtained counts as required, so skipping it ends the
                    // run.
                    let lacks_version = self.testbed.lacks_version(&benchmark);
                    let required =
                        if lacks_version { std::slice::from_ref(name) } else { &self.experiment.require };
                    journal.skip(name, skip, required, self.testbed.ui());
                }
            }
            self.save(journal)?;
            if self.testbed.is_stopped() {
                break;
            }
        }
        Ok(ready)
    }

    /// Warms the benchmarks up, and records how each warm-up went. The last point goes first, since it usually has the
    /// heaviest load, and servers that several points share are warmed up only once.
    async fn warm_up(&mut self, benchmarks: &[Benchmark], parts: &mut [Part]) {
        for benchmark in benchmarks.chunk_by(|a, b| a.point == b.point).rev().flatten() {
            // Of several workloads, the one with the most messages warms a server soonest.
            let benchmark = workloads::busiest(benchmark);
            if let Some(warm_up) = Box::pin(self.testbed.warm_up(benchmark)).await {
                parts[benchmark.point].journal.add_warm_up(&benchmark.request.name, warm_up);
            }
        }
    }

    /// Records the guarantees that a benchmark broke in warm-ups that the testbed began by itself.
    fn record_broken_passes(&mut self, benchmark: &Benchmark, journal: &mut Journal) {
        for pass in self.testbed.take_broken_passes(benchmark) {
            journal.add_broken_pass(&benchmark.request.name, pass);
        }
    }

    /// Measures the harness itself, and keeps the least disturbed result of the run. A short calibration, which a run
    /// gets if it compares no speeds, is not repeated. A failure is noted in the journal, and the run goes on.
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

    /// Copies the calibration into the journal's record, with a warning if it was a short one.
    fn record_calibration(&self, journal: &mut Journal) {
        journal.record.calibration = self.calibration;
        if self.calibration.is_some() {
            journal.warn(self.experiment.calibration_length().warning());
        }
    }

    /// Does each step that the schedule asks for, until the schedule ends or a stop signal comes. The schedule's time
    /// counts from `servers_built_at`, the moment when the servers were built.
    async fn follow_schedule(
        &mut self,
        schedule: &mut dyn Schedule,
        benchmarks: &[Benchmark],
        parts: &mut [Part],
        servers_built_at: Instant,
    ) -> anyhow::Result<()> {
        schedule.begin(benchmarks, self.testbed.now() - servers_built_at);
        while !self.testbed.is_stopped() {
            let records: Vec<_> = parts.iter().map(|part| &part.journal.record).collect();
            let Some(step) = schedule.next(benchmarks, &records, self.testbed.now() - servers_built_at)
            else {
                break;
            };
            match step {
                Step::Say(line) => self.testbed.ui().say_stage(&line),
                Step::WarmUp(index) => self.warm_up(std::slice::from_ref(&benchmarks[index]), parts).await,
                Step::DrawProvisionalReport(why) => {
                    parts[0].journal.report_provisionally(&why, self.testbed.ui())?;
                }
                Step::RunTrial(order) => {
                    let benchmark = &benchmarks[order.benchmark];
                    self.run_ordered_trial(&order, benchmark, schedule, parts, servers_built_at).await?;
                }
            }
        }
        Ok(())
    }

    /// Runs the trial that `order` describes, and gives its result to the schedule, the user and the journal.
    async fn run_ordered_trial(
        &mut self,
        order: &TrialOrder,
        benchmark: &Benchmark,
        schedule: &mut dyn Schedule,
        parts: &mut [Part],
        servers_built_at: Instant,
    ) -> anyhow::Result<()> {
        let name = &benchmark.request.name;
        // The progress shows "trial n of total", and that total has no climbs (the trials of a curve).
        let is_first_trial = self.trials_begun == 0;
        if !matches!(order.purpose, Purpose::Climb { .. }) {
            self.trials_begun += 1;
        }
        let bar = open_bar(self.testbed.ui(), name, order, self.trials_begun, servers_built_at);
        let params = self.trial_params(order)?;
        let result = self.run_trial(benchmark, order.needs_fresh_servers, &params, &bar).await;
        // After the first trial, the run has figures that are worth keeping, and its flags have worked.
        if is_first_trial && let Some(reason) = self.testbed.wrong_requests() {
            return Err(Misnamed(reason).into());
        }
        self.record_broken_passes(benchmark, &mut parts[benchmark.point].journal);
        let Some(result) = result else {
            bar.end(INTERRUPTED);
            return Ok(());
        };

        let mut results = result.by_workload(1 + benchmark.beside.len());
        for (own, result) in benchmark.with_those_beside().zip(&mut results) {
            if let TrialResult::Interrupted(finished) = result {
                finished.result.trial.cut_short = Some(INTERRUPTED.to_owned());
            }
            if let TrialResult::Whole(finished) | TrialResult::Interrupted(finished) = result {
                // Add what the shards could not know, before the schedule judges the trial.
                parts[own.point].journal.complete_trial(name, finished);
            }
        }
        if self.testbed.is_at_fixed_limit() {
            schedule.give_up(order.benchmark);
        }
        let records = benchmark.with_those_beside().map(|own| &parts[own.point].journal.record);
        schedule.see_workloads(benchmark, order, &Vec::from_iter(results.iter().zip(records)));
        for (own, result) in benchmark.with_those_beside().zip(results) {
            let journal = &mut parts[own.point].journal;
            let Decision { keep, line_for_user } =
                schedule.take_result(own, order, &result, &mut journal.record);
            let of_workload = own.profile.among.as_ref().map(|among| bar.of_workload(&among.name));
            close_bar(
                of_workload.as_ref().unwrap_or(&bar),
                &result,
                line_for_user.as_deref(),
                &journal.record,
            );
            journal.add_trial(name, &order.purpose, result, keep);
            self.save(journal)?;
        }
        if benchmark.profile.among.is_none() {
            self.show_results(&parts[benchmark.point].journal);
        }
        Ok(())
    }

    /// Returns what the testbed must know to run the trial of `order`, which is the latest that has begun.
    fn trial_params<'o>(&self, order: &'o TrialOrder) -> anyhow::Result<TrialParams<'o>> {
        // The label makes the names of the trial's queues and files unique.
        let label = match order.purpose {
            Purpose::Round { round, .. } => round.to_string(),
            Purpose::Climb { number } => format!("curve-{number}"),
            Purpose::Probe { .. } | Purpose::Hold { .. } => self.trials_begun.to_string(),
        };
        let index = match order.purpose {
            Purpose::Round { round, .. } => round,
            Purpose::Climb { .. } | Purpose::Probe { .. } | Purpose::Hold { .. } => 0,
        };
        let position = order.position.try_into()?;
        Ok(TrialParams {
            label,
            index,
            position,
            is_warm_up: false,
            profile: &order.profile,
            beside: &order.beside,
        })
    }

    /// Puts the results so far into the terminal's table, unless the last update was too recent. Call it only between
    /// trials, since computing the results would disturb one.
    fn show_results(&mut self, journal: &Journal) {
        let began = self.testbed.now();
        if self.next_table_update.is_some_and(|due| due <= began) {
            self.testbed.ui().show_results(so_far(&journal.record.encode()));
            // Pause in proportion to the time that this took, so that updates stay a small share of the run.
            self.next_table_update = Some(began + (self.testbed.now() - began) * TABLE_PAUSE_FACTOR);
        }
    }

    /// Runs one trial, on fresh servers if it needs them. Returns `None` if such a trial failed after a stop signal:
    /// the signal has probably broken off the servers' start, which is no failure of the subject.
    async fn run_trial(
        &mut self,
        benchmark: &Benchmark,
        needs_fresh_servers: bool,
        params: &TrialParams<'_>,
        bar: &TrialBar,
    ) -> Option<TrialResult> {
        let result = if needs_fresh_servers {
            self.testbed.discard_servers(benchmark).await;
            // Fresh servers warm up with the load that they will get.
            let with_this_load = Benchmark { profile: params.profile.clone(), ..benchmark.clone() };
            self.testbed.trial(&with_this_load, params, bar).await
        } else {
            self.testbed.trial(benchmark, params, bar).await
        };
        if matches!(result, TrialResult::Failed(_)) && needs_fresh_servers && self.testbed.is_stopped() {
            return None;
        }
        Some(result)
    }

    /// Judges a part and draws its report. `gates` are the user's pass/fail limits. With `None`, neither gates nor the
    /// growth of the subject's resources over time are checked.
    pub(crate) fn finish(&self, part: Part, gates: Option<&Gates>) -> anyhow::Result<RunReport> {
        let Part { point, mut journal } = part;
        let is_interrupted = self.testbed.is_stopped();
        journal.close(is_interrupted);
        let judges_growth = gates.is_some() && point.profile.judge_growth;
        journal.judge(gates.unwrap_or(&Gates::default()), judges_growth, is_interrupted);
        journal.finish(is_interrupted, gates.and_then(|gates| gates.baseline.as_ref()))
    }
}

/// Opens the progress bar for a trial of the subject `name`. `number` counts the trials of the run, and a time budget
/// counts from `servers_built_at`.
fn open_bar(ui: &Ui, name: &str, order: &TrialOrder, number: usize, servers_built_at: Instant) -> TrialBar {
    let planned_length = order.profile.planned_duration();
    match order.purpose {
        Purpose::Round { round, extent: Extent::Trials(total) } => {
            ui.trial(name, round + 1, number, total, planned_length)
        }
        Purpose::Round { round, extent: Extent::Budget(budget) } => {
            // The total is unknown (0), so the bar shows what is left of the budget.
            ui.trial(name, round + 1, number, 0, planned_length)
                .within(budget.saturating_sub(servers_built_at.elapsed()))
        }
        Purpose::Probe { rate_per_s, kind } => {
            let step = match kind {
                ProbeKind::Growth => "growing",
                ProbeKind::Bisection => "closing in",
                ProbeKind::Confirmation => "confirming",
            };
            ui.work_on(
                name,
                format!("[{number}] {name}, {step} at {}", per_second(rate_per_s)),
                planned_length,
            )
        }
        Purpose::Climb { number } => ui.work_on(name, format!("{name}, ramp {number}"), planned_length),
        hold @ Purpose::Hold { .. } => ui.work_on(name, format!("[{number}] {name}, {hold}"), planned_length),
    }
}

/// Ends a trial's bar with its failure, with the schedule's `verdict` if there is one, or else with its figures.
fn close_bar(bar: &TrialBar, result: &TrialResult, verdict: Option<&str>, record: &Run) {
    let trial = match result {
        TrialResult::Whole(finished) | TrialResult::Interrupted(finished) => finished.judged(record),
        TrialResult::Failed(reason) => return bar.fail(reason),
    };
    if let Some(verdict) = verdict {
        // A routine line only repeats what the terminal's table has. An interrupted or broken trial must stand out.
        let is_routine = matches!(result, TrialResult::Whole(_)) && !trial.is_broken();
        if is_routine {
            bar.end_routine(verdict);
        } else {
            bar.end(verdict);
        }
        return;
    }
    let disturbed = trial.phases.iter().filter(|phase| phase.measured && phase.is_disturbed());
    let disturbed: Vec<&str> = disturbed.map(|phase| phase.name.as_str()).collect();
    if !disturbed.is_empty() {
        bar.remark(&format!("the machine disturbed {}", disturbed.join(", ")));
    }
    bar.finish(&trial);
}
