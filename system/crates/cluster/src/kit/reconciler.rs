//! Background tasks that perform the leader's duties side by side, and keep the export file current.

use std::{collections::BTreeSet, sync::atomic::Ordering, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::Instant;
use tracing::{info, warn};

use super::{ClusterKit, clock, join::Admission, votes};
use crate::{
    command::{LeaveReason, Operation, RemoveNode},
    export,
    name::NodeId,
    reconcile::{Action, LeaderView, due_actions},
    state::State,
};
use queuebench_raft::node::{MembershipError, Role};

const STEP: Duration = Duration::from_millis(50);
const FAILURE_PAUSE: Duration = Duration::from_millis(500);

/// A duty has one action under way at a time, because each changes what the next must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Duty {
    BeginTerm,
    RemoveVoters,
    AddVoters,
    RemoveMembers,
    AssignPartitions,
    ExpireLeases,
}

impl Duty {
    fn for_action(action: &Action) -> Self {
        match action {
            Action::RemoveVoter(_) => Self::RemoveVoters,
            Action::AddVoter { .. } => Self::AddVoters,
            Action::Propose(Operation::RemoveNode(_)) => Self::RemoveMembers,
            Action::Propose(Operation::CreatePartitions(_) | Operation::RebalancePartitions(_)) => {
                Self::AssignPartitions
            }
            Action::Propose(Operation::ExpireLeases {}) => Self::ExpireLeases,
            Action::Propose(_) => Self::BeginTerm,
        }
    }
}

pub(super) async fn run(kit: ClusterKit) {
    perform(|| due(&kit), |action| execute(&kit, action)).await;
}

/// Executes the actions that are due, until it is dropped.
async fn perform<F: Future<Output = Result<(), String>>>(
    due: impl Fn() -> Vec<Action>,
    execute: impl Fn(Action) -> F,
) {
    let mut busy = BTreeSet::new();
    let mut under_way = FuturesUnordered::new();
    loop {
        for action in due() {
            let duty = Duty::for_action(&action);
            if !busy.insert(duty) {
                continue;
            }
            let executed = execute(action.clone());
            under_way.push(async move {
                if let Err(error) = executed.await {
                    warn!(%error, ?action, "a leader action failed and will be retried");
                    tokio::time::sleep(FAILURE_PAUSE).await;
                }
                duty
            });
        }
        tokio::select! {
            Some(duty) = under_way.next() => {
                busy.remove(&duty);
            }
            () = tokio::time::sleep(STEP) => {}
        }
    }
}

fn due(kit: &ClusterKit) -> Vec<Action> {
    let inner = &kit.0;
    let status = inner.raft.status();
    let verdict = inner.verdict(status.role == Role::Leader, status.term);
    if status.role != Role::Leader {
        return Vec::new();
    }
    let Some(now) = inner.leader_time(status.term) else {
        let (leader, term) = (kit.node_id().clone(), status.term);
        return vec![Action::Propose(Operation::LeaderStarted { leader, term })];
    };
    let (voters, learners) = votes(&status);
    let (answering, joining) = (inner.answering(), inner.joining.lock().clone());
    inner.machine.read(|state| {
        if state.cluster().is_none() {
            return vec![Action::Propose(Operation::InitCluster(inner.settings.cluster.clone()))];
        }
        let options = &inner.settings.options;
        if (options.force_new_cluster || options.restore.is_some())
            && let Some(lost) = lost(state, kit.node_id(), &voters, &learners)
        {
            // Nothing else is due: a lost member that still answers would get its vote back.
            let remove = RemoveNode::new(lost, LeaveReason::RemovedByAdmin);
            return vec![Action::Propose(Operation::RemoveNode(remove))];
        }
        due_actions(&LeaderView {
            me: kit.node_id(),
            raft_id: status.node,
            term: status.term,
            state,
            voters: &voters,
            learners: &learners,
            answering: &answering,
            joining: &joining,
            replaced: inner.replaced.load(Ordering::Relaxed),
            verdict: verdict.as_ref(),
            now,
            rebalance_delay: inner.settings.options.rebalance_delay,
        })
    })
}

/// Finds a member that is outside the Raft membership after a forced new cluster or a restore. A joining node never
/// matches, because it enters the Raft membership before the member list.
fn lost(state: &State, me: &NodeId, voters: &BTreeSet<u64>, learners: &BTreeSet<u64>) -> Option<NodeId> {
    let reached = |id: u64| voters.contains(&id) || learners.contains(&id);
    let mut members = state.members().iter().filter(|(id, _)| *id != me);
    let lost = members.find(|(_, record)| !reached(record.member.raft_id));
    lost.map(|(id, _)| id.clone())
}

