//! Loads, trials and runs of queuebench. Use the crate `queuebench`, which exports these modules and adds the program.
//!
//! This crate does not depend on the key-value store, the cluster library or the pipeline. It starts them as
//! processes, so a comparison of queues does not have to compile them.

pub mod capacity;
#[doc(hidden)]
pub mod cli;
pub mod clock;
pub mod cluster;
pub mod consistency;
pub mod envelope;
pub mod event;
pub mod exit;
pub mod ledger;
mod line;
pub mod merge;
pub mod operation;
pub mod plan;
pub mod profile;
#[doc(hidden)]
pub mod program;
pub mod recorder;
pub mod run;
mod runtime;
pub mod shard;
pub mod store;
pub mod subject;
mod traffic;
pub mod trial;
pub mod ui;
pub mod units;
mod victim;
