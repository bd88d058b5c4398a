//! `kvnode`: one member of a key-value cluster.
//!
//! Exits with 0 on SIGINT or SIGTERM, 1 when it cannot start or has failed, and 2 on bad usage.

use std::process::ExitCode;

use clap::Parser as _;
use queuebench_kv::program::{Args, run};

fn main() -> ExitCode {
    run(Args::parse())
}
