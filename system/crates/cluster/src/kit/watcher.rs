//! Probes other members, reports the results to the leader, and publishes health changes to hooks.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering,
    time::Duration,
};

use futures_util::future::join_all;
use jiff::Timestamp;
use tokio::time::Instant;

use super::ClusterKit;
use crate::{
    client::ClientError,
    event::{ClusterStatus, Event, HealthChange},
    health::{FailureDetector, Observations, Report, VerdictInput, status, targets},
    name::NodeId,
};

/// A node's probe results and, on the leader, the other members' reports.
#[derive(Debug, Default)]
pub(crate) struct Watch {
    pub(super) observations: Observations,
    suspects: BTreeSet<NodeId>,
    detector: Option<(u64, FailureDetector)>,
    status: ClusterStatus,
}

impl Watch {
    pub(super) fn answers(&self, node: &NodeId) -> bool {
        let seen = self.observations.get(node);
        seen.failures == 0 && seen.answered_at.is_some()
    }
}

impl super::Inner {
    fn members_known(&self, watch: &mut Watch) -> BTreeMap<NodeId, Duration> {
        let (now, detector) = (self.started.elapsed(), watch.detector.as_mut().map(|(_, detector)| detector));
        self.machine.read(|state| {
            let listed = state.members().iter().map(|(id, record)| (id, record.incarnation));
            watch.observations.members(listed, detector, now)
        })
    }

    /// The member to remove, if this node is the leader and removal is enabled.
    pub(super) fn verdict(&self, leads: bool, term: u64) -> Option<NodeId> {
        let now = self.started.elapsed();
        let mut watch = self.watch.lock();
        if !leads {
            watch.detector = None;
            return None;
        }
        if watch.detector.as_ref().is_none_or(|(of, _)| *of != term) {
            watch.detector = Some((term, FailureDetector::new(self.settings.options.health, now)));
        }
        let members = self.members_known(&mut watch);
        let (_, detector) = watch.detector.as_ref()?;
        // No quorum check is needed here: without a quorum the removal does not commit.
        let me = &self.settings.node.id;
        let input =
            VerdictInput { me, members: &members, observations: &watch.observations, has_quorum: true, now };
        if self.settings.options.remove_silent { detector.verdict(&input) } else { None }
    }

    /// Stores a member's report and returns the suspects that it should probe too. Returns `None` if this node is not
    /// the leader or the observer is not a member.
    pub(crate) fn record_report(&self, report: Report) -> Option<BTreeSet<NodeId>> {
        let now = self.started.elapsed();
        let mut watch = self.watch.lock();
        let members = self.members_known(&mut watch);
        let listed = self.machine.read(|state| state.raft_id_of(&report.observer));
        // A machine that another one has replaced is not a member.
        if listed != Some(report.raft_id) {
            return None;
        }
        watch.detector.as_mut()?.1.record_report(report, now);
        let (_, detector) = watch.detector.as_ref()?;
        let me = &self.settings.node.id;
        let input =
            VerdictInput { me, members: &members, observations: &watch.observations, has_quorum: true, now };
        Some(detector.suspects(&input))
    }
}

/// How often to check for new members.
const MEMBER_POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(kit: ClusterKit) {
    let health = kit.0.settings.options.health;
    let mut due = Instant::now();
    while !kit.0.stopped() {
        let now = Instant::now();
        // Probe new members at once: they do not count towards a responsive majority until they respond.
        let new = { kit.read(|state| state.members().len()) } > kit.0.watch.lock().observations.listed();
        if now >= due || new {
            due = now + health.interval;
            round(&kit, health.timeout).await;
        }
        tokio::time::sleep_until(due.min(now + MEMBER_POLL_INTERVAL)).await;
    }
}

