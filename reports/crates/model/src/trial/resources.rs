//! The CPU, memory and I/O of a trial.

use serde::{Deserialize, Serialize};

use crate::compat::WrittenResources;

/// CPU, memory and I/O of a trial.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "WrittenResources", into = "WrittenResources")]
pub struct Resources {
    /// The subject's processes; zeros for an embedded or external one, see `subject_observed`.
    pub subject: Usage,
    /// The trial's own process; for an embedded subject it contains the subject.
    pub harness: Usage,
    /// Whether the harness could observe the subject's processes.
    pub subject_observed: bool,
}

/// CPU, memory and I/O of a group of processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    /// User and system, core-seconds.
    pub cpu_s: f64,
    /// `cpu_s` per acknowledged message.
    pub cpu_us_per_message: f64,
    /// Highest resident memory seen.
    pub rss_peak_bytes: u64,
    /// Written to block devices.
    pub disk_written_bytes: u64,
    /// Bytes sent and received over sockets, if known.
    pub network_bytes: Option<u64>,
}
