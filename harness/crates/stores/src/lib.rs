//! Trials of key-value stores and coordination clusters, and the linearizability checker. Use the crate `queuebench`,
//! which exports these modules.
//!
//! A comparison of queues needs none of this, so `cargo compare-queues` does not build it.

pub mod cluster;
mod compat;
pub mod consistency;
mod rejections;
pub mod store;
