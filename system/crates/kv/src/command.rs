//! The replicated commands and their results, as protobuf messages.
//!
//! Fields are only ever added, because old logs and snapshots keep old messages. Every write is a
//! [`Txn`]: compares, then one of two lists of operations, all at one revision.

use bytes::Bytes;
use prost::Message;

pub use check::Check;
pub use lease::{Grant, Revoke};
pub use range::{KeyValue, Order, Range, SortBy};
pub use unknown::UnknownCommand;

mod check;
mod lease;
mod range;
mod unknown;

/// Estimated overhead of a stored version, beyond its key and value.
pub(super) const VERSION_BYTES: u64 = 256;
/// What a lease costs, estimated.
pub(super) const LEASE_BYTES: u64 = 64;

/// One entry of the replicated log.
#[derive(Clone, PartialEq, Message)]
pub struct Command {
    /// Applied at most once among the recent commands with the same id; empty means no id.
    #[prost(bytes = "bytes", tag = "1")]
    pub request_id: Bytes,
    /// What to do.
    #[prost(oneof = "Action", tags = "2, 3, 4, 5, 6, 7")]
    pub action: Option<Action>,
}

/// A checksum that follows a command with an id in the log. The proposer computes it, so that the state does not depend
/// on which version of this program applies the command.
#[derive(Clone, PartialEq, Message)]
struct ChecksumTrailer {
    #[prost(fixed32, tag = "15")]
    checksum: u32,
}

const TRAILER_BYTES: usize = 5;

/// Extracts the checksum from an encoded command with an id. Returns 0 if it has none, as in older logs.
pub(super) fn checksum(command: Bytes) -> u32 {
    ChecksumTrailer::decode(command).map_or(0, |trailer| trailer.checksum)
}

/// What a command does.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Action {
    /// Reads and changes keys.
    #[prost(message, tag = "2")]
    Txn(Txn),
    /// Drops history below a revision.
    #[prost(message, tag = "3")]
    Compact(Compact),
    /// Raises the alarm about the quota, or clears all.
    #[prost(message, tag = "4")]
    Alarm(Alarm),
    /// Makes a lease.
    #[prost(message, tag = "5")]
    Grant(Grant),
    /// Ends a lease and removes its keys.
    #[prost(message, tag = "6")]
    Revoke(Revoke),
    /// Compares the members' states.
    #[prost(message, tag = "7")]
    Check(Check),
}

/// If all compares hold, does `success`, else `failure`, atomically.
#[derive(Clone, PartialEq, Message)]
pub struct Txn {
    /// Conditions on the state before.
    #[prost(message, repeated, tag = "1")]
    pub compares: Vec<Compare>,
    /// Done in order when all hold.
    #[prost(message, repeated, tag = "2")]
    pub success: Vec<Operation>,
    /// Done in order otherwise.
    #[prost(message, repeated, tag = "3")]
    pub failure: Vec<Operation>,
}

/// A condition on a key, or on every key of a range. An absent key, or a range without keys, is zero in every
/// number; it has no value, so no condition on that holds.
#[derive(Clone, PartialEq, Message)]
pub struct Compare {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Which of its fields.
    #[prost(enumeration = "Target", tag = "2")]
    pub target: i32,
    /// How the stored value (left) must relate to the given one (right).
    #[prost(enumeration = "Relation", tag = "3")]
    pub relation: i32,
    /// The number to compare with.
    #[prost(int64, tag = "4")]
    pub number: i64,
    /// The value to compare with.
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
    /// Not empty for all keys in `[key, end)`; see [`Delete::end`].
    #[prost(bytes = "bytes", tag = "6")]
    pub end: Bytes,
}

/// A field that a compare looks at.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Target {
    /// Changes since creation.
    Version = 0,
    /// Revision of creation.
    Create = 1,
    /// Revision of the last change.
    Mod = 2,
    /// The value.
    Value = 3,
    /// The lease.
    Lease = 4,
}

/// How two sides relate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Relation {
    /// Left = right.
    Equal = 0,
    /// Left > right.
    Greater = 1,
    /// Left < right.
    Less = 2,
    /// Left ≠ right.
    NotEqual = 3,
}

