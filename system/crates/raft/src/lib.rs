//! A durable replicated log on openraft, with storage, peer connections and snapshots. The key-value store and the
//! cluster library are built on it.
//!
//! This crate is internal to queuebench, and any release may change it. Programs use `queuebench-system`.
//!
//! The replicated log, its storage, the peer connections and snapshots treat commands as opaque bytes. An application
//! implements [`machine::Machine`] to apply them. openraft elects the leader and decides what is committed; its types
//! stay inside this crate.
//!
//! Read the modules in this order:
//!
//! - [`disk`]: access to files. Tests use a disk in memory that can simulate a loss of power.
//! - [`log`]: the log on disk. Writes that arrive together share one flush.
//! - [`snapshot`]: copies of the state, which allow the log to be cut.
//! - [`machine`]: the trait with which an application applies commands to its state.
//! - `space`: how many bytes the log and the snapshots may take, and what happens on a disk that is nearly full.
//! - [`address`], [`network`] and [`tls`]: the connections between members.
//! - [`identity`]: which member this is, and to which cluster it belongs.
//! - [`node`]: a running member, which joins all of the above.
//! - [`instruments`]: a member's metrics.
//! - [`serve`]: a member's HTTP ports, and their limits.
//! - [`program`]: a member as a process.
//! - [`backup`]: backups, and how they are restored.
//! - [`host`]: where a simulation takes the place of the operating system.

pub mod address;
pub mod backup;
mod codec;
pub mod disk;
pub mod host;
pub mod identity;
pub mod instruments;
mod json_repr;
pub mod log;
pub mod machine;
pub mod network;
pub mod node;
mod participation;
pub mod program;
pub mod serve;
pub mod snapshot;
mod space;
pub mod timing;
pub mod tls;
pub mod types;
