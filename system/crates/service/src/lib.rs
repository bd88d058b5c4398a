//! Code that queuebench's servers share: an HTTP server, limits on incoming messages, and [`telemetry`].
//!
//! This crate is internal, and any release may change it.
#![allow(missing_docs, reason = "internal")]

pub mod arriving;
pub mod bearer;
pub mod certificates;
pub mod heap;
pub mod listen;
pub mod open_files;
pub mod server;
pub mod telemetry;
