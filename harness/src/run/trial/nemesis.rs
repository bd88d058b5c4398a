//! Injects one fault into a subject's servers: chooses the victims, applies the fault and undoes it.

use std::time::Duration;

use futures_util::future::join_all;
use queuebench_harness::plan::mix;
use queuebench_harness::profile::{FaultKind, FaultTarget, ScheduledFault};
use queuebench_testcontainers::{Cluster, FaultError, Release, Running, Server};
use tokio::time::{sleep, timeout};

use super::timeline::Cause;

/// How long a cluster may take to report a leader.
pub(crate) const LEADER_LIMIT: Duration = Duration::from_secs(30);
/// The pause between two queries for the leader.
const LEADER_INTERVAL: Duration = Duration::from_millis(20);

/// A subject's servers of one kind.
#[derive(Clone, Copy)]
pub(crate) enum ServerSet<'a> {
    One(&'a Running),
    Cluster(&'a Cluster),
}

impl<'a> ServerSet<'a> {
    pub(crate) fn members(self) -> &'a [Running] {
        match self {
            Self::One(server) => std::slice::from_ref(server),
            Self::Cluster(cluster) => cluster.members(),
        }
    }

    /// Returns the kind of server, which all members share.
    pub(crate) fn server(self) -> Server {
        self.members()[0].backend()
    }

    /// Returns how many members `fault` hits. The fault must be one that is meant for this set.
    pub(crate) fn victims(self, fault: &ScheduledFault) -> usize {
        fault.victims(self.server(), self.members().len(), fault.child.as_deref())
    }

    /// Whether `fault` hits any member. In a composite subject, `child` names the child queue that these servers serve.
    pub(crate) fn is_hit_by(self, fault: &ScheduledFault, child: Option<&str>) -> bool {
        fault.victims(self.server(), self.members().len(), child) > 0
    }

    /// Returns the release that the servers were started with, before any upgrade.
    pub(crate) fn first_release(self) -> Release {
        Release::reported(self.server(), self.members()[0].version())
    }

    /// Waits until the replicas of a cluster are in sync, and fails if that takes too long. A single server always is.
    pub(crate) async fn until_in_sync(self) -> Result<(), Cause> {
        match self {
            Self::One(_) => Ok(()),
            Self::Cluster(cluster) => Ok(cluster.until_in_sync().await.map_err(Box::new)?),
        }
    }

    /// Returns the indices of the members that `fault` hits now. "Leader" means the leader of `queue`, and `seed`
    /// decides a random choice. Fails if the leader matters and the cluster reports none in time.
    pub(crate) async fn choose(
        self,
        fault: &ScheduledFault,
        queue: &str,
        seed: u64,
    ) -> Result<Vec<usize>, Cause> {
        let count = self.members().len();
        let wanted = self.victims(fault);
        // The members are put in the order in which the fault wants them.
        let mut members: Vec<usize> = (0..count).collect();
        match (self, fault.target) {
            (_, Some(FaultTarget::Random)) => members.sort_by_key(|member| mix(seed, *member as u64)),
            (Self::Cluster(cluster), Some(target)) if wanted < count => {
                let leader =
                    timeout(LEADER_LIMIT, until_leader(cluster, queue)).await.map_err(|_| Cause::NoLeader)?;
                // The leader comes first, since `false` sorts before `true`.
                members.sort_by_key(|member| *member != leader);
                let spares_leader = matches!(target, FaultTarget::Follower | FaultTarget::Majority);
                if spares_leader {
                    members.reverse();
                }
            }
            _ => {}
        }
        members.truncate(wanted);
        Ok(members)
    }

    /// Breaks the members `victims`, awaits `wait`, and repairs them; a restart does not wait. Returns when they serve
    /// again. Fails with `NoEffect` if a fault of a link or a disk met no traffic, or does not apply to these servers.
    pub(crate) async fn apply_fault(
        self,
        kind: FaultKind,
        victims: &[usize],
        wait: impl Future,
        seed: u64,
    ) -> Result<(), Cause> {
        let servers: Vec<&Running> = victims.iter().map(|victim| &self.members()[*victim]).collect();
        let no_effect = Cause::NoEffect(kind.name());
        match kind {
            FaultKind::Kill | FaultKind::PowerCut | FaultKind::TornPowerCut => {
                all_at_once(servers.iter().map(|server| server.kill())).await?;
                if kind.cuts_power() {
                    for (number, disk) in (0..).zip(servers.iter().filter_map(|server| server.disk())) {
                        // A torn power cut keeps a random part of the unflushed writes, and needs a seed for that.
                        let tearing_seed =
                            if kind == FaultKind::TornPowerCut { Some(mix(seed, number)) } else { None };
                        disk.cut_power(tearing_seed)?;
                    }
                }
                wait.await;
                all_at_once(servers.iter().map(|server| server.restart())).await?;
            }
            // These faults hit clients, and the timeline injects them itself.
            FaultKind::KillConsumer | FaultKind::KillProducer => return Err(no_effect),
            FaultKind::Pause => {
                all_at_once(servers.iter().map(|server| server.pause())).await?;
                wait.await;
                all_at_once(servers.iter().map(|server| server.resume())).await?;
            }
            FaultKind::Restart => all_at_once(servers.iter().map(|server| server.restart())).await?,
            FaultKind::RollingRestart => {
                for server in servers {
                    self.until_in_sync().await?;
                    server.restart().await?;
                }
            }
            FaultKind::Cut | FaultKind::CutOneWay | FaultKind::SlowLink(_) => {
                let Self::Cluster(cluster) = self else { return Err(no_effect) };
                let Some(fault) = kind.link_fault() else { return Err(no_effect) };
                cluster.break_links(victims, fault).await?;
                wait.await;
                let had_effect = cluster.heal_links(victims).await?;
                if !had_effect {
                    return Err(no_effect);
                }
            }
            FaultKind::SlowDisk(_)
            | FaultKind::StalledDisk
            | FaultKind::FullDisk
            | FaultKind::FailingDisk => break_disks(&servers, kind, wait).await?,
        }
        Ok(())
    }
}

