//! Which consumers have partitions, where a group divides them.
//!
//! A consumer group's members divide the partitions of a topic in a *rebalance*. A *shard* is one process of a trial.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use queuebench_queue::Assignment;
use tokio::time::{sleep, timeout};

use super::drain::QUEUE_POLL_INTERVAL;
use super::{TOPICS_AT_ONCE, Topic, TrialConfig, subscription};
use crate::profile::{Consumers, Profile};

/// A cooperative rebalance takes two rounds, each up to a heartbeat of three seconds.
const BALANCE_LIMIT: Duration = Duration::from_secs(15);
/// Asking the server about each topic takes time too.
const LIMIT_FOR_TOPIC: Duration = Duration::from_millis(50);

/// Returns how each group of each topic has divided its partitions, as this shard's consumers know it. The queue of
/// dead letters is left out.
fn known_to_members(queues: &[Arc<dyn Topic>], config: &TrialConfig) -> Vec<Assignment> {
    queues.iter().take(config.profile.workload.topics.into()).flat_map(|topic| topic.assignments()).collect()
}

/// Whether every partition has an owner, and no member has two more than another.
fn is_balanced(assignment: &Assignment) -> bool {
    let Assignment { partitions, members } = assignment;
    if members.is_empty() {
        return false;
    }
    let fair = partitions / members.len()..=partitions.div_ceil(members.len());
    members.iter().sum::<usize>() >= *partitions && members.iter().all(|own| fair.contains(own))
}

/// Waits for the end of the groups' first rebalance. Returns false if it does not end in time. `is_coordinated` says
/// that the shards share their groups.
///
/// Between the two rounds of a rebalance, nobody reads the partitions that move. If the load began then, that wait
/// would count as the server's latency.
pub(super) async fn until_balanced(
    queues: &[Arc<dyn Topic>],
    config: &TrialConfig,
    is_coordinated: bool,
) -> bool {
    // The other shards start only once the first is ready. So the first expects only its own consumers, and the others
    // expect those of all shards.
    let shards = if is_coordinated && config.shard.index > 0 { config.shard.of } else { 1 };
    let members = group_size_at_start(&config.profile) * usize::from(shards);
    let balanced = async {
        if members > 0 {
            // Only the server sees the members of other shards, of a stock client and of a composite's child.
            stream::iter((0..config.profile.workload.topics).zip(queues))
                .for_each_concurrent(TOPICS_AT_ONCE, |(topic, queue)| {
                    until_stable_at_server(&**queue, topic, config, members)
                })
                .await;
        }
        // The members learn of their partitions after the server. A shard sees only its own members.
        while config.shard.of == 1 && !known_to_members(queues, config).iter().all(is_balanced) {
            sleep(QUEUE_POLL_INTERVAL).await;
        }
    };
    timeout(BALANCE_LIMIT + LIMIT_FOR_TOPIC * config.profile.workload.topics.into(), balanced).await.is_ok()
}

/// Waits until the server says that every group of one topic is balanced, and has at least so many `members`.
async fn until_stable_at_server(queue: &dyn Topic, topic: u16, config: &TrialConfig, members: usize) {
    for group in 0..config.profile.workload.groups {
        let name = subscription(config.trial_id, config.first_topic + topic, group).group;
        loop {
            let assignments = queue.assignments_at_server(&name).await;
            if assignments.iter().all(|found| found.members.len() >= members && is_balanced(found)) {
                break;
            }
            sleep(QUEUE_POLL_INTERVAL).await;
        }
    }
}

/// Returns how many consumers each group has in one shard when the load begins.
fn group_size_at_start(profile: &Profile) -> usize {
    let are_absent = profile.phases.first().is_some_and(|first| first.consumers == Consumers::Absent);
    if are_absent { 0 } else { profile.workload.consumers.into() }
}

/// How many of a shard's consumers have no partition to read.
pub(super) struct Unassigned {
    pub(super) without_partition: usize,
    pub(super) consumers: usize,
}

/// Counts the consumers that have no partition. Returns `None` if the backend assigns no partitions.
pub(super) fn unassigned(queues: &[Arc<dyn Topic>], config: &TrialConfig) -> Option<Unassigned> {
    let groups = known_to_members(queues, config);
    let partitions_by_member: Vec<usize> = groups.into_iter().flat_map(|group| group.members).collect();
    if partitions_by_member.is_empty() {
        return None;
    }
    let without_partition = partitions_by_member.iter().filter(|partitions| **partitions == 0).count();
    Some(Unassigned { without_partition, consumers: partitions_by_member.len() })
}
