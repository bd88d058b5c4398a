//! The store, the cluster and their storage. They are one test program, so that openraft is compiled for them once.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

#[cfg(feature = "cluster")]
mod cluster_nodes;
#[cfg(feature = "cluster")]
mod cluster_simulation;
#[path = "../common/mod.rs"]
mod common;
#[cfg(feature = "kv")]
mod kv_cluster;
#[cfg(any(feature = "kv", feature = "cluster"))]
mod process;
mod storage;
