//! The settings of a coordination cluster as a subject. Its trials are in the crate `queuebench-stores`.

use serde::{Deserialize, Serialize};

/// The most nodes that a subject starts.
const NODES_MAX: u16 = 9;
/// A mixed phase has one write in this many operations.
pub const MIXED_EVERY: u32 = 10;
/// The most values that a worker remembers for the check after the load.
pub const WRITTEN_MAX: u32 = 200_000;

/// A cluster's settings and endpoints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterConfig {
    /// Nodes, each a process.
    pub nodes: u16,
    /// Partitions of the key space.
    pub partitions: u32,
    /// Nodes in charge of each partition, the primary included.
    pub replication_factor: u16,
    /// The interval between two health checks of the same node.
    pub health_interval_ms: u64,
    /// The timeout of one health check.
    pub health_timeout_ms: u64,
    /// Consecutive failed health checks after which a node is removed.
    pub health_failures: u32,
    /// The clients' request timeout.
    pub timeout_ms: u64,
    /// How long after the load a node may take to hold every acknowledged value. A node that was killed has to catch up
    /// first.
    pub catch_up_ms: u64,
    /// `host:port` of every node; filled in when they run.
    pub endpoints: Vec<String>,
    /// The prefix of every custom-data key; filled in for each trial.
    pub prefix: String,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        Self {
            nodes: 3,
            partitions: 64,
            replication_factor: 3,
            health_interval_ms: 500,
            health_timeout_ms: 500,
            health_failures: 3,
            timeout_ms: 2_000,
            catch_up_ms: 30_000,
            endpoints: Vec::new(),
            prefix: String::new(),
        }
    }
}

impl ClusterConfig {
    /// Fields that differ from trial to trial, and so are not recorded as settings.
    pub const PLACES: [&'static str; 2] = ["endpoints", "prefix"];

    /// Checks the settings.
    ///
    /// # Errors
    /// Names the first invalid setting and its valid range.
    pub fn validate(&self) -> Result<(), String> {
        let rules = [
            ((1..=NODES_MAX).contains(&self.nodes), "`nodes` must be 1 to 9"),
            ((1..=16_384).contains(&self.partitions), "`partitions` must be 1 to 16384"),
            ((1..=64).contains(&self.replication_factor), "`replication_factor` must be 1 to 64"),
            (
                self.replication_factor <= self.nodes,
                "`replication_factor` must be at most `nodes`: partitions are assigned once that many \
                 nodes have joined",
            ),
            (
                self.partitions.saturating_mul(self.replication_factor.into()) <= 49_152,
                "`partitions` times `replication_factor` must be at most 49152",
            ),
            ((50..=60_000).contains(&self.health_interval_ms), "`health_interval_ms` must be 50 to 60000"),
            ((50..=60_000).contains(&self.health_timeout_ms), "`health_timeout_ms` must be 50 to 60000"),
            ((1..=100).contains(&self.health_failures), "`health_failures` must be 1 to 100"),
            ((10..=60_000).contains(&self.timeout_ms), "`timeout_ms` must be 10 to 60000"),
            ((10..=60_000).contains(&self.catch_up_ms), "`catch_up_ms` must be 10 to 60000"),
        ];
        rules.into_iter().find(|(kept, _)| !kept).map_or(Ok(()), |(_, rule)| Err(rule.to_owned()))
    }
}

/// What a phase does to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterOperation {
    /// Looks up the partition of the slot's key and the nodes that own it.
    Lookup,
    /// Writes a value of custom data under a key of its own.
    PutData,
    /// Nine lookups, then a write.
    Mixed,
}

impl ClusterOperation {
    /// All operations, in the order in which they are listed.
    pub const ALL: [Self; 3] = [Self::Lookup, Self::PutData, Self::Mixed];

    /// The operation's name in a profile.
    pub fn name(self) -> &'static str {
        match self {
            Self::Lookup => "lookup",
            Self::PutData => "put-data",
            Self::Mixed => "mixed",
        }
    }

    /// Parses a phase's `operation`; the default is a lookup.
    ///
    /// # Errors
    /// When there is no such operation.
    pub fn of_phase(word: Option<&str>) -> Result<Self, String> {
        let Some(word) = word else { return Ok(Self::Lookup) };
        Self::ALL.into_iter().find(|operation| operation.name() == word).ok_or_else(|| {
            let known: Vec<_> = Self::ALL.iter().map(|operation| operation.name()).collect();
            format!("`{word}` is not a cluster operation; the operations are {}", known.join(", "))
        })
    }
}
