//! The member of a Raft cluster on which the store and the cluster library run.
//!
//! A store's member begins with a [`node::NodeConfig`]. The rest is what a running [`node::Node`] takes and returns.

/// A copy of a member's state.
pub mod backup {
    pub use queuebench_raft::backup::Backup;
}

/// The files of a member, for a disk that injects faults.
pub mod disk {
    pub use queuebench_raft::disk::{Disk, DiskFile};
}

/// Which member this is, and how it joins its cluster.
pub mod identity {
    pub use queuebench_raft::identity::{Identity, IdentityError, Membership};
}

/// A member's metrics.
pub mod instruments {
    pub use queuebench_raft::instruments::{Instruments, Stage, Timeline};
}

/// Why a log does not open.
pub mod log {
    pub use queuebench_raft::log::OpenError;
}

/// The state that a member replicates.
pub mod machine {
    pub use queuebench_raft::machine::Machine;
}

/// How a member reaches its peers.
pub mod network {
    /// TLS and the secret for those connections.
    pub mod connector {
        pub use queuebench_raft::network::connector::PeerConnector;
    }
}

/// A running member.
pub mod node {
    pub use queuebench_raft::node::{
        Leader, Member, MembershipError, NoRoom, Node, NodeConfig, ReadPolicy, Role, StartError, Status,
        WriteError,
    };

    /// Writes that a follower passes on to its leader.
    pub mod forward {
        pub use queuebench_raft::node::forward::Forwarded;
    }

    /// Linearizable reads.
    pub mod reads {
        pub use queuebench_raft::node::reads::ReadError;
    }
}

/// The time limits between members.
pub mod timing {
    pub use queuebench_raft::timing::Timing;
}

/// Certificates for the connections of a member.
pub mod tls {
    pub use queuebench_raft::tls::{TlsError, TlsOptions};
}

/// The id of a member.
pub mod types {
    pub use queuebench_raft::types::NodeId;
}
