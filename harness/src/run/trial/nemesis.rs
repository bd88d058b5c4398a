//! Injects one fault into a subject's servers: chooses the victims, applies the fault and undoes it.

use std::time::Duration;

use futures_util::future::join_all;
use queuebench_testcontainers::{Cluster, FaultError, Release, Running, Server};
use tokio::time::{sleep, timeout};

use super::timeline::Cause;
use crate::plan::mix;
use crate::profile::{FaultKind, FaultTarget, ScheduledFault};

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

    pub(crate) fn server(self) -> Server {
        self.members()[0].backend()
    }

    /// How many of them `fault` hits.
    pub(crate) fn victims(self, fault: &ScheduledFault) -> usize {
        fault.victims(self.server(), self.members().len(), fault.child.as_deref())
    }

    /// `child` is their name, if they belong to a child of a composite.
    pub(crate) fn is_hit_by(self, fault: &ScheduledFault, child: Option<&str>) -> bool {
        fault.victims(self.server(), self.members().len(), child) > 0
    }

    /// The release that they were started with.
    pub(crate) fn first_release(self) -> Release {
        Release::reported(self.server(), self.members()[0].version())
    }

    pub(crate) async fn until_in_sync(self) -> Result<(), Cause> {
        match self {
            Self::One(_) => Ok(()),
            Self::Cluster(cluster) => Ok(cluster.until_in_sync().await.map_err(Box::new)?),
        }
    }

    /// Which of them `fault` hits now.
    pub(crate) async fn choose(
        self,
        fault: &ScheduledFault,
        queue: &str,
        seed: u64,
    ) -> Result<Vec<usize>, Cause> {
        let (count, wanted) = (self.members().len(), self.victims(fault));
        let mut members: Vec<usize> = (0..count).collect();
        match (self, fault.target) {
            (_, Some(FaultTarget::Random)) => members.sort_by_key(|member| mix(seed, *member as u64)),
            (Self::Cluster(cluster), Some(target)) if wanted < count => {
                let leader = async {
                    loop {
                        match cluster.leader_of(queue).await {
                            Some(leader) => return leader,
                            None => sleep(LEADER_INTERVAL).await,
                        }
                    }
                };
                let leader = timeout(LEADER_LIMIT, leader).await.map_err(|_| Cause::NoLeader)?;
                members.sort_by_key(|member| *member != leader);
                if matches!(target, FaultTarget::Follower | FaultTarget::Majority) {
                    members.reverse();
                }
            }
            _ => {}
        }
        members.truncate(wanted);
        Ok(members)
    }

    /// Breaks `victims`, waits for `wait`, and returns when they serve again.
    pub(crate) async fn apply_fault(
        self,
        kind: FaultKind,
        victims: &[usize],
        wait: impl Future,
        seed: u64,
    ) -> Result<(), Cause> {
        let servers = || victims.iter().map(|victim| &self.members()[*victim]);
        let disks = || servers().filter_map(Running::disk);
        let mut had_effect = true;
        match kind {
            FaultKind::Kill | FaultKind::PowerCut | FaultKind::TornPowerCut => {
                all(servers().map(Running::kill)).await?;
                for (number, disk) in (0..).zip(disks().filter(|_| kind.cuts_power())) {
                    disk.cut_power((kind == FaultKind::TornPowerCut).then(|| mix(seed, number)))?;
                }
                wait.await;
                all(servers().map(Running::restart)).await?;
            }
            FaultKind::KillConsumer | FaultKind::KillProducer => had_effect = false,
            FaultKind::Pause => {
                all(servers().map(Running::pause)).await?;
                wait.await;
                all(servers().map(Running::resume)).await?;
            }
            FaultKind::Restart => all(servers().map(Running::restart)).await?,
            FaultKind::RollingRestart => {
                for server in servers() {
                    self.until_in_sync().await?;
                    server.restart().await?;
                }
            }
            FaultKind::Cut | FaultKind::CutOneWay | FaultKind::SlowLink(_) => {
                let (Self::Cluster(cluster), Some(fault)) = (self, kind.of_links()) else {
                    return Err(Cause::NoEffect(kind.name()));
                };
                cluster.break_links(victims, fault).await?;
                wait.await;
                had_effect = cluster.heal_links(victims).await?;
            }
            FaultKind::SlowDisk(_)
            | FaultKind::StalledDisk
            | FaultKind::FullDisk
            | FaultKind::FailingDisk => {
                let fault = kind.of_disk().ok_or(Cause::NoEffect(kind.name()))?;
                disks().for_each(|disk| disk.inject(fault));
                wait.await;
                had_effect = disks().map(|disk| disk.heal()).sum::<u64>() > 0;
                // After a write error some servers end, and others switch their storage off for good.
                let saw_errors = matches!(kind, FaultKind::FullDisk | FaultKind::FailingDisk);
                all(servers().filter(|server| saw_errors || server.pids().is_empty()).map(Running::restart))
                    .await?;
            }
        }
        if had_effect { Ok(()) } else { Err(Cause::NoEffect(kind.name())) }
    }
}

/// Runs the steps concurrently, since a member may not become ready before the others do. Each step runs to its end,
/// even if another fails.
async fn all(
    steps: impl Iterator<Item = impl Future<Output = Result<(), FaultError>>>,
) -> Result<(), FaultError> {
    join_all(steps).await.into_iter().collect()
}
