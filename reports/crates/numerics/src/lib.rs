//! Latency histograms, the bootstrap, ranks and sorting: the loops of `queuebench-reports`. Use that crate.
//!
//! This crate is optimised in every build. The rest of the reports is not, because it runs once and is slow to optimise.

pub mod bootstrap;
pub mod histograms;
pub mod ranks;
pub mod sort;
