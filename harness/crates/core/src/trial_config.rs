//! What a trial needs to know beside its queue.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::counts::Counters;
use crate::event::Live;
use crate::plan::Shard;
use crate::profile::{LoadEnd, MessageIds, Profile};
use crate::recorder::WindowClock;
use crate::user_code::UserCode;

/// [`TrialSpec`](crate::trial::TrialSpec) explains the first fields.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct TrialConfig {
    pub subject: String,
    pub index: u32,
    pub position: u32,
    pub profile: Arc<Profile>,
    pub seed: u64,
    pub shard: Shard,
    pub first_topic: u16,
    pub trial_id: u64,
    pub message_ids: MessageIds,
    pub embedded: bool,
    pub user_code: UserCode,
    /// Ends a load that is extended until its faults are over.
    pub load_end: LoadEnd,
    /// The trial sets them before each report of its progress.
    pub live: Arc<Mutex<Live>>,
    /// Whoever passes on the progress takes their counts.
    pub counters: Arc<Counters>,
}

impl TrialConfig {
    /// An embedded subject stops only with our process, so it has no outage unless a fault causes one.
    pub(crate) fn window_clock(&self) -> WindowClock {
        if self.embedded {
            WindowClock::of(&self.profile, self.first_topic)
        } else {
            WindowClock::of_server(&self.profile, self.first_topic)
        }
    }
}
