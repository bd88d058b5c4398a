//! The trials of a comparison, round by round, in an order that rotates: as many as were asked for, or until the main
//! comparisons are decided.

use std::time::Instant;

use queuebench_reports::answer::{Undecided, imprecise, undecided};
use queuebench_reports::record::Warning;
use queuebench_reports::statistics::{TRIALS_MIN, summarize};
use tokio_util::sync::CancellationToken;

use super::pass::Pass;
use super::{STOP_DEADLINE, Servers, Work};
use crate::profile::Profile;
use crate::subject::SubjectRequest;
use crate::ui::Ui;

/// However much time there is, no comparison gets more trials.
const ROUNDS_MAX: u32 = 100;

/// A trial's place in the run.
struct Turn {
    /// The subject's place in the record.
    at: usize,
    round: u32,
    /// Among the `of` trials of the round.
    position: usize,
    of: usize,
}

impl Work {
    pub(super) async fn rounds(
        &mut self,
        requests: &[SubjectRequest],
        servers: &Servers,
        ui: &Ui,
        stop: &CancellationToken,
    ) -> anyhow::Result<()> {
        if self.spec.profile.trials != Profile::AUTO_TRIALS {
            let everybody: Vec<usize> = (0..requests.len()).collect();
            for round in 0..self.spec.profile.trials {
                self.round(round, &everybody, requests, servers, ui, stop).await?;
            }
            return Ok(());
        }
        let mut places: Vec<usize> = (0..requests.len()).collect();
        for round in 0..ROUNDS_MAX {
            let begun = Instant::now();
            self.round(round, &places, requests, servers, ui, stop).await?;
            if stop.is_cancelled() || (round as usize) + 1 < TRIALS_MIN {
                continue;
            }
            let mut so_far = self.record.clone();
            summarize(&mut so_far);
            let (open, vague) = (undecided(&so_far), imprecise(&so_far));
            let (state, told) = if open.is_empty() {
                ("not yet within a factor of 2", &vague)
            } else {
                ("not decided yet", &open)
            };
            let left = self.spec.profile.budget.0.saturating_sub(self.begun.elapsed());
            if told.is_empty() || left < begun.elapsed() {
                if !open.is_empty() {
                    self.warn_of_the_budget(&open);
                }
                break;
            }
            let names: Vec<&str> = told.iter().map(|one| one.what.as_str()).collect();
            ui.say(&format!("{state}: {}; {} s are left", names.join("; "), left.as_secs()));
            // A subject that is told apart from all others needs no more trials.
            places.retain(|place| open.iter().chain(&vague).any(|one| one.subjects.contains(place)));
        }
        Ok(())
    }

    /// One trial of each of some subjects.
    async fn round(
        &mut self,
        round: u32,
        places: &[usize],
        requests: &[SubjectRequest],
        servers: &Servers,
        ui: &Ui,
        stop: &CancellationToken,
    ) -> anyhow::Result<()> {
        for position in 0..places.len() {
            let at = places[(position + round as usize) % places.len()];
            let turn = Turn { at, round, position, of: places.len() };
            self.trial(&requests[at], turn, servers, ui, stop).await?;
        }
        Ok(())
    }

    /// A single round in which only one subject's servers run at a time. A server that recovers from a broken disk
    /// needs the cores that dozens of idle ones would take.
    pub(super) async fn one_at_a_time(
        &mut self,
        wanted: &[SubjectRequest],
        servers: &mut Servers,
        ui: &Ui,
        stop: &CancellationToken,
    ) -> anyhow::Result<()> {
        self.calibrate(ui, stop).await;
        for (position, one) in wanted.chunks(1).enumerate() {
            if stop.is_cancelled() || !self.missing.is_empty() {
                break;
            }
            let at = self.record.subjects.len();
            if let Some(request) = self.start_subjects(one, servers, ui, stop).await?.first() {
                self.warm_up(at, request, servers, ui, stop).await;
                self.trial(request, Turn { at, round: 0, position, of: wanted.len() }, servers, ui, stop)
                    .await?;
            }
            servers.stop(STOP_DEADLINE, ui).await;
        }
        Ok(())
    }

    async fn trial(
        &mut self,
        request: &SubjectRequest,
        Turn { at, round, position, of }: Turn,
        servers: &Servers,
        ui: &Ui,
        stop: &CancellationToken,
    ) -> anyhow::Result<()> {
        if stop.is_cancelled() {
            return Ok(());
        }
        let rounds = Some(self.spec.profile.trials).filter(|trials| *trials != Profile::AUTO_TRIALS);
        // Nobody knows yet how many it will take.
        let total = rounds.map_or(0, |rounds| rounds as usize * of);
        let number = round as usize * of + position + 1;
        let bar = ui.trial(&request.name, round + 1, number, total, self.spec.profile.planned_duration());
        let left = self.spec.profile.budget.0.saturating_sub(self.begun.elapsed());
        let bar = if rounds.is_none() { bar.within(left) } else { bar };
        let position = u32::try_from(position)?;
        let pass = Pass { label: round.to_string(), index: round, position, profile: &self.spec.profile };
        match self.pass(request, &pass, servers, &bar, stop).await {
            Ok(finished) => {
                let trial = &finished.result.record.trial;
                bar.finish(trial);
                // What was interrupted while it warmed up proves nothing.
                if trial.phases.iter().any(|phase| phase.measured) {
                    self.take(at, finished);
                }
            }
            Err(failure) => {
                bar.fail(&format!("{failure:#}"));
                self.failures.push(format!("{} trial {}: {failure:#}", request.name, round + 1));
            }
        }
        self.save()
    }

    fn warn_of_the_budget(&mut self, open: &[Undecided]) {
        let names: Vec<&str> = open.iter().map(|one| one.what.as_str()).collect();
        self.record.warnings.push(Warning {
            code: "budget-spent".to_owned(),
            subject: None,
            text: format!(
                "The budget of {} was spent before all was decided: {}. A longer --budget may tell.",
                self.spec.profile.budget,
                names.join("; ")
            ),
        });
    }
}