/// Waits until the cluster names the leader of `queue`, and returns that member's index.
async fn until_leader(cluster: &Cluster, queue: &str) -> usize {
    loop {
        match cluster.leader_of(queue).await {
            Some(leader) => return leader,
            None => sleep(LEADER_INTERVAL).await,
        }
    }
}

/// Gives the servers' disks a fault until `wait` is over. Then restarts the servers that have ended or may have seen
/// write errors. Fails with `NoEffect` if nothing was written or flushed during the fault.
async fn break_disks(servers: &[&Running], kind: FaultKind, wait: impl Future) -> Result<(), Cause> {
    let fault = kind.disk_fault().ok_or(Cause::NoEffect(kind.name()))?;
    let disks: Vec<_> = servers.iter().filter_map(|server| server.disk()).collect();
    for disk in &disks {
        disk.inject(fault);
    }
    wait.await;
    let mut operations_hit = 0;
    for disk in &disks {
        operations_hit += disk.heal();
    }
    // After a write error some servers end, and others switch their storage off for good.
    let saw_errors = matches!(kind, FaultKind::FullDisk | FaultKind::FailingDisk);
    let harmed = servers.iter().filter(|server| saw_errors || server.pids().is_empty());
    all_at_once(harmed.map(|server| server.restart())).await?;
    if operations_hit == 0 {
        return Err(Cause::NoEffect(kind.name()));
    }
    Ok(())
}

/// Runs the steps concurrently, since a member may not become ready before the others do. Each step runs to its end,
/// even if another fails.
async fn all_at_once(
    steps: impl Iterator<Item = impl Future<Output = Result<(), FaultError>>>,
) -> Result<(), FaultError> {
    join_all(steps).await.into_iter().collect()
}
