//! The thread of a broker: it starts the servers, injects faults on order, and stops the servers.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use queuebench_harness::profile::{FaultTarget, Profile, ScheduledFault};
use queuebench_harness::subject::{Backend, BackendName, Deployment, SubjectRequest};
use queuebench_harness::units::Size;
use queuebench_testcontainers::{Running, Via};
use tempfile::TempDir;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::BrokerBuilder;
use crate::load_test::runner::target_folder;
use crate::load_test::{Error, ErrorKind};
use crate::program;
use crate::run::experiment::assignment::read_value;
use crate::run::experiment::checks::check_settings;
use crate::run::experiment::key_flags::within;
use crate::run::experiment::record::{short_id, uuid_seed};
use crate::run::experiment::scenario::{self, Scenario};
use crate::run::experiment::{Remarks, faults, servers, targets};
use crate::run::testbed::deployment::read_back;
use crate::run::testbed::servers::{Provisioning, Servers};
use crate::run::trial::nemesis::{LEADER_LIMIT, ServerSet};
use crate::ui::{Ui, say};

/// The pause between two queries for the queue's leader.
const LEADER_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Started {
    pub(super) urls: Vec<String>,
    pub(super) logs: Vec<PathBuf>,
}

pub(super) struct FaultOrder {
    pub(super) scenario: Scenario,
    pub(super) length: Duration,
    pub(super) done: oneshot::Sender<Result<(), Error>>,
}

struct Keeper<'a> {
    servers: Servers,
    subject: SubjectRequest,
    /// Has the faults that the servers were set up for. Its load is never sent.
    profile: Profile,
    queue: Option<&'a str>,
    /// Holds the logs.
    folder: TempDir,
    stop: &'a CancellationToken,
}

pub(super) fn run(
    builder: &BrokerBuilder,
    ready: oneshot::Sender<Result<Started, Error>>,
    mut orders: mpsc::Receiver<FaultOrder>,
    stop: &CancellationToken,
) {
    let prepared = program::runtime().and_then(|runtime| Ok((runtime, Keeper::new(builder, stop)?)));
    let (runtime, mut keeper) = match prepared {
        Ok(prepared) => prepared,
        Err(error) => return drop(ready.send(Err(Error::from_cause(error)))),
    };
    runtime.block_on(Box::pin(async {
        let started = Box::pin(keeper.start()).await;
        // The error may name a log.
        keeper.folder.disable_cleanup(started.is_err() && !stop.is_cancelled());
        drop(ready.send(started));
        while let Some(Some(FaultOrder { scenario, length, done })) =
            stop.run_until_cancelled(orders.recv()).await
        {
            drop(done.send(keeper.inject(scenario, length).await.map_err(Error::from_cause)));
        }
        keeper.servers.stop().await;
    }));
}

impl<'a> Keeper<'a> {
    fn new(builder: &'a BrokerBuilder, stop: &'a CancellationToken) -> anyhow::Result<Self> {
        let (profile, subject) = describe(builder)?;
        let subjects = vec![subject.clone()];
        faults::check(&profile, &subjects, Via::Auto)?;
        check_settings(&profile, &subjects, Size(0), &|_| false, Remarks(&say))?;
        if let Some(line) = targets::line_of_unused_variables(subject.backend.server_kinds()) {
            say(&line);
        }
        let root = target_folder().join("queuebench/brokers");
        let folder = std::fs::create_dir_all(&root)
            .and_then(|()| TempDir::with_prefix_in(subject.plain_name() + "-", &root))
            .with_context(|| format!("cannot use {}", root.display()))?;
        let provisioning = Provisioning { via: Via::Auto, given: &[], profile: &profile, out: &root };
        let mut servers = Servers::new(&provisioning, &short_id(0), folder.path(), &Ui::plain(), stop);
        servers.keep_data_in(servers::data_dir_of_environment()?);
        Ok(Self { servers, subject, profile, queue: builder.queue.as_deref(), folder, stop })
    }

    async fn start(&mut self) -> Result<Started, Error> {
        let name = &self.subject.name;
        let cannot_start = |kind, reason: String| Error::new(kind, format!("cannot start {name}: {reason}"));
        self.servers.sweep().await;
        if let Err(reason) = self.servers.start_for(&self.subject).await {
            let is_wrong = self.servers.refused_settings(&self.subject);
            return Err(cannot_start(
                if is_wrong { ErrorKind::WrongValue } else { ErrorKind::MissingServer },
                reason,
            ));
        }
        let settings = read_back(&self.servers, &self.subject, &Ui::plain()).await;
        settings.map_err(|reason| cannot_start(ErrorKind::WrongValue, reason))?;
        let members = self.servers.endpoints(&self.subject).running;
        Ok(Started {
            urls: members.iter().map(|member| member.client_url()).collect(),
            logs: members.iter().copied().filter_map(Running::log_path).map(PathBuf::from).collect(),
        })
    }

