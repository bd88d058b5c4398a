//! Announces a new leader and advances its clock.

use std::time::Duration;

use jiff::Timestamp;

use super::{ClusterKit, Inner};
use crate::{
    clock::LONGEST_STEP,
    command::{Command, CommandOutput, Operation},
    error::ChangeError,
    state::State,
};
use queuebench_raft::node::ReadPolicy;

const TICK: Duration = Duration::from_millis(100);
const _: () = assert!(TICK.as_millis() * 4 < LONGEST_STEP.as_millis(), "a busy leader's clock would be slow");

impl Inner {
    /// The timestamp for the leader's commands. `None` until it has announced itself in this term.
    pub(super) fn leader_time(&self, term: u64) -> Option<Timestamp> {
        self.clock.lock().now(term, self.started.elapsed())
    }
}

/// Announces this node as the leader. This is the first command of a term.
pub(super) async fn announce(kit: &ClusterKit, term: u64) -> Result<CommandOutput, ChangeError> {
    // Leases count from the latest time in the state, so the state must be up to date.
    kit.0.raft.read_barrier(ReadPolicy::ReadIndex).await.map_err(|_| ChangeError::NoLeader)?;
    let applied = kit.read(State::clock);
    let at = kit.0.clock.lock().announce(term, Timestamp::now(), applied);
    let leader = kit.node_id().clone();
    let announced = kit.write(term, &Command::new(at, Operation::LeaderStarted { leader, term })).await?;
    kit.0.clock.lock().begin(term, kit.0.started.elapsed());
    Ok(announced)
}

/// Advances the clock while nothing is proposed.
pub(super) async fn run(kit: ClusterKit) {
    loop {
        kit.0.clock.lock().tick(kit.0.started.elapsed());
        tokio::time::sleep(TICK).await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use jiff::Timestamp;
    use queuebench_simulation::simulate;
    use queuebench_waiting::{DEADLINE, until};

    use crate::{
        ClusterKit,
        command::{Command, Operation},
        kit::tests::options,
    };

    #[test]
    fn a_lease_ends_in_time_after_a_leader_whose_clock_was_ahead() {
        simulate(async {
            let directory = tempfile::tempdir().unwrap();
            let alone = || options(1, directory.path(), &[]);
            let kit = ClusterKit::start(alone()).await.unwrap();
            kit.wait_for_partitions(DEADLINE).await.unwrap();
            let tomorrow = Timestamp::now() + Duration::from_secs(86_400);
            let ahead = Command::new(tomorrow, Operation::DeleteCustomData("a".to_owned()));
            kit.0.raft.write(serde_json::to_vec(&ahead).unwrap().into()).await.unwrap();
            kit.stop().await;
            drop(kit);
            let kit = ClusterKit::start(alone()).await.unwrap();
            kit.grant_lease("l", "o", Duration::from_millis(200)).await.unwrap();
            assert!(kit.read(|state| state.clock()) >= tomorrow);
            until("the lease ends", async || kit.read(|state| state.leases().lease("l").is_none())).await;
            kit.stop().await;
        });
    }
}
