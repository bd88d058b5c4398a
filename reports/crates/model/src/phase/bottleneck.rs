//! Which part of the harness limited a phase.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Bottleneck {
    /// `busy_share` is the part of the phase in which the thread ran.
    ProducerThread {
        busy_share: f64,
    },
    ConsumerThread {
        busy_share: f64,
    },
    /// A thread that a client library started.
    ClientThread {
        busy_share: f64,
    },
    /// The messages in flight spent most of their time in the client, which waited for a batch.
    Linger {
        linger_ms: f64,
    },
    /// Too few messages were in flight to make any of them wait at the server.
    Window,
    /// Our clients may have only so many `messages` under way, and the round trip set their rate. `setting` raises that.
    Bound {
        setting: String,
        messages: f64,
        round_trip_ms: f64,
    },
    /// A producer has one partition in each request, and too few requests in flight for all.
    Requests {
        in_flight: u32,
        partitions: u32,
    },
    /// The machine was full, and the harness used `harness_share` of it.
    Machine {
        harness_share: f64,
    },
    /// Threads that the system does not show used `cores` together. That is enough for one of them to have had no time left.
    Unwatched {
        cores: f64,
    },
}

impl Bottleneck {
    /// Whether it can leave acknowledged messages waiting. Each kind can hold the producers back.
    pub fn holds_consumers_back(&self) -> bool {
        match self {
            Self::ProducerThread { .. } | Self::Linger { .. } | Self::Window | Self::Requests { .. } => false,
            Self::ConsumerThread { .. }
            | Self::ClientThread { .. }
            | Self::Bound { .. }
            | Self::Machine { .. }
            | Self::Unwatched { .. } => true,
        }
    }

    pub fn remedy(&self) -> String {
        let remedy = match self {
            Self::Bound { setting, .. } => return format!("raise `{setting}`"),
            Self::Requests { .. } => "raise `connections`, or use fewer partitions",
            Self::ProducerThread { .. } => "raise `producers`",
            Self::ConsumerThread { .. } => "raise `consumers`",
            Self::ClientThread { .. } => "raise `producers` and `consumers`",
            Self::Unwatched { .. } => "repeat the run on an operating system that shows threads",
            Self::Linger { .. } => "raise `in_flight` or lower `linger_ms`",
            Self::Window => "raise `in_flight`",
            Self::Machine { .. } => "give the load more cores, or other machines with `--on`",
        };
        remedy.to_owned()
    }
}

impl fmt::Display for Bottleneck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (owner, share) = match self {
            Self::ProducerThread { busy_share } => ("a producer", busy_share),
            Self::ConsumerThread { busy_share } => ("a consumer", busy_share),
            Self::ClientThread { busy_share } => ("the client library", busy_share),
            Self::Linger { linger_ms } => {
                return write!(
                    f,
                    "the window of messages in flight and a linger of {linger_ms} ms capped the rate"
                );
            }
            Self::Machine { harness_share } => {
                let percent = harness_share * 100.0;
                return write!(
                    f,
                    "the machine's cores were full, and queuebench took {percent:.0} % of them"
                );
            }
            Self::Bound { messages, round_trip_ms, .. } => {
                let decimals = usize::from(*round_trip_ms < 10.0);
                return write!(
                    f,
                    "the clients could have only {messages} under way in each round trip of {round_trip_ms:.decimals$} ms"
                );
            }
            Self::Requests { in_flight, partitions } => {
                return write!(
                    f,
                    "the client's {in_flight} requests in flight made {partitions} partitions take turns"
                );
            }
            Self::Unwatched { cores } => {
                return write!(f, "threads of queuebench that could not be watched used {cores:.1} cores");
            }
            Self::Window => {
                return f.write_str("the window of messages in flight was too small to load the server");
            }
        };
        write!(f, "a thread of {owner} was busy {:.0} % of the time", share * 100.0)
    }
}
