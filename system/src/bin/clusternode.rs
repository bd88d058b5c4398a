//! `clusternode`: one node of a coordination cluster, set up by environment variables or flags.
//!
//! Exits with 0 on SIGINT or SIGTERM, 1 when it cannot start or its disk fails, and 2 on bad usage. A second SIGINT
//! ends it at once.

use std::process::ExitCode;

use clap::Parser as _;
use queuebench_cluster::program::{Args, run};

fn main() -> ExitCode {
    run(Args::parse())
}
