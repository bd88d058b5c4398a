//! What the user chose about a subject's servers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// It holds no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Deployment {
    /// As it was asked for. `Subject::version` is what the server reported.
    pub version: Option<String>,
    pub server_settings: BTreeMap<String, String>,
    pub server_file: Option<String>,
    pub cores: Option<u16>,
    pub memory_bytes: Option<u64>,
    /// All that the server got of the file and the settings, with the values that it reported.
    pub applied: BTreeMap<String, String>,
    /// The file's keys that the server did not get, in one line for each reason.
    pub left_out: Vec<String>,
}