/// A step of a transaction.
#[derive(Clone, PartialEq, Message)]
pub struct Operation {
    /// Which step.
    #[prost(oneof = "Step", tags = "1, 2, 3, 4")]
    pub step: Option<Step>,
}

/// A step of a transaction.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Step {
    /// Sets a key.
    #[prost(message, tag = "1")]
    Put(Put),
    /// Removes keys.
    #[prost(message, tag = "2")]
    Delete(Delete),
    /// Reads keys as the earlier steps left them. The proposer must ensure that the result is not too large.
    #[prost(message, tag = "3")]
    Range(Range),
    /// A nested transaction. All compares are evaluated before any step runs.
    #[prost(message, tag = "4")]
    Txn(Txn),
}

/// Sets `key` to `value`.
#[derive(Clone, PartialEq, Message)]
pub struct Put {
    /// Not empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Any bytes.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    /// The lease to attach the key to; 0 for none.
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// Whether to return the previous key-value pair.
    #[prost(bool, tag = "4")]
    pub prev_kv: bool,
    /// Keeps the value that is there; the key must exist.
    #[prost(bool, tag = "5")]
    pub ignore_value: bool,
    /// Keeps the lease that is there; the key must exist.
    #[prost(bool, tag = "6")]
    pub ignore_lease: bool,
}

/// Removes `key`, or all in `[key, end)` when `end` is not empty.
#[derive(Clone, PartialEq, Message)]
pub struct Delete {
    /// First key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Exclusive end of the range; empty for a single key, a zero byte for no upper bound.
    #[prost(bytes = "bytes", tag = "2")]
    pub end: Bytes,
    /// Whether to return the deleted pairs.
    #[prost(bool, tag = "3")]
    pub prev_kv: bool,
}

/// Drops what no read at `revision` or later needs.
#[derive(Clone, PartialEq, Message)]
pub struct Compact {
    /// Lowest revision that stays readable.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// Keeps the events at `revision` itself, including deletions, for watchers that start there.
    #[prost(bool, tag = "2")]
    pub watchable: bool,
}

/// The alarm that stops writes when the quota is used up.
#[derive(Clone, PartialEq, Message)]
pub struct Alarm {
    /// True raises the quota alarm. False clears it and the corruption alarm.
    #[prost(bool, tag = "1")]
    pub no_space: bool,
}

/// The result of a command.
#[derive(Clone, PartialEq, Message)]
pub struct CommandResult {
    /// Revision of the store after the command.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// Whether the compares held.
    #[prost(bool, tag = "2")]
    pub succeeded: bool,
    /// Why the command was refused, if it was.
    #[prost(enumeration = "Refusal", tag = "3")]
    pub refusal: i32,
    /// One per operation of the branch that ran.
    #[prost(message, repeated, tag = "4")]
    pub outcomes: Vec<OperationResult>,
    /// Checksum of the command, to detect a different command with the same id; 0 if it had none.
    #[prost(fixed32, tag = "5")]
    pub command_checksum: u32,
}

/// What one operation did.
#[derive(Clone, PartialEq, Message)]
pub struct OperationResult {
    /// Version of the key after a put, 1 when it was created.
    #[prost(int64, tag = "1")]
    pub version: i64,
    /// Keys a delete removed.
    #[prost(int64, tag = "2")]
    pub deleted: i64,
    /// What a range found, or what a put or delete replaced if that was asked for.
    #[prost(message, repeated, tag = "3")]
    pub pairs: Vec<KeyValue>,
    /// Whether a range found more than its limit.
    #[prost(bool, tag = "4")]
    pub more: bool,
    /// Keys in a range, whatever its limit and filters.
    #[prost(int64, tag = "5")]
    pub count: i64,
    /// What a nested transaction did.
    #[prost(message, optional, tag = "6")]
    pub branch: Option<Branch>,
}

/// The result of a nested transaction.
#[derive(Clone, PartialEq, Message)]
pub struct Branch {
    /// Whether its compares held.
    #[prost(bool, tag = "1")]
    pub succeeded: bool,
    /// One per operation.
    #[prost(message, repeated, tag = "2")]
    pub outcomes: Vec<OperationResult>,
}

