//! The nodes of a cluster subject: processes of our own, fresh for every trial, in containers or as children.
//!
//! They are this very program (`queuebench clusternode`), so what is measured is what was built. Their data is
//! removed when they have stopped; their logs stay with the run.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use futures_util::future::join_all;
use queuebench_testcontainers as containers;
use tokio::time::{Instant, sleep};

use crate::cluster::ClusterConfig;
use crate::cluster::view::{self, View};
use crate::own::with_own_program;

const BACKEND: containers::Server = containers::Server::Cluster;

/// Until all nodes show each other and every partition.
const FORM_LIMIT: Duration = Duration::from_secs(60);
/// Until a node has stopped.
const STOP_LIMIT: Duration = Duration::from_secs(20);
/// Between two looks at what the nodes show.
pub(super) const LOOK: Duration = Duration::from_millis(20);

/// The nodes of one trial.
pub(super) struct Nodes {
    cluster: containers::Cluster,
    replication_factor: usize,
}

/// How nodes are started.
pub(super) struct NodeOptions<'a> {
    pub(super) via: containers::Via,
    /// Before the names of their logs.
    pub(super) name: &'a str,
    pub(super) run_label: &'a str,
    pub(super) logs: &'a Path,
    /// Whether some shall be cut off from others.
    pub(super) cuttable: bool,
    pub(super) breakable_disk: bool,
}

impl Nodes {
    /// Starts what `config` describes, waits until all nodes agree on all partitions, and fills in where they
    /// are.
    pub(super) async fn start(config: &mut ClusterConfig, how: &NodeOptions<'_>) -> anyhow::Result<Self> {
        let arguments = [
            ("partition-count", config.partitions.to_string()),
            ("replication-factor", config.replication_factor.to_string()),
            ("health-interval-ms", config.health_interval_ms.to_string()),
            ("health-timeout-ms", config.health_timeout_ms.to_string()),
            ("health-failures", config.health_failures.to_string()),
        ];
        let options = containers::StartOptions {
            via: how.via,
            run_label: how.run_label.to_owned(),
            name: Some(how.name.to_owned()),
            log_dir: Some(how.logs.to_owned()),
            arguments: arguments.map(|(flag, value)| format!("--{flag}={value}")).into(),
            cuttable: how.cuttable,
            breakable_disk: how.breakable_disk,
            ..with_own_program(BACKEND, containers::StartOptions::from_env(BACKEND))
        };
        let count = usize::from(config.nodes);
        let cluster = containers::start_cluster(BACKEND, count, &options).await?;
        config.endpoints =
            cluster.members().iter().map(|member| member.direct_address().to_owned()).collect();
        let all = Self { cluster, replication_factor: usize::from(config.replication_factor) };
        let everybody: Vec<_> = (0..count).collect();
        all.agreement(&everybody, FORM_LIMIT)
            .await
            .with_context(|| format!("the nodes of {} did not agree within {FORM_LIMIT:?}", how.name))?;
        Ok(all)
    }

    /// What they are, to be broken.
    pub(super) fn cluster(&self) -> &containers::Cluster {
        &self.cluster
    }

    /// Processes that run.
    pub(super) fn pids(&self) -> Vec<i32> {
        self.cluster.members().iter().flat_map(containers::Running::pids).collect()
    }

    pub(super) fn count(&self) -> usize {
        self.cluster.members().len()
    }

    /// What a node calls itself.
    pub(super) fn id(&self, at: usize) -> &str {
        self.cluster.name(at).unwrap_or_default()
    }

    /// Every node but one.
    pub(super) fn others(&self, at: usize) -> Vec<usize> {
        (0..self.count()).filter(|other| *other != at).collect()
    }

    fn endpoints(&self, of: &[usize]) -> Vec<&str> {
        of.iter().map(|at| self.cluster.members()[*at].direct_address()).collect()
    }

    /// What these nodes show, all asked at once.
    pub(super) async fn views(&self, of: &[usize]) -> Vec<Option<View>> {
        join_all(self.endpoints(of).into_iter().map(View::of)).await
    }

    /// Whether these views agree that exactly these nodes are members.
    pub(super) fn agree(&self, views: &[Option<View>], members: &[usize]) -> bool {
        let ids: BTreeSet<_> = members.iter().map(|at| self.id(*at).to_owned()).collect();
        view::agree(views, &ids, self.replication_factor)
    }

    /// Waits until these nodes agree that they are the members; says how long it took.
    pub(super) async fn agreement(&self, members: &[usize], limit: Duration) -> Option<Duration> {
        let began = Instant::now();
        loop {
            let views = self.views(members).await;
            if self.agree(&views, members) {
                return Some(began.elapsed());
            }
            if began.elapsed() >= limit {
                return None;
            }
            sleep(LOOK).await;
        }
    }

    /// Hooks that these nodes have delivered, and events that theirs missed, in all.
    pub(super) async fn hooks(&self, of: &[usize]) -> (u64, u64) {
        let counts = join_all(self.endpoints(of).into_iter().map(view::hooks)).await;
        counts.into_iter().flatten().fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1))
    }

    /// Stops all of them; says what did not end as it should.
    pub(super) async fn stop(self) -> Option<String> {
        self.cluster.stop(STOP_LIMIT).await.err().map(|error| error.to_string())
    }
}
