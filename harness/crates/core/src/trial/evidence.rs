//! Adds the evidence about single messages to a trial that has ended.

use queuebench_model::{DeliveryEvidence, MessageEvidence};

use super::{Measurement, Topic, TrialConfig};
use crate::client::program::History;
use crate::clock::{self, Nanos};
use crate::plan::Plan;

/// One shard of several keeps what it noted, since only the merged ledger shows which messages are missing.
pub(super) fn add(outcome: &mut Measurement, plan: &Plan, spec: &TrialConfig, queue: &dyn Topic) {
    let Measurement { trial, ledger, started_ns, .. } = outcome;
    ledger.shift(-clock::seconds(*started_ns));
    if spec.shard.of > 1 {
        return;
    }
    let mut evidence = ledger.take_evidence(trial, spec.profile.workload.groups, || Some(plan));
    if let Some(service) = queue.service() {
        for message in &mut evidence.messages {
            let sender = message.producer.zip(message.sequence);
            message.id = sender
                .map(|(producer, sequence)| service.under_way.ids.id_of(producer, sequence).to_string());
        }
    }
    if let Some(program) = queue.program() {
        let history = program.history.lock();
        evidence.messages.iter_mut().for_each(|job| add_history(job, &history, *started_ns));
    }
    trial.add_evidence(evidence);
}

/// A program knows a job by another id, and its workers report every attempt.
fn add_history(job: &mut MessageEvidence, history: &History, origin: Nanos) {
    let known =
        job.producer.zip(job.sequence).and_then(|(producer, sequence)| history.get(producer, sequence));
    job.id = known.map(|it| it.id.to_string());
    let Some(known) = known else { return };
    let seconds = |at: Nanos| (at.saturating_sub(origin) / 1_000) as f64 / 1e6;
    job.sent_s = known.sent.map(|at| [seconds(at); 2]).or(job.sent_s);
    job.acknowledged_s = known.acknowledged.map(|at| [seconds(at); 2]).or(job.acknowledged_s);
    let attempts = known.attempts().map(|attempt| DeliveryEvidence {
        to: format!("worker {}", attempt.worker + 1),
        outcome: attempt.end.to_string(),
        at_s: Some(seconds(attempt.began)),
        ended_s: attempt.ended.map(seconds),
        ..DeliveryEvidence::default()
    });
    job.deliveries = attempts.collect();
}
