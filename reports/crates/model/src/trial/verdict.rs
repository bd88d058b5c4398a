//! The one function that judges a trial from its [facts](Fact).
//!
//! It decides three things, in this order: which of the missing messages are lost, which anomalies break the promise, and
//! why the trial proves nothing. No other code sets those.

use super::{DeliveryVerdict, Doubt, Fact, LedgerEnd, ProgramFigures, Trial, Violation, ViolationKind};

/// It follows the count of the lost messages.
pub const NEVER_RECEIVED: &str = "acknowledged messages were never received";

/// The verdict while it is worked out.
#[derive(Default)]
struct Draft {
    lost: u64,
    not_received: u64,
    violations: Vec<Violation>,
    cause: Option<String>,
}

impl Draft {
    fn doubt_loss(&mut self) {
        self.not_received += std::mem::take(&mut self.lost);
    }

    fn excuse(&mut self, kind: ViolationKind) {
        self.violations.retain(|violation| violation.kind != kind);
    }

    fn blame_for_loss(&mut self, what: &str) {
        if self.lost > 0 {
            self.violations
                .push(Violation { kind: ViolationKind::Lost, sentence: format!("{} {what}", self.lost) });
        }
    }
}

impl Trial {
    pub(super) fn judge(&mut self) {
        let mut draft = Draft { lost: self.delivery.lost + self.not_received, ..Draft::default() };
        let mut ledger = None;
        let mut unproven = None;
        for fact in &self.facts {
            match fact {
                Fact::Counted(end) => ledger = Some(end.clone()),
                Fact::NotReceived(count) => {
                    draft.not_received = draft.lost.min(*count);
                    draft.lost -= draft.not_received;
                }
                Fact::Anomaly(violation) => draft.violations.push(violation.clone()),
                Fact::Unproven(cause) => unproven = Some(cause.clone()),
                _ => {}
            }
        }
        if let Some(end) = ledger {
            self.weigh_ledger(&mut draft, end);
            self.weigh_held_jobs(&mut draft);
            self.weigh_witness(&mut draft);
        }
        draft.cause = unproven.or(draft.cause);
        self.weigh_excuses(&mut draft);

        self.delivery.lost = draft.lost;
        self.not_received = draft.not_received;
        self.not_verified = draft.cause;
        self.delivery.verdict =
            if draft.violations.is_empty() { DeliveryVerdict::Kept } else { DeliveryVerdict::Violated };
        draft.violations.retain(|violation| !violation.sentence.is_empty());
        (self.violation_kinds, self.delivery.violations) =
            draft.violations.into_iter().map(|violation| (violation.kind, violation.sentence)).unzip();
        self.name_cause();
    }

    /// A message is lost only if a working reader saw the end of the queue without it.
    fn weigh_ledger(
        &mut self,
        draft: &mut Draft,
        LedgerEnd { acknowledged, missing, unfinished }: LedgerEnd,
    ) {
        draft.lost = missing;
        self.delivery.drain_deadline_passed &= missing > 0 && unfinished.is_some();
        let is_owed = missing > 0 && !self.delivery.promise.is_at_most_once();
        // A server that obeys its delivery limit breaks no promise.
        let limit = self.delivery_limit.as_ref();
        let limit = limit.filter(|limit| is_owed && limit.may_be_used_up.is_none_or(|most| missing <= most));
        if unfinished.is_some() || limit.is_some() {
            draft.excuse(ViolationKind::Lost);
        }
        let of_limit = limit
            .filter(|limit| unfinished.is_some() || missing > limit.used_up)
            .map(|limit| format!("the server may have dropped them at {}", limit.setting));
        // Even a queue that may lose messages can still hold those that nobody could read.
        let is_unread = missing > 0 && matches!(self.doubt, Some(Doubt::Unreadable(_)));
        let why = unfinished.into_iter().chain(of_limit).reduce(|first, second| format!("{first}; {second}"));
        draft.cause = match why {
            Some(why) if is_owed || is_unread => {
                draft.doubt_loss();
                Some(format!("consumers did not receive {missing} of the acknowledged messages, and {why}"))
            }
            Some(why) if matches!(self.doubt, Some(Doubt::Unreadable(_) | Doubt::Unsettled(_))) => Some(why),
            _ if acknowledged == 0 => Some("nothing was acknowledged".to_owned()),
            _ if missing == 0 && self.queue_gone.is_some() => {
                Some("its queue was gone after the fault, but consumers already had every message".to_owned())
            }
            _ => None,
        };
        // The reader of a service's broker knows better what is open.
        if self.service.is_some() && acknowledged > 0 {
            draft.cause = None;
        }
    }

    /// A framework may hold a dead worker's jobs for an hour, so no trial sees the end of its queue. But if more jobs are
    /// missing than the idle queue holds, the others are lost. A job that a worker started and never ended may still be
    /// running, so it is neither held nor lost. The queue may also hold finished jobs, so the loss is a lower bound.
    fn weigh_held_jobs(&mut self, draft: &mut Draft) {
        let (Some(program), Some(Doubt::Unsettled(why))) = (self.program, &mut self.doubt) else { return };
        let missing = draft.lost + draft.not_received;
        let held = program.final_depth.filter(|_| !program.cannot_count_held);
        draft.lost = held.map_or(0, |held| missing.saturating_sub(held + program.unended));
        draft.not_received = missing - draft.lost;
        if held == Some(0) && program.unended == 0 {
            // Only the depth after the end of the workers can have shown this.
            *why = "the queue was empty once the workers had ended".to_owned();
            self.delivery.drain_deadline_passed = false;
            draft.cause = None;
        } else {
            *why = whereabouts(&program, draft.not_received).unwrap_or(why.clone());
            draft.cause = Some(why.clone());
        }
        if !self.delivery.promise.is_at_most_once() {
            draft.blame_for_loss(NEVER_RECEIVED);
        }
    }

