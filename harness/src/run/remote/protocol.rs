//! What runner and agent say to each other.

use std::collections::BTreeMap;
use std::time::Duration;

use queuebench_queue::Durability;
use queuebench_reports::record::{Environment, Provisioner, Settings, Subject};
use serde::{Deserialize, Serialize};

use crate::clock::Nanos;
use crate::event::Event;
use crate::plan::Shard;
use crate::profile::Profile;
use crate::shard::Input;
use crate::subject::{Backend, SubjectRequest};

/// An agent's first line is this text and its [`VERSION`].
pub(super) const GREETING: &str = "queuebench agent ";
/// Both ends must have the same: another release may plan or judge differently.
pub(super) const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (protocol 1)");
/// How often each end shows that it is there.
pub(super) const HEARTBEAT: Duration = Duration::from_millis(500);
/// Files travel in pieces of this size, so that heartbeats get through a slow stream.
pub(super) const CHUNK_BYTES: u64 = 64 << 10;

/// From runner to agent.
#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    Heartbeat,
    Ping,
    Describe,
    Probe {
        target: Target,
        profile: Box<Profile>,
    },
    /// The frame's body continues this file of the profile.
    Chunk {
        file: usize,
    },
    /// Answered when all earlier chunks are stored.
    Flush,
    Start(Box<Start>),
    /// For the running shard.
    Input(Input),
    /// Interrupts the running shard.
    Stop,
    /// Removes the queues of a failed trial.
    Discard {
        target: Target,
        profile: Box<Profile>,
        trial_id: u64,
    },
    /// Asks for a result file of the last shard.
    Fetch {
        name: String,
    },
}

/// From agent to runner.
#[derive(Serialize, Deserialize)]
pub(super) enum Reply {
    Heartbeat,
    Pong(Nanos),
    Environment(Box<Environment>),
    Probed(Box<Probed>),
    Event(Event),
    /// The shard has written its results.
    Ended(CpuUse),
    /// The frame's body continues the file that was asked for.
    Chunk,
    /// The file is complete, or the request is carried out.
    Done,
    Failed(String),
    /// The agent was told to end, and takes no further trial.
    Leaving,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Start {
    /// A `ShardSpec` whose paths are the numbers of files that were sent.
    pub(super) spec: serde_json::Value,
    pub(super) shard: Shard,
    /// The source of the specification's `config`. The calibration has none.
    pub(super) target: Option<Target>,
    pub(super) offsets_ns: Vec<i64>,
}

/// What an agent needs to make a subject's settings, with the credentials of its own environment.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Target {
    #[serde(with = "RequestFields")]
    pub(super) request: SubjectRequest,
    /// By the server's name.
    pub(super) addresses: BTreeMap<String, String>,
    pub(super) queue: String,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "SubjectRequest")]
struct RequestFields {
    name: String,
    backend: Backend,
    durability: Option<Durability>,
    overrides: toml::Table,
}

/// What an agent found out about a subject.
#[derive(Serialize, Deserialize)]
pub(in crate::run) struct Probed {
    /// `None` for a subject without servers.
    pub(super) version: Option<String>,
    /// Without secrets.
    pub(super) settings: Settings,
    pub(in crate::run) admission: crate::admission::Admission,
}

impl Probed {
    pub(in crate::run) fn describe(self, subject: &mut Subject) {
        subject.settings = self.settings;
        if let Some(version) = self.version {
            (subject.version, subject.provisioner) = (version, Provisioner::External);
        }
    }
}

/// What only a shard's own machine can observe.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct CpuUse {
    /// By window of the time series.
    pub(super) cores: Vec<f64>,
    /// By phase: how long a CPU limit held the shard up.
    pub(super) throttled_s: Vec<f64>,
}
