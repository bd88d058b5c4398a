//! Replays a load on the queues, the pipeline and a store of three nodes, and prints the p95 and throughput of each.
//!
//! ```text
//! cargo bench --bench all_subjects -- --save-baseline before
//! cargo bench --bench all_subjects -- --baseline before queues/nats
//! ```
//!
//! Cargo runs benches in the order of their names, so this comparison comes first.

use std::path::Path;
use std::process::ExitCode;

use queuebench::{Harness, LoadTest};

/// Each file of `profiles/`, with the subjects that share its page.
const LOADS: [(&str, &[&str]); 3] = [
    ("queues", &["memory", "nats", "kafka", "composite"]),
    ("pipeline", &["pipeline-memory", "pipeline-nats"]),
    ("store", &["kv"]),
];

fn main() -> ExitCode {
    let profiles = Path::new(env!("CARGO_MANIFEST_DIR")).join("profiles");
    Harness::new().bench(LOADS.map(|(load, subjects)| {
        LoadTest::new(load).profile(profiles.join(format!("{load}.toml"))).backends(subjects)
    }))
}
