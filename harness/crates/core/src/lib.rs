//! Loads and trials of queuebench. Use the crate `queuebench`, which exports these modules and adds runs and the
//! command line.
//!
//! Items marked `#[doc(hidden)]` are public only for that crate and `queuebench-stores`, and may change.

pub mod clock;
pub mod cluster;
pub mod consistency;
pub mod envelope;
pub mod event;
#[doc(hidden)]
pub mod handler;
pub mod ledger;
#[doc(hidden)]
pub mod line;
#[doc(hidden)]
pub mod messages;
pub mod operation;
pub mod plan;
pub mod profile;
pub mod recorder;
#[doc(hidden)]
pub mod runtime;
#[doc(hidden)]
pub mod shard_result;
pub mod store;
pub mod subject;
#[doc(hidden)]
pub mod traffic;
pub mod trial;
pub mod units;
