//! Reads and checks what a user asks for: the load in [`profile`], and the systems under test in [`description`].
//!
//! This crate is internal, and any release may change it. Use the crate `queuebench`.
//!
//! A release build does not optimise it, since it is large and runs before the load. What runs for each message belongs in
//! `queuebench-messages` or in the core. A small function that must stay here needs `#[inline]`, which compiles it with its caller.

#![allow(missing_docs, reason = "an internal crate; the types that users get turn the lint on again")]

pub mod added_backends;
pub mod cluster;
pub mod description;
pub mod profile;
pub mod store;
pub mod threads;
