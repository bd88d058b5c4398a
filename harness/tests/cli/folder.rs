//! The folder in which a test runs the program.

use std::path::Path;

use tempfile::TempDir;

/// A temporary folder. If the test fails, it prints the last lines of its servers' logs before it removes them.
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
        queuebench_testcontainers::show_logs_if_panicking(self.path());
    }
}
