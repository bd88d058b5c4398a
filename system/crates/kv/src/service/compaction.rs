//! Compacts old history, on the leader.

use std::{sync::Weak, time::Duration};

use super::{Kv, KvError, Limits, decoded};
use crate::{
    command::{Action, Command, Compact},
    store::Store,
};

const PERIOD: Duration = Duration::from_millis(100);
/// Revisions that one command compacts at least: a fraction of a millisecond's work.
const STEP: i64 = 256;

/// Compacts periodically until the store is dropped.
pub(super) async fn run(kv: Weak<Kv>) {
    let mut ticks = tokio::time::interval(PERIOD);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(kv) = kv.upgrade() else { return };
        if kv.node.leads() {
            kv.compact_to_limit().await;
        }
    }
}

impl Limits {
    /// Revisions of history to keep when the store uses `bytes`. The number falls from half the quota on, to none at
    /// three quarters. Otherwise large values would use up the quota, and deletes would free no space.
    fn kept(&self, bytes: u64) -> i64 {
        let quarter = self.quota_bytes / 4;
        let kept = if quarter == 0 {
            u128::from(self.history_revisions)
        } else {
            let room = (quarter * 3).saturating_sub(bytes).min(quarter);
            u128::from(self.history_revisions) * u128::from(room) / u128::from(quarter)
        };
        i64::try_from(kept).unwrap_or(i64::MAX)
    }
}

impl Kv {
    /// Compacts until the history is within its limit. While one step passes through the log, each writer adds a
    /// revision, up to thousands in all. So each step covers twice the revisions that arrived during the previous one.
    /// That catches up at any rate, and costs no more than applying those writes did.
    async fn compact_to_limit(&self) {
        let reached = || {
            // History would keep deleted values in every snapshot, so a disk without room gets none.
            let has_room = self.node.check_room(0, true).is_ok();
            let kept = |store: &Store| if has_room { self.limits.kept(store.bytes()) } else { 0 };
            let read = |store: &Store| (store.revision(), store.compacted(), kept(store));
            self.node.machine().read(read)
        };
        let (mut before, _, keep) = reached();
        // With a short history, an excess of less than a full step matters too.
        let mut least = keep.clamp(1, STEP);
        loop {
            let (revision, compacted, keep) = reached();
            let step = STEP.max((revision - before).saturating_mul(2));
            let excess = revision.saturating_sub(keep).saturating_sub(compacted);
            if excess < least {
                return;
            }
            (before, least) = (revision, STEP);
            let compact = Compact { revision: compacted + step.min(excess), ..Compact::default() };
            // Bypasses admission control, because compaction is needed most under overload. After a failure, the
            // current leader retries at the next tick.
            let done =
                self.node.replicate(Command::from_action(Action::Compact(compact)).encode_bytes()).await;
            if done.map_err(KvError::from).and_then(|(_, reply)| decoded(reply)).is_err() {
                return;
            }
        }
    }
}
