//! Watches a shard's CPU use, and how long the limit of its cgroup holds it up.

use queuebench_harness::clock::{self, Nanos};
use queuebench_harness::event::Event;
use queuebench_testcontainers::Cgroup;

use crate::run::trial::remote::protocol::CpuUse;
use crate::run::trial::sampler::Sampler;

#[derive(Default)]
pub(super) struct CpuWatch {
    sampler: Sampler,
    started: Option<Nanos>,
    /// The cgroup's throttled time when the current phase began.
    throttled_before: Option<Nanos>,
    throttled_s: Vec<f64>,
}

impl CpuWatch {
    pub(super) fn new(pid: Option<i32>) -> Self {
        let mut watch = Self::default();
        watch.sampler.watch_harness(pid);
        watch
    }

    pub(super) fn sample(&mut self) {
        self.sampler.sample();
    }

    /// Notes when the shard's load starts, and for how long it is throttled in each phase.
    pub(super) fn observe(&mut self, event: &Event) {
        let ends_phase =
            matches!(event, Event::Phase { .. } | Event::Waiting { .. } | Event::Draining { .. });
        if ends_phase && let Some(before) = self.throttled_before.take() {
            self.throttled_s.push(clock::seconds(throttled().saturating_sub(before)));
        }
        match event {
            Event::Started { at_ns, .. } => self.started = Some(*at_ns),
            Event::Phase { .. } => self.throttled_before = Some(throttled()),
            _ => {}
        }
    }

    /// Returns the cores that the shard used in each window of `window_ns`, and its throttled seconds in each phase.
    pub(super) fn finish(mut self, window_ns: Nanos) -> CpuUse {
        self.sample();
        let cores = self.started.map(|started| self.sampler.finish().harness_cores(started, window_ns));
        CpuUse { cores: cores.unwrap_or_default(), throttled_s: self.throttled_s }
    }
}

/// The throttled time of this process's cgroup and those above it.
fn throttled() -> Nanos {
    clock::nanos(Cgroup::own("cpu").iter().map(Cgroup::throttled).sum())
}
