//! A clock for tests of timeouts over real connections.

use std::time::Duration;

const STEP: Duration = Duration::from_millis(2);

/// From now on, this single-threaded runtime's clock advances only while all its tasks wait. So neither their work nor
/// a busy machine counts towards a timeout.
///
/// A clock that is merely paused would jump to the next timeout while bytes are on their way through the kernel.
pub(crate) fn count_only_idle_time() {
    tokio::time::pause();
    tokio::spawn(async {
        loop {
            tokio::time::sleep(STEP).await;
            std::thread::sleep(STEP);
        }
    });
}
