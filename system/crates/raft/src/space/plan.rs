//! The rules for disk space, as arithmetic: when a snapshot is due, how much log to keep, and how much more may be written.
//!
//! The sizes of the log are multiples of one *span*: the largest of the newest snapshot, the state's quota and two steps.
//! The disk must have room for a state at its quota anyway, and a longer log makes snapshots rarer.
//!
//! | committed entries | what happens |
//! |---|---|
//! | half a span since the snapshot | the next snapshot is due |
//! | a quarter before the snapshot | are kept for members that were away for a moment |
//! | two spans | are kept for a follower that is catching up |
//! | two and a half | no more are taken |
//!
//! A follower gets a snapshot that is at most half a span old. If it receives faster than clients write, less than one
//! span is written during the transfer. So two spans let it go on from the log.

use std::time::Duration;

use crate::snapshot::Progress;

const MIB: u64 = 1 << 20;
/// A snapshot that only makes room waits so many times as long as the last one took.
const REST_FACTOR: u32 = 4;
const REST_MIN: Duration = Duration::from_millis(100);
/// The same after a snapshot that did not fit.
const RETRY_MIN: Duration = Duration::from_secs(1);

/// Sizes in bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// The least growth of the log that is worth a snapshot.
    pub(crate) step: u64,
    /// Entries that a leader has appended and not committed.
    pub(crate) uncommitted: u64,
    /// Free space, beside the next snapshot, at which writes that add data are refused.
    pub(crate) margin: u64,
    /// Free space at which all commands are refused. It is left for votes and the like.
    pub(crate) floor: u64,
    /// Entries that a member without its margin takes between two snapshots. The largest command of the programs fits.
    pub(crate) portion: u64,
}

impl Limits {
    pub(crate) fn new(segment_bytes: u64) -> Self {
        Self::in_units_of(MIB, segment_bytes)
    }

    /// Tests use a smaller unit.
    pub(crate) fn in_units_of(unit: u64, segment_bytes: u64) -> Self {
        Self {
            step: segment_bytes.max(16 * unit),
            uncommitted: 32 * unit,
            margin: 16 * unit,
            floor: unit,
            portion: 2 * unit,
        }
    }
}

/// A member's storage at one moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Plan {
    pub(crate) limits: Limits,
    /// Free bytes on the disk; `u64::MAX` if it does not say.
    pub(crate) free: u64,
    /// The bytes that the state may have; 0 if nobody has said so.
    pub(crate) quota: u64,
    pub(crate) snapshots: Progress,
    /// Bytes of the entries after the newest snapshot.
    pub(crate) appended: u64,
    /// The applied ones among them, which a snapshot would cover now.
    pub(crate) applied: u64,
}

impl Plan {
    fn span(&self) -> u64 {
        self.snapshots.bytes.max(self.quota).max(self.limits.step.saturating_mul(2))
    }

    /// What the next snapshot has yet to write, if the state has grown by all that was appended.
    pub(crate) fn next_snapshot_bytes(&self) -> u64 {
        (self.snapshots.bytes + self.appended).saturating_sub(self.snapshots.written_bytes)
    }

    /// Bytes of entries that leave room for the next snapshot and `margin`. Each may take room in both log and snapshot.
    fn room_within(&self, margin: u64) -> u64 {
        self.free.saturating_sub(self.next_snapshot_bytes() + margin) / 2
    }

    /// Bytes of writes that may add data.
    pub(crate) fn room_to_grow(&self) -> u64 {
        self.room_within(self.limits.margin)
    }

    /// Bytes of any entries. Deletes must pass when nothing else does, and a follower cannot tell them from puts. So a
    /// member without room goes on in portions, and cuts its log after each. If no snapshot fits anyway, it has no room to
    /// protect, and goes on to the floor.
    pub(crate) fn room_for_entries(&self) -> u64 {
        let Limits { margin, floor, portion, .. } = self.limits;
        let mut room = self.room_within(margin / 2);
        if self.applied == 0 || self.snapshots.did_not_fit {
            room = room.max(portion);
        } else if self.applied <= portion {
            // A snapshot may begin at any moment.
            room = room.max(portion.min(self.room_within(floor)));
        }
        let promised = self.snapshots.expected_bytes.saturating_sub(self.snapshots.written_bytes);
        room.min(self.free.saturating_sub(floor + promised))
    }

