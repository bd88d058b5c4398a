//! Chooses which message of the user's file goes out next.
//!
//! The producers of a shard send uneven shares of its load, so they count together. The shards cannot, so each takes the
//! lines of the slots that the plan deals to it.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::plan::{Plan, Shard};
use crate::profile::{Profile, ProfileError};

pub(super) struct Lines {
    shard: Shard,
    /// One for each phase. Empty for a single shard, which takes all lines.
    starts: Vec<PhaseStart>,
    taken: AtomicU64,
}

/// How many messages are planned before a phase.
#[derive(Clone, Copy, Default)]
struct PhaseStart {
    of_all_shards: u64,
    of_this_shard: u64,
}

impl Lines {
    pub(super) fn new(profile: &Profile, seed: u64, shard: Shard) -> Result<Self, ProfileError> {
        let mut starts = Vec::new();
        if shard.of > 1 {
            let mut start = PhaseStart::default();
            for phase in Plan::new(profile, seed, Shard::WHOLE)?.phases {
                starts.push(start);
                // A closed phase has no planned number, so its shards go through their lines each at its own speed.
                let slots = phase.schedule.map_or(0, |schedule| schedule.slots());
                start.of_all_shards += slots;
                start.of_this_shard += shard.share(slots);
            }
        }
        Ok(Self { shard, starts, taken: AtomicU64::new(0) })
    }

    /// Returns the number of the next message, counted over all passes through the file.
    pub(super) fn take(&self) -> u64 {
        let taken = self.taken.fetch_add(1, Ordering::Relaxed);
        let start =
            self.starts.iter().rfind(|start| start.of_this_shard <= taken).copied().unwrap_or_default();
        start.of_all_shards + self.shard.slot_in_whole_plan(taken - start.of_this_shard)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shards_together_take_each_line_once() {
        let text = "name = 'p'\nworkload.payload = '64B'\nphase = [\
            { name = 'a', model = 'open', rate = '25/s', duration = '1s' },\
            { name = 'b', model = 'open', rate = '0/s', duration = '1s' },\
            { name = 'c', model = 'open', rate = '1/s', duration = '1s' },\
            { name = 'd', model = 'open', rate = '70/s', duration = '1s', arrivals = 'poisson' }]";
        let profile = Profile::parse(text, "test").unwrap();
        for of in 1..=4 {
            let mut taken = Vec::new();
            for index in 0..of {
                let shard = Shard { index, of };
                let lines = Lines::new(&profile, 7, shard).unwrap();
                for phase in Plan::new(&profile, 7, shard).unwrap().phases {
                    taken.extend((0..phase.schedule.unwrap().slots()).map(|_| lines.take()));
                }
            }
            taken.sort_unstable();
            assert_eq!(taken, Vec::from_iter(0..taken.len() as u64), "{of} shards");
        }
    }
}
