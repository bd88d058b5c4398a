//! Detects a user's own client (a *driver*) or job handler that does not work, so that the trial does not pass.
//!
//! The *ledger*, which compares what was sent with what arrived, checks only messages that the queue acknowledged. By
//! the ledger alone, a client that fails nearly every send would still keep its delivery guarantee.
//!
//! The ledger checks only what a queue acknowledged, so a client that fails nearly everything still keeps its promise.

use std::sync::Arc;

use queuebench_model::{Doubt, Fact, Outcome, Trial};
use queuebench_queue::{ClientErrors, ErrorDetails as _, QueueError};

use crate::description::custom;
use crate::envelope::HEADER_NAME;
use crate::ledger::Ledger;
use crate::profile::Profile;
use crate::trial::{Measurement, Topic, TrialConfig};
use crate::user_code::UserCode;

/// A function whose last calls in a trial all failed counts as broken if there are at least this many of them.
const FINAL_FAILURES_MIN: u64 = 10;
/// Those last failures must also be at least one in this many of all calls, since an overloaded server may fail a few
/// too.
const FINAL_FAILURES_PART: u64 = 100;

/// Fails if the client of any topic has failed for good, as when a driver has panicked. In a load test, this also ends
/// the whole run, even if the trial is only a warm-up.
pub(super) fn check_clients(topics: &[Arc<dyn Topic>], code: &UserCode) -> Result<(), QueueError> {
    for topic in topics {
        if let Some(failure) = topic.client_errors().fatal() {
            let backend = topic.backend();
            if let Some(messages) = &code.messages {
                // Only a load test has `messages`. This notes the failure there, and stops its run.
                messages.fail(format!("{backend}: {failure}"));
            }
            return Err(QueueError::Failed { backend, reason: failure.to_owned() });
        }
    }
    Ok(())
}

/// Fails if the client has dropped the header that carries the stamp, by which a message is recognised. The ledger
/// would otherwise blame the server for losing every message.
pub(super) fn check_headers(
    trial: &Trial,
    backend: &'static str,
    profile: &Profile,
) -> Result<(), QueueError> {
    // The header was dropped only if messages did arrive, but all as strays: none was recognised as this trial's.
    if profile.workload.stamp.is_in_body() || trial.delivery.received > 0 || trial.delivery.stray == 0 {
        return Ok(());
    }
    let reason = format!(
        "no message arrived with its header `{HEADER_NAME}`; with the stamp in a header, a client must send and receive \
         `Message::headers`"
    );
    Err(QueueError::Failed { backend, reason })
}

/// Marks a trial that seems to have kept its delivery guarantee as unproven, if the user's client mostly failed or
/// stayed broken, or the user's handler finished no job. Also gives a load test's handler the ids of the jobs that were
/// lost.
pub(super) fn add_facts(outcome: &mut Measurement, loaded: &[Arc<dyn Topic>], spec: &TrialConfig) {
    let TrialConfig { profile, user_code: code, .. } = spec;
    if let Some(handler) = &code.handler
        && let Some(messages) = &code.messages
    {
        handler.note_undelivered(messages.undelivered(&outcome.ledger));
    }
    let mut cause = None;
    let is_users_client = custom::find(loaded[0].backend()).is_some();
    // With faults in the profile, even a sound client has errors, so they prove nothing.
    if is_users_client && !profile.has_faults() {
        let errors = loaded.iter().map(|topic| topic.client_errors()).sum();
        cause = client_mostly_failed(&outcome.trial, &errors)
            .or_else(|| client_stayed_broken(&outcome.ledger, &outcome.trial, &errors));
    }
    let trial = &mut outcome.trial;
    let Some(cause) = cause.or_else(|| handler_finished_nothing(trial, code)) else { return };
    // A trial with any other outcome does not pass anyway, and keeps its own reason.
    if trial.outcome() == Outcome::Kept {
        // When the results of shards are merged, the verdict is made anew and only `doubt` carries over. So both are
        // set.
        trial.doubt = Some(Doubt::Unsettled(cause.clone()));
        trial.add_fact(Fact::Unproven(cause));
    }
}

/// Returns a sentence for the report if more than half of the sends, or of the consumers' acknowledgements, failed.
/// Returns `None` otherwise.
fn client_mostly_failed(trial: &Trial, errors: &ClientErrors) -> Option<String> {
    let counts = &trial.delivery;
    let failed_sends = counts.unknown + counts.rejected;
    if failed_sends > counts.acknowledged
        && let Some(error) = errors.most_frequent()
    {
        return Some(format!(
            "its client failed to send {failed_sends} of {} messages: {error}",
            counts.attempted
        ));
    }
    let (failed_acks, error) = errors.failed_acks()?;
    let deliveries = counts.received + counts.duplicated;
    if failed_acks * 2 > deliveries {
        return Some(format!("`Driver::ack` failed for {failed_acks} of {deliveries} messages: {error}"));
    }
    None
}

/// Returns a sentence for the report if the client never recovered: a long run of a producer's last sends, or of the
/// consumers' last acknowledgements, all failed. Returns `None` otherwise.
fn client_stayed_broken(ledger: &Ledger, trial: &Trial, errors: &ClientErrors) -> Option<String> {
    for sent in ledger.producers.values() {
        let newest_first = (0..sent.attempted()).rev();
        let failures =
            newest_first.take_while(|sequence| !sent.acknowledged().contains(*sequence)).count() as u64;
        // A send that the server rejected is not the client's fault, so no more count than the client itself had
        // errors.
        let failures_of_client = failures.min(errors.count());
        if has_not_recovered(failures_of_client, sent.attempted()) {
            let error = errors.most_frequent()?;
            return Some(format!("its client failed to send the last {failures} messages: {error}"));
        }
    }
    let (_all_failures, error) = errors.failed_acks()?;
    let failures = errors.failed_acks_in_a_row();
    if has_not_recovered(failures, trial.delivery.received) {
        return Some(format!("`Driver::ack` failed for the last {failures} messages: {error}"));
    }
    None
}

/// Whether a function counts as broken for good, given that the last `final_failures` of its `calls` all failed.
fn has_not_recovered(final_failures: u64, calls: u64) -> bool {
    final_failures >= FINAL_FAILURES_MIN && final_failures >= calls / FINAL_FAILURES_PART
}

/// Returns a sentence for the report if a load test's handler finished no job in the measured phases, while some jobs
/// became dead letters. Returns `None` otherwise, or if there is no handler that reported an error.
fn handler_finished_nothing(trial: &Trial, code: &UserCode) -> Option<String> {
    let error = code.handler.as_ref()?.first_error()?;
    let mut done = 0;
    let mut dead_lettered = 0;
    for phase in &trial.phases {
        if phase.measured
            && let Some(jobs) = &phase.consumers
        {
            done += jobs.done;
            dead_lettered += jobs.dead_lettered;
        }
    }
    if dead_lettered > 0 && done == 0 {
        return Some(format!("the handler finished no job of the measured load: {error}"));
    }
    None
}
