//! Three real `kvnode` processes on loopback, killed, paused and refilled under load.

#![cfg(feature = "kv")]
#![expect(
    clippy::unwrap_used,
    clippy::print_stderr,
    reason = "helpers of tests fail the test, and say what they saw"
)]

#[path = "support/certificates.rs"]
mod certificates;
#[path = "kv_cluster/cluster.rs"]
mod cluster;
#[path = "support/collector.rs"]
mod collector;
#[path = "kv_cluster/compaction.rs"]
mod compaction;
#[path = "kv_cluster/disks.rs"]
mod disks;
#[path = "kv_cluster/failover.rs"]
mod failover;
#[path = "kv_cluster/faults.rs"]
mod faults;
#[path = "kv_cluster/forward.rs"]
mod forward;
#[path = "kv_cluster/grpc.rs"]
mod grpc;
#[path = "kv_cluster/interface.rs"]
mod interface;
#[path = "kv_cluster/kvctl.rs"]
mod kvctl;
#[path = "kv_cluster/link.rs"]
mod link;
#[path = "kv_cluster/lost_disks.rs"]
mod lost_disks;
#[path = "kv_cluster/membership.rs"]
mod membership;
#[path = "kv_cluster/partitions.rs"]
mod partitions;
#[path = "support/ports.rs"]
mod ports;
#[path = "kv_cluster/released.rs"]
mod released;
#[path = "kv_cluster/restart.rs"]
mod restart;
#[path = "kv_cluster/retries.rs"]
mod retries;
#[path = "kv_cluster/security.rs"]
mod security;
#[path = "kv_cluster/traces.rs"]
mod traces;
#[path = "support/wall_clock.rs"]
mod wall_clock;
