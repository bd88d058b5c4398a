//! Errors from starting a server or injecting a fault.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use crate::request::{Provisioner, Server};

/// A server could not be started. Anything that had already been started was stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The port that the caller asked for is taken.
    #[error("port {port} for {backend} is in use on 127.0.0.1: choose another, or 0 for a free one")]
    PortInUse {
        /// For which server.
        backend: Server,
        /// Which port.
        port: u16,
    },
    /// The server is not installed and cannot be built here.
    #[error("{program} is neither on PATH nor in {cache}, and building it needs {tool}: {hint}", cache = .cache.display())]
    MissingToolchain {
        /// The server's program.
        program: &'static str,
        /// The tool that was not found.
        tool: &'static str,
        /// Where a built program would be kept.
        cache: PathBuf,
        /// What the user can do.
        hint: &'static str,
    },
    /// Building or downloading the server failed.
    #[error("`{command}` failed ({status}){tail}")]
    Build {
        /// What was run.
        command: String,
        /// How it ended.
        status: String,
        /// The end of what it printed.
        tail: LogTail,
    },
    /// No container engine answers.
    #[error("no container engine answers: {reason}")]
    Engine {
        /// The connection error.
        reason: String,
    },
    /// The container engine answers, but cannot run replicas.
    #[error(
        "replicas need containers on this machine's own network, and this engine only publishes their ports"
    )]
    #[non_exhaustive]
    NoHostNetwork {},
    /// This system cannot start the server in that way.
    #[error("{reason}")]
    #[non_exhaustive]
    NeedsLinux {
        /// What needs Linux, and what to do instead.
        reason: String,
    },
    /// The image is not here and could not be pulled.
    #[error("image {image} is not present and could not be pulled: {reason}")]
    Image {
        /// Which image.
        image: String,
        /// The engine's error.
        reason: String,
    },
    /// The server ended before it was ready.
    #[error("{backend} ({provisioner}) ended before it was ready: {status}{tail}")]
    Exited {
        /// Which server.
        backend: Server,
        /// How it was started.
        provisioner: Provisioner,
        /// Exit code or signal.
        status: String,
        /// The end of its log.
        tail: LogTail,
    },
    /// The server runs but did not answer its own protocol in time.
    #[error("{backend} ({provisioner}) at {address} was not ready within {waited:.0?}: {last}{tail}")]
    NotReady {
        /// Which server.
        backend: Server,
        /// How it was started.
        provisioner: Provisioner,
        /// Where it should answer.
        address: String,
        /// How long it was waited for.
        waited: Duration,
        /// The error of the last attempt.
        last: String,
        /// The end of its log.
        tail: LogTail,
    },
    /// An external server does not answer.
    #[error("{backend} at {address} did not answer within {waited:.0?}: {last}")]
    Unreachable {
        /// Which server.
        backend: Server,
        /// Where it should answer.
        address: String,
        /// How long it was waited for.
        waited: Duration,
        /// The error of the last attempt.
        last: String,
    },
    /// A server responds but cannot be used.
    #[error("{backend} at {address} cannot be used: {reason}")]
    Unsuitable {
        /// Which server.
        backend: Server,
        /// Where it answers.
        address: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The build or the pull took longer than allowed.
    #[error("{what} did not finish within {waited:.0?}")]
    PrepareLimit {
        /// What was being done.
        what: String,
        /// The limit.
        waited: Duration,
    },
    /// No provisioner is available.
    #[error("{backend} cannot be started here: {}", list(.reasons))]
    NoWay {
        /// Which server.
        backend: Server,
        /// Each provisioner that was tried, and why it is unavailable.
        reasons: Vec<(Provisioner, String)>,
    },
    /// An option is invalid.
    #[error("option `{option}`: {reason}")]
    Option {
        /// The option's name.
        option: &'static str,
        /// What is wrong and what was expected.
        reason: String,
    },
    /// The container engine does not see the folder for the server's files.
    #[error(
        "the container engine does not see {}, as Docker's snap does not see /tmp; choose a folder that it sees with \
         `--data-dir`",
        .folder.display()
    )]
    #[non_exhaustive]
    FolderHidden {
        /// Which folder.
        folder: PathBuf,
    },
    /// A file or process could not be created.
    #[error("{what}: {source}")]
    Io {
        /// What was attempted.
        what: String,
        /// The operating system's error.
        source: std::io::Error,
    },
}

