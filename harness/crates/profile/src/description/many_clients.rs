//! What a subject needs for a load with many topics and clients, and how many it can have.

use std::time::Duration;

use queuebench_queue::{BuiltInAbilities as _, Footprint};

use super::{Family, SubjectRequest};
use crate::profile::Profile;

/// How many producers and consumers one shard may have.
#[derive(Clone, Copy)]
struct ClientLimits {
    producers: u32,
    consumers: u32,
}

/// Where each client has a thread.
const WITH_OWN_THREADS: ClientLimits = ClientLimits { producers: 256, consumers: 512 };
/// Where a client has several threads of its library, or a process on its server.
const WITH_HEAVY_CLIENTS: ClientLimits = ClientLimits { producers: 1_024, consumers: 1_024 };

/// What one shard opens in the course of a trial.
#[derive(Debug)]
pub struct ShardSize {
    pub topics: u32,
    pub producers: u32,
    pub consumers: u32,
}

impl ShardSize {
    pub fn from_profile(profile: &Profile) -> Self {
        let workload = &profile.workload;
        let groups = u32::from(workload.topics) * u32::from(workload.reading_groups());
        let members = u32::try_from(profile.members_of_group()).unwrap_or(u32::MAX);
        Self {
            topics: profile.queues().into(),
            producers: workload.all_producers().into(),
            consumers: groups.saturating_mul(members),
        }
    }
}

/// More clients of one kind than a subject can have.
struct Excess {
    /// `producers` or `consumers`.
    clients: &'static str,
    wanted: u32,
    most: u32,
}

impl SubjectRequest {
    /// What its topics and clients cost; `None` if its clients cannot share threads.
    pub(super) fn footprint(&self, profile: &Profile) -> Option<Footprint> {
        match self.backend.family() {
            Family::Queue | Family::Composite => Some(self.abilities(profile).footprint()),
            Family::InProcessQueue => Some(Footprint {
                files: [0; 3],
                time_for_topic: Duration::ZERO,
                time_for_client: Duration::ZERO,
                heavy_part: None,
            }),
            _ => None,
        }
    }

    /// The first kind of client of which a shard has more than `limits` allow.
    fn excess(&self, size: &ShardSize, limits: ClientLimits) -> Option<Excess> {
        if size.producers > limits.producers {
            return Some(Excess { clients: "producers", wanted: size.producers, most: limits.producers });
        }
        if size.consumers > limits.consumers && self.backend.traits().has_consumers {
            return Some(Excess { clients: "consumers", wanted: size.consumers, most: limits.consumers });
        }
        None
    }

    /// Why it cannot have the profile's clients; `None` if it can.
    pub(super) fn too_many_clients(&self, profile: &Profile) -> Option<String> {
        let size = ShardSize::from_profile(profile);
        // Every subject can have a load within the lowest limits.
        self.excess(&size, WITH_OWN_THREADS)?;
        let (limits, cost_of_each) = match self.footprint(profile) {
            None => (WITH_OWN_THREADS, "a thread of its own"),
            Some(Footprint { heavy_part: Some(part), .. }) => (WITH_HEAVY_CLIENTS, part),
            // A client that takes only a connection has no limit beside the profile's own.
            Some(Footprint { heavy_part: None, .. }) => return None,
        };
        let Excess { clients, wanted, most } = self.excess(&size, limits)?;
        let can_be_divided =
            !self.backend.traits().needs_one_process && u32::from(profile.workload.topics) <= most;
        let way_out = if can_be_divided {
            format!("give fewer {clients} and more --shards, since each shard has all of them")
        } else {
            format!("give fewer topics or {clients}")
        };
        Some(format!(
            "it can have {most} {clients} and the load has {wanted}, since each takes {cost_of_each}; {way_out}"
        ))
    }

    /// About how long each trial needs to open its topics and connect its clients, and to remove them again.
    pub fn connecting_time(&self, profile: &Profile) -> Duration {
        let Some(footprint) = self.footprint(profile) else { return Duration::ZERO };
        let size = ShardSize::from_profile(profile);
        let clients = size.producers.saturating_add(size.consumers).saturating_mul(profile.shards.into());
        footprint.time_for_topic * size.topics + footprint.time_for_client * clients
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn obstacle(subject: &str, workload: &str) -> Option<String> {
        let text = format!(
            "name = 'many'\nworkload = {{ payload = '128B', {workload} }}\n\
             phase = [{{ name = 'load', model = 'open', rate = '1k/s', duration = '1s' }}]"
        );
        let profile = Profile::parse(&text, "test").unwrap();
        SubjectRequest::new(subject, &profile, None).unwrap().obstacle(&profile)
    }

    #[test]
    fn a_bound_that_remains_is_refused_with_its_way_out() {
        for subject in ["nats", "redis", "rabbitmq", "memory"] {
            assert_eq!(
                [obstacle(subject, "topics = 10000"), obstacle(subject, "producers = 10000")],
                [None, None]
            );
        }
        assert_eq!(obstacle("kafka", "topics = 256, producers = 4, consumers = 4"), None);
        assert!(obstacle("kafka", "producers = 2000").unwrap().contains("--shards"));
        assert!(obstacle("kafka", "topics = 2000").unwrap().ends_with("give fewer topics or producers"));
        assert!(obstacle("etcd", "producers = 257").unwrap().contains("it can have 256 producers"));
    }
}
