//! Errors of a running node.

use serde::{Deserialize, Serialize};

use super::{
    command::Refusal,
    name::{NodeId, PartitionId},
    options::OptionsError,
};
use queuebench_raft::node::{NoRoom, WriteError};

/// Begins the reason of a rejection for lack of disk space. Members of 0.1.9 send and expect it in this form.
const NO_ROOM: &str = "no space: ";

/// A node failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The options are wrong.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// The data directory cannot be used.
    #[error("failed to create data directory: {0}")]
    DataDirectory(std::io::Error),
    /// A port cannot be bound.
    #[error("failed to start {what} on {address}: {source}")]
    Bind {
        /// Which server.
        what: &'static str,
        /// The listen address.
        address: String,
        /// The I/O error.
        #[source]
        source: std::io::Error,
    },
    /// Raft does not start.
    #[error("failed to start consensus: {0}")]
    Consensus(#[from] queuebench_raft::node::StartError),
    /// A certificate or key cannot be used.
    #[error("TLS: {0}")]
    Tls(#[from] queuebench_raft::tls::TlsError),
    /// Replaying the log timed out.
    #[error("log replay did not finish within {0:?}")]
    Recovery(std::time::Duration),
}

/// A query failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// No partition has been assigned yet.
    #[error("no partitions available")]
    NoPartitions,
    /// The cluster is not initialized yet.
    #[error("cluster not initialized")]
    NotInitialized,
    /// There is no such partition.
    #[error("partition {0} not found")]
    UnknownPartition(PartitionId),
    /// There is no such node.
    #[error("node {0} not found")]
    UnknownNode(NodeId),
    /// There is no such custom data.
    #[error("key not found: {0}")]
    UnknownKey(String),
    /// There is no leader.
    #[error("no leader elected")]
    NoLeader,
    /// No leader was elected before the timeout.
    #[error("timeout waiting for leader election")]
    LeaderTimeout,
    /// No leader confirmed in time that this node is up to date.
    #[error("not known to be up to date: {0}")]
    Behind(String),
}

/// A change failed, or its outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum ChangeError {
    /// Not applied: the state machine refused the command.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// Not applied: there was no leader before the deadline.
    #[error("no leader available")]
    NoLeader,
    /// Not applied: the deadline passed before the first attempt.
    #[error("the deadline had passed before the change was begun")]
    Late,
    /// Not applied: the call must be made on the leader, and this node is not the leader.
    #[error("only leader can {0}")]
    // This error is never sent between nodes.
    OnlyLeader(#[serde(skip)] &'static str),
    /// Not applied: the removal would leave no responsive majority.
    #[error("removing {0} would leave no majority that answers")]
    Majority(NodeId),
    /// Not applied: too many changes or bytes are in flight.
    #[error("too many changes under way")]
    Busy,
    /// Not applied: the leader rejected the request, as it does when [a disk is nearly full](Self::is_disk_full).
    #[error("the leader refused: {0}")]
    Rejected(String),
    /// The change may have been applied, or may still be.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    /// This node has stopped.
    #[error("this node has stopped")]
    Stopped,
}

impl ChangeError {
    /// Whether the change was not applied because a disk is nearly full. It may succeed once there is room.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::Rejected(reason) if reason.starts_with(NO_ROOM))
    }

    pub(crate) fn disk_full(no_room: &NoRoom) -> Self {
        Self::Rejected(format!("{NO_ROOM}{no_room}"))
    }
}

impl From<WriteError> for ChangeError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::NotLeader(_) => Self::NoLeader,
            WriteError::Busy => Self::Busy,
            WriteError::Unknown(reason) => Self::Unknown(reason),
            WriteError::Stopped(_) => Self::Stopped,
        }
    }
}
