//! Holds what a profile asks of its consumers against what a subject's backend states, before its server starts.

use queuebench_queue::{Abilities, BuiltInAbilities as _};

use super::{Endpoints, SubjectRequest, configure_at};
use crate::profile::{Consumer, EventKind, Profile};

impl SubjectRequest {
    /// What its backend states for its settings. Wrong settings give the default; [`configure_at`]
    /// reports them.
    pub fn abilities(&self, profile: &Profile) -> Abilities {
        self.stated_abilities(profile).unwrap_or_default()
    }

    /// `None` if its settings are wrong, or it has no consumers of ours.
    fn stated_abilities(&self, profile: &Profile) -> Option<Abilities> {
        let configured = configure_at(self, profile, &Endpoints::default(), "probe").ok()?;
        configured.client.abilities()
    }

    /// Why this subject cannot do what the profile asks of its clients; `None` if it can.
    pub fn obstacle(&self, profile: &Profile) -> Option<String> {
        if !profile.workloads.is_empty() {
            if !self.backend.traits().has_queue_clients {
                return Some("[workloads] are for queues, and it is not one".to_owned());
            }
            // With only some of them, it would have an easier load than the other subjects.
            return profile.each_workload().iter().find_map(|own| self.obstacle(own));
        }
        if let Some(reason) = self.too_many_clients(profile).or_else(|| self.too_many_writes(profile)) {
            return Some(reason);
        }
        if profile.workload.groups == 0 && !self.backend.traits().has_queue_clients {
            return Some("`groups = 0` is for queues, and it is not one".to_owned());
        }
        if self.backend.is_service() || profile.workload.message.is_some() {
            return super::service::cannot_run(self, profile).map(str::to_owned);
        }
        let traits = self.backend.traits();
        if traits.runs_commands {
            return super::program::cannot_run(self, profile).map(str::to_owned);
        }
        let consumer = profile.consumer.as_ref()?;
        if !traits.has_queue_clients {
            return Some("[consumer] is for queues, and it is not one".to_owned());
        }
        // A wrong setting is an error, and must not hide behind a skipped subject.
        let abilities = self.stated_abilities(profile)?;
        missing_ability(&abilities, consumer, profile)
    }
}

/// The first thing that `[consumer]` asks of a client, and that it cannot do.
fn missing_ability(can: &Abilities, consumer: &Consumer, profile: &Profile) -> Option<String> {
    let regroups = consumer.has_event(EventKind::Join) || consumer.has_event(EventKind::Leave);
    let reason = if !consumer.delay.0.is_zero() && !can.delays() {
        "`consumer.delay` needs delayed messages, which this client cannot send"
    } else if profile.has_long_transaction() && !can.holds_snapshots() {
        "a long-transaction needs a queue in a database"
    } else if consumer.fails() && can.retry.is_none() {
        "consumers that fail need retries, which this client cannot ask for"
    } else if profile.workload.consumers > 1 && !can.shares_messages {
        "it does not share messages among consumers, so `workload.consumers` must be 1"
    } else if consumer.concurrency > 1 && !can.acknowledges_in_any_order {
        "its client acknowledges in order, so `consumer.concurrency` must be 1"
    } else if regroups && !can.regroups {
        "its guarantee does not cover consumers that join or leave during a load"
    } else if let Some(limit) = can.delivery_limit
        && consumer.fails()
        && limit.most < consumer.max_attempts
    {
        return Some(format!("`consumer.max_attempts` is above its delivery limit, {limit}"));
    } else {
        return None;
    };
    Some(reason.to_owned())
}