    /// The servers acknowledged the witness's messages like any others, so what happened to them counts too.
    fn weigh_witness(&self, draft: &mut Draft) {
        let Some(witness) = &self.witness else { return };
        if !witness.is_apart {
            draft.lost += witness.delivery.lost;
        }
        let in_witness = |text: &str| format!("in the control queue, {text}");
        for Violation { kind, sentence } in witness.violations() {
            draft.violations.push(Violation { kind, sentence: in_witness(&sentence) });
        }
        // The load's own cause says more.
        draft.cause = draft.cause.take().or(witness.not_verified.as_deref().map(in_witness));
    }

    /// Lost messages stay counted, also where losing them breaks no promise.
    fn weigh_excuses(&self, draft: &mut Draft) {
        let has = |fact: Fact| self.facts.contains(&fact);
        // Beside a fault, nobody knows whether the limit or the fault took a message.
        let mut may_lose =
            has(Fact::FaultBeyondPromise) || has(Fact::DroppedAtLimit) && self.faults.is_empty();
        for fact in &self.facts {
            let (Fact::DroppingPolicy(cause) | Fact::RanTwice(cause)) = fact else { continue };
            if matches!(fact, Fact::RanTwice(_)) {
                draft.violations.clear();
            }
            may_lose |= draft.lost > 0;
            draft.doubt_loss();
            draft.cause = Some(cause.clone());
        }
        if may_lose {
            draft.excuse(ViolationKind::Lost);
            // A log that lost its tail gives those positions to new messages.
            draft.excuse(ViolationKind::Diverged);
            // A server that lost its notes on deliveries cannot mark a late repeat as redelivered.
            let counts = &self.delivery;
            if counts.reordered.saturating_sub(counts.reordered_redelivered) <= counts.duplicated {
                draft.excuse(ViolationKind::Reordered);
            }
        }
        let Some(service) = &self.service else { return };
        if service.has_gap && service.may_be_done {
            draft.doubt_loss();
        } else if let Some(letters) = &service.dead_letters {
            // Other messages may still come, but not one that was read among the dead letters.
            let dead = letters.ours.saturating_sub(draft.lost).min(draft.not_received);
            draft.not_received -= dead;
            draft.lost += dead;
        }
        // Only the user can excuse a result: what a broker may drop says nothing of the service's own work.
        draft.excuse(ViolationKind::Lost);
        if !has(Fact::MissingResultsAllowed) && (service.results.is_some() || !may_lose) {
            let are_dead = service.dead_letters.as_ref().is_some_and(|letters| letters.ours >= draft.lost);
            draft.blame_for_loss(if are_dead {
                "messages were dead-lettered"
            } else {
                "messages had no result"
            });
        }
    }

    /// Of a trial that proves nothing, names the cause behind the others.
    fn name_cause(&mut self) {
        let mut facts = self.facts.clone();
        facts.sort_by_key(|fact| match fact {
            Fact::Shortage(_) => 1,
            Fact::ServerEnded(_) => 2,
            Fact::MachineLimit(_) => 3,
            _ => 0,
        });
        let has_failures = self.delivery.acknowledged < self.delivery.attempted;
        for fact in facts {
            self.not_verified = Some(match (fact, self.outcome().cause()) {
                (Fact::Incomplete(cause), None) => cause,
                (Fact::Shortage(what), Some(_)) => format!("the load ended early, because {what}"),
                (Fact::ServerEnded(ending), Some(cause)) => format!("{ending}; {cause}"),
                (Fact::MachineLimit(limit), cause) if cause.is_some() || has_failures => limit,
                _ => continue,
            });
        }
    }
}

/// Where the `open` jobs are, which are neither done nor lost; `None` if the drain's own count says it. That count has
/// every job that may still come, in the queue or not.
fn whereabouts(program: &ProgramFigures, open: u64) -> Option<String> {
    let unended = program.unended.min(open - program.held(open));
    let unseen = open - program.held(open) - unended;
    let held = program.final_depth.unwrap_or_else(|| program.held(open));
    let parts = [
        (held, format!("the queue still had {held}")),
        (
            unended,
            format!("workers had started {unended} of the jobs and written neither `done` nor `failed`"),
        ),
        (
            unseen,
            format!(
                "{unseen} of the jobs had not arrived, and your program cannot count the jobs that its workers have"
            ),
        ),
    ];
    let parts: Vec<_> = parts.into_iter().filter(|(jobs, _)| *jobs > 0).map(|(_, text)| text).collect();
    let is_plain = program.final_depth.is_none() && unended + unseen == 0;
    (!is_plain && !parts.is_empty()).then(|| format!("at the drain_deadline, {}", parts.join("; ")))
}

#[cfg(test)]
mod tests;
