//! The one loop of all runs: it skips, starts, admits, warms up and tries.
//!
//! A run goes through it once for its rounds or its capacity search, and once more for each follow-up.

use std::rc::Rc;
use std::time::Instant;

use queuebench_model::ProbeKind;
use queuebench_queue::with_causes;
use queuebench_reports::record::Calibration;

use super::environment::CpuTicks;
use super::experiment::probe::per_second;
use super::experiment::{Gates, Point, RunSpec, Task};
use super::site::Skip;
use super::site::cell::{Cell, TrialResult};
use super::site::trial_process::TrialParams;
use super::site::warm_up::WarmUpPlan;
use super::trial::calibrate;
use crate::profile::Profile;
use crate::ui::{TrialBar, Ui};

mod any_site;
pub(crate) mod follow_up;

pub(crate) mod journal;
mod report;
pub(crate) mod schedule;

pub(crate) use any_site::AnySite;
use journal::Journal;
pub use report::RunReport;
use schedule::{Extent, Purpose, Schedule, Step, Turn};

const INTERRUPTED: &str = "the run was interrupted";
/// Why a hold that is due has no result. A killed run leaves this in its record.
const ENDED_EARLY: &str = "the run ended early";

pub(crate) struct Engine<'s, S> {
    pub(crate) spec: &'s RunSpec,
    pub(crate) site: S,
    calibration: Option<Calibration>,
    /// When the servers were built; `None` before the first stage.
    built: Option<Instant>,
    trials_begun: usize,
}

/// A point with the record of its trials.
pub(crate) struct Part {
    pub(crate) point: Point,
    pub(crate) journal: Journal,
}

impl<'s, S: AnySite> Engine<'s, S> {
    pub(crate) fn new(spec: &'s RunSpec, site: S) -> Self {
        Self { spec, site, calibration: None, built: None, trials_begun: 0 }
    }

