//! Skips a test whose server cannot be started on this machine.

use queuebench_testcontainers::{StartError, require};

/// What was started, or `None` if no provisioner is available. Any other error fails the test, and so does a skip when
/// `QUEUEBENCH_REQUIRE` lists one of `words`.
pub(crate) fn unless_unavailable<T>(words: &[&str], started: Result<T, StartError>) -> Option<T> {
    match started {
        Ok(running) => Some(running),
        Err(error) if error.is_unavailable() || matches!(error, StartError::NoWay { .. }) => {
            require::skip(words, &error);
            None
        }
        Err(error) => panic!("{error}"),
    }
}
