//! The state: keys with their history, as a plain data structure that does no I/O.
//!
//! An empty store is at revision 1; every transaction that changes at least one key adds exactly one. All maps are
//! persistent trees, so [`Store::clone`] copies a few pointers and the clone is unaffected by later changes. Snapshots
//! rely on that. Bounds: history grows until it is compacted, and the quota alarm stops writes. The responses to the
//! last `REMEMBERED` commands with an id are cached, up to 64 MiB.

use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet, Vector};
use prost::Message;

use super::command::{
    Action, Command, CommandResult, Compact, Grant, LEASE_BYTES, OperationResult, Refusal, UnknownCommand,
    checksum,
};
pub(super) use check::LastCheck;
pub(super) use history::History;

pub use super::command::KeyValue;
pub use history::Version;
pub use range::{RangeResult, prefix_end};

mod check;
mod history;
mod range;
mod txn;

/// How many responses to commands with an id are cached, so that a retry is answered instead of applied again. This
/// covers five seconds of client retries at 50,000 commands a second.
pub(crate) const REMEMBERED: usize = 262_144;
/// Limit on the bytes of cached responses, since range results can be large.
const REMEMBERED_BYTES: usize = 64 << 20;

/// Why a revision cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RevisionError {
    /// Its history is gone.
    #[error("required revision has been compacted; the oldest that can be read is {0}")]
    Compacted(i64),
    /// It does not exist yet.
    #[error("required revision is a future revision; the store is at {0}")]
    Future(i64),
}

/// A lease. Only the leader tracks its remaining time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lease {
    /// Seconds that it lasts after each renewal.
    pub ttl: i64,
    /// Keys attached to the lease.
    pub(super) keys: OrdSet<Bytes>,
}

impl Lease {
    /// Keys attached to the lease, in order.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.iter()
    }
}

/// The whole state.
#[derive(Debug, Clone)]
pub struct Store {
    pub(super) revision: i64,
    pub(super) compacted: i64,
    pub(super) no_space: bool,
    pub(super) keys: OrdMap<Bytes, Arc<History>>,
    /// Every change since the last compaction, in order. Compaction visits only these keys.
    pub(super) changes: Vector<(i64, Bytes)>,
    pub(super) leases: OrdMap<i64, Lease>,
    pub(super) answers: OrdMap<Bytes, Bytes>,
    pub(super) answer_order: Vector<Bytes>,
    pub(super) answer_bytes: usize,
    pub(super) checked: LastCheck,
    pub(super) bytes: u64,
}

impl Default for Store {
    fn default() -> Self {
        Self {
            revision: 1,
            compacted: 0,
            no_space: false,
            keys: OrdMap::new(),
            changes: Vector::new(),
            leases: OrdMap::new(),
            answers: OrdMap::new(),
            answer_order: Vector::new(),
            answer_bytes: 0,
            checked: LastCheck::default(),
            bytes: 0,
        }
    }
}

impl Store {
    /// Current revision.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Lowest revision whose history is whole.
    #[must_use]
    pub fn compacted(&self) -> i64 {
        self.compacted
    }

    /// Estimated size of keys, values and history.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Keys with a value or history.
    #[must_use]
    pub fn keys(&self) -> usize {
        self.keys.len()
    }

    /// Whether the quota alarm is raised.
    #[must_use]
    pub fn no_space(&self) -> bool {
        self.no_space
    }

    /// The key as it is now.
    #[must_use]
    pub fn get(&self, key: &Bytes) -> Option<KeyValue> {
        self.keys.get(key)?.newest().pair(key)
    }

    /// The lease with this id.
    #[must_use]
    pub fn lease(&self, id: i64) -> Option<&Lease> {
        self.leases.get(&id)
    }

    /// All leases by their ids.
    pub fn leases(&self) -> impl Iterator<Item = (i64, &Lease)> {
        self.leases.iter().map(|(id, lease)| (*id, lease))
    }

    /// Applies one command, and refuses one that a newer version made.
    pub fn apply(&mut self, command: Bytes) -> Bytes {
        self.try_apply(command).unwrap_or_else(|_| self.refused(Refusal::Malformed).encode_to_vec().into())
    }

    /// Applies one command, unless a newer version of this program made it.
    ///
    /// # Errors
    /// When the command contains something that this version does not know. Applying it anyway would make this member
    /// diverge from newer ones.
    pub fn try_apply(&mut self, command: Bytes) -> Result<Bytes, UnknownCommand> {
        let encoded = command.clone();
        let Ok(command) = Command::decode(command) else {
            return Ok(self.refused(Refusal::Malformed).encode_to_vec().into());
        };
        let checksum = if command.request_id.is_empty() { 0 } else { checksum(encoded.clone()) };
        command.check_known(encoded.len(), checksum)?;
        Ok(self.execute(&command, checksum))
    }

    fn execute(&mut self, command: &Command, checksum: u32) -> Bytes {
        if self.is_blocked(command.action.as_ref()) {
            return self.refused(Refusal::Corrupt).encode_to_vec().into();
        }
        let id = &command.request_id;
        if let Some(answer) = self.cached(id, checksum) {
            return answer;
        }
        let mut answer = match &command.action {
            Some(Action::Txn(txn)) => self.txn(txn),
            Some(Action::Compact(compact)) => self.compact(compact),
            Some(Action::Alarm(alarm)) => {
                self.no_space = alarm.no_space;
                self.checked.differs &= alarm.no_space;
                self.done()
            }
            Some(Action::Grant(grant)) => self.grant(grant),
            Some(Action::Revoke(revoke)) => self.revoke(revoke.id),
            Some(Action::Check(check)) => self.check(check),
            None => self.refused(Refusal::Malformed),
        };
        // A refusal for lack of space may well succeed later under the same id.
        let lasting = answer.refusal() != Refusal::NoSpace;
        answer.command_checksum = checksum;
        let answer = Bytes::from(answer.encode_to_vec());
        if lasting && !id.is_empty() {
            self.remember(Bytes::copy_from_slice(id), answer.clone());
        }
        answer
    }