    /// Tries the cells of these parts for as long as the schedule asks.
    pub(crate) async fn stage(
        &mut self,
        parts: &mut [Part],
        schedule: &mut dyn Schedule,
    ) -> anyhow::Result<()> {
        let mut cells = self.cells(parts);
        let (profile, is_first) = (&self.spec.profile, self.built.is_none());
        // A server that recovers from a disk fault needs the cores that dozens of idle ones would take.
        let is_one_at_a_time = is_first
            && matches!(self.spec.task, Task::Rounds)
            && profile.trials == 1
            && profile.breaks_disks();
        // The machine is idle now. But servers are busy for a second or two after their start, so without a warm-up
        // the calibration comes between their start and their first trial.
        let calibrates_first = is_one_at_a_time || !profile.warm_up_limit().is_zero();
        if is_first {
            self.site.sweep().await;
            if calibrates_first {
                self.calibrate(&mut parts[0].journal).await;
            }
            Box::pin(self.site.prepare(&cells, !is_one_at_a_time)).await;
            if cells.iter().any(|cell| self.site.lacks_version(cell)) {
                cells.retain(|cell| self.site.lacks_version(cell));
            }
        }
        let (built, mut ticks) = (*self.built.get_or_insert(self.site.now()), None);
        while !cells.is_empty() {
            let batch = cells.drain(..if is_one_at_a_time { 1 } else { cells.len() }).collect();
            let ready = self.admit(batch, parts).await?;
            if self.is_over(parts) {
                break;
            }
            if ready.is_empty() {
                continue;
            }
            // The count begins here: minutes of building servers would dilute the stolen share.
            ticks = ticks.or_else(CpuTicks::now).filter(|_| self.site.is_this_machine());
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
                self.site.clear().await;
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
        self.site.annotate(&mut journal.record);
        journal.save()
    }

    /// Whether no more load may follow: after a stop signal, or if a required subject is missing.
    pub(crate) fn is_over(&self, parts: &[Part]) -> bool {
        self.site.is_stopped() || parts.iter().any(|part| !part.journal.missing.is_empty())
    }

    /// Skips the subjects that cannot do what their load asks, before their servers are built.
    fn cells(&self, parts: &mut [Part]) -> Vec<Cell> {
        let is_on_budget =
            matches!(self.spec.task, Task::Rounds) && self.spec.profile.trials == Profile::AUTO_TRIALS;
        let mut cells = Vec::new();
        for (at, Part { point, journal }) in parts.iter_mut().enumerate() {
            for request in &point.subjects {
                if let Some(reason) = request.obstacle(&point.profile) {
                    journal.skip(&request.name, Skip::Unable(reason), &self.spec.require, self.site.ui());
                    continue;
                }
                cells.push(Cell {
                    point: at,
                    request: request.clone(),
                    profile: point.profile.clone(),
                    warm_up: WarmUpPlan::of(&point.profile, is_on_budget),
                    home: Rc::clone(&journal.home),
                });
            }
        }
        cells
    }

    /// Returns the cells whose servers run and may get the load.
    async fn admit(&mut self, cells: Vec<Cell>, parts: &mut [Part]) -> anyhow::Result<Vec<Cell>> {
        let mut ready = Vec::new();
        for cell in cells {
            let (Part { point, journal }, name) = (&mut parts[cell.point], &cell.request.name);
            let (admitted, warnings) = Box::pin(self.site.admit(&cell)).await?;
            journal.warn(warnings);
            match admitted {
                Ok(mut subject) => {
                    point.objective.iter().for_each(|objective| objective.describe(&mut subject));
                    let ignored = point.ignored_keys.iter().filter(|(subject, _)| subject == name);
                    subject.ignored_keys = ignored.map(|(_, key)| key.clone()).collect();
                    journal.record.subjects.push(subject);
                    ready.push(cell);
                }
                Err(skip) if self.site.lacks_version(&cell) => {
                    journal.skip(name, skip, std::slice::from_ref(name), self.site.ui())
                }
                Err(skip) => journal.skip(name, skip, &self.spec.require, self.site.ui()),
            }
            self.save(journal)?;
            if self.site.is_stopped() {
                break;
            }
        }
        Ok(ready)
    }

    /// The last point goes first, since it usually has the heaviest load.
    async fn warm_up(&mut self, cells: &[Cell], parts: &mut [Part]) {
        for cell in cells.chunk_by(|a, b| a.point == b.point).rev().flatten() {
            if let Some(warm_up) = Box::pin(self.site.warm_up(cell)).await {
                parts[cell.point].journal.take_warm_up(&cell.request.name, warm_up);
            }
        }
    }

    async fn calibrate(&mut self, journal: &mut Journal) {
        let length = self.spec.calibration_length();
        if length == calibrate::Length::Short && self.calibration.is_some() {
            return;
        }
        let request = calibrate::Request { load: &self.spec.profile, length, folder: journal.folder.path() };
        match Box::pin(self.site.calibrate(request)).await {
            Ok(latest) => self.calibration = calibrate::least_disturbed(self.calibration, latest),
            Err(failure) => journal.failures.push(format!("calibration: {}", with_causes(&*failure))),
        }
        self.record_calibration(journal);
    }

    fn record_calibration(&self, journal: &mut Journal) {
        journal.record.calibration = self.calibration;
        if self.calibration.is_some() {
            journal.warn(self.spec.calibration_length().warning());
        }
    }

    async fn follow(
        &mut self,
        schedule: &mut dyn Schedule,
        cells: &[Cell],
        parts: &mut [Part],
        built: Instant,
    ) -> anyhow::Result<()> {
        schedule.begin(cells, self.site.now() - built);
        while !self.site.is_stopped() {
            let records: Vec<_> = parts.iter().map(|part| &part.journal.record).collect();
            match schedule.next(cells, &records, self.site.now() - built) {
                None => break,
                Some(Step::Say(line)) => self.site.ui().say(&line),
                Some(Step::WarmUp(cell)) => self.warm_up(&cells[cell..=cell], parts).await,
                Some(Step::Report(why)) => {
                    parts[0].journal.report_provisionally(&why, self.site.ui())?;
                }
                Some(Step::Try(turn)) => {
                    let cell = &cells[turn.cell];
                    let (name, journal) = (&cell.request.name, &mut parts[cell.point].journal);
                    // The progress of the rounds counts towards their own total.
                    self.trials_begun += usize::from(!matches!(turn.purpose, Purpose::Climb { .. }));
                    let bar = bar(self.site.ui(), name, &turn, self.trials_begun, built);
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
                    let Some(result) = self.trial(cell, turn.needs_fresh_servers, &params, &bar).await else {
                        bar.end(INTERRUPTED);
                        break;
                    };
                    let (keep, line) = schedule.tell(cell, &turn, &result, &mut journal.record);
                    show(&bar, &result, line.as_deref());
                    journal.take(name, &turn.purpose, result, keep);
                    self.save(journal)?;
                }
            }
        }
        Ok(())
    }

    /// `None` if a stop signal came while its fresh servers started.
    async fn trial(
        &mut self,
        cell: &Cell,
        needs_fresh_servers: bool,
        params: &TrialParams<'_>,
        bar: &TrialBar,
    ) -> Option<TrialResult> {
        // Fresh servers warm up with the load that they will get.
        let fresh = needs_fresh_servers.then(|| Cell { profile: params.profile.clone(), ..cell.clone() });
        if needs_fresh_servers {
            self.site.discard(cell).await;
        }
        let mut result = self.site.trial(fresh.as_ref().unwrap_or(cell), params, bar).await;
        match &mut result {
            TrialResult::Failed(_) if needs_fresh_servers && self.site.is_stopped() => return None,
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
        let is_interrupted = self.site.is_stopped();
        journal.close(is_interrupted);
        let judges_growth = gates.is_some() && point.profile.judge_growth;
        journal.judge(gates.unwrap_or(&Gates::default()), judges_growth, is_interrupted);
        journal.finish(is_interrupted)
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
            ui.work(format!("[{number}] {name}, {step} at {}", per_second(rate_per_s)), planned)
        }
        Purpose::Climb { number } => ui.work(format!("{name}, climb {number}"), planned),
        hold @ Purpose::Hold { .. } => ui.work(format!("[{number}] {name}, {hold}"), planned),
    }
}

fn show(bar: &TrialBar, result: &TrialResult, line: Option<&str>) {
    let trial = match (result, line) {
        (TrialResult::Failed(reason), _) => return bar.fail(reason),
        (_, Some(line)) => return bar.end(line),
        (TrialResult::Whole(finished) | TrialResult::Interrupted(finished), None) => finished.trial(),
    };
    let disturbed = trial.phases.iter().filter(|phase| phase.measured && phase.is_disturbed());
    let disturbed: Vec<&str> = disturbed.map(|phase| phase.name.as_str()).collect();
    if !disturbed.is_empty() {
        bar.remark(&format!("the machine disturbed {}", disturbed.join(", ")));
    }
    bar.finish_trial(trial);
}
