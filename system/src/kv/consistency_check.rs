//! Compares the states of all members now and then, as they were at the same entry of the log.
//!
//! The leader begins ([`Check`]); every member, the leader too, hashes the state that it kept then and answers
//! through the log. So all learn of a difference at the same entry, and nobody reads or writes from there on.

use std::{sync::Weak, time::Duration};

use super::{
    command::{Action, Answer, Check, Command},
    service::{Kv, KvError},
    snapshot,
};

/// Between two comparisons. Each costs every member as much as writing a snapshot, without the disk.
const PERIOD: Duration = Duration::from_secs(600);
/// How soon a member notices that it is asked.
const TICK: Duration = Duration::from_secs(1);

impl Kv {
    /// Has all members compare their states; a difference raises the alarm soon.
    ///
    /// # Errors
    /// See [`Kv::write`].
    pub async fn compare_states(&self) -> Result<Answer, KvError> {
        self.write_anywhere(&command(Check::default()), None).await
    }

    /// Answers the last comparison, if that is still to be done; returns the hash.
    async fn answer_check(&self) -> Option<u32> {
        let frozen = self.node().machine().take_checked()?;
        let number = frozen.checked.number;
        let hash = tokio::task::spawn_blocking(move || snapshot::hash(&frozen)).await.ok()?;
        let check = command(Check { number, format: snapshot::FORMAT, hash });
        // A member that cannot answer now is compared the next time.
        if let Err(error) = self.write_anywhere(&check, None).await {
            tracing::debug!(%error, number, "the hash of this member's state was not told");
        }
        Some(hash)
    }
}

fn command(check: Check) -> Command {
    Command { action: Some(Action::Check(check)), ..Command::default() }
}

/// Does this member's part until the store is dropped.
pub(super) async fn run(kv: Weak<Kv>) {
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut began, mut told, mut own) = (tokio::time::Instant::now(), false, None);
    loop {
        ticks.tick().await;
        let Some(kv) = kv.upgrade() else { return };
        own = kv.answer_check().await.or(own);
        let corrupt = kv.node().machine().read(super::store::Store::is_corrupt);
        if corrupt && !told {
            tracing::error!(hash = ?own, "members have different states; reads and writes stop until the alarm is cleared");
        }
        told = corrupt;
        if began.elapsed() >= PERIOD {
            began = tokio::time::Instant::now();
            if kv.node().leads() {
                // What fails now is tried again after the next period.
                let _ = kv.compare_states().await;
            }
        }
    }
}
