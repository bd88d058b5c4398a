//! Trials of key-value stores and coordination clusters, and the linearizability checker. Use the crate `queuebench`,
//! which exports these modules.

pub mod cluster;
mod compat;
pub mod consistency;
mod rejections;
pub mod store;
