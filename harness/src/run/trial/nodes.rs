//! The nodes of a cluster subject: processes of our own, fresh for every trial, in containers or as children.
//!
//! They are this very program (`queuebench clusternode`), so what is measured is what was built. Their data is
//! removed when they have stopped; their logs stay with the run.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use queuebench_stores::cluster::ClusterConfig;
use queuebench_stores::cluster::view::{self, View};
use queuebench_testcontainers as containers;
use tokio::time::{Instant, sleep};

/// How long the nodes may take to agree on all members and partitions.
const FORM_LIMIT: Duration = Duration::from_secs(60);
/// How long a node may take to stop.
const STOP_LIMIT: Duration = Duration::from_secs(20);
/// The shortest and the longest pause between two polls of the nodes' views.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Returns how long to pause after a poll of the nodes that lasted `took`. Nodes that are short of CPU answer slowly,
/// and polls without a pause would take the CPU time that the nodes need to agree.
pub(super) fn pause_after_poll(took: Duration) -> Duration {
    (took * 4).clamp(PAUSE_MIN, PAUSE_MAX)
}

/// The nodes of one trial.
pub(crate) struct Nodes {
    cluster: containers::Cluster,
    replication_factor: usize,
}

impl Nodes {
    /// Starts the nodes that `config` describes, fills in their endpoints, and waits until they agree on all
    /// partitions.
    pub(crate) async fn start(
        config: &mut ClusterConfig,
        name: &str,
        options: containers::StartOptions,
        needs: containers::Needs,
    ) -> anyhow::Result<Self> {
        let arguments = [
            ("partition-count", config.partitions.to_string()),
            ("replication-factor", config.replication_factor.to_string()),
            ("health-interval-ms", config.health_interval_ms.to_string()),
            ("health-timeout-ms", config.health_timeout_ms.to_string()),
            ("health-failures", config.health_failures.to_string()),
        ];
        let options = containers::StartOptions {
            arguments: arguments.map(|(flag, value)| format!("--{flag}={value}")).into(),
            needs,
            ..options
        };
        let count = usize::from(config.nodes);
        let cluster = containers::start_cluster(containers::Server::Cluster, count, &options).await?;
        config.endpoints =
            cluster.members().iter().map(|member| member.direct_address().to_owned()).collect();
        let nodes = Self { cluster, replication_factor: usize::from(config.replication_factor) };
        let agreed = nodes.wait_for_agreement(FORM_LIMIT).await;
        anyhow::ensure!(agreed, "the nodes of {name} did not agree within {FORM_LIMIT:?}");
        Ok(nodes)
    }

    /// The underlying cluster, for injecting faults.
    pub(crate) fn cluster(&self) -> &containers::Cluster {
        &self.cluster
    }

    /// The ids of the running processes.
    pub(crate) fn pids(&self) -> Vec<i32> {
        self.cluster.members().iter().flat_map(containers::Running::pids).collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.cluster.members().len()
    }

    /// A node's id in the cluster.
    pub(crate) fn id(&self, index: usize) -> &str {
        self.cluster.name(index).unwrap_or_default()
    }

    /// Returns the indices of all nodes except `index`.
    pub(crate) fn others(&self, index: usize) -> Vec<usize> {
        (0..self.count()).filter(|other| *other != index).collect()
    }

    fn endpoints(&self, nodes: &[usize]) -> Vec<&str> {
        nodes.iter().map(|index| self.cluster.members()[*index].direct_address()).collect()
    }

    /// Asks each of `nodes` for its view: the members and partitions that it knows. A node that does not answer has
    /// `None`.
    pub(crate) async fn views(&self, nodes: &[usize]) -> Vec<Option<View>> {
        join_all(self.endpoints(nodes).into_iter().map(View::fetch)).await
    }

    /// Whether all `views` are present and equal, list exactly `members`, and have every partition assigned.
    pub(crate) fn agree(&self, views: &[Option<View>], members: &[usize]) -> bool {
        let ids: BTreeSet<_> = members.iter().map(|index| self.id(*index).to_owned()).collect();
        view::agree(views, &ids, self.replication_factor)
    }

    /// Waits until all nodes agree that they are the members; false if `limit` passes first.
    pub(crate) async fn wait_for_agreement(&self, limit: Duration) -> bool {
        let members: Vec<_> = (0..self.count()).collect();
        let began = Instant::now();
        loop {
            let polled = Instant::now();
            let agreed = self.agree(&self.views(&members).await, &members);
            if agreed || began.elapsed() >= limit {
                return agreed;
            }
            sleep(pause_after_poll(polled.elapsed())).await;
        }
    }

    /// Returns two sums over `nodes`: the calls of hooks (callbacks for cluster events) that they have delivered, and
    /// the events that the hooks were too slow for. A node that does not answer adds nothing.
    pub(crate) async fn hooks(&self, nodes: &[usize]) -> (u64, u64) {
        let counts = join_all(self.endpoints(nodes).into_iter().map(view::hooks)).await;
        let mut all_delivered = 0;
        let mut all_missed = 0;
        for (delivered, missed) in counts.into_iter().flatten() {
            all_delivered += delivered;
            all_missed += missed;
        }
        (all_delivered, all_missed)
    }

    /// Stops all nodes; returns the error if one did not stop cleanly.
    pub(crate) async fn stop(self) -> Option<String> {
        self.cluster.stop(STOP_LIMIT).await.err().map(|error| error.to_string())
    }
}
