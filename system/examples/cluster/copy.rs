//! Hooks that move a node's data when partitions are reassigned.
//!
//! A node that gains a partition pulls and merges the records of all previous holders. A restarted node keeps its
//! partitions, but pulls from every member to get missed writes and unfinished copies. A node that returns after a
//! removal pushes all its records to the other members, so a write that only it had stored is not lost. The hook does
//! this work itself, in sequence: the library calls it on a thread that may block, and queues later events.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use queuebench_system::cluster::{
    ClusterKit, Hooks, Node, PartitionId,
    event::{NodeRejoin, PartitionChange, RejoinKind},
};
use serde::Deserialize;
use serde_json::json;
use tokio::runtime::Handle;

use crate::{
    http::{Http, kv_url},
    store::{Record, Store},
};

/// Attempts per source. If all fail, another source supplies the data, or this source does when it returns.
const ATTEMPTS: u32 = 5;

/// The response of `/kv/migrate`.
#[derive(Debug, Deserialize)]
struct Migration {
    keys: BTreeMap<String, String>,
    #[serde(default)]
    records: BTreeMap<String, Record>,
}

pub(crate) struct Copier {
    pub(crate) me: String,
    pub(crate) store: Arc<Store>,
    pub(crate) http: Http,
    pub(crate) runtime: Handle,
    /// Set once the node has started, because the hooks are created first.
    pub(crate) kit: Arc<OnceLock<ClusterKit>>,
}

impl Copier {
    /// Pulls a partition from `source` and merges it. Returns false if the pull failed.
    async fn pull(&self, partition: PartitionId, source: &Node) -> bool {
        let Some(address) = source.services.get("kv") else { return false };
        let url = format!("{}/kv/migrate?partition={partition}", kv_url(address));
        for attempt in 1..=ATTEMPTS {
            let (status, body) = self.http.get(&url).await;
            if status == 200
                && let Ok(migration) = serde_json::from_slice::<Migration>(&body)
            {
                let plain =
                    migration.keys.into_iter().filter(|(key, _)| !migration.records.contains_key(key));
                // Records without a version get the lowest one.
                let plain = plain.map(|(key, value)| (key, Record { version: 0, value: Some(value) }));
                let mut copied = 0;
                for (key, record) in plain.chain(migration.records.clone()) {
                    match self.store.put(&key, &record) {
                        Ok(()) => copied += 1,
                        Err(error) => tracing::error!(%error, key, "not stored"),
                    }
                }
                tracing::info!(%partition, from = %source.id, copied, "copied");
                return true;
            }
            tokio::time::sleep(Duration::from_millis(100) * attempt).await;
        }
        tracing::warn!(%partition, from = %source.id, "not copied: no answer");
        false
    }

    fn others(&self, kit: &ClusterKit) -> Vec<Arc<Node>> {
        kit.snapshot().nodes().iter().filter(|node| node.id.as_str() != self.me).cloned().collect()
    }

    /// Gets what was written to this node's partitions while it was away.
    async fn catch_up(&self, kit: &ClusterKit) {
        let held = kit.partitions_for_node(kit.node_id());
        tracing::info!(partitions = held.len(), "asking for what was written meanwhile");
        for source in self.others(kit) {
            for partition in &held {
                // Skip the remaining partitions of a node that does not respond.
                if !self.pull(partition.id, &source).await {
                    break;
                }
            }
        }
    }

    /// Pushes all records to all other members.
    async fn push_all(&self, kit: &ClusterKit) {
        let records = self.store.select(|_| true);
        tracing::info!(records = records.len(), "offering what this node still holds");
        for node in self.others(kit) {
            let Some(address) = node.services.get("kv") else { continue };
            let url = format!("{}/kv/merge", kv_url(address));
            for page in records.chunks(1_000) {
                let page: BTreeMap<_, _> = page.iter().cloned().collect();
                if !self.http.post(&url, &json!(page)).await {
                    tracing::warn!(to = %node.id, "not taken");
                    break;
                }
            }
        }
    }
}

impl Hooks for Copier {
    fn partition_change(&self, change: &PartitionChange) {
        if change.copy_to.id.as_str() != self.me || change.already_holder {
            return;
        }
        let pull_all = async {
            for source in &change.copy_from {
                self.pull(change.partition, source).await;
            }
            // The previous holder is gone, and may not have finished its own copy. Pull from all members.
            if change.copy_from.is_empty() {
                for source in self.others(self.kit.wait()) {
                    self.pull(change.partition, &source).await;
                }
            }
        };
        self.runtime.block_on(pull_all);
    }

    fn node_rejoin(&self, rejoin: &NodeRejoin) {
        if rejoin.node.id.as_str() != self.me {
            return;
        }
        let kit = self.kit.wait();
        match rejoin.kind {
            RejoinKind::Restarted => self.runtime.block_on(self.catch_up(kit)),
            RejoinKind::Returned => self.runtime.block_on(self.push_all(kit)),
            // The disk is empty. Partition-change events will say what to copy.
            RejoinKind::Replaced => {}
        }
    }

    fn missed(&self, events: u64) {
        tracing::error!(events, "events were lost, the store may lack partitions");
    }
}
