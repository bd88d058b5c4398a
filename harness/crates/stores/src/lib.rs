//! Trials of key-value stores and coordination clusters, and the linearizability checker.
//!
//! This crate is internal, and any release may change it. Use the crate `queuebench`.

#![allow(missing_docs, reason = "an internal crate")]

pub mod cluster;
pub mod consistency;
mod rejections;
pub mod store;
mod url;
