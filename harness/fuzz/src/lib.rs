//! What the fuzz targets share.

use std::path::PathBuf;

/// Writes the input to a file, for parsers that take a path. Each process overwrites its own.
pub fn saved_as(name: &str, input: &[u8]) -> PathBuf {
    let path = std::env::temp_dir().join(format!("queuebench-fuzz-{}-{name}", std::process::id()));
    std::fs::write(&path, input).expect("the temporary folder takes a small file");
    path
}
