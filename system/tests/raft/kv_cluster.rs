//! Three real `kvnode` processes on loopback, killed, paused and refilled under load.

#![expect(clippy::print_stderr, reason = "helpers of tests fail the test, and say what they saw")]

mod cluster;
mod compaction;
mod disks;
mod failover;
mod faults;
mod forward;
mod full_disks;
mod grpc;
mod healing;
mod interface;
mod kvctl;
mod link;
mod lost_disks;
mod membership;
mod operations;
mod partitions;
mod released;
mod restart;
mod retries;
mod security;
mod slow_clients;
mod traces;
mod upgrade;
