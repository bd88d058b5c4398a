//! The messages of one phase of a trial that were due and never served.

use queuebench_model::{Doubt, LoadVerdict, Phase, Trial, condition::LedgerCount};

use super::Figures;
use crate::{
    conclusion::table::{held_consumers_back, unanswered},
    text::{and, count},
};

/// Those that the user planned or allowed are only in `left_out`.
#[derive(Clone, Copy, Default)]
pub(in crate::conclusion) struct Failures {
    pub(in crate::conclusion) refused: u64,
    pub(in crate::conclusion) unanswered: u64,
    pub(super) unsent: u64,
    /// Summed over the consumer groups, as is the next.
    pub(super) undelivered: u64,
    pub(super) dead_letters: u64,
    /// Those among them that we may have held back, that had an expired token, or that were done where we could not see it.
    pub(super) unproven: u64,
    pub(super) left_out: u64,
    /// How often each message is counted here: once for each consumer group, or once where a figure ends at the response.
    copies: u64,
    due: u64,
}

impl Figures<'_> {
    /// How many requests were refused, and how many got no answer, as far as no limit allows them.
    pub(in crate::conclusion) fn requests_not_carried(&self, trial: &Trial, phase: &Phase) -> (u64, u64) {
        if self.grants.allow_error_share(&phase.name, phase.errors + phase.unknown, phase.ended()) {
            return (0, 0);
        }
        let mut refused = phase.errors;
        if self.grants.allow_errors(&phase.name, refused)
            || self.grants.allow_count(LedgerCount::Rejected, trial.delivery.rejected.max(refused))
        {
            refused = 0;
        }
        let mut without_answer = unanswered(trial, phase);
        if self.grants.allow_count(LedgerCount::Unknown, trial.delivery.unknown.max(without_answer)) {
            without_answer = 0;
        }
        (refused, without_answer)
    }

    /// Up to the response. A request that a planned fault hit is part of that fault's cost, and not of the latency.
    pub(in crate::conclusion) fn failed_requests(&self, trial: &Trial, phase: &Phase) -> Failures {
        let (mut refused, mut without_answer) = self.requests_not_carried(trial, phase);
        if trial.faults.iter().any(|fault| fault.start_s < phase.end_s) {
            // A record before 0.1.5 does not tell which requests its faults hit.
            let hit = |of: fn(&queuebench_model::MessagesHit) -> u64| match &trial.fault_costs[..] {
                [] => u64::MAX,
                costs => costs.iter().map(|cost| of(&cost.hit)).sum(),
            };
            refused = refused.saturating_sub(hit(|hit| hit.rejected));
            without_answer = without_answer.saturating_sub(hit(|hit| hit.unknown));
        }
        let is_busy = phase.is_disturbed() && self.kind.sees_its_work;
        let may_be_ours = is_busy || phase.load_verdict == LoadVerdict::GeneratorLimited;
        let held_back = if may_be_ours { phase.unsent } else { 0 };
        Failures {
            refused,
            unanswered: without_answer,
            unsent: phase.unsent,
            unproven: held_back + refused.min(trial.refused_after_expiry()),
            left_out: phase.errors + phase.unknown - refused - without_answer,
            copies: 1,
            due: phase.ended() + phase.unsent,
            ..Failures::default()
        }
    }

    /// Up to the consumers.
    pub(super) fn failed_deliveries(&self, trial: &Trial, phase: &Phase) -> Failures {
        let mut all = self.failed_requests(trial, phase);
        if !self.kind.has_consumers {
            return all;
        }
        all.copies = self.run.profile.consumer_groups.max(1);
        all.unproven *= all.copies;
        let owed = |phase: &Phase| phase.acknowledged() * all.copies;
        let ended = |phase: &Phase| {
            phase.end_to_end_us.count
                + phase.consumers.as_ref().map_or(0, |jobs| jobs.dead_lettered + jobs.cleared)
        };
        let gap = |phase: &Phase| owed(phase).saturating_sub(ended(phase));
        let witness = trial.witness.as_ref().filter(|witness| !witness.is_apart);
        let lost = trial.delivery.lost.saturating_sub(witness.map_or(0, |witness| witness.delivery.lost));
        // A message that arrived without an acknowledgement hides a missing one. So the ledger has the last word.
        let missing = lost + trial.not_received;
        let elsewhere: u64 = trial.phases.iter().filter(|other| other.name != phase.name).map(gap).sum();
        let undelivered = gap(phase).max(missing.saturating_sub(elsewhere)).min(missing).min(owed(phase));
        let arrived_unanswered = (ended(phase) + undelivered).saturating_sub(owed(phase)) / all.copies;
        all.unanswered = all.unanswered.saturating_sub(arrived_unanswered);

        let is_planned = !trial.faults.is_empty();
        let allowed =
            if is_planned || self.grants.allow_loss(self.run, trial) { undelivered.min(lost) } else { 0 };
        all.undelivered = undelivered - allowed;
        let is_unseen = matches!(trial.doubt, Some(Doubt::Unreadable(_)))
            || trial.service.as_ref().is_some_and(|service| service.may_be_done);
        if is_unseen || held_consumers_back(phase) {
            all.unproven += all.undelivered.min(trial.not_received);
        }
        let dead_letters = phase.consumers.as_ref().map_or(0, |jobs| jobs.dead_lettered);
        let work = &self.run.profile.work;
        let makes_jobs_fail =
            is_planned || work.fail.is_some() || work.always_fail.is_some() || !work.events.is_empty();
        if !makes_jobs_fail && !self.grants.allow_count(LedgerCount::DeadLetters, trial.dead_letters()) {
            all.dead_letters = dead_letters;
        }
        all.left_out += (allowed + dead_letters - all.dead_letters).div_ceil(all.copies);
        // The ledger has those of a service as lost.
        let of_service = trial.dead_letters_of_service().map_or(0, |letters| letters.ours);
        let of_service = of_service.min(all.undelivered).min(lost);
        all.undelivered -= of_service;
        all.dead_letters += of_service;
        all
    }
}

impl Failures {
    /// How many latencies they stand for.
    pub(super) fn total(self) -> u64 {
        (self.refused + self.unanswered + self.unsent) * self.copies + self.undelivered + self.dead_letters
    }

    /// As one consumer group sees them.
    pub(super) fn messages(self) -> f64 {
        self.total() as f64 / self.copies as f64
    }

    pub(super) fn share(self) -> f64 {
        self.messages() / self.due.max(1) as f64
    }

    /// Like `of 360 messages, 266 were refused and 2 never arrived`. `things` is what the run counts. Behind a
    /// URL, a status like 500 leaves a request's fate unknown too.
    pub(super) fn words(self, things: &str, has_url: bool) -> String {
        let parts = [
            (self.refused, "failed or {were} refused"),
            (self.unanswered, if has_url { "got an error or no response" } else { "got no response" }),
            (self.unsent, "{were} never sent"),
            (self.undelivered.div_ceil(self.copies), "did not arrive"),
            (self.dead_letters.div_ceil(self.copies), "ended in the dead-letter queue"),
        ];
        let part = |(number, what): (u64, &str)| {
            format!("{} {}", count(number), what.replace("{were}", if number == 1 { "was" } else { "were" }))
        };
        let parts = Vec::from_iter(parts.into_iter().filter(|(number, _)| *number > 0).map(part));
        format!("of {} {things}, {}", count(self.due), and(&parts))
    }
}
