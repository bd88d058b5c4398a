//! A member's metrics and, when tracing is on, the times at which recent log entries passed each stage.

use queuebench_service::telemetry::metrics::{Counter, Gauge, Histogram, Registry};

mod timeline;

pub use timeline::{Stage, Timeline};

/// Metric handles; recording takes no lock.
#[derive(Debug)]
pub struct Instruments {
    pub(super) flush_seconds: Histogram,
    pub(super) flushed_entries: Counter,
    pub(super) flushed_bytes: Counter,
    pub(super) apply_seconds: Histogram,
    pub(super) snapshot_seconds: Histogram,
    snapshot_bytes: Gauge,
    pub(super) snapshots_received: Counter,
    /// Reads of the state here, by clients of this member.
    pub state_reads: Counter,
    pub(super) read_rounds: Counter,
    pub(super) leader_changes: Counter,
    pub(super) disk_step_downs: Counter,
    /// Stages of recent entries; records nothing unless it was switched on.
    pub timeline: Timeline,
}

impl Instruments {
    /// Creates the series in `registry`.
    #[must_use]
    pub fn new(registry: &Registry, timeline: Timeline) -> Self {
        let counter = |name, help| registry.counter(name, help, &[]);
        let histogram = |name, help| registry.histogram(name, help, &[]);
        Self {
            flush_seconds: histogram("raft_log_flush_seconds", "Time to write and flush what was queued."),
            flushed_entries: counter("raft_log_flushed_entries_total", "Entries made durable."),
            flushed_bytes: counter("raft_log_flushed_bytes_total", "Bytes made durable."),
            apply_seconds: histogram("raft_apply_seconds", "Time to apply a batch of committed entries."),
            snapshot_seconds: histogram("raft_snapshot_seconds", "Time to write a snapshot."),
            snapshot_bytes: registry.gauge("raft_snapshot_bytes", "Size of the newest snapshot.", &[]),
            snapshots_received: counter(
                "raft_snapshots_received_total",
                "Snapshots installed from a leader.",
            ),
            state_reads: counter("raft_state_reads_total", "Reads of the state at this member."),
            read_rounds: counter("raft_read_rounds_total", "Rounds that confirmed leadership for reads."),
            leader_changes: counter("raft_leader_changes_total", "Leaders seen after the first."),
            disk_step_downs: counter(
                "raft_disk_step_downs_total",
                "Leaderships given up for a hanging disk.",
            ),
            timeline,
        }
    }

    /// Local reads plus leadership confirmations, which also serve reads at other members.
    pub(super) fn reads(&self) -> u64 {
        self.state_reads.get() + self.read_rounds.get()
    }

    /// Notes how large the newest snapshot is.
    #[expect(clippy::cast_precision_loss, reason = "a size for people to look at")]
    pub(super) fn snapshot_size(&self, bytes: u64) {
        self.snapshot_bytes.set(bytes as f64);
    }
}

impl Default for Instruments {
    /// Records into a private registry that is never exported.
    fn default() -> Self {
        Self::new(&Registry::default(), Timeline::off())
    }
}
