//! The queues that need no engine: the one in the process, and NATS.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

#[path = "../common/mod.rs"]
mod common;
#[cfg(feature = "nats")]
#[path = "../common/idle_clock.rs"]
mod idle_clock;
mod memory;
#[cfg(feature = "nats")]
mod nats;
