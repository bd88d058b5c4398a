//! A node's settings, and their translation into openraft's.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use openraft::{Config, SnapshotPolicy};

use super::StartError;
use crate::{identity::Membership, network::connector::PeerConnector, timing::ELECTION_TIMEOUT};
use queuebench_service::telemetry::metrics::Registry;

/// A leader without a majority pauses its heartbeats for so many election timeouts, or the followers that still hear it
/// would never vote for another. The pause covers their lease, and two round trips for the election.
pub(super) const PAUSE_TIMEOUTS: u32 = 3;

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
    /// Time between heartbeats. The node raises an election timeout that is shorter than three of them.
    pub heartbeat: Duration,
    /// Minimum time without a leader before an election; the maximum is a third longer. A vote must be flushed and
    /// answered within this time, so a slower disk or a longer round trip prevents any election.
    pub election_timeout: Duration,
    /// Entries after which a snapshot is taken. Large entries cause one sooner.
    pub snapshot_entries: u64,
    /// Pre-allocated size of a log segment. The log grows by this much, and by at least 16 MiB, before its size causes a
    /// snapshot.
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
            election_timeout: ELECTION_TIMEOUT,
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

    /// Raises the election timeout to three heartbeats. With fewer, one lost heartbeat would end a lease.
    pub(super) fn with_room_for_heartbeats(mut self) -> Self {
        let shortest = self.heartbeat.saturating_mul(3);
        if self.election_timeout < shortest {
            tracing::warn!(
                heartbeat = ?self.heartbeat,
                configured = ?self.election_timeout,
                "the election timeout must span three heartbeats; this node uses {shortest:?}"
            );
            self.election_timeout = shortest;
        }
        self
    }

    /// For how long a follower refuses its vote after it has heard from its leader. It spans at least three heartbeats.
    pub(super) fn follower_lease(&self) -> Duration {
        self.third_of_lease() * 3
    }

    /// What this node promises a leader, and the most that it takes from a follower. The last third of the lease is a
    /// margin for clocks that drift.
    pub(super) fn read_lease(&self) -> Duration {
        self.third_of_lease() * 2
    }

    fn third_of_lease(&self) -> Duration {
        Duration::from_millis(
            (millis(self.election_timeout) / 3).max(millis(self.heartbeat).saturating_add(1)),
        )
    }

    pub(super) fn raft(&self) -> Result<Config, StartError> {
        let lease = millis(self.follower_lease());
        let config = Config {
            cluster_name: "queuebench".into(),
            heartbeat_interval: millis(self.heartbeat),
            // openraft waits for a vote as long as the lower bound, and takes the upper one as the lease. The random
            // part of the timeout is in `candidacy`.
            election_timeout_min: lease - 1,
            election_timeout_max: lease,
            quorum_loss_probe_interval: Some(lease.saturating_mul(PAUSE_TIMEOUTS.into())),
            install_snapshot_timeout: 120_000,
            max_payload_entries: 4096,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_entries.max(1)),
            // `disk_keeper` cuts the log.
            max_in_snapshot_log_to_keep: u64::MAX,
            replication_lag_threshold: self.snapshot_entries.saturating_mul(2).max(5000),
            enable_pre_vote: Some(true),
            // Elections are enabled once the other members were asked whether this node has lost data.
            enable_elect: false,
            // A restarted leader would call an election at once, before it has asked whether it lost data.
            enable_leader_restore: Some(false),
            ..Config::default()
        };
        config.validate().map_err(|error| StartError::Config(error.to_string()))
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
