//! Adds what the ledger knows of single messages, groups and topics to a trial that has ended.

use super::{Measurement, Topic, TrialConfig};
use crate::clock;
use crate::plan::Plan;

/// Adds the figures of groups and topics, and the evidence of single messages.
///
/// One shard of several keeps what it noted, since only the merged ledger shows which messages are missing.
pub(super) fn add(outcome: &mut Measurement, plan: &Plan, spec: &TrialConfig, queue: &dyn Topic) {
    let Measurement { trial, ledger, started_ns, .. } = outcome;
    ledger.shift(-clock::seconds(*started_ns));
    ledger.add_parts(trial);
    if spec.shard.of > 1 && !spec.profile.shards_follow_own_messages() {
        return;
    }
    ledger.forget_latencies();
    let mut evidence = ledger.take_evidence(trial, spec.profile.workload.groups, || Some(plan));
    queue.receivers().add_evidence(&mut evidence.messages, *started_ns);
    trial.add_evidence(evidence);
}
