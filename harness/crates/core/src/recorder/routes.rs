//! Records requests by *route*, so that an outage of a single topic, group or partition can be found.
//!
//! A route is one way that requests take: reads, writes, publishing to a topic, or delivering a topic to a group.

use std::sync::Arc;

use queuebench_model::{PartRecorder, Route};

use super::WindowClock;
use crate::clock::Nanos;
use crate::profile::Workload;

/// Creates a recorder with every route that a shard's load can take. The shard's topics are numbered from
/// `first_topic`.
pub(super) fn recorder(workload: &Workload, first_topic: u16) -> PartRecorder {
    let mut routes = vec![Route::Reads, Route::Writes];
    for topic in first_topic..first_topic.saturating_add(workload.topics) {
        routes.push(Route::Publishing { topic });
        routes.extend((0..workload.groups).map(|group| Route::Delivering { topic, group }));
    }
    PartRecorder::new(routes, workload.partitions)
}

/// One route of the shard's [`PartRecorder`]. Its methods stay out of line, so that a trial without one has small loops.
#[derive(Debug)]
pub(crate) struct RouteRecorder {
    clock: WindowClock,
    parts: Arc<PartRecorder>,
    number: usize,
}

impl RouteRecorder {
    /// Returns `None` if `parts` has no such route.
    pub(super) fn new(clock: WindowClock, parts: Arc<PartRecorder>, route: Route) -> Option<Self> {
        Some(Self { number: parts.number_of(route)?, clock, parts })
    }

    /// Records that a request that was due at `due` has been made.
    #[inline(never)]
    pub(crate) fn note_request(&self, due: Nanos) {
        self.parts.ask(self.number, self.clock.since_origin(due));
    }

    /// Records that a request that was due at `due` succeeded at `now`. `partition` is `None` if it is not known.
    #[inline(never)]
    pub(crate) fn note_success(&self, partition: Option<u32>, due: Nanos, now: Nanos) {
        self.parts.serve(self.number, partition, self.clock.since_origin(due), self.clock.since_origin(now));
    }

    /// Records that a request that was due at `due` failed at `now`. `partition` is `None` if it is not known.
    #[inline(never)]
    pub(crate) fn note_failure(&self, partition: Option<u32>, due: Nanos, now: Nanos) {
        self.parts.fail(self.number, partition, self.clock.since_origin(due), self.clock.since_origin(now));
    }
}
