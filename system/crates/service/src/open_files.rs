//! How many files and sockets a program may have open.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises this process's soft limit on open files to the hard limit. Most systems set the soft limit to 1,024 for old
/// programs that use `select`. A server would reach that long before its own connection limit.
///
/// Programs call it at startup. If the system refuses, it logs a warning and leaves the limit unchanged.
pub fn raise_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current == maximum {
        return;
    }
    match setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        Ok(()) => tracing::debug!(from = ?current, to = ?maximum, "limit on open files raised"),
        Err(error) => tracing::warn!(%error, limit = ?current, "limit on open files cannot be raised"),
    }
}
