//! A durable replicated log on openraft, with storage, peer connections and snapshots. The key-value store and the
//! cluster library are built on it.
//!
//! The replicated log, its storage, the peer connections and snapshots treat commands as opaque bytes. An application
//! implements [`machine::Machine`] to apply them. openraft elects the leader and decides what is committed; its types
//! stay inside this crate.
//!
//! Read in this order: [`disk`] (files, real or with simulated power loss), [`log`] (one ordered record stream with
//! group commit), [`snapshot`], [`machine`], `space` (their bounds in bytes), [`network`] with [`tls`], [`identity`], [`node`] (a running member),
//! [`instruments`] (its metrics), `serve` (the limits of its HTTP ports), [`program`] (a node as a process),
//! [`backup`].

pub mod backup;
pub mod codec;
pub mod disk;
pub mod identity;
pub mod instruments;
mod json_repr;
pub mod log;
pub mod machine;
pub mod network;
pub mod node;
mod participation;
pub mod program;
#[doc(hidden)]
pub mod serve;
pub mod snapshot;
mod space;
#[doc(hidden)]
pub mod timing;
pub mod tls;
pub mod types;
