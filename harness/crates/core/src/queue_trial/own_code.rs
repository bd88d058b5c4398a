//! Keeps a trial from passing over a user's driver or handler that does not work.
//!
//! The ledger checks only what a queue acknowledged, so a client that fails nearly everything still keeps its promise.

use std::sync::Arc;

use queuebench_model::{Doubt, Fact, Outcome, Trial};
use queuebench_queue::{ClientErrors, QueueError};

use crate::description::custom;
use crate::envelope::HEADER_NAME;
use crate::ledger::Ledger;
use crate::profile::Profile;
use crate::trial::{Measurement, Topic, TrialConfig};
use crate::user_code::UserCode;

/// A function that failed so often in a row, until the trial ended, has not recovered.
const FINAL_FAILURES_MIN: u64 = 10;
/// They must also be one in so many calls. An overloaded server may fail the last few as well.
const FINAL_FAILURES_PART: u64 = 100;

/// Fails if a client has failed for good, as when a driver has panicked. In a load test that ends the whole run, also from a warm-up.
pub(super) fn check_clients(topics: &[Arc<dyn Topic>], code: &UserCode) -> Result<(), QueueError> {
    for topic in topics {
        if let Some(failure) = topic.client_errors().fatal() {
            let backend = topic.backend();
            if let Some(messages) = &code.messages {
                messages.fail(format!("{backend}: {failure}"));
            }
            return Err(QueueError::Failed { backend, reason: failure.to_owned() });
        }
    }
    Ok(())
}

/// Fails if a client dropped the header with the stamp. The ledger would blame the server for losing every message.
pub(super) fn check_headers(
    trial: &Trial,
    backend: &'static str,
    profile: &Profile,
) -> Result<(), QueueError> {
    if profile.workload.stamp.is_in_body() || trial.delivery.received > 0 || trial.delivery.stray == 0 {
        return Ok(());
    }
    let reason = format!(
        "no message arrived with its header `{HEADER_NAME}`; with the stamp in a header, a client must send and receive \
         `Message::headers`"
    );
    Err(QueueError::Failed { backend, reason })
}

/// Notes a trial in which the user's code mostly failed or stayed broken, and tells a handler's test of lost jobs.
pub(super) fn add_facts(outcome: &mut Measurement, loaded: &[Arc<dyn Topic>], spec: &TrialConfig) {
    let TrialConfig { profile, user_code: code, .. } = spec;
    if let Some(handler) = &code.handler
        && let Some(messages) = &code.messages
    {
        handler.note_undelivered(messages.undelivered(&outcome.ledger));
    }
    let mut cause = None;
    let is_users_client = custom::find(loaded[0].backend()).is_some();
    if is_users_client && !profile.has_faults() {
        let errors = loaded.iter().map(|topic| topic.client_errors()).sum();
        cause = client_mostly_failed(&outcome.trial, &errors)
            .or_else(|| client_stayed_broken(&outcome.ledger, &outcome.trial, &errors));
    }
    let trial = &mut outcome.trial;
    let Some(cause) = cause.or_else(|| handler_finished_nothing(trial, code)) else { return };
    if trial.outcome() == Outcome::Kept {
        // A merge of shards judges the trial again, and keeps only the doubt.
        trial.doubt = Some(Doubt::Unsettled(cause.clone()));
        trial.add_fact(Fact::Unproven(cause));
    }
}

/// Says so if more than half of the sends, or of the consumers' acknowledgements, failed.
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

/// Says so if the last sends of a producer, or the last acknowledgements, all failed.
fn client_stayed_broken(ledger: &Ledger, trial: &Trial, errors: &ClientErrors) -> Option<String> {
    for sent in ledger.producers.values() {
        let newest_first = (0..sent.attempted()).rev();
        let failures =
            newest_first.take_while(|sequence| !sent.acknowledged().contains(*sequence)).count() as u64;
        // A server's rejections are no errors of the client.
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

/// Whether a function is broken for good, if the last `final_failures` of all its `calls` failed.
fn has_not_recovered(final_failures: u64, calls: u64) -> bool {
    final_failures >= FINAL_FAILURES_MIN && final_failures >= calls / FINAL_FAILURES_PART
}

/// Says so if the measured phases made dead letters, and a test's handler finished none of their jobs.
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