impl StartError {
    /// Whether the provisioner is unavailable (no engine, image or toolchain), so that another may be tried. False for
    /// a server that started and then failed.
    pub fn is_unavailable(&self) -> bool {
        matches!(
            self,
            Self::MissingToolchain { .. }
                | Self::Engine { .. }
                | Self::NoHostNetwork { .. }
                | Self::NeedsLinux { .. }
                | Self::Image { .. }
        )
    }

    pub(crate) fn is_port_clash(&self) -> bool {
        matches!(self, Self::Exited { status, tail, .. } if is_port_clash(status) || tail.is_port_clash())
    }

    pub(crate) fn needs_linux(refusal: queuebench_os::NeedsLinux) -> Self {
        Self::NeedsLinux { reason: refusal.to_string() }
    }

    pub(crate) fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> Self {
        let what = what.into();
        move |source| Self::Io { what, source }
    }
}

/// Matches the messages of the operating system, of Erlang and of container engines.
fn is_port_clash(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    ["address already in use", "eaddrinuse", "port is already allocated"].iter().any(|it| text.contains(it))
}

fn list(ways: &[(Provisioner, String)]) -> String {
    ways.iter().map(|(way, reason)| format!("{way}: {reason}")).collect::<Vec<_>>().join("; ")
}

/// The last lines of a server's log, printed below the error that they explain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogTail {
    /// At most the last 20 lines.
    pub lines: Vec<String>,
    /// Where the whole log is, if it outlives the error.
    pub path: Option<PathBuf>,
}

impl LogTail {
    fn is_port_clash(&self) -> bool {
        self.lines.iter().any(|line| is_port_clash(line))
    }
}

impl fmt::Display for LogTail {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(path) = &self.path {
            write!(formatter, "\n  log: {}", path.display())?;
        }
        if self.lines.is_empty() {
            return formatter.write_str("\n  (its log is empty)");
        }
        for line in &self.lines {
            write!(formatter, "\n  | {line}")?;
        }
        Ok(())
    }
}

/// A fault could not be injected, or the server did not recover from it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FaultError {
    /// This process does not own the server.
    #[error("{backend} at {address} is external: it cannot be {verb} from here")]
    External {
        /// Which server.
        backend: Server,
        /// Where it is.
        address: String,
        /// The requested action, as a past participle.
        verb: &'static str,
    },
    /// The server is not running, so there is nothing to break.
    #[error("{backend} is not running: {state}")]
    NotRunning {
        /// Which server.
        backend: Server,
        /// How it ended, as far as known.
        state: String,
    },
    /// The action did not finish in time.
    #[error("{backend} was not {verb} within {waited:.0?}")]
    Deadline {
        /// Which server.
        backend: Server,
        /// The requested action, as a past participle.
        verb: &'static str,
        /// The limit.
        waited: Duration,
    },
    /// The server has no cuttable links to other members.
    #[error("{backend} cannot be {verb}: it has no links to other members that can be cut")]
    NoLinks {
        /// Which server.
        backend: Server,
        /// The requested action, as a past participle.
        verb: &'static str,
    },
    /// The restart failed.
    #[error("restart: {0}")]
    Restart(#[source] Box<StartError>),
    /// The engine or the operating system refused.
    #[error("{backend} could not be {verb}: {reason}")]
    Refused {
        /// Which server.
        backend: Server,
        /// The requested action, as a past participle.
        verb: &'static str,
        /// The error message.
        reason: String,
    },
}
