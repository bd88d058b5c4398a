//! Servers that ended although nobody asked them to.

use std::path::Path;

use crate::machine::{MemoryKills, log};

/// How a server ended by itself, or by a signal from outside.
#[derive(Clone, Debug)]
pub struct Ending {
    /// The name of its log, without `.log`.
    pub name: String,
    /// Like `signal: 9 (SIGKILL)` or `exit status: 1`.
    pub how: String,
    pub last_lines: Vec<String>,
}

/// The endings of one server that nobody has taken yet.
#[derive(Debug, Default)]
pub(crate) struct Endings {
    found: Vec<Ending>,
    /// Whether we have killed the current process, or have already noted its end.
    pub(crate) is_known: bool,
    /// Present if the server has a memory limit.
    pub(crate) kills: Option<MemoryKills>,
}

impl Endings {
    /// Notes that the current process has ended. Call it before another one writes to `log`.
    pub(crate) fn note(&mut self, how: String, log: &Path) {
        if !std::mem::replace(&mut self.is_known, true) {
            let how = self.with_cause(how);
            self.push(how, log);
        }
    }

    /// Adds the memory limit to an exit status, if the server has just reached it.
    pub(crate) fn with_cause(&mut self, how: String) -> String {
        match self.kills.as_mut().and_then(MemoryKills::take) {
            Some(cause) => format!("{how}, {cause}"),
            None => how,
        }
    }

    fn push(&mut self, how: String, log: &Path) {
        let name = log.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        self.found.push(Ending { name, how, last_lines: log::tail(log, true).lines });
    }

    pub(crate) fn take(&mut self, log: &Path) -> Vec<Ending> {
        // The main process of PostgreSQL outlives the kill of another, and restarts the server.
        if let Some(cause) = self.kills.as_mut().and_then(MemoryKills::take) {
            self.push(format!("one of its processes {cause}"), log);
        }
        std::mem::take(&mut self.found)
    }
}
