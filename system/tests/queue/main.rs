//! The queues that need no engine: the one in the process, and NATS.

#[path = "../common/mod.rs"]
mod common;
mod memory;
#[cfg(feature = "nats")]
mod nats;
