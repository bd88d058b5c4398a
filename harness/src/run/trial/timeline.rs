//! Injects the profile's faults into the subject's servers, each at its time.
//!
//! The load continues meanwhile. Every fault is undone, also when the trial ends early, so that the next trial finds a
//! working server. The trial fails if a server does not come back, or if a fault had not begun when the load ended.
//!
//! Throughout, `origin` is the time at which the load began. Recorded times are seconds since then.

use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use queuebench_harness::clock::{self, Nanos};
use queuebench_harness::plan::mix;
use queuebench_harness::plan_clock::PlanClock;
use queuebench_harness::profile::{FaultKind, FaultTarget, Profile, ScheduledFault};
use queuebench_harness::user_code::OwnFault;
use queuebench_model::{self as model, Durability, Fact, Failover, Fault, Trial, Upgrade};
use queuebench_reports::conclusion::measure_faults;
use queuebench_testcontainers::{FaultError, Running, StartError};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::failover::kill_and_restart;
use super::nemesis::{LEADER_LIMIT, ServerSet};
use super::nodes::Nodes;
use super::upgrade::{Progress, Upgrading};
use crate::ui::TrialBar;
use crate::victim::Victim;

/// The faults of one trial.
#[derive(Default)]
pub(crate) struct Timeline<'a> {
    targets: Vec<Target<'a>>,
    client_kills: Vec<ClientKill>,
    own_faults: Vec<(ScheduledFault, OwnFault)>,
    /// The nodes of a coordination cluster, whose reaction to a node failure is observed.
    nodes: Option<&'a Nodes>,
    /// The name of the trial's queue, whose leader a fault may be meant for.
    queue: &'a str,
    seed: u64,
    /// How long the load runs undisturbed after an upgrade, before another begins.
    calm: Duration,
    /// The faults that have begun, as the record of every workload has them.
    recorded: Mutex<Vec<Fault>>,
    failovers: Mutex<Vec<Failover>>,
    upgrades: Mutex<Vec<Upgrade>>,
    /// Cancelled when the load has ended.
    load_ended: CancellationToken,
    /// The run's stop signal. It undoes the faults in progress at once, and no other one begins.
    stop: CancellationToken,
}

/// A subject's servers of one kind, with the faults that hit them.
struct Target<'a> {
    /// The name of their child in a composite, or else that of the server.
    name: String,
    set: ServerSet<'a>,
    /// In order of time.
    faults: Vec<ScheduledFault>,
    /// A fault holds this lock, so that the next fault waits until the servers have recovered.
    progress: tokio::sync::Mutex<Progress>,
}

/// The kill of one client. Only the record of its own workload has it.
struct ClientKill {
    fault: ScheduledFault,
    victim: Victim,
    /// `None` in a trial with a single workload.
    workload: Option<String>,
    recorded: Mutex<Option<Fault>>,
}

/// A fault that could not be done or undone.
#[derive(Debug, thiserror::Error)]
#[error("fault at {at_s} s: {cause}")]
pub(crate) struct TimelineError {
    at_s: f64,
    cause: Cause,
}

impl TimelineError {
    fn new(fault: &ScheduledFault, cause: Cause) -> Self {
        Self { at_s: fault.at.0.as_secs_f64(), cause }
    }
}

