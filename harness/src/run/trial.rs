//! One trial as the runner sees it: its shards, its faults, and what watches them meanwhile.
//!
//! The runner is the process that the user started. A shard is a process or thread that generates a share of the
//! trial's load. The subject is the system under test.

pub(crate) mod calibrate;
pub(crate) mod extension;
mod failover;
pub(crate) mod full_machine;
pub(crate) mod limits;
pub(crate) mod meter;
pub(crate) mod nemesis;
pub(crate) mod nodes;
pub(crate) mod process;
pub(crate) mod remote;
pub(crate) mod sampler;
pub(crate) mod services;
mod shard_coordinator;
mod shard_handle;
pub(crate) mod shards;
mod thread;
pub(crate) mod timeline;
pub(crate) mod together;
mod upgrade;
