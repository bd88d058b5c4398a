//! Shards on other machines: `--on kubernetes` and `--on ssh:`.
//!
//! The *runner* is the process that the user started. On each other machine it starts an *agent*, through `kubectl
//! exec` or `ssh`, and talks to it over that command's input and output ([`link`]). Only agents reach the servers and
//! read their credentials.
//!
//! With several shards, the runner directs each trial. Each agent starts its shard as a local run does, and ends when
//! its stream ends. So such a trial does not survive a lost connection. With one shard, the agent starts the [`whole`]
//! command instead, which goes on without the runner for a while.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail};
use futures_util::future::{join_all, try_join_all};
use queuebench_harness::subject::SubjectRequest;
use queuebench_harness::units::Span;
use queuebench_model::Trial;
use queuebench_reports::record::Environment;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::run::experiment::placement::{Placement, Platform};
use crate::shard::ShardSpec;
use crate::ui::Ui;

mod clock;
mod figures;
pub(crate) mod frame;
mod kubernetes;
mod link;
pub(crate) mod protocol;
mod trial;
mod watchdog;
mod whole;

pub(crate) use figures::clock_warnings;
use kubernetes::Job;
use link::Link;
use protocol::{Probed, Reply, Request, Target};
pub(crate) use trial::{RemoteShard, RemoteTrial};

/// The pause before another attempt to reach a pod that replaces a lost one.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// How many agents are started at once. By default, sshd drops connections when ten have not logged in yet.
const LOGINS_MAX: usize = 8;

/// Blames the load generator for the measured phases in which a CPU limit throttled `machine`, and returns a warning
/// for each. This serves a run whose whole command runs on that machine; a remote shard reports its throttling itself.
pub(crate) fn judge_throttling(trial: &mut Trial, machine: &str) -> Vec<String> {
    let mut throttled_s = Vec::new();
    for phase in &trial.phases {
        let share = phase.disturbance.as_ref().and_then(|metered| metered.throttled_share);
        throttled_s.push(share.unwrap_or_default() * phase.length_s());
    }
    figures::add_throttling(trial, &throttled_s, machine)
}

/// The machines of a run. Its owner calls [`stop`](Self::stop), also after a failed start.
pub(crate) struct Machines {
    placement: Placement,
    job: OnceCell<Job>,
    /// By shard.
    links: RefCell<HashMap<u16, Arc<Link>>>,
    /// Why a lost machine did not come back. Later trials do not wait for it again.
    given_up: OnceCell<String>,
    /// Whether the machine has a run that nobody has fetched. Its Job must then stay.
    keeps_run: Cell<bool>,
    /// Whether this runner is a guest: another runner has started the run, which goes on when this runner ends.
    is_guest: Cell<bool>,
    ui: Ui,
    stop: CancellationToken,
}

impl Machines {
    pub(crate) fn new(placement: Placement, ui: &Ui, stop: &CancellationToken) -> Self {
        Self {
            placement,
            job: OnceCell::new(),
            links: RefCell::default(),
            given_up: OnceCell::new(),
            keeps_run: Cell::new(false),
            is_guest: Cell::new(false),
            ui: ui.clone(),
            stop: stop.clone(),
        }
    }

    /// Starts an agent for each shard. On Kubernetes, it first creates the Job whose pods run the agents.
    pub(crate) async fn start(&self) -> anyhow::Result<()> {
        // Ctrl-C does not interrupt this step: a Job that is being created must become known, so that it is deleted.
        if let Platform::Kubernetes { kubectl, manifest } = &self.placement.platform {
            let job = Job::create(kubectl, manifest).await?;
            self.ui.say(&format!("created {job}"));
            let _ = self.job.set(job);
        }
        let step = self.ui.step(&format!("starting the shards on {}", self.platform()));
        let connected =
            self.unless_stopped(self.connect(Instant::now() + self.placement.start_timeout)).await;
        let links = connected.inspect_err(|_| step.fail("failed"))?;
        step.done(&links.iter().map(|link| link.name()).collect::<Vec<_>>().join(", "));
        Ok(())
    }

    /// Starts an agent on the machine where an earlier runner has left its run. This runner becomes a guest of that
    /// run, and leaves its Job in place until the run is fetched.
    async fn rejoin(&self) -> anyhow::Result<()> {
        self.keeps_run.set(true);
        self.is_guest.set(true);
        if let Platform::Kubernetes { kubectl, .. } = &self.placement.platform {
            let _ = self.job.set(Job::find(kubectl, &self.placement.name).await?);
        }
        // The deadline is now, since the pod must be running already.
        self.unless_stopped(self.connect(Instant::now())).await.map(drop)
    }

    /// Ends the agents. Deletes the Kubernetes Job, unless its pod has a run that nobody has fetched.
    pub(crate) async fn stop(&self) {
        join_all(self.links.take().values().map(|link| link.close())).await;
        if self.keeps_run.get() {
            return;
        }
        let Some(job) = self.job.get() else { return };
        match job.delete().await {
            Ok(()) => self.ui.say(&format!("deleted {job}")),
            Err(error) => self.ui.say(&format!("warning: {job} is left until its TTL passes: {error:#}")),
        }
    }