    async fn inject(&self, scenario: Scenario, length: Duration) -> anyhow::Result<()> {
        let set = *self.servers.breakable(&self.subject).first().context("the broker has no server")?;
        let fault = scenario.fault(Duration::ZERO, length);
        if let Some(reason) = self.obstacle(scenario, &fault, set).await {
            bail!(Error::of_method("fault", &format!("{} {reason}", scenario.name())));
        }
        let seed = uuid_seed();
        let failed = || format!("the fault {} failed", scenario.name());
        // A queue that the service has not created yet has no leader to wait for afterwards.
        let had_leader = self.has_leader(set).await;
        let chosen =
            self.stop.run_until_cancelled(set.choose(&fault, self.queue.unwrap_or_default(), seed)).await;
        let victims = chosen.context("the broker was dropped")?.with_context(failed)?;
        // In a block, so that the time counts from when the servers are broken.
        let wait = async { timeout(length, self.stop.cancelled()).await };
        let kind = fault.action.basic_kind().context("a broker cannot be upgraded")?;
        set.apply_fault(kind, &victims, wait, seed).await.with_context(failed)?;
        self.stop.run_until_cancelled(set.until_in_sync()).await.transpose().with_context(failed)?;
        if had_leader {
            let elected = timeout(LEADER_LIMIT, async {
                while !self.stop.is_cancelled() && !self.has_leader(set).await {
                    sleep(LEADER_INTERVAL).await;
                }
            });
            let name = scenario.name();
            elected.await.ok().with_context(|| {
                format!("the queue has no leader {LEADER_LIMIT:?} after the fault {name}")
            })?;
        }
        Ok(())
    }

    /// Whether one of several replicas leads the queue, or the store.
    async fn has_leader(&self, set: ServerSet<'_>) -> bool {
        match set {
            ServerSet::One(_) => false,
            ServerSet::Cluster(cluster) => cluster.leader_of(self.queue.unwrap_or_default()).await.is_some(),
        }
    }

    /// Why this broker cannot have the fault.
    async fn obstacle(
        &self,
        scenario: Scenario,
        fault: &ScheduledFault,
        set: ServerSet<'_>,
    ) -> Option<String> {
        if fault.hits_client() {
            return Some("is for the clients of a load test; your service is yours to stop".to_owned());
        }
        if set.victims(fault) == 0 {
            return Some("needs replicas: give .replicas() to `Broker::builder`".to_owned());
        }
        let mut needed = self.profile.clone();
        needed.faults = vec![fault.clone()];
        if needed.cuts() && !self.profile.cuts() || needed.breaks_disks() && !self.profile.breaks_disks() {
            let name = scenario.name();
            return Some(format!(
                "needs servers that were set up for it: give .prepare_for(\"{name}\") to `Broker::builder`"
            ));
        }
        if let ServerSet::Cluster(cluster) = set
            && matches!(fault.target, Some(FaultTarget::Leader | FaultTarget::Follower))
            && self.queue.is_none()
            && cluster.leader_of("").await.is_none()
        {
            return Some(
                "needs to know whose leader is meant: give .queue() to `Broker::builder`".to_owned(),
            );
        }
        None
    }
}

/// The broker in a run's terms: a subject with its table, in a profile with the prepared faults.
fn describe(builder: &BrokerBuilder) -> anyhow::Result<(Profile, SubjectRequest)> {
    let wrong = |message: String| Error::new(ErrorKind::WrongValue, message);
    let BackendName { name, backend } = builder.name.parse().map_err(wrong)?;
    let mut profile = Profile::load(if backend.is_store() { "kv-steady" } else { "steady" }, |_| ())?;
    let mut subject = SubjectRequest::new(&name, &profile, None).map_err(wrong)?;
    let is_broker = subject.parts().len() == 1 && backend != Backend::Kv && !backend.has_own_processes();
    ensure!(is_broker, wrong(format!("{name} is no broker; want a server like nats, postgres or etcd")));
    let replicas = within(builder.replicas, &(1..=5));
    let replicas = replicas.map_err(|reason| Error::of_method("replicas", &reason))?;
    subject.overrides.insert(Deployment::FOR_SERVICE.to_owned(), builder.is_stock.into());
    // By default a store has three members.
    if replicas > 1 || backend.is_store() {
        subject.overrides.insert("replicas".to_owned(), replicas.into());
    }
    if !builder.settings.is_empty() {
        let settings = builder.settings.iter().map(|(key, value)| (key.clone(), read_value(value)));
        subject
            .overrides
            .insert(Deployment::SERVER_SETTINGS.to_owned(), settings.collect::<toml::Table>().into());
    }
    let prepared: Result<Vec<Scenario>, String> = builder.prepared.iter().map(|name| name.parse()).collect();
    let prepared = prepared.map_err(|reason| Error::of_method("prepare_for", &reason))?;
    profile.faults = scenario::in_profile(&prepared, &profile);
    Ok((profile, subject))
}
