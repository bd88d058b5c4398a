//! Opens the text files that a profile consists of, wherever the runner has put them.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use queuebench_os::text;

use crate::RunnerFiles;

/// The bound of a profile, a workload or k6's options. Parsing takes eight times the size.
const PROFILE_BYTES_MAX: u64 = 4 << 20;
const BUFFER_BYTES: usize = 64 << 10;

/// Opens a text file to be decoded as it is read, for a file like a trace that is too large to hold in memory twice.
/// Reading fails beyond `bytes_max` bytes.
pub(super) fn open(path: &Path, bytes_max: u64) -> io::Result<Box<dyn BufRead>> {
    let file = File::open(RunnerFiles::locate(path))?;
    Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, text::decoding(file, bytes_max))))
}

/// The whole text of a profile.
pub fn read(path: &Path) -> io::Result<String> {
    text::read_file(&RunnerFiles::locate(path), PROFILE_BYTES_MAX)
}