    /// Free bytes below which the disk is tight.
    pub(crate) fn reserve(&self) -> u64 {
        (self.next_snapshot_bytes() + self.limits.margin).saturating_add(self.limits.step.saturating_mul(2))
    }

    /// Whether to give up speed for room, so that writes need not be refused.
    pub(crate) fn is_tight(&self) -> bool {
        self.free < self.reserve()
    }

    pub(crate) fn is_snapshot_due(&self) -> bool {
        if self.snapshots.is_writing || self.applied == 0 {
            return false;
        }
        if self.applied >= self.span() / 2 && !self.snapshots.did_not_fit {
            return true;
        }
        let rest_min = if self.snapshots.did_not_fit { RETRY_MIN } else { REST_MIN };
        let has_rested = |(ended, took): (tokio::time::Instant, Duration)| {
            ended.elapsed() >= rest_min.max(took * REST_FACTOR)
        };
        let makes_room = self.is_tight() && self.applied >= self.room_to_grow();
        (makes_room || self.snapshots.did_not_fit) && self.snapshots.last_attempt.is_none_or(has_rested)
    }

    /// Bytes of entries to keep although the snapshot covers them.
    pub(crate) fn tail_bytes(&self) -> u64 {
        if self.is_tight() { 0 } else { self.span() / 4 }
    }

    /// Bytes of entries to keep for a follower that is catching up.
    pub(crate) fn catch_up_bytes(&self) -> u64 {
        let most = self.span().saturating_mul(2);
        if self.is_tight() { most.min(self.room_to_grow()) } else { most }
    }

    /// Bytes of committed entries at which no more are taken.
    pub(crate) fn committed_bytes_max(&self) -> u64 {
        (self.span() / 2).saturating_mul(5)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(snapshot_mib: u64, log_mib: u64, free_mib: u64) -> Plan {
        Plan {
            limits: Limits::new(64 * MIB),
            free: free_mib * MIB,
            quota: 0,
            snapshots: Progress { bytes: snapshot_mib * MIB, ..Progress::default() },
            appended: log_mib * MIB,
            applied: log_mib * MIB,
        }
    }

    #[test]
    fn a_large_state_is_written_again_only_after_half_its_size_in_entries() {
        for (snapshot_mib, due_mib) in [(0, 64), (100, 64), (2000, 1000)] {
            assert!(!plan(snapshot_mib, due_mib - 1, 100_000).is_snapshot_due(), "{snapshot_mib}");
            assert!(plan(snapshot_mib, due_mib, 100_000).is_snapshot_due(), "{snapshot_mib}");
        }
    }

    #[test]
    fn a_state_far_below_its_quota_is_written_after_half_of_that_unless_room_is_short() {
        let is_due =
            |log_mib, free_mib| Plan { quota: 2000 * MIB, ..plan(100, log_mib, free_mib) }.is_snapshot_due();
        assert!(!is_due(999, 100_000));
        assert!(is_due(1000, 100_000));
        assert!(is_due(100, 300));
    }

    #[tokio::test(start_paused = true)]
    async fn snapshots_that_only_make_room_take_a_fifth_of_the_time() {
        let mut full = plan(2000, 1, 2010);
        assert_eq!(full.room_to_grow(), 0);
        full.snapshots.last_attempt = Some((tokio::time::Instant::now(), Duration::from_secs(10)));
        tokio::time::advance(Duration::from_secs(39)).await;
        assert!(!full.is_snapshot_due());
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(full.is_snapshot_due());
    }

    #[test]
    fn entries_leave_room_for_the_snapshot_that_cuts_them() {
        assert_eq!(plan(100, 10, 146).room_to_grow(), 10 * MIB);
        assert_eq!(plan(100, 1, 110).room_for_entries(), 2 * MIB, "one portion");
        assert_eq!(plan(100, 1, 102).room_for_entries(), 0, "the snapshot would only just fit");
        assert_eq!(plan(100, 0, 50).room_for_entries(), 2 * MIB, "no snapshot is due");
        let mut full = plan(100, 3, 108);
        assert_eq!(full.room_for_entries(), 0, "the snapshot comes first");
        full.snapshots.did_not_fit = true;
        assert_eq!(full.room_for_entries(), 2 * MIB, "deletes may make it fit");
        full.free = MIB;
        assert_eq!(full.room_for_entries(), 0);
    }
}