/// Why a committed command did nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Refusal {
    /// The command was not refused.
    None = 0,
    /// The quota alarm is raised.
    NoSpace = 1,
    /// The revision is already compacted.
    Compacted = 2,
    /// The revision does not exist yet.
    Future = 3,
    /// The command does not decode, or breaks a rule that its proposer should have checked.
    Malformed = 4,
    /// Another command had the same id.
    IdReused = 5,
    /// A put with `ignore_value` or `ignore_lease` names a key that does not exist.
    KeyNotFound = 6,
    /// There is no such lease.
    LeaseNotFound = 7,
    /// There is such a lease already.
    LeaseExists = 8,
    /// Members have different states.
    Corrupt = 9,
}

impl Compare {
    /// Holds when the key's last change was at `revision`; 0 for a key that does not exist.
    #[must_use]
    pub fn mod_revision(key: Bytes, revision: i64) -> Self {
        Self { key, target: Target::Mod.into(), number: revision, ..Self::default() }
    }

    /// Holds when the key exists.
    #[must_use]
    pub fn exists(key: Bytes) -> Self {
        Self { key, target: Target::Mod.into(), relation: Relation::Greater.into(), ..Self::default() }
    }
}

impl Command {
    /// A command without an id.
    pub(crate) fn from_action(action: Action) -> Self {
        Self { request_id: Bytes::new(), action: Some(action) }
    }

    /// A transaction without an id.
    #[must_use]
    pub fn txn(txn: Txn) -> Self {
        Self::from_action(Action::Txn(txn))
    }

    /// A put without conditions.
    #[must_use]
    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        let put = Step::Put(Put { key: key.into(), value: value.into(), ..Put::default() });
        Self::txn(Txn { success: vec![Operation { step: Some(put) }], ..Txn::default() })
    }

    /// A delete of one key.
    #[must_use]
    pub fn delete(key: impl Into<Bytes>) -> Self {
        let delete = Step::Delete(Delete { key: key.into(), ..Delete::default() });
        Self::txn(Txn { success: vec![Operation { step: Some(delete) }], ..Txn::default() })
    }

    /// Makes the transaction conditional on all of `compares`.
    #[must_use]
    pub fn only_if(mut self, compares: Vec<Compare>) -> Self {
        if let Some(Action::Txn(txn)) = &mut self.action {
            txn.compares = compares;
        }
        self
    }

    /// Sets the request id, so that the command is applied at most once.
    #[must_use]
    pub fn with_request_id(mut self, id: impl Into<Bytes>) -> Self {
        self.request_id = id.into();
        self
    }

    /// The bytes that are replicated, with a checksum where there is an id.
    #[must_use]
    pub fn encode_bytes(&self) -> Bytes {
        if self.request_id.is_empty() {
            return self.encode_to_vec().into();
        }
        let mut bytes = Vec::with_capacity(self.encoded_len() + TRAILER_BYTES);
        // Encoding into a `Vec` cannot fail.
        let _ = self.encode(&mut bytes);
        let trailer = ChecksumTrailer { checksum: crc32c::crc32c(&bytes) };
        let _ = trailer.encode(&mut bytes);
        bytes.into()
    }

    /// Estimated cost of this command against the quota, as etcd counts it.
    #[must_use]
    pub fn cost_bytes(&self) -> u64 {
        match &self.action {
            Some(Action::Txn(txn)) => txn.cost_bytes(),
            Some(Action::Grant(_)) => LEASE_BYTES,
            _ => 0,
        }
    }
}

impl Txn {
    /// The cost of the more expensive branch.
    fn cost_bytes(&self) -> u64 {
        let cost = |steps: &[Operation]| -> u64 {
            let steps = steps.iter().map(|operation| match &operation.step {
                Some(Step::Put(put)) => VERSION_BYTES + put.key.len() as u64 + put.value.len() as u64,
                Some(Step::Txn(txn)) => txn.cost_bytes(),
                _ => 0,
            });
            steps.sum()
        };
        cost(&self.success).max(cost(&self.failure))
    }
}
