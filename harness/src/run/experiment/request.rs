//! A request: what a user asks for. The command line and a load test each fill one.

use std::path::PathBuf;

use queuebench_harness::subject::BackendName;

use super::caller::Caller;
use super::capacity::SearchOptions;
use super::command_line::Flags;
use super::gate_options::GateOptions;
use super::load::LoadOptions;
use super::pipeline::PipelineOptions;
use super::placement::PlacementOptions;
use super::question::QuestionOptions;
use super::servers::ServerOptions;
use super::service::ServiceOptions;

/// Where run folders go by default.
pub(crate) const RUNS_FOLDER: &str = "reports/runs";

/// A field without a comment has the meaning of the flag of the same name.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) kind: Kind,
    /// Empty for the usual subjects of the kind.
    pub(crate) backends: Vec<BackendName>,
    /// A built-in profile or a file.
    pub(crate) profile: Option<String>,
    /// What the user changes in that profile.
    pub(crate) load: LoadOptions,
    pub(crate) question: QuestionOptions,
    pub(crate) gates: GateOptions,
    pub(crate) servers: ServerOptions,
    pub(crate) placement: PlacementOptions,
    /// Only for [`Kind::Pipeline`].
    pub(crate) pipeline: PipelineOptions,
    /// Only for [`Kind::Capacity`].
    pub(crate) search: SearchOptions,
    /// Only for [`Kind::Service`].
    pub(crate) service: ServiceOptions,
    /// Present if a load test asks.
    pub(crate) caller: Option<Caller>,
    pub(crate) allow_programs: bool,
    pub(crate) keep_inputs: bool,
    pub(crate) input_hashes: Vec<String>,
    pub(crate) seed: u64,
    pub(crate) require: Vec<String>,
    pub(crate) name: Option<String>,
    pub(crate) out: PathBuf,
    pub(crate) metrics: Option<String>,
    /// The flags as they were given, for the command that repeats the run.
    pub(crate) flags: Flags,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Queues,
    Pipeline,
    Stores,
    /// The operations of a load test, or its stores and their rivals.
    Functions,
    /// The subjects that the profile names.
    Profile,
    Capacity,
    /// The service that the options describe.
    Service,
}

impl Default for Request {
    fn default() -> Self {
        Self {
            kind: Kind::Queues,
            backends: Vec::new(),
            profile: None,
            load: LoadOptions::default(),
            question: QuestionOptions::default(),
            gates: GateOptions::default(),
            servers: ServerOptions::default(),
            placement: PlacementOptions::default(),
            pipeline: PipelineOptions::default(),
            search: SearchOptions::default(),
            service: ServiceOptions::default(),
            caller: None,
            allow_programs: false,
            keep_inputs: false,
            input_hashes: Vec::new(),
            seed: 1,
            require: Vec::new(),
            name: None,
            out: PathBuf::from(RUNS_FOLDER),
            metrics: None,
            flags: Flags::default(),
        }
    }
}

impl Request {
    pub(super) fn has_handler(&self) -> bool {
        self.caller.as_ref().is_some_and(|caller| caller.user_code.handler.is_some())
    }

    /// Whether a load test has faults that are its own functions.
    pub(super) fn has_own_faults(&self) -> bool {
        self.caller.as_ref().is_some_and(|caller| !caller.faults.is_empty())
    }
}
