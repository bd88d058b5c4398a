//! Reads the size and the quota of our own store from its metrics.

use std::time::Duration;

use futures_util::future::join_all;
use queuebench_harness::line::ask;
use queuebench_queue::guest::Findings;
use queuebench_queue::guest::limits::{Limit, Resource};

use crate::store::Target;
use crate::store::quota::{Gauge, Room, metric};

pub(in crate::store) struct KvGauge {
    members: Vec<String>,
    timeout: Duration,
}

impl KvGauge {
    pub(in crate::store) fn new(target: &Target) -> Self {
        Self {
            members: target.config.endpoints.clone(),
            timeout: Duration::from_millis(target.config.timeout_ms),
        }
    }

    /// The quota of each member that shows one. A member that is down takes no writes, and so needs no room.
    async fn quotas(&self) -> Vec<Limit> {
        let answers = join_all(self.members.iter().map(|member| ask(member, "/metrics", self.timeout))).await;
        answers
            .into_iter()
            .flatten()
            .filter_map(|(_, page)| quota_in(&String::from_utf8_lossy(&page)))
            .collect()
    }

    /// What the store says about its quota, before a load.
    pub(in crate::store) async fn examine(&self) -> Findings {
        let mut findings = Findings::default();
        match self.quotas().await.into_iter().min_by_key(Limit::room) {
            Some(quota) => {
                findings.facts.push(("limits", quota.to_string()));
                findings.hazards.extend(quota.hazard(0));
            }
            None => findings.facts.push(("limits", "/metrics shows no quota".to_owned())),
        }
        findings
    }
}

#[expect(clippy::cast_possible_truncation, reason = "Prometheus numbers are floats")]
fn quota_in(page: &str) -> Option<Limit> {
    let most = metric(page, "kv_quota_bytes")? as u64;
    let used = metric(page, "kv_db_bytes")? as u64;
    if most == 0 {
        return None;
    }
    Some(Limit::new(Resource::Storage, "`--quota-bytes`", most, Some(used)))
}

impl Gauge for KvGauge {
    async fn open(target: &Target) -> anyhow::Result<Self> {
        Ok(Self::new(target))
    }

    async fn rooms(&self) -> Vec<anyhow::Result<Option<Room>>> {
        let mut rooms = Vec::new();
        for quota in self.quotas().await {
            rooms.push(Ok(Some(Room { bytes: quota.room(), stopped_short: quota.stopped_short("kv") })));
        }
        rooms
    }
}
