//! A node's settings, and their translation into openraft's.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use openraft::{Config, SnapshotPolicy};

use super::StartError;
use crate::{identity::Membership, network::connector::PeerConnector};
use queuebench_service::telemetry::metrics::Registry;

/// How a node is set up.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// Name, unique in the cluster.
    pub name: String,
    /// Own public URL, without a trailing slash.
    pub url: String,
    /// How the node joins its cluster the first time.
    pub membership: Membership,
    /// Data directory.
    pub dir: PathBuf,
    /// Time between heartbeats.
    pub heartbeat: Duration,
    /// Minimum time without a leader before an election; the maximum is a third longer. A vote must be flushed and
    /// answered within a third of this time, so a slower disk prevents any election.
    pub election_timeout: Duration,
    /// Entries after which a snapshot is taken.
    pub snapshot_entries: u64,
    /// Pre-allocated size of a log segment.
    pub segment_bytes: u64,
    /// How peers are reached.
    pub dial: PeerConnector,
    /// URLs through which this node reaches some peers, such as a proxy, keyed by their public URLs.
    pub detours: BTreeMap<String, String>,
    /// Registry for the node's metrics.
    pub registry: Arc<Registry>,
    /// Whether to record when entries pass each stage, for traces.
    pub timeline: bool,
    /// Whether a single client's write is flushed inline on the runtime's thread: see
    /// [`LogConfig::in_place`](crate::log::LogConfig::in_place).
    pub flush_in_place: bool,
    /// Turns this node's data directory into a single-node cluster, after the other members are permanently lost. It
    /// acts only once, so leaving it set for the next start is harmless, but it should be unset by then.
    pub force_new_cluster: bool,
    /// Whether another member may have this node's name. While a new machine replaces an old one, both have it.
    pub namesakes: bool,
}

impl NodeConfig {
    /// Heartbeat 100 ms, election timeout 500 ms, a snapshot every 50,000 entries, segments of 64 MiB.
    #[must_use]
    pub fn new(name: &str, url: &str, membership: Membership, dir: impl Into<PathBuf>) -> Self {
        Self {
            name: name.into(),
            url: url.trim_end_matches('/').into(),
            membership,
            dir: dir.into(),
            heartbeat: Duration::from_millis(100),
            election_timeout: Duration::from_millis(500),
            snapshot_entries: 50_000,
            segment_bytes: 64 << 20,
            dial: PeerConnector::default(),
            detours: BTreeMap::new(),
            registry: Arc::default(),
            timeline: false,
            flush_in_place: false,
            force_new_cluster: false,
            namesakes: false,
        }
    }

    pub(super) fn raft(&self) -> Result<Config, StartError> {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        // A follower waits for the leader's lease, which equals the upper bound, and then for a time between the
        // bounds. Bounds of one third and two thirds thus give one to four thirds of the configured timeout.
        let lower = (millis(self.election_timeout) / 3).max(millis(self.heartbeat) + 1);
        let config = Config {
            cluster_name: "queuebench".into(),
            heartbeat_interval: millis(self.heartbeat),
            election_timeout_min: lower,
            election_timeout_max: lower * 2,
            install_snapshot_timeout: 120_000,
            max_payload_entries: 4096,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_entries),
            // Kept for members that were away for a short time, so that they need no snapshot.
            max_in_snapshot_log_to_keep: (self.snapshot_entries / 2).max(100),
            replication_lag_threshold: self.snapshot_entries.saturating_mul(2).max(5000),
            purge_batch_size: 256,
            enable_pre_vote: Some(true),
            // Elections are enabled once the other members were asked whether this node has lost data.
            enable_elect: false,
            // The followers alone can form the majority for a commit. After a power loss the leader may then lack
            // entries that it acknowledged, and only an election detects that.
            enable_leader_restore: Some(false),
            ..Config::default()
        };
        config.validate().map_err(|error| StartError::Config(error.to_string()))
    }
}