async fn execute(kit: &ClusterKit, action: Action) -> Result<(), String> {
    match action {
        Action::Propose(Operation::LeaderStarted { term, .. }) => {
            info!(term, "this node leads");
            clock::announce(kit, term).await.map(drop).map_err(|error| error.to_string())
        }
        Action::Propose(operation) => {
            info!(?operation, "the leader proposes");
            kit.change_here(operation).await.map(drop).map_err(|error| error.to_string())
        }
        Action::AddVoter { node, raft_id, raft_addr } => {
            let admission = Admission::begin(kit, raft_id).ok_or("too many joins are under way")?;
            info!(%node, raft_id, "adding a member as a voter");
            // Catching up may take long, and other members may need their votes meanwhile.
            let leader = kit.clone();
            kit.spawn(async move {
                let url = leader.0.settings.raft_url(&raft_addr);
                if let Err(error) = leader.0.raft.add_member(raft_id, &url, true).await {
                    warn!(%error, %node, "adding a voter failed and will be retried");
                    tokio::time::sleep(FAILURE_PAUSE).await;
                }
                drop(admission);
            });
            Ok(())
        }
        Action::RemoveVoter(raft_id) => {
            info!(raft_id, "removing a voter that is not a listed member");
            match kit.0.raft.remove_member(raft_id).await {
                Ok(()) | Err(MembershipError::NotFound(_)) => Ok(()),
                Err(error) => Err(error.to_string()),
            }
        }
    }
}

/// Keeps exporting below a tenth of the time, unless an export `took` very long. That is mostly a frozen process or a
/// stalled disk, and the file must not stay out of date for nine times as long.
fn pause_after_export(took: Duration) -> Duration {
    (took * 9).clamp(Duration::from_millis(100), Duration::from_secs(5))
}

/// Keeps the export file in step with the applied state, including custom data. Coalesces rapid changes.
pub(super) async fn export(kit: ClusterKit) {
    let mut applied = kit.0.machine.applied();
    loop {
        applied.mark_unchanged();
        let began = Instant::now();
        write_export(&kit).await;
        tokio::time::sleep(pause_after_export(began.elapsed())).await;
        if applied.changed().await.is_err() {
            return;
        }
    }
}

/// Writes the export file unless it is already current.
pub(super) async fn write_export(kit: &ClusterKit) {
    let (machine, exported) = (kit.0.machine.clone(), kit.0.exported.clone());
    let directory = kit.0.settings.options.data_dir.clone();
    let room = kit.0.raft.spare_disk_bytes();
    let written = tokio::task::spawn_blocking(move || {
        let mut exported = exported.lock();
        let state = machine.read(Clone::clone);
        let versions = (state.topology_version(), state.custom_data_version());
        if *exported == Some(versions) {
            return Ok(());
        }
        export::write_within(&directory, &state, room)?;
        *exported = Some(versions);
        Ok::<_, export::ExportError>(())
    });
    if let Ok(Err(error)) = written.await
        && queuebench_service::telemetry::throttle::allows(&error.path)
    {
        warn!(%error, "the exported file is out of date");
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;
    use crate::fixtures::rebalance;

    #[tokio::test(start_paused = true)]
    async fn an_action_that_hangs_or_fails_delays_only_its_own_duty() {
        let hangs = Action::RemoveVoter(9);
        let fails = Action::Propose(rebalance());
        let works = Action::Propose(Operation::ExpireLeases {});
        let begun = Mutex::new(Vec::new());
        let execute = async |action: Action| {
            begun.lock().push(action.clone());
            if action == fails {
                return Err("refused".to_owned());
            }
            tokio::time::sleep(if action == hangs { Duration::from_secs(60) } else { FAILURE_PAUSE / 5 })
                .await;
            Ok(())
        };
        let due = || vec![hangs.clone(), fails.clone(), works.clone()];
        let _ = tokio::time::timeout(Duration::from_millis(950), perform(due, &execute)).await;
        let count = |action| begun.lock().iter().filter(|begun| *begun == action).count();
        assert_eq!([&hangs, &fails, &works].map(count), [1, 2, 10]);
    }

    #[test]
    fn a_stall_in_one_export_delays_the_next_by_seconds_at_most() {
        let pauses_ms = [1, 200, 60_000].map(|ms| pause_after_export(Duration::from_millis(ms)).as_millis());
        assert_eq!(pauses_ms, [100, 1_800, 5_000]);
    }
}
