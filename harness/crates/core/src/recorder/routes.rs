//! How a thread notes its requests for the outages of a trial's parts.

use std::sync::Arc;

use queuebench_model::{PartRecorder, Route};

use super::WindowClock;
use crate::clock::Nanos;
use crate::profile::Workload;

/// A recorder for every route that a shard's load can take.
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
    /// `None` if `parts` has no such route.
    pub(super) fn new(clock: WindowClock, parts: Arc<PartRecorder>, route: Route) -> Option<Self> {
        Some(Self { number: parts.number_of(route)?, clock, parts })
    }

    /// A request that was due at `due` is made.
    #[inline(never)]
    pub(crate) fn ask(&self, due: Nanos) {
        self.parts.ask(self.number, self.clock.since_origin(due));
    }

    /// A request that was due at `due` succeeds at `now`.
    #[inline(never)]
    pub(crate) fn serve(&self, partition: Option<u32>, due: Nanos, now: Nanos) {
        self.parts.serve(self.number, partition, self.clock.since_origin(due), self.clock.since_origin(now));
    }

    /// A request that was due at `due` fails at `now`.
    #[inline(never)]
    pub(crate) fn fail(&self, partition: Option<u32>, due: Nanos, now: Nanos) {
        self.parts.fail(self.number, partition, self.clock.since_origin(due), self.clock.since_origin(now));
    }
}
