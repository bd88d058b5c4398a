//! Removes the entries that a snapshot proves to be stale, before it is installed.
//!
//! A follower's log may end before the snapshot does, but in a later term: a deposed leader wrote those entries, and they were
//! never committed. openraft 0.10.2 keeps such a tail, and then purges the log to an id that is below its last. Its commit
//! da57e448e mends that. This module can go once a release has it.

use openraft::raft::AppendEntriesRequest;

use super::wire::WireError;
use crate::node::Core;
use crate::types::{LogId, Vote};

/// `vote` is that of the leader whose snapshot ends at `snapshot`. The core ignores a leader that has been deposed.
pub(super) async fn remove(raft: &Core, vote: Vote, snapshot: LogId) -> Result<(), WireError> {
    let log = raft.with_raft_state(|state| state.log_ids.clone()).await;
    let log = log.map_err(|error| WireError::Refused(error.to_string()))?;
    let Some(last) = log.last().filter(|last| last.index < snapshot.index) else { return Ok(()) };
    // Up to its snapshot, the leader has no entry of a later term.
    let is_stale = |index: &u64| log.get(*index).is_some_and(|id| id.leader_id > snapshot.leader_id);
    let Some(index) = (0..=last.index).rev().take_while(is_stale).last() else { return Ok(()) };

    // An append after an entry that the log does not have truncates it there.
    let prev_log_id = Some(LogId { leader_id: snapshot.leader_id, index });
    let conflict = AppendEntriesRequest { vote, prev_log_id, entries: Vec::new(), leader_commit: None };
    raft.append_entries(conflict).await.map(drop).map_err(|error| WireError::Refused(error.to_string()))
}
