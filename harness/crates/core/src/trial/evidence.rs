//! Adds what the ledger knows of single messages, groups and topics to a trial that has ended.

use super::{Measurement, Topic, TrialConfig};
use crate::clock;
use crate::plan::Plan;

/// Adds the figures of each group and topic to the trial, and the evidence: the histories of single messages, such as
/// lost ones.
///
/// If shards receive each other's messages, only their merged ledger shows which are missing. A shard then leaves its
/// notes in its ledger, and adds no evidence.
pub(super) fn add(outcome: &mut Measurement, plan: &Plan, spec: &TrialConfig, queue: &dyn Topic) {
    let Measurement { trial, ledger, started_ns, .. } = outcome;
    // Make the ledger's times count from the start of the load.
    ledger.shift(-clock::seconds(*started_ns));
    ledger.add_parts(trial);
    if spec.profile.shares_messages_among(spec.shard.of) {
        return;
    }
    // Only `add_parts` needed the ledger's latencies, so their memory can be freed.
    ledger.forget_latencies();
    let mut evidence = ledger.take_evidence(trial, spec.profile.workload.groups, || Some(plan));
    queue.receivers().add_evidence(&mut evidence.messages, *started_ns);
    trial.add_evidence(evidence);
}
