//! Background tasks that perform the leader's actions one at a time, and keep the export file current.

use std::{
    collections::BTreeSet,
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use tracing::{info, warn};

use super::{ClusterKit, clock, join::Admission, votes};
use crate::{
    command::{LeaveReason, Operation, RemoveNode},
    export,
    name::NodeId,
    reconcile::{Action, LeaderView, next_action},
    state::State,
};
use queuebench_raft::node::{MembershipError, Role};

const STEP: Duration = Duration::from_millis(50);
const FAILURE_PAUSE: Duration = Duration::from_millis(500);

pub(super) async fn run(kit: ClusterKit) {
    while !kit.0.stopped() {
        let pause = match next(&kit) {
            None => STEP,
            Some(action) => match execute(&kit, action.clone()).await {
                Ok(()) => Duration::ZERO,
                Err(error) => {
                    warn!(%error, ?action, "a leader action failed and will be retried");
                    FAILURE_PAUSE
                }
            },
        };
        tokio::time::sleep(pause).await;
    }
}

fn next(kit: &ClusterKit) -> Option<Action> {
    let inner = &kit.0;
    let status = inner.raft.status();
    let verdict = inner.verdict(status.role == Role::Leader, status.term);
    if status.role != Role::Leader {
        return None;
    }
    let Some(now) = inner.leader_time(status.term) else {
        let (leader, term) = (kit.node_id().clone(), status.term);
        return Some(Action::Propose(Operation::LeaderStarted { leader, term }));
    };
    let (voters, learners) = votes(&status);
    let (answering, joining) = (inner.answering(), inner.joining.lock().clone());
    inner.machine.read(|state| {
        if state.cluster().is_none() {
            return Some(Action::Propose(Operation::InitCluster(inner.settings.cluster.clone())));
        }
        let options = &inner.settings.options;
        if (options.force_new_cluster || options.restore.is_some())
            && let Some(lost) = lost(state, kit.node_id(), &voters, &learners)
        {
            return Some(Action::Propose(Operation::RemoveNode(RemoveNode::new(
                lost,
                LeaveReason::RemovedByAdmin,
            ))));
        }
        next_action(&LeaderView {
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
            // Catching up may take long, so do not block other actions.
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
    let written = tokio::task::spawn_blocking(move || {
        let mut exported = exported.lock();
        let state = machine.read(Clone::clone);
        let versions = (state.topology_version(), state.custom_data_version());
        if *exported == Some(versions) {
            return Ok(());
        }
        export::write(&directory, &state)?;
        *exported = Some(versions);
        Ok::<_, export::ExportError>(())
    });
    if let Ok(Err(error)) = written.await {
        warn!(%error, "the exported file is out of date");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_in_one_export_delays_the_next_by_seconds_at_most() {
        let pauses_ms = [1, 200, 60_000].map(|ms| pause_after_export(Duration::from_millis(ms)).as_millis());
        assert_eq!(pauses_ms, [100, 1_800, 5_000]);
    }
}
