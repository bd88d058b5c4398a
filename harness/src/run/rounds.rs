//! Runs the trials of a comparison in rounds and rotates the order of the subjects. It runs the requested number of
//! rounds or, with `auto`, continues until the main comparisons are decided.

use std::time::Instant;

use queuebench_queue::with_causes;
use queuebench_reports::answer::{Undecided, imprecise, undecided};
use queuebench_reports::statistics::{TRIALS_MIN, summarize};

use super::ActiveRun;
use super::trial_process::TrialParams;
use crate::profile::Profile;
use crate::subject::SubjectRequest;

/// Upper bound on the rounds of `auto`, whatever the time budget.
const ROUNDS_MAX: u32 = 100;

/// A trial's position in the run.
struct TrialSlot {
    /// The subject's index in the record.
    at: usize,
    round: u32,
    /// The trial's index within its round.
    position: usize,
    round_size: usize,
}

impl ActiveRun {
    pub(super) async fn rounds(&mut self, requests: &[SubjectRequest]) -> anyhow::Result<()> {
        let mut subjects: Vec<usize> = (0..requests.len()).collect();
        if self.spec.profile.trials != Profile::AUTO_TRIALS {
            for round in 0..self.spec.profile.trials {
                self.round(round, &subjects, requests).await?;
            }
            return Ok(());
        }
        for round in 0..ROUNDS_MAX {
            let begun = Instant::now();
            self.round(round, &subjects, requests).await?;
            if self.stop.is_cancelled() || (round as usize) + 1 < TRIALS_MIN {
                continue;
            }
            let mut so_far = self.record.clone();
            summarize(&mut so_far);
            let (open, too_wide) = (undecided(&so_far), imprecise(&so_far));
            let (state, pending) = if open.is_empty() {
                ("not yet within a factor of 2", &too_wide)
            } else {
                ("not decided yet", &open)
            };
            let left = self.spec.profile.budget.0.saturating_sub(self.begun.elapsed());
            if pending.is_empty() || left < begun.elapsed() {
                if !open.is_empty() {
                    self.warn_budget_spent(&open);
                }
                break;
            }
            let names: Vec<&str> = pending.iter().map(|one| one.what.as_str()).collect();
            self.ui.say(&format!("{state}: {}; {} s left", names.join("; "), left.as_secs()));
            // A subject needs no more trials once all its comparisons are decided and precise enough.
            subjects.retain(|subject| open.iter().chain(&too_wide).any(|one| one.subjects.contains(subject)));
        }
        Ok(())
    }

    /// Runs one trial for each of `subjects`, which are indices into the record.
    async fn round(
        &mut self,
        round: u32,
        subjects: &[usize],
        requests: &[SubjectRequest],
    ) -> anyhow::Result<()> {
        for position in 0..subjects.len() {
            let at = subjects[(position + round as usize) % subjects.len()];
            let slot = TrialSlot { at, round, position, round_size: subjects.len() };
            self.trial(&requests[at], slot).await?;
        }
        Ok(())
    }

    /// Runs a single round in which only one subject's servers are up at a time. A server that recovers from a disk
    /// fault needs the cores that dozens of idle ones would take.
    pub(super) async fn one_at_a_time(&mut self, wanted: &[SubjectRequest]) -> anyhow::Result<()> {
        for (position, one) in wanted.chunks(1).enumerate() {
            if self.stop.is_cancelled() || !self.missing.is_empty() {
                break;
            }
            let at = self.record.subjects.len();
            if let Some(request) = self.start_subjects(one).await?.first() {
                self.warm_up(at, request).await;
                self.trial(request, TrialSlot { at, round: 0, position, round_size: wanted.len() }).await?;
            }
            self.servers.stop().await;
        }
        Ok(())
    }

    async fn trial(
        &mut self,
        request: &SubjectRequest,
        TrialSlot { at, round, position, round_size }: TrialSlot,
    ) -> anyhow::Result<()> {
        if self.stop.is_cancelled() {
            return Ok(());
        }
        let rounds = Some(self.spec.profile.trials).filter(|trials| *trials != Profile::AUTO_TRIALS);
        // With `auto`, the number of trials is not known in advance.
        let total = rounds.map_or(0, |rounds| rounds as usize * round_size);
        self.trials_begun += 1;
        let number = self.trials_begun;
        let bar =
            self.ui.trial(&request.name, round + 1, number, total, self.spec.profile.planned_duration());
        let left = self.spec.profile.budget.0.saturating_sub(self.begun.elapsed());
        let bar = if rounds.is_none() { bar.within(left) } else { bar };
        let position = u32::try_from(position)?;
        let profile = self.spec.profile.clone();
        let pass = TrialParams { label: round.to_string(), index: round, position, profile: &profile };
        match self.pass_on_sound_servers(request, &pass, &bar).await {
            Ok(finished) => {
                self.shares_of_others.extend(finished.usage.share_of_others());
                let trial = &finished.result.record.trial;
                bar.finish(trial);
                // A trial that was interrupted during its warm-up has no measurements.
                if trial.phases.iter().any(|phase| phase.measured) {
                    self.take(at, finished);
                }
            }
            Err(failure) => {
                let failure = with_causes(&*failure);
                bar.fail(&failure);
                self.failures.push(format!("{} trial {}: {failure}", request.name, round + 1));
            }
        }
        self.save()
    }

    fn warn_budget_spent(&mut self, open: &[Undecided]) {
        let names: Vec<&str> = open.iter().map(|one| one.what.as_str()).collect();
        let text = format!(
            "The budget of {} ran out before these comparisons were decided: {}. A longer --budget may \
             decide them.",
            self.spec.profile.budget,
            names.join("; ")
        );
        self.warn("budget-spent", None, text);
    }
}
