//! Finds out how much a server's limit on deliveries can explain.
//!
//! The server counts deliveries that no worker sees: those to a consumer that dies, leaves or loses its connection.
//!
//! A job that fails in its last delivery becomes a dead letter, although it may have attempts left.

use queuebench_model::DeliveryLimit;

use super::Topic;
use super::jobs::Jobs;
use crate::profile::{FaultKind, Profile};

/// Counts the jobs that have used up the server's limit on deliveries, and those that may have. Returns `None` if the
/// server has no limit.
pub(super) fn effect(topic: &dyn Topic, jobs: Option<&Jobs>, profile: &Profile) -> Option<DeliveryLimit> {
    let limit = topic.abilities().delivery_limit?;
    let faults = &profile.faults;

    // Each consumer that is killed or leaves may have cost a message one delivery.
    let killed = faults.iter().filter(|fault| fault.is(FaultKind::KillConsumer)).count();
    let left = jobs.map_or(0, |jobs| jobs.members.iter().filter(|member| member.leaves.is_some()).count());
    // A job that workers saw this often has reached the limit, if each of those consumers cost it a delivery.
    let seen_by_workers = limit.most.saturating_sub(u32::try_from(killed + left).unwrap_or(u32::MAX));
    let (early_dead_letters, used_up) = match jobs {
        Some(jobs) => (jobs.early_dead_letters(), jobs.unfinished_after(seen_by_workers)),
        None => (0, 0),
    };

    // A fault of a server, or a lost connection, may cost a delivery too. But a server may also lose messages then, so
    // these jobs count only as possibly used up.
    let server_faults = faults.iter().filter(|fault| !fault.hits_client()).count();
    let has_reconnected = topic.statistics().reconnects > 0;
    let breaks = u32::try_from(server_faults).unwrap_or(u32::MAX).max(u32::from(has_reconnected));
    let seen_at_least = seen_by_workers.saturating_sub(breaks);
    let may_be_used_up = if seen_at_least == 0 {
        // Even a message that no worker saw may have used up its deliveries.
        None
    } else {
        Some(jobs.map_or(0, |jobs| jobs.unfinished_after(seen_at_least)))
    };
    Some(DeliveryLimit { setting: limit.to_string(), early_dead_letters, used_up, may_be_used_up })
}
