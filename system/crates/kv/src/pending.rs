//! The writes with an id that this member has proposed or forwarded, and whose outcome it does not know yet.
//!
//! A write is pending at one leader. So a retry does not wait for an attempt that went to a leader who has since been
//! replaced. An entry lives as long as its [`Claim`].

use std::{
    collections::{HashMap, hash_map::Entry},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use queuebench_raft::types::NodeId;
use tokio::sync::watch;

/// The leader that a write went to, and the write's id.
type Key = (NodeId, Bytes);

/// The pending writes. The first retry of a write makes its channel, which closes when the claim ends.
#[derive(Debug, Clone, Default)]
pub(crate) struct PendingWrites(Arc<Mutex<HashMap<Key, Option<watch::Sender<()>>>>>);

/// The right to send the write with one id to one leader.
#[derive(Debug)]
pub(crate) struct Claim {
    writes: PendingWrites,
    key: Key,
}

/// Another attempt has the claim.
#[derive(Debug)]
pub(crate) struct Taken(watch::Receiver<()>);

impl PendingWrites {
    pub(crate) fn claim(&self, leader: NodeId, id: &Bytes) -> Result<Claim, Taken> {
        let key = (leader, id.clone());
        match self.0.lock().entry(key.clone()) {
            Entry::Vacant(free) => {
                free.insert(None);
                Ok(Claim { writes: self.clone(), key })
            }
            Entry::Occupied(taken) => Err(Taken(taken.into_mut().get_or_insert_default().subscribe())),
        }
    }

    pub(crate) fn contains(&self, leader: NodeId, id: Bytes) -> bool {
        self.0.lock().contains_key(&(leader, id))
    }
}

impl Taken {
    /// Returns once the other attempt has ended.
    pub(crate) async fn released(mut self) {
        // Nothing is ever sent, so this ends when the channel closes.
        let _ = self.0.changed().await;
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        // Wakes the retries after the lock is released.
        let _retries = self.writes.0.lock().remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_claim_holds_up_only_the_same_id_at_the_same_leader() {
        let writes = PendingWrites::default();
        let id = Bytes::from("once");
        let first = writes.claim(1, &id).unwrap();
        let mut retry = pin!(writes.claim(1, &id).unwrap_err().released());
        drop(writes.claim(2, &id).unwrap());
        drop(writes.claim(1, &"other".into()).unwrap());
        assert!(retry.as_mut().now_or_never().is_none());
        drop(first);
        assert!(retry.now_or_never().is_some());
        assert!(writes.0.lock().is_empty());
    }
}
