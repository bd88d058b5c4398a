//! Which consumers have partitions, where a group divides them.

use std::sync::Arc;
use std::time::Duration;

use queuebench_queue::Assignment;
use tokio::time::{sleep, timeout};

use super::drain::QUEUE_POLL_INTERVAL;
use super::{Topic, TrialSpec};

/// A cooperative rebalance takes two rounds, each up to a heartbeat of three seconds.
const BALANCE_LIMIT: Duration = Duration::from_secs(15);

fn of_groups(queues: &[Arc<dyn Topic>], trial: &TrialSpec) -> Vec<Assignment> {
    queues.iter().take(trial.profile.workload.topics.into()).flat_map(|topic| topic.assignments()).collect()
}

/// Whether every partition has an owner, and no member has two more than another.
fn is_balanced(Assignment { partitions, members }: &Assignment) -> bool {
    let fair = partitions / members.len()..=partitions.div_ceil(members.len());
    members.iter().sum::<usize>() >= *partitions && members.iter().all(|own| fair.contains(own))
}

/// Waits for the groups' first rebalance. False if it does not end.
///
/// Between its two rounds, nobody reads the partitions that move. That wait would count as the server's latency.
pub(super) async fn until_balanced(queues: &[Arc<dyn Topic>], trial: &TrialSpec) -> bool {
    let balanced = async {
        // A shard sees only its own members.
        while trial.shard.of == 1 && !of_groups(queues, trial).iter().all(is_balanced) {
            sleep(QUEUE_POLL_INTERVAL).await;
        }
    };
    timeout(BALANCE_LIMIT, balanced).await.is_ok()
}

/// How many consumers have no partition, and how many there are; `None` if the backend assigns none.
pub(super) fn unassigned(queues: &[Arc<dyn Topic>], trial: &TrialSpec) -> Option<(usize, usize)> {
    let members: Vec<_> = of_groups(queues, trial).into_iter().flat_map(|group| group.members).collect();
    (!members.is_empty()).then(|| (members.iter().filter(|own| **own == 0).count(), members.len()))
}
