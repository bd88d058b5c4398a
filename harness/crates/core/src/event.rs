//! The events that a trial's process sends to the runner: one JSON object a line.

use std::io::IsTerminal as _;

use serde::{Deserialize, Serialize};

use crate::counts::Counts;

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
    /// The load is ended, because a server that the run did not start is too near a limit. The shard then fails.
    StoppedAtLimit {
        /// One sentence, with the limit, its figures and the ways out.
        reason: String,
    },
    /// The load is ended, because all responses of a service point to a mistake of the user. The shard then fails.
    WrongRequests {
        /// One sentence, with the status and what to check.
        reason: String,
    },
    /// One of a service's results, with its values.
    Sample {
        /// Like `a typical result`.
        caption: String,
        values: TerminalOnly,
    },
}

/// A text with values from a user's messages or results. It has no `Display`, and its `Debug` hides it, so it cannot get
/// into a record, an error or a log. Only the pipes between our own processes carry it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct TerminalOnly(String);

impl TerminalOnly {
    pub(crate) fn new(text: String) -> Self {
        Self(text)
    }

    /// Returns the text if only a person sees this process's output, and `None` if a pipe, a file or a CI's log gets it.
    pub fn if_on_terminal(&self) -> Option<&str> {
        // Some CI services give a job a terminal, and store all that it shows. They set this variable.
        let is_in_ci = std::env::var_os("CI").is_some_and(|value| !value.is_empty());
        let is_terminal = std::io::stdout().is_terminal() && std::io::stderr().is_terminal();
        if is_terminal && !is_in_ci { Some(&self.0) } else { None }
    }
}

impl std::fmt::Debug for TerminalOnly {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TerminalOnly").finish_non_exhaustive()
    }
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
    /// The recent p95 of the latency that is judged: end to end for a queue, and the response time for operations.
    pub p95_us: Option<f64>,
    /// What was sent and is not yet received, or answered. It is negative in a shard that receives more than it sends.
    #[serde(default)]
    pub backlog: i64,
    /// Present before the load of a trial with many clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preparing: Option<Preparing>,
}

/// How far a trial is with one step before its load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preparing {
    pub step: Step,
    pub done: usize,
    pub of: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    Opening,
    Connecting,
}

impl std::fmt::Display for Preparing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { step, done, of } = self;
        match step {
            Step::Opening => write!(f, "{done} of {of} topics are open"),
            Step::Connecting => write!(f, "{done} of {of} clients are connected"),
        }
    }
}

/// An event on its way to the runner. A reader of plain events skips the further keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Update {
    #[serde(flatten)]
    pub event: Event,
    /// What the phases have counted since the last update, each with its index.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub counts: Vec<(usize, Counts)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_and_a_plain_event_read_as_each_other() {
        let snapshot = Snapshot { sent: u64::MAX, p95_us: Some(1.5), backlog: -3, ..Snapshot::default() };
        let event = Event::Progress(snapshot);
        let update = Update { event: event.clone(), counts: vec![(1, Counts::default())] };
        let line = serde_json::to_string(&update).unwrap();
        assert_eq!(serde_json::from_str::<Update>(&line).unwrap(), update);
        assert_eq!(serde_json::from_str::<Event>(&line).unwrap(), event);
        let plain = serde_json::to_string(&event).unwrap();
        assert_eq!(serde_json::from_str::<Update>(&plain).unwrap(), Update { event, counts: Vec::new() });
    }
}
