//! The folder in which a test runs the program.

use std::path::Path;

use tempfile::TempDir;

/// A temporary folder. It prints the last lines of its servers' logs before it removes them.
///
/// It always prints them, because a test may fail on the run's record after the folder is gone. The test runner shows only
/// the output of a test that failed.
pub(crate) struct Folder(TempDir);

impl Folder {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().expect("a temporary directory"))
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        queuebench_testcontainers::show_logs(self.path());
    }
}
