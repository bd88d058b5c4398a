//! The servers that queuebench tests, as a library. `docs/system/library.md` has an example of each.
//!
//! | feature | what it is | begin with |
//! |---|---|---|
//! | `pipeline` | gateway, ingest, processor and gRPC server over a queue | `pipeline::embedded::start_processing` |
//! | `kv` | a durable, linearizable key-value store on Raft | `kv::server::KvServer`, `kv::client::KvClient` |
//! | `cluster` | members, partitions, hooks, shared data and locks for your own service | `cluster::ClusterKit` |
//!
//! The features `nats` and `kafka` add those queues to the pipeline's own, which is in memory. All five are on by default.
//! `kafka-tls` adds TLS and SCRAM for Kafka, and needs OpenSSL's headers.
//!
//! The other modules hold what these three take and return: `queue` for a queue of your own, `raft` for a member's
//! settings and state, and `telemetry` for its metrics.
//!
//! The library reads no environment variable, prints nothing and installs no logger. Its log lines go to `tracing`.
//!
//! What this crate exports keeps working from release to release. The crates that it is made of are internal.

/// Runs the examples of the manual.
#[cfg(all(doctest, feature = "pipeline", feature = "kv", feature = "cluster"))]
#[doc = include_str!("../../docs/system/library.md")]
struct Manual;

#[cfg(feature = "cluster")]
pub mod cluster;
#[cfg(feature = "kv")]
pub mod kv;
#[cfg(feature = "pipeline")]
pub mod pipeline;
#[cfg(feature = "pipeline")]
pub mod queue;
#[cfg(feature = "raft")]
pub mod raft;
#[cfg(feature = "raft")]
pub mod telemetry;
