//! Shared code of the benches beside this file. Each bench is named after what it measures.

use std::path::PathBuf;

pub use queuebench::internal::cli::BenchFlags as Flags;
use queuebench::internal::target_folder;

/// `Harness::bench` puts this before the name of each load test.
pub const LOAD_PREFIX: &str = "bench-";

/// With criterion's default of 100,000, drawing a bench's plots takes longer than measuring it.
pub const RESAMPLES: usize = 10_000;

/// Prints the paths of the latest page of each load, and of criterion's page, which links all its benches.
#[expect(clippy::print_stdout, reason = "the last lines of a bench")]
pub fn print_page() {
    if !Flags::read().measures() {
        return;
    }
    let tests = std::fs::read_dir(target_folder().join("queuebench")).into_iter().flatten().flatten();
    let loads = tests.filter(|test| test.file_name().to_string_lossy().starts_with(LOAD_PREFIX));
    let mut pages: Vec<_> = loads.map(|load| load.path().join("latest/index.html")).collect();
    pages.sort();
    let home =
        std::env::var_os("CRITERION_HOME").map_or_else(|| target_folder().join("criterion"), PathBuf::from);
    pages.push(home.join("report/index.html"));
    for page in pages {
        if page.is_file() {
            println!("report: {}", page.display());
        }
    }
}
