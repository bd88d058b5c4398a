//! A cluster-coordination library: membership, ownership of key partitions, and small replicated data.
//!
//! This crate is internal to queuebench, and any release may change it. Programs use `queuebench-system`.
//!
//! Every change is one command in one replicated log, and a node exposes only the state that it has applied. The
//! decision logic is plain values and functions, without a runtime, socket or clock. Read the modules in this order:
//!
//! - [`name`]: names, validated once on input.
//! - [`node`]: a member, as published and as stored.
//! - [`placement`]: key → partition → nodes.
//! - [`topology`]: the immutable routing table for lock-free key lookups.
//! - [`command`], [`state`], [`event`]: the log's commands, the state they change, and the resulting events.
//! - [`reconcile`], [`health`], [`clock`]: the leader's next action, failure detection, and the leader's clock.
//! - [`hooks`]: event delivery to applications.
//! - [`view`], `export`: the JSON of the HTTP API and of the export file.
//! - [`changes`]: data moves between assignments, and rebalance plans.
//! - [`status`], [`tls`]: node status and access control.
//! - [`options`], [`machine`], [`kit`]: the running node, on the Raft layer that it shares with the store; [`program`]:
//!   the node as a program.
//!
//! Two members agree on the partition of a key:
//!
//! ```
//! use std::time::Duration;
//! use queuebench_cluster::ClusterKit;
//!
//! # tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap().block_on(async {
//! # let directory = tempfile::tempdir().unwrap();
//! let first = ClusterKit::builder("node-1", "127.0.0.1:0")
//!     .data_dir(directory.path().join("1"))
//!     .replication_factor(2)
//!     .start()
//!     .await
//!     .unwrap();
//! let second = ClusterKit::builder("node-2", "127.0.0.1:0")
//!     .data_dir(directory.path().join("2"))
//!     .join(first.node().http_addr())
//!     .start()
//!     .await
//!     .unwrap();
//! for kit in [&first, &second] {
//!     kit.wait_for_partitions(Duration::from_secs(20)).await.unwrap();
//! }
//! assert_eq!(first.partition("user:1"), second.partition("user:1"));
//! // One goes for good: the cluster lets it go, and its partitions go to the other.
//! second.leave().await.unwrap();
//! first.stop().await;
//! # });
//! ```

pub mod bytes64;
pub mod changes;
mod client;
pub mod clock;
pub mod command;
pub mod error;
pub mod event;
mod export;
#[cfg(test)]
mod fixtures;
pub mod health;
pub mod hooks;
mod http;
pub mod kit;
pub mod machine;
pub mod name;
pub mod node;
pub mod options;
pub mod placement;
pub mod program;
pub mod reconcile;
pub mod state;
pub mod status;
pub mod tls;
pub mod topology;
pub mod view;

pub use command::{Command, CommandOutput, Operation, Refusal};
pub use error::{ChangeError, QueryError, StartError};
pub use event::Event;
pub use hooks::{EventStream, Hooks};
pub use kit::{
    ClusterKit,
    builder::Builder,
    query::{PartitionRole, Responsibility},
};
pub use name::{NameError, NodeId, PartitionId};
pub use node::{Member, Node, NodeError};
pub use options::{Options, OptionsError};
pub use placement::{Assignment, Placement};
pub use state::{Applied, State};
pub use topology::{Located, Topology, TopologyCell};