/// Why a fault failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Cause {
    #[error(transparent)]
    Server(#[from] FaultError),
    #[error("the replicas did not get in sync again: {0}")]
    OutOfSync(#[from] Box<StartError>),
    #[error("{0}")]
    Upgrade(String),
    #[error("the power cut failed: {0}")]
    Disk(#[from] std::io::Error),
    #[error("the client that was to be killed did not start working: {0:#}")]
    Victim(anyhow::Error),
    #[error("no member reported a leader within {LEADER_LIMIT:?}")]
    NoLeader,
    #[error("the {0} had no effect: nothing was written or sent while it lasted")]
    NoEffect(&'static str),
    #[error("the {kind} of {target} was not injected: the load ended before it was due")]
    TooLate { kind: &'static str, target: &'static str },
}

impl<'a> Timeline<'a> {
    /// Builds a timeline of those `faults` that hit one of the server `sets` or the cluster's `nodes`. In a composite
    /// subject, which combines several queues, each set comes with the name of the child queue that it serves.
    pub(crate) fn new(
        faults: &[ScheduledFault],
        mut sets: Vec<(Option<String>, ServerSet<'a>)>,
        nodes: Option<&'a Nodes>,
        queue: &'a str,
        seed: u64,
    ) -> Self {
        if let Some(nodes) = nodes {
            sets.push((None, ServerSet::Cluster(nodes.cluster())));
        }
        let mut targets = Vec::new();
        for (child, set) in sets {
            let mut faults = faults.to_vec();
            faults.retain(|fault| set.is_hit_by(fault, child.as_deref()));
            faults.sort_by_key(|fault| fault.at.0);
            if !faults.is_empty() {
                let name = child.unwrap_or_else(|| set.server().name().to_owned());
                targets.push(Target { name, set, faults, progress: Default::default() });
            }
        }
        Self { targets, nodes, queue, seed, ..Self::default() }
    }

    /// Makes the run's `stop` signal end the faults in progress, and keep further ones from beginning.
    pub(crate) fn stopped_by(self, stop: &CancellationToken) -> Self {
        Self { load_ended: stop.child_token(), stop: stop.clone(), ..self }
    }

    /// Has the load run undisturbed for `calm` after an upgrade, and at the end of the timeline.
    pub(crate) fn with_calm(self, calm: Duration) -> Self {
        Self { calm, ..self }
    }

    /// Returns each fault that hits servers, together with those servers.
    fn server_faults(&self) -> impl Iterator<Item = (&ScheduledFault, &Target<'a>)> {
        self.targets.iter().flat_map(|target| target.faults.iter().map(move |fault| (fault, target)))
    }

    /// Whether this fault hits one of the servers.
    pub(crate) fn has(&self, fault: &ScheduledFault) -> bool {
        self.server_faults().any(|(own, _)| own == fault)
    }

    /// Adds the faults that kill a client of the workload with this `profile`. `victim` starts the extra client that each of
    /// them kills.
    pub(crate) fn add_client_kills(&mut self, profile: &Profile, victim: &Victim) {
        for fault in profile.faults.iter().filter(|fault| fault.hits_client()) {
            self.client_kills.push(ClientKill {
                fault: fault.clone(),
                victim: victim.clone(),
                workload: profile.workload_name().map(str::to_owned),
                recorded: Mutex::default(),
            });
        }
    }

    /// Adds the "own" faults among `faults`: those that a load test injects with a function of its own. `functions` has
    /// one function for each, in the same order.
    pub(crate) fn add_own_faults(&mut self, faults: &[ScheduledFault], functions: &[OwnFault]) {
        let own = faults.iter().filter(|fault| fault.is_own()).cloned();
        self.own_faults.extend(own.zip(functions.iter().cloned()));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.targets.is_empty() && self.client_kills.is_empty() && self.own_faults.is_empty()
    }

    /// Whether any fault is more severe than a subject with this `durability` promises to survive.
    pub(crate) fn exceeds(&self, durability: Durability) -> bool {
        self.server_faults().any(|(fault, target)| match durability {
            Durability::Volatile => fault.can_wipe(),
            Durability::ProcessCrash => fault.cuts_power(),
            // Replicas cover the power cut of one node, but not of several at once.
            Durability::NodeLoss => fault.cuts_power() && target.set.victims(fault) > 1,
            Durability::PowerLoss => false,
        })
    }

    /// Whether any fault hits a set of several replicas, and so can make another replica the leader.
    pub(crate) fn hits_replicas(&self) -> bool {
        self.targets.iter().any(|target| target.set.members().len() > 1)
    }

    /// Injects each fault when the load reaches its time, and undoes it. Returns when all faults are over and the load
    /// has run undisturbed for `calm`. Fails if a fault could not be done or undone, unless the run was stopped.
    pub(crate) async fn play(&self, plan_clock: &PlanClock, bar: &TrialBar) -> Result<(), TimelineError> {
        // The trial may end before its load begins.
        let Some(origin) = self.load_ended.run_until_cancelled(plan_clock.until_begun()).await else {
            return Ok(());
        };
        // As in production, the server and its queue are on the disk long before the power fails.
        let servers = self.targets.iter().flat_map(|target| target.set.members());
        for disk in servers.filter_map(Running::disk) {
            disk.sync();
        }
        let servers = self.server_faults().map(async |(fault, target)| {
            self.inject(fault, target, plan_clock, origin, bar)
                .await
                .map_err(|cause| TimelineError::new(fault, cause))
        });
        let clients = self.client_kills.iter().map(async |kill| {
            self.kill_client(kill, plan_clock, origin, bar)
                .await
                .map_err(|cause| TimelineError::new(&kill.fault, cause))
        });
        let own = self.own_faults.iter().map(async |(fault, function)| {
            self.inject_own(fault, function, plan_clock, origin, bar)
                .await
                .map_err(|cause| TimelineError::new(fault, cause))
        });
        // Wait for all faults before reporting the first failure, so that none is left half done.
        let (servers, clients, own) = tokio::join!(join_all(servers), join_all(clients), join_all(own));
        if self.stop.is_cancelled() {
            return Ok(());
        }
        for result in servers.into_iter().chain(clients).chain(own) {
            result?;
        }
        self.load_ended.run_until_cancelled(tokio::time::sleep(self.calm)).await;
        Ok(())
    }

    /// Marks the trial as over. Faults in progress are undone on schedule, and those not yet begun fail.
    pub(crate) fn close(&self) {
        self.load_ended.cancel();
    }

    /// Returns the upgrades that have ended so far, in order of time.
    pub(crate) fn upgrades(&self) -> Vec<Upgrade> {
        let mut upgrades = self.upgrades.lock().clone();
        upgrades.sort_by(|a, b| a.start_s().total_cmp(&b.start_s()));
        upgrades
    }

    /// Copies the faults, upgrades and node failures into the record of a workload, and computes what the faults cost. Also
    /// notes there if an upgrade failed, or a fault began only after the load.
    pub(crate) fn add_to_record(&self, trial: &mut Trial, workload: Option<&str>) {
        let mut faults = self.recorded.lock().clone();
        let own_kills = self.client_kills.iter().filter(|kill| kill.workload.as_deref() == workload);
        faults.extend(own_kills.filter_map(|kill| kill.recorded.lock().clone()));
        let too_late = self.first_after_the_load(&faults, trial);
        // Append, since the record may already have faults: the shard itself kills the workers of a user's program.
        trial.faults.extend(faults);
        trial.faults.sort_by(|a, b| a.start_s.total_cmp(&b.start_s));
        // The shard records the upgrades with their latencies, unless its load ended before they were over.
        if trial.upgrades.is_empty() {
            trial.upgrades = self.upgrades();
        }
        measure_faults(trial);
        let mut members = self.targets.iter().flat_map(|target| target.set.members());
        if let Some(timeout) = members.find_map(Running::election_timeout) {
            for cost in &mut trial.fault_costs {
                cost.election_timeout_s = Some(timeout.as_secs_f64());
            }
        }
        trial.deaths.clone_from(&self.failovers.lock());
        trial.deaths.sort_by(|a, b| a.at_s.total_cmp(&b.at_s));
        if let Some(failure) = trial.upgrades.iter().find_map(Upgrade::failure) {
            trial.add_fact(Fact::Unproven(failure));
        } else if let Some(too_late) = too_late {
            trial.add_fact(Fact::Incomplete(too_late));
        }
    }

    /// Returns a message about the first fault that began after the load had ended, and so proves nothing. Such a fault
    /// waited for an earlier one, or the machine was too busy. Returns `None` if there is none, or the run was stopped.
    fn first_after_the_load(&self, faults: &[Fault], trial: &Trial) -> Option<String> {
        if self.stop.is_cancelled() {
            return None;
        }
        let load_end_s = trial.phases.last()?.end_s;
        let Fault { kind, victim, start_s, .. } = faults.iter().find(|fault| fault.start_s > load_end_s)?;
        Some(format!(
            "the {} of {victim} began only at {start_s:.1} s, after the load had ended; make the load longer",
            kind.name()
        ))
    }

    /// Waits until a fault is due and its servers have recovered from the one before. Then injects and undoes it. Fails
    /// with `TooLate` if the load ends first.
    async fn inject(
        &self,
        fault: &ScheduledFault,
        target: &Target<'_>,
        plan_clock: &PlanClock,
        origin: Nanos,
        bar: &TrialBar,
    ) -> Result<(), Cause> {
        let seed = mix(self.seed, clock::nanos(fault.at.0));
        // The choice of victims is cancelled with the wait: once the trial is over, its queue is deleted and has no
        // leader to find.
        let due = async {
            plan_clock.until(fault.at.0).await;
            let progress = target.progress.lock().await;
            sleep_until(progress.calm_until).await;
            (progress, target.set.choose(fault, self.queue, seed).await)
        };
        let too_late = Cause::TooLate { kind: fault.action.name(), target: target.set.server().name() };
        let (mut progress, victims) = self.load_ended.run_until_cancelled(due).await.ok_or(too_late)?;
        match fault.action.basic_kind() {
            // Of the faults that hit servers, only an upgrade has no basic kind.
            None => self.upgrade(fault, target, &mut progress, origin, bar).await,
            Some(kind) => self.break_servers(fault, kind, target, &victims?, origin, bar).await,
        }
    }

    /// Brings the servers to the release that `fault` asks for, and records how that went. Does nothing if an earlier
    /// upgrade of these servers has failed.
    async fn upgrade(
        &self,
        fault: &ScheduledFault,
        target: &Target<'_>,
        progress: &mut Progress,
        origin: Nanos,
        bar: &TrialBar,
    ) -> Result<(), Cause> {
        let upgrading = Upgrading { name: &target.name, set: target.set, queue: self.queue, origin, bar };
        let Some(release) = upgrading.release_of(fault, &target.faults, progress)? else { return Ok(()) };
        let kind = if upgrading.is_rollback(&release, progress) {
            model::FaultKind::Rollback
        } else {
            model::FaultKind::Upgrade
        };
        let servers = model::Victim::Servers { names: target.name.clone(), role: None };
        let index = self.record_start(kind, servers, origin, bar);
        let changing = upgrading.change_to(release, progress);
        let Some(upgrade) = self.stop.run_until_cancelled(changing).await else { return Ok(()) };
        self.upgrades.lock().push(upgrade?);
        progress.calm_until = clock::now() + clock::nanos(self.calm);
        self.record_end(index, origin, bar);
        Ok(())
    }

    /// Applies a fault to the members `victims` of a target, undoes it after its duration, and records both times.
    async fn break_servers(
        &self,
        fault: &ScheduledFault,
        kind: FaultKind,
        target: &Target<'_>,
        victims: &[usize],
        origin: Nanos,
        bar: &TrialBar,
    ) -> Result<(), Cause> {
        let names =
            victims.iter().map(|victim| format!("node-{}", victim + 1)).collect::<Vec<_>>().join(", ");
        let spares_some = victims.len() < target.set.members().len();
        // The record names single members and their role, like the leader, only if the fault spares other members.
        let role = if spares_some { fault.member() } else { None };
        let servers = model::Victim::Servers {
            names: match role {
                None => target.name.clone(),
                Some(_) if self.nodes.is_some() => names.clone(),
                Some(_) => format!("{} {names}", target.name),
            },
            role: role.map(|role| role.name().to_owned()),
        };
        let index = self.record_start(kind.recorded(), servers, origin, bar);
        let wait = fault.duration.map(|span| span.0).unwrap_or_default();
        match (self.nodes, kind, fault.target) {
            // In a coordination cluster, the trial also measures how the other nodes react.
            (Some(nodes), FaultKind::Kill, Some(role @ (FaultTarget::Leader | FaultTarget::Follower))) => {
                let is_leader = role == FaultTarget::Leader;
                let failover =
                    kill_and_restart(nodes, victims[0], names, is_leader, wait, since_s(origin)).await?;
                self.failovers.lock().push(failover);
            }
            _ => {
                // The timeout is made inside an async block, so that it starts only once the servers are broken. A stop
                // of the run ends the wait early.
                let wait = async { timeout(wait, self.stop.cancelled()).await };
                let seed = mix(self.seed, clock::nanos(fault.at.0));
                match target.set.apply_fault(kind, victims, wait, seed).await {
                    // A fault that the stop has cut short may not have met any load.
                    Err(Cause::NoEffect(_)) if self.stop.is_cancelled() => {}
                    applied => applied?,
                }
            }
        }
        self.record_end(index, origin, bar);
        Ok(())
    }

    /// When the fault is due, starts an extra client in a process of its own, and kills it once it is at work.
    async fn kill_client(
        &self,
        kill: &ClientKill,
        plan_clock: &PlanClock,
        origin: Nanos,
        bar: &TrialBar,
    ) -> Result<(), Cause> {
        let ClientKill { fault, victim, workload, recorded } = kill;
        let Some(kind) = fault.action.basic_kind() else { return Ok(()) };
        let at_work = async {
            plan_clock.until(fault.at.0).await;
            victim.start(kind).await.map_err(Cause::Victim)
        };
        let too_late = Cause::Victim(anyhow::anyhow!("the load ended first"));
        let process = self.load_ended.run_until_cancelled(at_work).await.ok_or(too_late)??;
        let start_s = since_s(origin);
        // Dropping the process kills it.
        drop(process);
        let end_s = Some(since_s(origin));
        *recorded.lock() =
            Some(Fault { kind: kind.recorded(), victim: model::Victim::Client, start_s, end_s });
        let whose = workload.as_ref().map(|name| format!(" of {name}")).unwrap_or_default();
        bar.announce(&format!("{} {}{whose} at {start_s:.1} s", kind.name(), model::Victim::Client));
        Ok(())
    }

    /// Calls a load test's own function when its fault is due, and records how long it took.
    async fn inject_own(
        &self,
        fault: &ScheduledFault,
        function: &OwnFault,
        plan_clock: &PlanClock,
        origin: Nanos,
        bar: &TrialBar,
    ) -> Result<(), Cause> {
        let due = plan_clock.until(fault.at.0);
        let too_late = Cause::TooLate { kind: "fault", target: "the test" };
        self.load_ended.run_until_cancelled(due).await.ok_or(too_late)?;
        let start_s = since_s(origin);
        bar.announce(&format!("{} at {start_s:.1} s", function.name));
        function.inject(&self.load_ended).await;
        let end_s = since_s(origin);
        bar.announce(&format!("{} has returned at {end_s:.1} s", function.name));
        self.recorded.lock().push(Fault::own(&function.name, start_s, end_s));
        Ok(())
    }

    /// Records that a fault begins now; returns its index in the list of recorded faults.
    fn record_start(
        &self,
        kind: model::FaultKind,
        victim: model::Victim,
        origin: Nanos,
        bar: &TrialBar,
    ) -> usize {
        let start_s = since_s(origin);
        bar.announce(&format!("{} {victim} at {start_s:.1} s", kind.name()));
        let mut recorded = self.recorded.lock();
        recorded.push(Fault { kind, victim, start_s, end_s: None });
        recorded.len() - 1
    }

    /// Records that the fault with this index is over now.
    fn record_end(&self, index: usize, origin: Nanos, bar: &TrialBar) {
        let end_s = since_s(origin);
        let fault = &mut self.recorded.lock()[index];
        fault.end_s = Some(end_s);
        let what = if fault.only_slows() { "is no longer slowed" } else { "answers again" };
        bar.announce(&format!("{} {what} at {end_s:.1} s", fault.victim));
    }
}

/// Sleeps until the harness's monotonic clock reads `at`.
async fn sleep_until(at: Nanos) {
    tokio::time::sleep(Duration::from_nanos(at.saturating_sub(clock::now()))).await;
}

/// The seconds since `origin`, the start of the load.
pub(super) fn since_s(origin: Nanos) -> f64 {
    clock::seconds(clock::now().saturating_sub(origin))
}
