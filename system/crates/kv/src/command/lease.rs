//! Lease commands. The remaining time of a lease is not replicated.

use prost::Message;

/// Creates the lease `id`. Only the leader tracks its expiry, and revokes it then.
#[derive(Clone, PartialEq, Message)]
pub struct Grant {
    /// Not 0.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Seconds that it lasts after each renewal.
    #[prost(int64, tag = "2")]
    pub ttl: i64,
}

/// Revokes the lease `id` and deletes its keys in one revision.
#[derive(Clone, PartialEq, Message)]
pub struct Revoke {
    /// The lease to revoke.
    #[prost(int64, tag = "1")]
    pub id: i64,
}
