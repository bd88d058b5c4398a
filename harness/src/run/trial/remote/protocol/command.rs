//! What runner and agent say about a whole command that runs on the agent's machine.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use queuebench_reports::record::Skipped;
use serde::{Deserialize, Serialize};

use crate::run::experiment::placement::Whereabouts;

/// How long the folder of a command that has ended waits for somebody to fetch it.
pub(crate) const KEEPING: Duration = Duration::from_secs(24 * 3_600);
/// How the name of every run and of every agent's folder begins.
pub(crate) const NAME_PREFIX: &str = "queuebench-";
/// The command's `--out`, below its folder.
pub(crate) const OUT_FOLDER: &str = "runs";

/// The runner's command line, with what that takes from the runner's environment.
#[derive(Serialize, Deserialize)]
pub(crate) struct Command {
    /// That of its folder, and of its Job.
    pub(crate) name: String,
    /// How long it goes on while it hears nothing of a runner.
    pub(crate) runner_timeout: Duration,
    pub(crate) words: Vec<OsString>,
    /// The runner's current folder.
    pub(crate) current: PathBuf,
    pub(crate) require: Vec<String>,
    /// The command lines that repeat the run and its points from the runner.
    pub(crate) lines: Vec<String>,
    pub(crate) whereabouts: Whereabouts,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct State {
    /// Whole lines that the command has printed since the last look.
    pub(crate) said: String,
    /// How many bytes of its output that makes.
    pub(crate) heard: u64,
    pub(crate) run: Option<Listing>,
    /// With `--metrics`: their values as JSON, which the agent does not read.
    pub(crate) metrics: Option<String>,
    /// Present once it has ended, and `said` has its last line.
    pub(crate) ending: Option<Ending>,
}

/// The folder of the command's run.
#[derive(Serialize, Deserialize)]
pub(crate) struct Listing {
    pub(crate) id: String,
    /// By their names below the folder.
    pub(crate) files: BTreeMap<String, Version>,
}

/// Changes when its file does.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Version {
    pub(crate) bytes: u64,
    pub(crate) modified: std::time::SystemTime,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Ending {
    /// What a `RunReport` has beside its folder.
    Ran {
        failures: Vec<String>,
        missing: Vec<Skipped>,
        stopped_by: Option<String>,
    },
    NotBegun {
        stopped_by: String,
    },
    Failed {
        message: String,
        is_usage: bool,
    },
}
