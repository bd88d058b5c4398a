//! What one trial needs beside its subject's servers: the services of a pipeline, or the nodes of a cluster.

use std::path::Path;

use anyhow::Context as _;
use queuebench_harness::profile::Profile;
use queuebench_harness::subject::pipeline::witness;
use queuebench_harness::subject::{ClientSettings, Configured, SubjectRequest, configure_at};
use serde_json::Value;

use super::aftermath;
use crate::run::testbed::Testbed;
use crate::run::trial::nodes::Nodes;
use crate::run::trial::services::{Services, TaskWatch};
use crate::run::trial::shards::Finished;
use crate::ui::TrialBar;

pub(super) struct Companions {
    services: Option<Services>,
    pub(super) nodes: Option<Nodes>,
    /// The queue that a fault looks for. A program names its own.
    pub(super) queue: String,
    /// Whether the client's settings accept a loss when a replica takes over.
    pub(super) may_lose_in_failover: bool,
}

impl Companions {
    /// Starts the services or nodes that the subject needs, if any. Also returns the client settings with which a shard
    /// then reaches the subject. `name` is the name of the trial's queues. A worker program logs into `folder` below
    /// `logs`.
    pub(super) async fn start(
        testbed: &Testbed,
        request: &SubjectRequest,
        profile: &Profile,
        name: &str,
        logs: &Path,
        folder: &str,
        bar: &TrialBar,
    ) -> anyhow::Result<(Self, Value)> {
        let servers = &testbed.servers;
        let Configured { mut client, json: mut config } =
            configure_at(request, profile, &servers.endpoints(request), name)?;
        let mut started =
            Self { services: None, nodes: None, queue: name.to_owned(), may_lose_in_failover: false };
        match &mut client {
            ClientSettings::Pipeline { config: pipeline, strategy, witnesses, .. } => {
                let endpoints = servers.endpoints(request);
                started.services = Some(
                    Services::start(
                        pipeline,
                        profile.workload.all_producers(),
                        *strategy,
                        &endpoints,
                        name,
                        logs,
                    )
                    .await?,
                );
                // A witness is a control queue, which shows whether a restarted server has lost its data.
                *witnesses = witness::queues(pipeline.queue, &endpoints, name);
                config = client.to_json();
            }
            ClientSettings::Cluster(cluster) => {
                bar.remark(&format!("starting {} nodes", cluster.nodes));
                started.nodes =
                    Some(Nodes::start(cluster, name, servers.node_options(name), servers.needs()).await?);
                config = client.to_json();
            }
            ClientSettings::Program(program) => {
                program.logs = Some(logs.join(folder));
                started.queue.clone_from(&program.queue);
                config = client.to_json();
            }
            _ => {}
        }
        started.may_lose_in_failover =
            client.into_queue().is_some_and(|queue| queue.abilities().may_lose_in_failover);
        Ok((started, config))
    }

    pub(super) fn has_pipeline(&self) -> bool {
        self.services.is_some()
    }

    pub(super) fn pids(&self) -> Vec<i32> {
        let mut pids = Vec::new();
        if let Some(services) = &self.services {
            pids.extend(services.pids());
        }
        if let Some(nodes) = &self.nodes {
            pids.extend(nodes.pids());
        }
        pids
    }

    /// Begins to poll the services for their number of tasks. Returns `None` if the subject has no services.
    pub(super) fn watch_tasks(&self) -> Option<TaskWatch> {
        self.services.as_ref().map(Services::watch_tasks)
    }

    /// Stops the services and nodes cleanly, even if the trial failed, and adds their problems to the trial's result or
    /// error.
    pub(super) async fn stop(self, mut finished: anyhow::Result<Finished>) -> anyhow::Result<Finished> {
        let mut problems = match self.services {
            Some(services) => services.stop().await,
            None => Vec::new(),
        };
        // A service that has died explains the failure better than its client can.
        if let Some(problem) = problems.first() {
            finished = finished.context(problem.clone());
        }
        if let Some(nodes) = self.nodes {
            finished =
                aftermath::note_ended_servers(finished, nodes.cluster().members().iter().collect()).await;
            problems.extend(nodes.stop().await);
        }
        let mut finished = finished?;
        finished.warnings.extend(problems);
        Ok(finished)
    }
}
