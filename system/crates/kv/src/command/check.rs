//! The command for consistency checks between members.

use prost::Message;

/// Starts a consistency check, or reports one member's hash. Every member freezes its state when it applies the start,
/// and reports a hash of that state. Two different hashes raise the corruption alarm.
#[derive(Clone, PartialEq, Message)]
pub struct Check {
    /// The check being answered, as the log index of its start; 0 starts a new check.
    #[prost(int64, tag = "1")]
    pub number: i64,
    /// The snapshot format that was hashed. Hashes of different formats are not comparable.
    #[prost(uint64, tag = "2")]
    pub format: u64,
    /// The hash.
    #[prost(fixed32, tag = "3")]
    pub hash: u32,
}
