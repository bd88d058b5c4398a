//! What a message is made of: its content from a user's files, its stamp, and its due time.
//!
//! This crate is internal, and any release may change it. It has what a profile must know and yet runs for each message, or for
//! each line of a large file. So a release build optimises it, unlike `queuebench-profile`.

#![allow(missing_docs, reason = "an internal crate")]

pub mod any_case;
pub mod clock;
pub mod envelope;
pub mod message;
mod number;
mod patterns;
pub mod rate;
pub mod request;
mod runner_files;
pub mod schedule;
pub mod series;
pub mod spelling;
pub mod text;
mod time;
pub mod trace;
pub mod units;
mod unreadable;

pub use runner_files::RunnerFiles;
pub use unreadable::Unreadable;
