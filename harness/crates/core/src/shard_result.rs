//! The result of one shard, and its JSON.

use std::collections::BTreeMap;

use queuebench_queue as queue;
use queuebench_reports::record::Durability;
use serde::{Deserialize, Serialize};

use crate::plan::Shard;
use crate::store::StoreResult;
use crate::trial::ShardRecord;

/// The result that a shard writes as `trial.json`.
#[derive(Debug, Serialize, Deserialize)]
pub struct ShardResult {
    /// Which part of the plan.
    pub shard: Shard,
    /// The id that every message of the trial carries.
    pub trial_id: u64,
    /// The subject's name.
    pub subject: String,
    /// What the queue promises; `None` for a subject that is operated on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promise: Option<queue::Promise>,
    /// What the history of a store proves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<StoreResult>,
    /// The number of consumer groups; each must receive every message.
    pub groups: u16,
    /// The record and the ledger.
    pub record: ShardRecord,
    /// What the queue says its acknowledgements survive.
    pub durability: Durability,
    /// Settings quoted from the server.
    pub server_settings: BTreeMap<String, String>,
}

impl ShardResult {
    /// A ledger grows with the number of messages. This function is neither generic nor inlined, so its serializers are
    /// compiled with this crate's optimisation and not with the caller's.
    #[doc(hidden)]
    #[inline(never)]
    pub fn to_json(&self) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(self)
    }
}