    /// The reply that the log would give to a command whose id is remembered. There is none while the corruption alarm
    /// is raised, because that depends on the command.
    pub(super) fn replay(&self, id: &Bytes, checksum: u32) -> Option<Bytes> {
        self.cached(id, checksum).filter(|_| !self.is_corrupt())
    }

    /// The cached response for this id, or a refusal if that belongs to a different command.
    fn cached(&self, id: &Bytes, checksum: u32) -> Option<Bytes> {
        let answer = self.answers.get(id)?;
        let before = CommandResult::decode(answer.clone()).map_or(0, |answer| answer.command_checksum);
        if before != 0 && checksum != 0 && before != checksum {
            return Some(self.refused(Refusal::IdReused).encode_to_vec().into());
        }
        Some(answer.clone())
    }

    pub(super) fn remember(&mut self, id: Bytes, answer: Bytes) {
        self.answer_bytes += answer.len();
        self.answer_order.push_back(id.clone());
        self.answers.insert(id, answer);
        while self.answer_order.len() > REMEMBERED || self.answer_bytes > REMEMBERED_BYTES {
            let Some(oldest) = self.answer_order.pop_front() else { return };
            self.answer_bytes -= self.answers.remove(&oldest).map_or(0, |answer| answer.len());
        }
    }

    fn done(&self) -> CommandResult {
        CommandResult { revision: self.revision, succeeded: true, ..CommandResult::default() }
    }

    fn refused(&self, refusal: Refusal) -> CommandResult {
        CommandResult { revision: self.revision, refusal: refusal.into(), ..CommandResult::default() }
    }

    /// Adds a version to a new or existing key, and attaches the key to that version's lease.
    fn push(&mut self, key: &Bytes, version: Version) {
        self.bytes += version.cost_bytes(key);
        let (revision, lease) = (version.mod_revision, version.lease);
        let (key, left) = if let Some((key, history)) = self.keys.get_key_value_mut(key) {
            let left = history.newest().lease;
            // In place, unless a snapshot holds it too.
            Arc::make_mut(history).push(version);
            (key.clone(), left)
        } else {
            // A copy: the key outlives the value that it came with.
            let key = Bytes::copy_from_slice(key);
            self.keys.insert(key.clone(), Arc::new(History::new(version)));
            (key, 0)
        };
        if left != lease {
            if let Some(left) = self.leases.get_mut(&left) {
                left.keys.remove(&key);
            }
            if let Some(lease) = self.leases.get_mut(&lease) {
                lease.keys.insert(key.clone());
            }
        }
        self.changes.push_back((revision, key));
    }

    /// Marks keys as deleted and returns how many.
    fn remove(&mut self, keys: &[Bytes], revision: i64) -> i64 {
        for key in keys {
            let deletion =
                Version { mod_revision: revision, create_revision: 0, version: 0, lease: 0, value: None };
            self.push(key, deletion);
        }
        i64::try_from(keys.len()).unwrap_or(i64::MAX)
    }

    fn grant(&mut self, grant: &Grant) -> CommandResult {
        if self.no_space {
            return self.refused(Refusal::NoSpace);
        }
        if grant.id == 0 {
            return self.refused(Refusal::Malformed);
        }
        if self.leases.contains_key(&grant.id) {
            return self.refused(Refusal::LeaseExists);
        }
        self.leases.insert(grant.id, Lease { ttl: grant.ttl, keys: OrdSet::new() });
        self.bytes += LEASE_BYTES;
        self.done()
    }

    fn revoke(&mut self, id: i64) -> CommandResult {
        let Some(lease) = self.leases.remove(&id) else { return self.refused(Refusal::LeaseNotFound) };
        self.bytes -= LEASE_BYTES;
        let keys: Vec<_> = lease.keys().cloned().collect();
        let deleted = self.remove(&keys, self.revision + 1);
        self.revision += i64::from(deleted > 0);
        CommandResult {
            outcomes: vec![OperationResult { deleted, ..OperationResult::default() }],
            ..self.done()
        }
    }

    fn compact(&mut self, compact: &Compact) -> CommandResult {
        let revision = compact.revision;
        if revision > self.revision {
            return self.refused(Refusal::Future);
        }
        if revision <= self.compacted && self.compacted > 0 {
            return self.refused(Refusal::Compacted);
        }
        self.compacted = revision;
        let upto = if compact.watchable { revision - 1 } else { revision };
        while self.changes.front().is_some_and(|(changed, _)| *changed <= upto) {
            if let Some((_, key)) = self.changes.pop_front() {
                self.compact_key(&key, compact);
            }
        }
        self.done()
    }

    fn compact_key(&mut self, key: &Bytes, compact: &Compact) {
        let Some(history) = self.keys.get(key) else { return };
        let gone = history.obsolete(compact.revision, compact.watchable);
        if gone == 0 {
            return;
        }
        self.bytes -= history.iter().take(gone).map(|version| version.cost_bytes(key)).sum::<u64>();
        if gone == history.len() {
            self.keys.remove(key);
        } else if let Some(history) = self.keys.get_mut(key) {
            Arc::make_mut(history).drop_oldest(gone);
        }
    }
}

#[cfg(test)]
mod rules;
#[cfg(test)]
mod tests;
