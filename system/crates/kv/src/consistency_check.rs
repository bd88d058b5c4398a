//! Periodically compares the states of all members at the same log entry.
//!
//! The leader starts a [`Check`]. Every member, including the leader, hashes its state as of that entry and reports the
//! hash through the log. All members thus learn of a mismatch at the same entry, and refuse reads and writes from there
//! on.

use std::{sync::Weak, time::Duration};

use super::{
    command::{Action, Check, Command, CommandResult},
    service::{Kv, KvError},
    snapshot,
};

/// Time between checks. A check costs every member as much as a snapshot, without the disk writes.
const PERIOD: Duration = Duration::from_secs(600);
/// How often a member looks for a pending check.
const TICK: Duration = Duration::from_secs(1);

impl Kv {
    /// Has all members compare their states; a difference raises the alarm soon.
    ///
    /// # Errors
    /// See [`Kv::write`].
    pub async fn compare_states(&self) -> Result<CommandResult, KvError> {
        self.write_anywhere(&Command::from_action(Action::Check(Check::default())), None).await
    }

    /// Reports this member's hash for the pending check, if there is one, and returns the hash.
    async fn answer_check(&self) -> Option<u32> {
        let frozen = self.node().machine().take_checked()?;
        let number = frozen.checked.number;
        let hash = tokio::task::spawn_blocking(move || snapshot::hash(&frozen)).await.ok()?;
        let check = Command::from_action(Action::Check(Check { number, format: snapshot::FORMAT, hash }));
        // A member that cannot report now takes part in the next check.
        if let Err(error) = self.write_anywhere(&check, None).await {
            tracing::debug!(%error, number, "cannot report this member's state hash");
        }
        Some(hash)
    }
}

/// Starts and answers checks until the store is dropped.
pub(super) async fn run(kv: Weak<Kv>) {
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut began, mut logged, mut own) = (tokio::time::Instant::now(), false, None);
    loop {
        ticks.tick().await;
        let Some(kv) = kv.upgrade() else { return };
        own = kv.answer_check().await.or(own);
        let corrupt = kv.node().machine().read(super::store::Store::is_corrupt);
        if corrupt && !logged {
            tracing::error!(hash = ?own, "members have different states; reads and writes stop until the alarm is cleared");
        }
        logged = corrupt;
        if began.elapsed() >= PERIOD {
            began = tokio::time::Instant::now();
            if kv.node().leads() {
                // A failed check is retried after the next period.
                let _ = kv.compare_states().await;
            }
        }
    }
}
