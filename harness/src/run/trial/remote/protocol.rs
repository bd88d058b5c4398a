//! What runner and agent say to each other.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use queuebench_harness::clock::Nanos;
use queuebench_harness::event::Update;
use queuebench_harness::plan::Shard;
use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{Backend, SubjectRequest};
use queuebench_model::{Provisioner, Settings, Subject};
use queuebench_reports::record::Environment;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::shard::Input;

pub(crate) mod clock;
pub(crate) mod command;

/// An agent's first line is this text and its [`VERSION`].
pub(crate) const GREETING: &str = "queuebench agent ";
/// Both ends must have the same: another release may plan or judge differently.
pub(crate) const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (protocol 3)");
/// What follows the last frame if the runner's process has ended. A stream without it was cut on the way.
pub(crate) const LAST_WORD: &str = "runner ended";
/// How often each end shows that it is there.
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(500);
/// Files travel in pieces of this size, so that heartbeats get through a slow stream.
pub(crate) const CHUNK_BYTES: u64 = 64 << 10;

/// From runner to agent.
#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    Heartbeat,
    /// The runner's clock when it asked, which comes back with the answer.
    Clock(Nanos, clock::Question),
    Describe,
    /// Asks what a server is and allows. The text is the value of `--at`.
    Examine(String),
    Probe {
        target: Target,
        profile: Box<Profile>,
        /// The bytes of `--room`.
        room: Option<u64>,
    },
    /// The frame's body belongs at this place of a file. `path` is the file's absolute path on the runner.
    Chunk {
        path: PathBuf,
        offset: u64,
    },
    /// Answered when all earlier chunks are stored.
    Flush,
    Start(Box<Start>),
    /// For the running shard.
    Input(Input),
    /// Interrupts the running shard.
    Stop,
    /// Interrupts the command.
    StopCommand {
        reason: String,
    },
    /// Removes the queues of a failed trial.
    Discard {
        target: Target,
        profile: Box<Profile>,
        trial_id: u64,
    },
    /// Asks for a result file of the last shard, or a file of the command's run.
    Fetch {
        name: String,
    },
    /// Starts a whole command. From then on, the agent only follows it.
    Launch(Box<command::Command>),
    /// Makes the agent follow a command that an earlier one has launched.
    Follow {
        name: String,
        /// Whether the command goes on if this runner is killed.
        is_guest: bool,
    },
    /// Asks how the command stands. The runner has seen so many bytes of its output.
    Look {
        heard: u64,
    },
    /// Removes the folder of a command that has ended.
    Remove,
}

/// From agent to runner.
#[derive(Serialize, Deserialize)]
pub(crate) enum Reply {
    Heartbeat,
    Clock(Nanos, clock::Answer),
    Environment(Box<Environment>),
    Examined(Vec<(String, String)>),
    Probed(Box<Probed>),
    Event(Update),
    /// The shard has written its results.
    Ended(CpuUse),
    /// The frame's body continues the file that was asked for.
    Chunk,
    /// The file that was asked for, or the command's folder, is not there.
    Absent,
    /// The agent follows the command, which has this folder.
    Following(PathBuf),
    State(Box<command::State>),
    /// The file is complete, or the request is carried out.
    Done,
    Failed(String),
    /// The agent was told to end, and takes no further trial.
    Leaving,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Start {
    /// A `ShardSpec` whose paths are the absolute ones of the runner.
    pub(crate) spec: serde_json::Value,
    pub(crate) shard: Shard,
    /// The source of the specification's `config`. The calibration has none.
    pub(crate) target: Option<Target>,
    pub(crate) offsets_ns: Vec<i64>,
}

/// What an agent needs to make a subject's settings, with the credentials of its own environment.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Target {
    #[serde(serialize_with = "write_request", deserialize_with = "read_request")]
    pub(crate) request: SubjectRequest,
    /// By the server's name.
    pub(crate) addresses: BTreeMap<String, String>,
    pub(crate) queue: String,
}

/// Serializes a subject's request as a tuple, which `read_request` reads.
fn write_request<S: Serializer>(request: &SubjectRequest, serializer: S) -> Result<S::Ok, S::Error> {
    let SubjectRequest { name, backend, durability, overrides } = request;
    (name, backend, durability, overrides).serialize(serializer)
}

/// Reads the tuple of `write_request`, and finds the backend again from its name and the request's settings.
fn read_request<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SubjectRequest, D::Error> {
    let (name, backend, durability, overrides): (_, String, _, _) = Deserialize::deserialize(deserializer)?;
    let backend = Backend::with_settings(&backend, &overrides).map_err(D::Error::custom)?;
    Ok(SubjectRequest { name, backend, durability, overrides })
}

/// What an agent found out about a subject.
#[derive(Serialize, Deserialize)]
pub(crate) struct Probed {
    /// `None` for a subject without servers.
    pub(crate) version: Option<String>,
    /// Without secrets.
    pub(crate) settings: Settings,
    pub(crate) admission: crate::admission::Admission,
    /// The runner fills it in.
    #[serde(skip)]
    pub(crate) load_platform: Option<String>,
}

impl Probed {
    /// Copies what the agent found into the subject's record. A subject with servers is marked as external, since a run
    /// on other machines starts no servers.
    pub(crate) fn describe(self, subject: &mut Subject) {
        subject.settings = self.settings;
        subject.load_platform = self.load_platform;
        if let Some(version) = self.version {
            subject.version = version;
            subject.provisioner = Provisioner::External;
        }
    }
}

/// What only a shard's own machine can observe.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct CpuUse {
    /// By window of the time series.
    pub(crate) cores: Vec<f64>,
    /// By phase: how long a CPU limit held the shard up.
    pub(crate) throttled_s: Vec<f64>,
}
