//! How many files and sockets a program may have open.

/// Raises this process's soft limit on open files to the hard limit. Most systems set the soft limit to 1,024 for old
/// programs that use `select`. A server would reach that long before its own connection limit.
///
/// Programs call it at startup. If the system refuses, it logs a warning and leaves the limit unchanged.
pub fn raise_limit() {
    if let Err(error) = queuebench_os::machine::raise_open_files() {
        tracing::warn!(%error, "limit on open files cannot be raised");
    }
}
