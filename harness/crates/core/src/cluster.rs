//! A coordination cluster as a subject, seen from outside. Its trials are in the crate `queuebench-stores`.

pub use queuebench_profile::cluster::*;

pub mod view;
