//! Members, the owners of keys, small shared data and locks, for the nodes of your own service.
//!
//! [`ClusterKit::builder`] starts a node. [`Hooks`] tell it which data to copy when the members change.

pub use queuebench_cluster::{
    Applied, Assignment, Builder, ChangeError, ClusterKit, Command, CommandOutput, Event, EventStream, Hooks,
    Located, Member, NameError, Node, NodeError, NodeId, Operation, Options, OptionsError, PartitionId,
    PartitionRole, Placement, QueryError, Refusal, Responsibility, StartError, State, Topology,
};

/// Bytes that JSON shows as base64.
pub mod bytes64 {
    pub use queuebench_cluster::bytes64::Base64Bytes;
}

/// What a rebalance would move.
pub mod changes {
    pub use queuebench_cluster::changes::{PlannedChange, RebalancePlan};
}

/// The parts of an [`Operation`].
pub mod command {
    pub use queuebench_cluster::command::{
        AddNode, ClusterConfig, LeaveReason, Partition, RemoveNode, SetPartitions, UpdatePartition,
    };
}

/// What hooks are told.
pub mod event {
    pub use queuebench_cluster::event::{
        ChangeReason, ClusterStatus, Event, HealthChange, LeaseEnd, NodeJoin, NodeLeave, NodeRejoin,
        PartitionChange, Rebalance, RebalanceComplete, RejoinKind, StateReplaced, Trigger,
    };
}

/// How members probe each other.
pub mod health {
    pub use queuebench_cluster::health::HealthSettings;
}

/// The delivery of events.
pub mod hooks {
    pub use queuebench_cluster::hooks::{HookStatistics, Notice, StreamItem};
}

/// [`Options`] that have been checked.
pub mod options {
    pub use queuebench_cluster::options::Settings;
}

/// How a key finds its partition.
pub mod placement {
    pub use queuebench_cluster::placement::key_hash;
}

/// The parts of a [`State`].
pub mod state {
    pub use queuebench_cluster::state::{
        CustomData, Departed, LeaderTerm, Lease, Leases, Lock, MemberRecord, RebalanceDue, SnapshotError,
    };
}

/// What a node says about itself.
pub mod status {
    pub use queuebench_cluster::status::{
        ConsensusStats, HealthStatus, LeaderInfo, Metrics, NodeHealth, RaftState,
    };
}

/// Certificates for the connections of a node.
pub mod tls {
    pub use queuebench_cluster::tls::TlsOptions;
}

/// A [`Topology`] that is borrowed without a lock.
pub mod topology {
    pub use queuebench_cluster::topology::TopologyRef;
}

/// The cluster as its HTTP API shows it.
pub mod view {
    pub use queuebench_cluster::view::{Cluster, PartitionMap, PartitionStats, Readiness, Show};
}
