//! Reads the figures that belong to no single trial: the ledger's sums, and whether most trials kept up.

use queuebench_model::{Holding, KeptUp, Phase, Trial, condition::LedgerCount};

use super::Judge;
use crate::{
    conclusion::figures::{FROM_BROKER, LACKS_TRIALS, Reading},
    run::{Proof, SubjectKind},
};

impl Judge<'_> {
    /// Whether a trial failed or ended early, so that every count is only a lower bound.
    pub(super) fn lacks_trials(&self) -> bool {
        self.subject.stages.failed_trials > 0 || self.subject.cut_short().is_some()
    }

    /// The verdict of most trials.
    pub(super) fn kept_up(&self, phase: &str) -> Reading {
        let row = self.table.row(self.subject, phase);
        let hides_work = |phase: &Phase| phase.watched.is_some_and(|watched| watched.hides_work);
        match row.keeping_up.map(|found| found.kept_up) {
            Some(KeptUp::Yes) if row.is_cut_short => Reading::unknown(LACKS_TRIALS),
            None if self.subject.trials.is_empty() => Reading::unknown(LACKS_TRIALS),
            // A longer load would not help.
            Some(KeptUp::NotDecided) if self.subject.phases().any(hides_work) => {
                Reading::unknown(FROM_BROKER)
            }
            kept_up => Reading::of_keeping_up(kept_up),
        }
    }

    fn has_ended_with_last_result(&self, trial: &Trial) -> bool {
        trial.has_results() && trial.dead_letters_of_service().is_none() && !self.run.profile.awaits_repeats
    }

    pub(super) fn count(&self, count: LedgerCount) -> Reading {
        let subject = self.subject;
        let trials = || subject.trials.iter();
        if subject.trials.is_empty() {
            return Reading::unknown(LACKS_TRIALS);
        }
        let total = match count {
            LedgerCount::Lost => subject.total(|all| all.lost) + subject.in_witness(|all| all.lost),
            LedgerCount::Duplicated => subject.total(|all| all.duplicated),
            LedgerCount::Reordered => subject.total(|all| all.reordered),
            LedgerCount::Corrupted => subject.total(|all| all.corrupted),
            LedgerCount::Stray => subject.total(|all| all.stray),
            LedgerCount::Unknown => subject.total(|all| all.unknown),
            LedgerCount::Rejected => subject.total(|all| all.rejected),
            LedgerCount::ConsumerRestarts => {
                subject.ledgers().iter().map(|stage| stage.consumer_restarts).sum()
            }
            LedgerCount::DeadLetters => subject.ledgers().iter().map(|stage| stage.dead_letters).sum(),
            LedgerCount::ChildLacks => trials().map(|trial| Holding::lacking_copies(&trial.holdings)).sum(),
        } as f64;
        let mut reading = Reading::exact(total);
        let is_unread = subject.not_verified_elsewhere.is_some()
            || trials().any(|trial| {
                trial.lacks_messages() || count == LedgerCount::Lost && trial.outcome().cause().is_some()
            });
        match count {
            LedgerCount::Rejected => {
                let phases = trials().flat_map(|trial| {
                    trial.phases.iter().map(|phase| self.figures.failed_requests(trial, phase))
                });
                let unanswered: u64 = phases.map(|failures| failures.unanswered).sum();
                reading.widen(
                    total + unanswered as f64,
                    "some requests got no response; a gate on delivery.unknown says how many may",
                );
            }
            // These are known whatever the consumers get.
            LedgerCount::Unknown | LedgerCount::ConsumerRestarts => {}
            LedgerCount::DeadLetters if trials().any(|trial| trial.dead_letters_of_service().is_some()) => {
                let unidentified: u64 =
                    trials().filter_map(|trial| Some(trial.dead_letters_of_service()?.unidentified)).sum();
                let is_open = trials().any(Trial::may_fail_unseen);
                reading.widen(
                    if is_unread || is_open { f64::INFINITY } else { total + unidentified as f64 },
                    if trials().all(Trial::has_results) {
                        "the true count may be higher; fix the cause that the summary names"
                    } else {
                        "the true count may be higher; give --results, and set a gate on missing_share"
                    },
                );
            }
            LedgerCount::DeadLetters if trials().any(|trial| trial.service.is_some()) => {
                reading
                    .widen(f64::INFINITY, "the run did not read any; name their place with --dead-letters");
            }
            LedgerCount::Duplicated if trials().any(|trial| self.has_ended_with_last_result(trial)) => {
                reading.widen(
                    f64::INFINITY,
                    "the run did not wait for late duplicates; run it again with this gate",
                );
            }
            _ if SubjectKind::from_subject(subject).proof == Proof::GroupOnly => {
                reading.widen(f64::INFINITY, FROM_BROKER)
            }
            _ if SubjectKind::from_subject(subject).proof == Proof::Responses => {
                reading.widen(f64::INFINITY, "the run saw only its responses; give --at and --results")
            }
            _ if is_unread => reading.widen(
                f64::INFINITY,
                "the run did not see all its messages; mend the cause that the summary names",
            ),
            _ => {}
        }
        if self.lacks_trials() {
            reading.widen(f64::INFINITY, LACKS_TRIALS);
        }
        reading
    }
}
