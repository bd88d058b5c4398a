//! What one shard of a trial hands to its runner, beside its histograms.

use std::collections::BTreeMap;

use queuebench_model::histograms::Histograms;
use queuebench_model::{Durability, Trial};
use queuebench_queue::Promise;

use crate::ledger::Ledger;
use crate::plan::Shard;
use crate::store::StoreResult;
use crate::trial::{Measurement, TrialConfig};

mod compat;

pub use compat::ShardResult;

/// [`ShardResult`] explains the fields.
#[derive(Debug)]
pub struct ShardOutput {
    pub shard: Shard,
    pub trial_id: u64,
    pub subject: String,
    pub promise: Option<Promise>,
    pub store: Option<StoreResult>,
    pub groups: u16,
    pub durability: Durability,
    pub server_settings: BTreeMap<String, String>,
    pub trial: Trial,
    pub ledger: Ledger,
    pub started_ns: u64,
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
            trial,
            ledger,
            started_ns,
            partial,
        };
        (output, histograms)
    }
}
