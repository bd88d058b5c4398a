//! The store as a whole: its members are killed, paused, cut off and refilled under load.
//!
//! Most tests run within `simulate`. The others need real processes or sockets, and do not depend on their speed.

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
