//! What a trial needs to know beside its queue.

use std::sync::Arc;

use crate::allowance::Allowance;
use crate::counts::Counters;
use crate::plan::Shard;
use crate::profile::{LoadEnd, MessageIds, Profile};
use crate::recorder::WindowClock;
use crate::user_code::UserCode;

/// The load of one trial, and the trial's place in its run.
#[derive(Clone, Debug)]
pub struct TrialConfig {
    /// The subject's name.
    pub subject: String,
    /// The round, from 0.
    pub index: u32,
    /// Place in the order of the round, from 0.
    pub position: u32,
    pub profile: Arc<Profile>,
    /// The seed of payloads, keys and arrivals.
    pub seed: u64,
    /// Which part of the plan this process sends.
    pub shard: Shard,
    /// The number of this process's first topic, where shards have topics of their own.
    pub first_topic: u16,
    /// The id that every message carries, so that messages of other trials are recognised.
    pub trial_id: u64,
    /// Whether messages carry an id for deduplication.
    pub message_ids: MessageIds,
    /// Whether the subject runs inside this process, so that its CPU is the harness's.
    pub embedded: bool,
    pub user_code: UserCode,
    /// Ends a load that is extended until its faults are over.
    pub load_end: LoadEnd,
    /// Whoever passes on the progress takes their counts.
    pub counters: Arc<Counters>,
    /// What the load may still write to a server that the run did not start.
    pub allowance: Arc<Allowance>,
}

impl TrialConfig {
    /// A trial outside a run, for tests and benches: the whole plan, on an embedded subject.
    pub fn standalone(subject: &str, profile: Profile) -> Self {
        Self {
            subject: subject.to_owned(),
            index: 0,
            position: 0,
            profile: Arc::new(profile.with_final_reader()),
            seed: 1,
            shard: Shard::WHOLE,
            first_topic: 0,
            trial_id: 1,
            message_ids: MessageIds::None,
            embedded: true,
            user_code: UserCode::default(),
            load_end: LoadEnd::default(),
            counters: Arc::default(),
            allowance: Arc::default(),
        }
    }
    /// An embedded subject stops only with our process, so it has no outage unless a fault causes one.
    pub(crate) fn window_clock(&self) -> WindowClock {
        if self.embedded {
            WindowClock::for_profile(&self.profile, self.first_topic)
        } else {
            WindowClock::for_server(&self.profile, self.first_topic)
        }
    }
}
