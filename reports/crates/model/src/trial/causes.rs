//! What went wrong with a subject's servers in a trial.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A server that ended although the run did not stop it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EndedServer {
    /// Its output is in `logs/NAME.log`.
    pub name: String,
    /// Like `signal: 9 (SIGKILL)`.
    pub how: String,
    pub last_lines: Vec<String>,
}

impl EndedServer {
    /// Quotes its last lines, in one line.
    pub fn last_words(&self) -> String {
        match &self.last_lines[..] {
            [] => format!("logs/{}.log is empty", self.name),
            lines => format!("logs/{}.log ends with \"{}\"", self.name, lines.join(" | ")),
        }
    }
}

impl fmt::Display for EndedServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the server {} ended with {}", self.name, self.how)
    }
}

/// A limit, an alarm, an eviction or a retention of a server's own, which the server itself has reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerLimit {
    /// What the server reached, like `its limit on stored bytes`.
    pub what: String,
    /// Like `max_file_store = 1MB`, if the server tells it.
    pub setting: Option<String>,
    /// A few whole lines of its log that show it.
    pub log_lines: Vec<String>,
}

impl ServerLimit {
    pub fn is_same(&self, other: &Self) -> bool {
        self.what == other.what && self.setting == other.setting
    }
}

impl fmt::Display for ServerLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.setting {
            Some(setting) => write!(f, "{} ({setting})", self.what),
            None => f.write_str(&self.what),
        }
    }
}
