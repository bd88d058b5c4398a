//! The released form of a shard's result, and its JSON.

use std::collections::BTreeMap;

use queuebench_model::Durability;
use queuebench_queue as queue;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::ShardOutput;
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

/// `trial.json`: a result, and what its shard knew beside it.
#[derive(Serialize)]
struct WithOrigin<'a> {
    #[serde(flatten)]
    result: &'a ShardResult,
    origin: &'a Value,
}

#[derive(Deserialize)]
struct OnlyOrigin {
    #[serde(default)]
    origin: Value,
}

impl ShardResult {
    /// A ledger grows with the number of messages. This function is neither generic nor inlined, so its serializers are
    /// compiled with this crate's optimisation and not with the caller's.
    #[doc(hidden)]
    #[inline(never)]
    pub fn to_json(&self) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(self)
    }

    #[doc(hidden)]
    #[inline(never)]
    pub fn to_json_with_origin(&self, origin: &Value) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(&WithOrigin { result: self, origin })
    }

    /// The result and its origin, which is null if it has none.
    #[doc(hidden)]
    #[inline(never)]
    pub fn from_json(json: &[u8]) -> serde_json::Result<(Self, Value)> {
        Ok((serde_json::from_slice(json)?, serde_json::from_slice::<OnlyOrigin>(json)?.origin))
    }
}

impl From<ShardOutput> for ShardResult {
    fn from(output: ShardOutput) -> Self {
        let ShardOutput { trial, ledger, started_ns, partial, .. } = output;
        Self {
            record: ShardRecord { trial: trial.into(), ledger, started_ns, partial },
            shard: output.shard,
            trial_id: output.trial_id,
            subject: output.subject,
            promise: output.promise,
            store: output.store,
            groups: output.groups,
            durability: output.durability,
            server_settings: output.server_settings,
        }
    }
}

impl From<ShardResult> for ShardOutput {
    fn from(result: ShardResult) -> Self {
        let ShardRecord { trial, ledger, started_ns, partial } = result.record;
        Self {
            trial: trial.into(),
            ledger,
            started_ns,
            partial,
            shard: result.shard,
            trial_id: result.trial_id,
            subject: result.subject,
            promise: result.promise,
            store: result.store,
            groups: result.groups,
            durability: result.durability,
            server_settings: result.server_settings,
        }
    }
}
