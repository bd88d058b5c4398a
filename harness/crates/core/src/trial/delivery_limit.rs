//! Finds out how much a server's limit on deliveries can explain.
//!
//! The server counts deliveries that no worker sees: those to a consumer that dies, leaves or loses its connection.
//!
//! A job that fails in its last delivery becomes a dead letter, although it may have attempts left.

use queuebench_model::DeliveryLimit;

use super::Topic;
use super::jobs::Jobs;
use crate::profile::{FaultKind, Profile};

/// `None` if the server has no limit.
pub(super) fn effect(topic: &dyn Topic, jobs: Option<&Jobs>, profile: &Profile) -> Option<DeliveryLimit> {
    let limit = topic.abilities().delivery_limit?;
    let killed = profile.timeline().into_iter().filter(|fault| fault.is(FaultKind::KillConsumer)).count();
    let left = jobs.map_or(0, |jobs| jobs.members.iter().filter(|member| member.leaves.is_some()).count());
    let seen = limit.most.saturating_sub(u32::try_from(killed + left).unwrap_or(u32::MAX));
    let (early_dead_letters, used_up) = jobs.map_or((0, 0), |jobs| jobs.at_delivery_limit(seen));
    // Each of these may cost a delivery too. But a server may also lose messages in them, so they only raise a doubt.
    let of_servers = profile.timeline().into_iter().filter(|fault| !fault.hits_client()).count();
    let breaks =
        u32::try_from(of_servers).unwrap_or(u32::MAX).max((topic.statistics().reconnects > 0).into());
    let seen = seen.saturating_sub(breaks);
    let may_be_used_up = match jobs {
        _ if seen == 0 => None,
        Some(jobs) => Some(jobs.at_delivery_limit(seen).1),
        None => Some(0),
    };
    Some(DeliveryLimit { setting: limit.to_string(), early_dead_letters, used_up, may_be_used_up })
}
