//! How soon a cluster must be whole again after a fault.

use std::time::Duration;

use tokio::time::Instant;

/// How long a cluster may take, from a fault on, until all its members are back and have the same log.
pub(crate) const WHOLE: Duration = Duration::from_secs(10);

#[track_caller]
pub(crate) fn assert_healed_in_time(since: Instant) {
    assert!(since.elapsed() < WHOLE, "whole again after {:?} only", since.elapsed());
}
