//! A coordination cluster as a subject: clients look up keys and write small values over its HTTP API while nodes fail.
//!
//! Each lane is a client with a preferred node. It fails over to the next node when that one does not respond, as real
//! clients do. Every lookup must return the partition that the key hashes to. After the load, every acknowledged value
//! is read back from every node. The runner observes from outside how the nodes react to a failure ([`view`]).

mod check;
mod client;
mod subject;
mod trial;

#[cfg(test)]
mod tests;

#[doc(inline)]
pub use queuebench_harness::cluster::*;
pub use trial::measure;
