//! `trial.json`, the file that a shard writes. `queuebench merge` also reads those of earlier releases, so the keys stay as they are.

use std::collections::BTreeMap;

use queuebench_model::{Durability, format};
use queuebench_queue::Promise;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::ShardOutput;
use crate::ledger::Ledger;
use crate::plan::Shard;
use crate::store::StoreResult;

#[derive(Serialize, Deserialize)]
struct ShardFile {
    shard: Shard,
    trial_id: u64,
    subject: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    promise: Option<Promise>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    store: Option<StoreResult>,
    groups: u16,
    record: ShardRecord,
    durability: Durability,
    server_settings: BTreeMap<String, String>,
    #[serde(default)]
    guarded_bytes: u64,
    #[serde(default, skip_serializing_if = "Value::is_null")]
    origin: Value,
}

#[derive(Serialize, Deserialize)]
struct ShardRecord {
    trial: format::Trial,
    ledger: Ledger,
    started_ns: u64,
    partial: bool,
}

// A ledger grows with the number of messages. These functions are neither generic nor inlined, so the serializers are compiled
// with this crate's optimisation and not with the caller's.
impl ShardOutput {
    /// The content of `trial.json`. `origin` is what a shard without a runner knows of its plan and its machine, or null.
    #[inline(never)]
    pub fn into_json(self, origin: Value) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(&ShardFile {
            shard: self.shard,
            trial_id: self.trial_id,
            subject: self.subject,
            promise: self.promise,
            store: self.store,
            groups: self.groups,
            record: ShardRecord {
                trial: self.trial.into(),
                ledger: self.ledger,
                started_ns: self.started_ns,
                partial: self.partial,
            },
            durability: self.durability,
            server_settings: self.server_settings,
            guarded_bytes: self.guarded_bytes,
            origin,
        })
    }

    /// The output in a `trial.json`, and its origin, which is null if it has none.
    #[inline(never)]
    pub fn from_json(json: &[u8]) -> serde_json::Result<(Self, Value)> {
        let file: ShardFile = serde_json::from_slice(json)?;
        let output = Self {
            shard: file.shard,
            trial_id: file.trial_id,
            subject: file.subject,
            promise: file.promise,
            store: file.store,
            groups: file.groups,
            durability: file.durability,
            server_settings: file.server_settings,
            guarded_bytes: file.guarded_bytes,
            trial: file.record.trial.into(),
            ledger: file.record.ledger,
            started_ns: file.record.started_ns,
            partial: file.record.partial,
        };
        Ok((output, file.origin))
    }
}
