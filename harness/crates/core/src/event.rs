//! The events that a trial's process sends to the runner: one JSON object a line.

use serde::{Deserialize, Serialize};

/// Something the runner shows or records.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Event {
    /// The load begins; times in later events count from here.
    Started {
        /// Monotonic clock of this machine.
        at_ns: u64,
        /// How long the phases last by plan.
        planned_s: f64,
    },
    /// A phase begins.
    Phase {
        /// The phase's name in the profile.
        name: String,
        /// Whether its figures count.
        measured: bool,
    },
    /// The current totals, sent several times a second.
    Progress(Snapshot),
    /// One of several shards waits for its next [`Order`]; it repeats this event until the order arrives.
    Waiting {
        /// The phase that is next; the number of phases when consumers receive what is outstanding.
        phase: usize,
        /// The shard's current totals.
        totals: Snapshot,
    },
    /// The load is over; consumers receive what is outstanding.
    Draining {
        /// Acknowledged and not yet received, over all groups.
        outstanding: u64,
    },
    /// A warning for the user.
    Warning {
        /// One sentence.
        text: String,
    },
}

/// What the runner tells each of several shards, one JSON object a line on its standard input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "order", rename_all = "kebab-case")]
pub enum Order {
    /// A phase begins, for all shards at once.
    Begin {
        /// The phase's index, from 0.
        phase: usize,
        /// On the machine's monotonic clock.
        at_ns: u64,
    },
    /// The trial ends: no more messages are expected.
    End {
        /// Whether the drain deadline passed with messages outstanding.
        deadline_passed: bool,
    },
}

/// A trial's current totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Snapshot {
    /// Seconds since the start.
    pub elapsed_s: f64,
    /// Messages sent.
    pub sent: u64,
    /// Messages acknowledged.
    pub acknowledged: u64,
    /// Messages received, all groups.
    pub received: u64,
    /// Messages whose outcome is unknown.
    #[serde(default)]
    pub unknown: u64,
    /// Whether nothing was received for a while and the queue says that it has nothing left.
    #[serde(default)]
    pub emptied: bool,
    /// Acknowledged per second since the last snapshot.
    pub rate_per_s: f64,
    /// The recent 95th percentile of the response time.
    pub p95_us: Option<f64>,
}
