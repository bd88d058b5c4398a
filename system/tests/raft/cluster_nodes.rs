//! Whole nodes: forming a cluster, losing members, getting them back.
//!
//! Most tests run within `simulate`. The others need real processes or sockets, and do not depend on their speed.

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
