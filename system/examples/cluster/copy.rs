//! Following the partitions: what a node's hooks do when partitions change hands.
//!
//! A node that gets a partition asks everybody who had it for their records and merges them. One that was
//! only started again keeps its partitions, but asks every member for what was written while it was away, and
//! for what it had not finished copying. One that comes back after it was removed offers what it still holds to
//! the node that is in charge now: a write that only it had taken before it died is not lost. All is done by the hook
//! itself, one after the other: the library calls it on a thread that may block, and keeps what follows in a
//! queue.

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

/// A source is asked so often before it is given up; another one, or its own return, makes up for it.
const ATTEMPTS: u32 = 5;

/// What `/kv/migrate` answers.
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
}

impl Copier {
    /// Merges what somebody else has of a partition; false if that could not be had.
    async fn pull(&self, partition: PartitionId, source: &Node) -> bool {
        let Some(address) = source.services.get("kv") else { return false };
        let url = format!("{}/kv/migrate?partition={partition}", kv_url(address));
        for attempt in 1..=ATTEMPTS {
            let (status, body) = self.http.get(&url).await;
            if status == 200
                && let Ok(told) = serde_json::from_slice::<Migration>(&body)
            {
                let plain = told.keys.into_iter().filter(|(key, _)| !told.records.contains_key(key));
                // A store without versions is merged as the oldest there could be.
                let plain = plain.map(|(key, value)| (key, Record { version: 0, value: Some(value) }));
                let mut copied = 0;
                for (key, record) in plain.chain(told.records.clone()) {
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
                // A node that does not answer for one does not for the rest.
                if !self.pull(partition.id, &source).await {
                    break;
                }
            }
        }
    }

    /// Offers all records to everybody else.
    async fn offer_everything(&self, kit: &ClusterKit) {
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

/// The hooks of a node that has a [`Copier`].
pub(crate) struct Follow {
    pub(crate) copier: Arc<Copier>,
    /// Set once the node runs: the hooks are there before it.
    pub(crate) kit: Arc<OnceLock<ClusterKit>>,
}

impl Hooks for Follow {
    fn partition_change(&self, change: &PartitionChange) {
        if change.copy_to.id.as_str() != self.copier.me || change.already_holder {
            return;
        }
        let pull_all = async {
            for source in &change.copy_from {
                self.copier.pull(change.partition, source).await;
            }
            // The node that was in charge is gone, maybe before it had copied everything from the one before.
            if change.copy_from.is_empty() {
                for source in self.copier.others(self.kit.wait()) {
                    self.copier.pull(change.partition, &source).await;
                }
            }
        };
        self.copier.runtime.block_on(pull_all);
    }

    fn node_rejoin(&self, rejoin: &NodeRejoin) {
        if rejoin.node.id.as_str() != self.copier.me {
            return;
        }
        let kit = self.kit.wait();
        match rejoin.kind {
            RejoinKind::Restarted => self.copier.runtime.block_on(self.copier.catch_up(kit)),
            RejoinKind::Returned => self.copier.runtime.block_on(self.copier.offer_everything(kit)),
            // There is nothing on this disk yet: it is told what to copy.
            RejoinKind::Replaced => {}
        }
    }

    fn missed(&self, events: u64) {
        tracing::error!(events, "events were lost, the store may lack partitions");
    }
}
