//! The crate from outside: histograms, records and their exports, and its shape.

mod histograms;
mod records;
#[path = "../support/sample.rs"]
mod sample;
mod shards;
mod structure;