async fn round(kit: &ClusterKit, timeout: Duration) {
    let me = kit.node_id();
    let leads = kit.is_leader();
    let members: BTreeMap<NodeId, (String, u64)> = kit.read(|state| {
        let members = state.members().iter();
        members
            .map(|(id, record)| (id.clone(), (record.member.node.http_addr(), record.member.raft_id)))
            .collect()
    });
    let mut watched = if leads { members.keys().cloned().collect() } else { targets(me, members.keys()) };
    watched.extend(kit.leader().map(|leader| leader.id));
    watched.extend(kit.0.watch.lock().suspects.iter().cloned());
    let mut asked = kit.0.watch.lock().observations.due(&watched);
    asked.remove(me);
    let probes =
        asked.iter().filter_map(|id| members.get(id).map(|(address, raft_id)| (id, address, *raft_id)));
    let answers = join_all(probes.map(|(id, address, raft_id)| async move {
        let answer = kit.0.client.get(address, "/health", timeout).await;
        // A node with the member's id but another Raft id is not that member.
        let alive = answer
            .is_ok_and(|answer| answer.status.is_success() && answer.raft_id.is_none_or(|id| id == raft_id));
        (id, alive)
    }))
    .await;
    let report = {
        let now = kit.0.started.elapsed();
        let mut watch = kit.0.watch.lock();
        kit.0.members_known(&mut watch);
        for (id, alive) in answers {
            watch.observations.record(id, alive, now);
        }
        let report = watch.observations.report(me, kit.0.raft.identity().node());
        watch.observations.retain(&watched, |id| members.contains_key(id));
        report
    };
    let mut unhealthy: BTreeSet<_> =
        report.failures.iter().filter(|(_, failures)| **failures > 0).map(|(id, _)| id.clone()).collect();
    if let Some(leader) = kit.leader().filter(|leader| leader.id != *me) {
        let address = leader.http_addr();
        match kit.0.client.ask::<BTreeSet<NodeId>>(&address, "/internal/report", &report, timeout).await {
            Ok(suspects) => {
                kit.0.unlisted.store(false, Ordering::Relaxed);
                unhealthy.extend(suspects.iter().cloned());
                kit.0.watch.lock().suspects = suspects;
            }
            Err(ClientError::Status { .. }) => kit.0.report_rejected.store(true, Ordering::Relaxed),
            Err(_) => {}
        }
    }
    if members.is_empty() {
        // There is no cluster yet, so it has no health to report.
        return;
    }
    let change = health_of(&members, unhealthy, kit.leader().is_some());
    let before = std::mem::replace(&mut kit.0.watch.lock().status, change.status);
    if before != change.status {
        let index = *kit.0.machine.applied().borrow();
        kit.0.machine.bus().publish(index, vec![Event::HealthChange(change)]);
    }
}

/// The health of `members`. Ignores suspects that this node does not list yet, since the leader may be ahead.
fn health_of<T>(
    members: &BTreeMap<NodeId, T>,
    mut silent: BTreeSet<NodeId>,
    has_leader: bool,
) -> HealthChange {
    silent.retain(|id| members.contains_key(id));
    let (total, unhealthy) = (members.len(), silent.len());
    HealthChange {
        healthy_nodes: total - unhealthy,
        unhealthy_nodes: unhealthy,
        total_nodes: total,
        status: status(total, unhealthy, has_leader),
        unhealthy_node_ids: silent.into_iter().collect(),
        timestamp: Timestamp::now(),
    }
}

#[cfg(test)]
mod tests {
    use std::{
        collections::{BTreeMap, BTreeSet},
        time::Duration,
    };

    use super::{health_of, round};
    use crate::{ClusterKit, Options, event::ClusterStatus, fixtures::id, kit::tests::options};

    /// A node that started as critical would publish no event when it really becomes critical.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_node_without_a_cluster_is_not_critical_yet() {
        let directory = tempfile::tempdir().unwrap();
        let join_addrs = vec!["127.0.0.1:1".to_owned()];
        let lonely = Options { join_addrs, ..options(1, directory.path(), &[]) };
        let kit = ClusterKit::start(lonely).await.unwrap();
        round(&kit, Duration::from_millis(100)).await;
        assert_eq!(kit.0.watch.lock().status, ClusterStatus::Healthy);
        kit.stop().await;
    }

    #[test]
    fn suspects_that_are_not_yet_listed_as_members_are_ignored() {
        let members: BTreeMap<_, _> = [(id(1), ()), (id(2), ())].into();
        let suspects: BTreeSet<_> = (2..=6).map(id).collect();
        let change = health_of(&members, suspects, true);
        assert_eq!((change.healthy_nodes, change.unhealthy_nodes, change.total_nodes), (1, 1, 2));
        assert_eq!(change.unhealthy_node_ids, [id(2)]);
        assert_eq!(health_of(&members, [id(9)].into(), true).status, ClusterStatus::Healthy);
    }
}
