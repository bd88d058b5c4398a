//! Message queues, a pipeline over them, a Raft key-value store and a cluster-coordination library: the system that
//! queuebench tests. This crate re-exports the crate of each part and builds their programs.
//!
//! Read in this order:
//!
//! - [`message`]: what travels.
//! - [`queue`]: the trait family every backend implements, and the backends (memory, NATS JetStream,
//!   Kafka, and the composite of several).
//! - [`pipeline`]: gateway, ingest, processor and gRPC server over a queue.
//! - [`raft`]: a durable log, its replication and snapshots, shared by the next two.
//! - [`kv`]: the key-value store: linearizable, over HTTP and gRPC.
//! - [`cluster`]: the cluster-coordination library: members, partitions, hooks, custom data and locks.
//! - [`telemetry`]: metrics, trace context and log output of the services.
//!
//! This crate does not depend on the code that measures it. It prints and installs a tracing subscriber only where
//! it runs as a program.
//!
//! | feature | what it adds | default |
//! |---|---|---|
//! | `nats` | NATS JetStream backend | yes |
//! | `kafka` | Apache Kafka backend (builds the bundled librdkafka) | yes |
//! | `postgres`, `rabbitmq`, `redis` | these backends | yes |
//! | `kafka-tls` | TLS and SCRAM for Kafka, by the system's OpenSSL | no |
//! | `pipeline` | gateway, ingest, processor and gRPC server | yes |
//! | `kv` | key-value store | yes |
//! | `cluster` | cluster-coordination library | yes |
//! | `raft`, `rpc`, `telemetry` | what the last three share | with them |
//! | `conformance` | the suite that every queue backend must pass, for the tests of one | no |

/// Runs the examples of the manual.
#[cfg(all(doctest, feature = "pipeline", feature = "kv", feature = "cluster"))]
#[doc = include_str!("../../docs/system/library.md")]
struct Manual;

#[cfg(feature = "cluster")]
#[doc(inline)]
pub use queuebench_cluster as cluster;
#[cfg(feature = "kv")]
#[doc(inline)]
pub use queuebench_kv as kv;
#[cfg(feature = "pipeline")]
#[doc(inline)]
pub use queuebench_pipeline as pipeline;
#[doc(inline)]
pub use queuebench_queue as queue;
#[doc(inline)]
pub use queuebench_queue::message;
#[cfg(feature = "raft")]
#[doc(inline)]
pub use queuebench_raft as raft;
