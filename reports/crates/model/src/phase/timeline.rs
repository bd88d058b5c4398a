//! How the messages of an open phase fared, by the time at which they were due.
//!
//! It is the evidence of the rule in [`keeping_up`](crate::keeping_up()). Each shard records the messages that reached it,
//! so the counts of shards add up.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Timeline {
    /// The phase in parts of about equal length. Each track has an entry for each.
    pub slices: Vec<Slice>,
    /// Until the acknowledgement.
    pub responses: Track,
    /// Until a consumer is done with the message. `None` for operations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deliveries: Option<Track>,
    /// Until a worker first begins the job. `None` unless consumers work, and in a record before 0.1.7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken: Option<Track>,
    /// Whether the profile keeps the consumers away, so that messages wait by design.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unread: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Slice {
    /// From the start of the phase.
    pub end_s: f64,
    pub due: u64,
}

/// One way of being done with a message. Its counts are sums over the consumer groups.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Track {
    /// How often each message is counted: once for each consumer group.
    pub copies: u64,
    /// The mean wait in the calmest stretch of the trial. It stands for the way of a message, and for work that nobody sees.
    /// It is higher in a phase in which such work became slower.
    pub usual_wait_us: f64,
    /// The backlog at the start of the phase.
    pub inherited: u64,
    /// The messages of any phase that were done within this one. The time is shifted by the shortest wait of the trial,
    /// since nothing can be done sooner.
    pub done: u64,
    pub slices: Vec<Waits>,
}

/// One slice of a track. A request that timed out is in its backlog until then. Any other message that was never done is in
/// none of its figures.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Waits {
    /// The messages that were due in the slice. The three waits are theirs.
    pub count: u64,
    pub min_us: f64,
    pub mean_us: f64,
    /// Within 3 %. With several shards it is the highest of theirs.
    pub p95_us: f64,
    /// The messages that were done in the slice, whenever they were due.
    pub done: u64,
    /// The messages that were due and not done at its end.
    pub backlog: u64,
    /// The largest backlog within it, and when that was, from the start of the phase.
    pub peak: u64,
    pub peak_s: f64,
}

impl Timeline {
    /// How long the phase offered its load.
    pub fn length_s(&self) -> f64 {
        self.slices.last().map_or(0.0, |slice| slice.end_s)
    }

    /// When a slice begins, from the start of the phase.
    pub fn start_s(&self, index: usize) -> f64 {
        self.slices[..index].last().map_or(0.0, |slice| slice.end_s)
    }

    /// Whether each track has an entry for each slice, and time passes. A stored record may have been edited.
    pub(crate) fn is_whole(&self) -> bool {
        let fits = |track: &Track| track.slices.len() == self.slices.len() && track.copies > 0;
        let rises = (0..self.slices.len()).all(|index| self.slices[index].end_s > self.start_s(index));
        let of_consumers = [&self.deliveries, &self.taken];
        !self.slices.is_empty()
            && rises
            && fits(&self.responses)
            && of_consumers.into_iter().flatten().all(fits)
    }

    /// Until a consumer has the message. A message without work is taken when it is delivered.
    pub(crate) fn until_taken(&self) -> Option<&Track> {
        self.taken.as_ref().or(self.deliveries.as_ref())
    }

    /// Adds the same phase of another shard. After a stop, one may have more slices than the other.
    pub(crate) fn merged(mut self, mut shard: Self) -> Self {
        if shard.slices.len() > self.slices.len() {
            std::mem::swap(&mut self, &mut shard);
        }
        for (slice, of_shard) in self.slices.iter_mut().zip(shard.slices) {
            slice.due += of_shard.due;
        }
        self.responses.absorb(shard.responses);
        for tracks in [(&mut self.deliveries, shard.deliveries), (&mut self.taken, shard.taken)] {
            if let (Some(track), Some(of_shard)) = tracks {
                track.absorb(of_shard);
            }
        }
        self
    }
}

impl Track {
    fn absorb(&mut self, shard: Self) {
        self.usual_wait_us = self.usual_wait_us.max(shard.usual_wait_us);
        self.inherited += shard.inherited;
        self.done += shard.done;
        for (waits, of_shard) in self.slices.iter_mut().zip(shard.slices) {
            waits.absorb(&of_shard);
        }
    }
}

impl Waits {
    /// Adds other messages of the same time.
    pub(crate) fn absorb(&mut self, other: &Self) {
        if other.count > 0 {
            self.min_us = if self.count == 0 { other.min_us } else { self.min_us.min(other.min_us) };
            let total_us = self.mean_us * self.count as f64 + other.mean_us * other.count as f64;
            self.count += other.count;
            self.mean_us = total_us / self.count as f64;
        }
        self.p95_us = self.p95_us.max(other.p95_us);
        self.done += other.done;
        self.backlog += other.backlog;
        if other.peak > self.peak {
            self.peak_s = other.peak_s;
        }
        self.peak += other.peak;
    }
}
