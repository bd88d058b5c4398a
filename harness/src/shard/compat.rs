//! Reads and writes a shard's files as their released types.

use std::path::Path;

use queuebench_model::histograms::Histograms;

use super::{ShardResult, read_with_origin, write_files};

/// Writes a shard's result files.
///
/// # Errors
/// Names the file that cannot be written.
pub fn write(out: &Path, result: &ShardResult, histograms: &Histograms) -> anyhow::Result<()> {
    write_files(out, &result.to_json()?, histograms)
}

/// Reads a shard's result files.
///
/// # Errors
/// Names the file that is missing or malformed.
pub fn read(folder: &Path) -> anyhow::Result<(ShardResult, Histograms)> {
    read_with_origin(folder).map(|(result, _, histograms)| (result, histograms))
}
