//! Real nodes on real sockets and disks: forming a cluster, losing members, getting them back.

mod api;
mod clocks;
mod disks;
mod hooks;
mod joining;
mod membership;
mod moves;
mod operations;
mod order;
mod processes;
mod program;
mod released;
mod removals;
mod security;
mod slow_joins;
mod storm;
mod support;
