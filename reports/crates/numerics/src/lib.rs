//! Latency histograms, the bootstrap and ranks: the loops of `queuebench-reports`. This crate is internal, and any
//! release may change it.
//!
//! It is optimised in every build. The rest of the reports is not, because it runs once and is slow to optimise.

pub mod bootstrap;
pub mod histograms;
pub mod ranks;
