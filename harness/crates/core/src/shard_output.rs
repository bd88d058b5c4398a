//! What one shard of a trial hands to its runner, beside its histograms.

use std::collections::BTreeMap;

use queuebench_model::histograms::Histograms;
use queuebench_model::{Durability, Trial};
use queuebench_queue::Promise;

use crate::ledger::Ledger;
use crate::plan::Shard;
use crate::store::StoreResult;
use crate::trial::{Measurement, TrialConfig};

mod format;

/// A shard's record and ledger, with what merging needs to know about them.
#[derive(Debug)]
pub struct ShardOutput {
    /// Which part of the plan.
    pub shard: Shard,
    /// The id that every message of the trial carries.
    pub trial_id: u64,
    /// The subject's name.
    pub subject: String,
    /// What the queue promises; `None` for a subject that is operated on.
    pub promise: Option<Promise>,
    /// What the history of a store proves.
    pub store: Option<StoreResult>,
    /// The number of consumer groups; each must receive every message.
    pub groups: u16,
    /// What the queue says its acknowledgements survive.
    pub durability: Durability,
    /// Settings quoted from the server.
    pub server_settings: BTreeMap<String, String>,
    /// What it has sent to servers that the run did not start, as a budget counts it.
    pub guarded_bytes: u64,
    pub trial: Trial,
    pub ledger: Ledger,
    /// When the load began, on the machine's monotonic clock.
    pub started_ns: u64,
    /// Ended by a stop signal.
    pub partial: bool,
}

impl ShardOutput {
    /// The output of a subject without consumers. A queue's shard adds its promise, groups and settings.
    pub fn new(spec: &TrialConfig, measurement: Measurement, durability: Durability) -> (Self, Histograms) {
        let Measurement { trial, histograms, ledger, started_ns, partial } = measurement;
        let output = Self {
            shard: spec.shard,
            trial_id: spec.trial_id,
            subject: spec.subject.clone(),
            promise: None,
            store: None,
            groups: 0,
            durability,
            server_settings: BTreeMap::new(),
            guarded_bytes: spec.allowance.taken_of_budget(),
            trial,
            ledger,
            started_ns,
            partial,
        };
        (output, histograms)
    }
}
