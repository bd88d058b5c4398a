//! Real nodes on real sockets and disks: forming a cluster, losing members, getting them back.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod api;
#[path = "../support/certificates.rs"]
mod certificates;
mod clocks;
mod disks;
mod hooks;
mod joining;
mod membership;
mod moves;
mod order;
#[path = "../support/ports.rs"]
mod ports;
mod processes;
mod program;
mod released;
mod security;
mod storm;
mod support;
#[path = "../support/wall_clock.rs"]
mod wall_clock;
