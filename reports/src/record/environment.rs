//! The machine a run was made on.

use serde::{Deserialize, Serialize};

/// The facts about the machine that are needed to interpret a figure.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Environment {
    /// As the kernel names it.
    pub cpu_model: String,
    /// Logical cores this process may use.
    pub cores: u32,
    /// Physical memory; 0 if the system does not show it.
    pub memory_bytes: u64,
    /// Distribution and version.
    pub os: String,
    /// Kernel release.
    pub kernel: String,
    /// Compiler that built the harness.
    pub rustc: String,
    /// Commit the harness was built from, `-dirty` with local changes; null outside a checkout.
    pub git_commit: Option<String>,
    /// The container engine, if one responded.
    pub container_engine: Option<ContainerEngine>,
    /// Hypervisor or `none`; null if unknown.
    pub virtualization: Option<String>,
    /// File system of the data directories, for instance `ext4`.
    pub data_filesystem: Option<String>,
    /// CPU frequency governor, if there is one.
    pub cpu_governor: Option<String>,
    /// One-minute load average at the start.
    pub load_average_1m: Option<f64>,
    /// CPU steal: the share (0 to 1) of CPU time wanted during the trials that the hypervisor gave to other machines.
    pub cpu_stolen_share: Option<f64>,
}

/// A container engine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerEngine {
    /// For instance `docker`.
    pub name: String,
    /// Version of the server.
    pub version: String,
}