    fn platform(&self) -> &'static str {
        match self.placement.platform {
            Platform::Kubernetes { .. } => "kubernetes",
            Platform::Ssh(_) => "ssh",
        }
    }

    /// Asks the first shard's agent to describe its machine for the record.
    pub(crate) async fn environment(&self) -> anyhow::Result<Environment> {
        match self.links().await?[0].ask(Request::Describe).await? {
            Reply::Environment(environment) => Ok(*environment),
            _ => bail!("the agent did not describe its machine"),
        }
    }

    /// Asks the first shard's agent what the server at `at`, a value of `--at`, is and allows. Returns rows of a label
    /// and a text.
    pub(crate) async fn examine(&self, at: &str) -> anyhow::Result<Vec<(String, String)>> {
        let link = self.links().await?.swap_remove(0);
        match self.unless_stopped(link.ask(Request::Examine(at.to_owned()))).await? {
            Reply::Examined(rows) => Ok(rows),
            _ => bail!("{} answered out of turn", link.name()),
        }
    }

    /// Checks a subject's servers from the machine of the first shard. The inner error says why the servers cannot be
    /// used, or that the check was interrupted. The outer error is a failure of the machine or its link.
    pub(crate) async fn probe(
        &self,
        request: &SubjectRequest,
        profile: &queuebench_harness::profile::Profile,
        room: Option<u64>,
    ) -> anyhow::Result<Result<Probed, String>> {
        if self.stop.is_cancelled() {
            return Ok(Err("interrupted".to_owned()));
        }
        let link = self.links().await?.swap_remove(0);
        let Some(uploaded) = self.stop.run_until_cancelled(link.upload_files_of(profile)).await else {
            return Ok(Err("interrupted".to_owned()));
        };
        let mut profile = Box::new(uploaded?);
        profile.subjects.clear();
        let probe = Request::Probe { target: self.target(request, crate::admission::PROBE), profile, room };
        match self.unless_stopped(link.ask(probe)).await {
            Ok(Reply::Probed(mut probed)) => {
                probed.load_platform = Some(self.platform().to_owned());
                Ok(Ok(*probed))
            }
            Ok(_) => bail!("{} did not answer the probe", link.name()),
            // The link still works, so the error is the agent's answer about the servers.
            Err(error) if link.is_usable() => Ok(Err(error.to_string())),
            Err(error) => Err(error),
        }
    }

    /// Removes the queues of a failed trial from the servers, through any agent that can still be reached.
    pub(crate) async fn discard(
        &self,
        request: &SubjectRequest,
        spec: &ShardSpec,
        queue: &str,
    ) -> anyhow::Result<()> {
        let link = self.links.borrow().values().find(|link| link.is_usable()).cloned();
        let Some(link) = link else { bail!("no machine is left to remove it") };
        let target = self.target(request, queue);
        let profile = Box::new(spec.profile.clone());
        link.ask(Request::Discard { target, profile, trial_id: spec.trial_id }).await.map(drop)
    }

    /// What an agent needs to reach a subject: its request, the addresses of its servers, and the name of the queue.
    fn target(&self, request: &SubjectRequest, queue: &str) -> Target {
        let needed =
            self.placement.addresses.iter().filter(|(it, _)| request.backend.server_kinds().contains(it));
        let addresses = needed.map(|(server, address)| (server.name().to_owned(), address.clone())).collect();
        Target { request: request.clone(), addresses, queue: queue.to_owned() }
    }

    /// Returns a working link for each shard, and reconnects where one was lost: Kubernetes replaces a lost pod, and a
    /// host may answer again. Fails at once if an earlier call has given up.
    async fn links(&self) -> anyhow::Result<Vec<Arc<Link>>> {
        if let Some(reason) = self.given_up.get() {
            bail!("{reason}");
        }
        // A pod's replacement must start first, and for a while Kubernetes lists the lost one as running.
        let patience = if self.job.get().is_some() {
            self.placement.start_timeout
        } else {
            self.placement.return_limit()
        };
        self.unless_stopped(self.connect_within(patience)).await
    }

    /// Tries to connect again and again. If `patience` runs out, the machines are given up for the rest of the run.
    async fn connect_within(&self, patience: Duration) -> anyhow::Result<Vec<Arc<Link>>> {
        let deadline = Instant::now() + patience;
        let mut has_warned = false;
        loop {
            let error = match self.connect(deadline).await {
                Ok(links) => return Ok(links),
                Err(error) => error,
            };
            if Instant::now() >= deadline {
                let _ = self.given_up.set(format!("{error:#}"));
                return Err(error);
            }
            if !has_warned {
                has_warned = true;
                self.ui.say(&format!("warning: {error:#}; trying again for {}", Span(patience)));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Starts an agent for each shard that has no working link, and returns the links of all. Pods may take until
    /// `deadline` to start.
    async fn connect(&self, deadline: Instant) -> anyhow::Result<Vec<Arc<Link>>> {
        let Placement { platform, shards, program, .. } = &self.placement;
        self.links.borrow_mut().retain(|_, link| link.is_usable());
        let missing: Vec<u16> =
            (0..*shards).filter(|shard| !self.links.borrow().contains_key(shard)).collect();
        let commands = match (platform, self.job.get()) {
            _ if missing.is_empty() => Vec::new(),
            (Platform::Ssh(ssh), _) => missing.iter().map(|shard| ssh.agent(*shard, program)).collect(),
            (_, Some(job)) => job.agents(&missing, program, deadline, &self.ui).await?,
            (_, None) => bail!("the Job was not created"),
        };
        let mut waiting = missing.into_iter().zip(commands);
        while waiting.len() > 0 {
            let batch = waiting.by_ref().take(LOGINS_MAX).map(async |(shard, (name, command))| {
                let link = Link::open(name, command).await?;
                self.links.borrow_mut().insert(shard, link);
                anyhow::Ok(())
            });
            try_join_all(batch).await?;
        }
        Ok((0..*shards).map(|shard| Arc::clone(&self.links.borrow()[&shard])).collect())
    }

    /// Awaits `work`, but drops it and fails with "interrupted" if the run is stopped first.
    async fn unless_stopped<T>(&self, work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
        self.stop.run_until_cancelled(Box::pin(work)).await.unwrap_or_else(|| Err(anyhow!("interrupted")))
    }
}
