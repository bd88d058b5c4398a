//! The send plan: each message's due time, key and body, computed from the profile and a seed before a trial starts.
//!
//! A *slot* is the place of one message in its phase, numbered from 0. A *shard* is one of the processes that send a
//! load together. An *open* phase sends on a schedule, and a *closed* one keeps a fixed number of messages in flight.
//!
//! A plan is a pure function of (profile, seed, shard): slot *n* of a phase has one due time, one key and one body,
//! whichever producer sends it and however late. Shard *i* of *k* owns the slots `i, i + k, i + 2k, …` of every open
//! phase and its share of the messages in flight of every closed one, so shards need not communicate.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::clock::{self, Nanos};
use crate::profile::{Arrivals, Keys, Model, Phase, Profile, ProfileError, Recording};

pub(crate) mod attempts;
mod body;
mod key_choice;

pub use body::Bodies;
pub use key_choice::KeyChoice;
pub use queuebench_messages::schedule::{Schedule, Shard};

/// The bounds on how long a late schedule may go on after its planned end.
const OVERRUN_MIN: Duration = Duration::from_secs(2);
pub(crate) const OVERRUN_MAX: Duration = Duration::from_secs(30);

/// What one shard sends.
#[derive(Debug)]
pub struct Plan {
    /// Names of the keys, by index.
    pub keys: Vec<Bytes>,
    /// The phases, in time order.
    pub phases: Vec<PhasePlan>,
    /// Whether the keys are the user's own, from a trace.
    pub has_keys_of_trace: bool,
}

/// What one shard sends in one phase.
#[derive(Debug)]
pub struct PhasePlan {
    /// Open phases: due times of this shard's slots.
    pub schedule: Option<Schedule>,
    /// This shard's share of the messages in flight.
    pub in_flight: u32,
    /// Which key slot *n* carries.
    pub keys: KeyChoice,
    /// Which body slot *n* carries.
    pub bodies: Bodies,
}

impl PhasePlan {
    /// Returns the time at which sending must stop, for a phase (or a run of phases without a pause) that starts at
    /// `start` and is planned to last `duration`.
    ///
    /// An open phase that is behind its schedule gets half the duration extra to catch up, at least 2 and at most 30
    /// seconds. Slots that remain then are never sent. A closed phase has no schedule, and gets no extra time.
    pub(crate) fn latest_end_ns(&self, start: Nanos, duration: Duration) -> Nanos {
        let span = clock::nanos(duration);
        let overrun = match self.schedule {
            None => 0,
            Some(_) => (span / 2).clamp(clock::nanos(OVERRUN_MIN), clock::nanos(OVERRUN_MAX)),
        };
        start + span + overrun
    }

    /// Divides this shard's bound on messages in flight among its `senders`. Rounds up, and returns at least 1.
    pub(crate) fn in_flight_each(&self, senders: u16) -> u32 {
        self.in_flight.div_ceil(u32::from(senders)).max(1)
    }

    /// Returns the messages per second that this shard offers, averaged over the phase. A closed phase has no planned
    /// rate, and returns 0.
    pub(crate) fn mean_rate_per_s(&self) -> f64 {
        match &self.schedule {
            Some(schedule) => schedule.slots() as f64 / schedule.span().as_secs_f64(),
            None => 0.0,
        }
    }
}

impl Plan {
    /// Computes what `shard` sends in each phase of `profile`. Reads the trace or payload file that the profile names.
    ///
    /// # Errors
    /// When such a file cannot be read or does not fit the profile.
    pub fn new(profile: &Profile, seed: u64, shard: Shard) -> Result<Self, ProfileError> {
        let workload = &profile.workload;
        // All phases share one copy of the recorded trace, if there is one. The empty closure drops progress messages.
        let trace = profile.read_trace(&mut |_| ())?;
        let trace = trace.as_ref();
        let keys = key_names(workload.keys, trace.map(Arc::as_ref));
        // Phases without a `payload` of their own share these bodies. `for_stamp` adjusts their size to where the stamp
        // (sequence number, due time and checksum) travels: in the body or in a header.
        let usual_bodies = Bodies::new(&workload.payload().for_stamp(workload.stamp), trace, seed)?;

        let mut phases = Vec::new();
        for (phase, number) in profile.phases.iter().zip(1_u64..) {
            let bodies = match &phase.payload {
                Some(payload) => &Bodies::new(&payload.for_stamp(workload.stamp), trace, seed)?,
                None => &usual_bodies,
            };
            // With one seed for all, each phase would repeat the keys and gaps of the first.
            let phase_seed = mix(seed, number);
            phases.push(PhasePlan {
                schedule: schedule_for(phase, trace, phase_seed, shard),
                in_flight: in_flight_for(phase, shard),
                keys: KeyChoice::new(phase.keys.unwrap_or(workload.keys), trace, phase_seed, shard),
                bodies: bodies.for_shard(shard),
            });
        }
        Ok(Self { keys, phases, has_keys_of_trace: workload.keys == Keys::Trace })
    }

    /// Returns what a run's files call the key at `index`, or `None` for a message without a key.
    ///
    /// A key of a trace is called by its number among the trace's distinct keys, from 1. Unlike a hash, that cannot confirm
    /// a guess of a short key, and whoever has the trace can look it up.
    pub fn key_for_files(&self, index: usize) -> Option<String> {
        let key = self.keys.get(index)?;
        if key.is_empty() {
            None
        } else if self.has_keys_of_trace {
            Some(format!("trace-key-{}", index + 1))
        } else {
            Some(String::from_utf8_lossy(key).into_owned())
        }
    }
}

/// Computes when the shard's messages are due in an open phase. Returns `None` for a closed phase, which has no due
/// times.
fn schedule_for(phase: &Phase, trace: Option<&Arc<Recording>>, seed: u64, shard: Shard) -> Option<Schedule> {
    if phase.model == Model::Closed {
        return None;
    }
    let rate = phase.rate.as_ref().expect("validated: an open phase has a rate");
    let poisson_seed = match phase.arrivals {
        Arrivals::Poisson => Some(seed),
        Arrivals::Constant => None,
    };
    Some(Schedule::new(rate, phase.duration.0, poisson_seed, trace, shard))
}

/// Returns the shard's share of the phase's bound on messages in flight. It is at least 1, so every shard can send.
fn in_flight_for(phase: &Phase, shard: Shard) -> u32 {
    let share = shard.share(phase.in_flight().into()).max(1);
    u32::try_from(share).expect("a share is at most the whole")
}

/// Lists the bytes of each key, by index. A load without keys gets a list with one empty key.
fn key_names(keys: Keys, trace: Option<&Recording>) -> Vec<Bytes> {
    match keys {
        Keys::None => vec![Bytes::new()],
        Keys::Uniform { count } | Keys::Zipf { count, .. } => {
            (0..count).map(|key| Bytes::from(format!("key-{key:06}"))).collect()
        }
        Keys::Trace => trace.map(|trace| trace.keys.to_vec()).unwrap_or_default(),
    }
}

/// Hashes two numbers into one (the finalizer of SplitMix64; Steele, Lea, Flood 2014).
pub fn mix(seed: u64, n: u64) -> u64 {
    let mut z = seed.wrapping_add(n.wrapping_mul(0x9e37_79b9_7f4a_7c15)).wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod body_tests;
#[cfg(test)]
mod replay_tests;
#[cfg(test)]
mod tests;
