//! A node's status, as returned by the API and by the routes `/metrics`, `/health/detailed`, `/consensus/leader`,
//! `/consensus/stats` and `/health/nodes`.
//!
//! Field names and their order are a contract with existing clients. All values are local to this node, so a request
//! never waits for another node.

use std::time::Duration;

use jiff::Timestamp;
use serde::{Serialize, Serializer};

use super::name::NodeId;
use queuebench_raft::node::Role;

/// How an unset time is serialized.
const ZERO_TIME: &str = "0001-01-01T00:00:00Z";

fn or_zero<S: Serializer>(time: &Option<Timestamp>, to: S) -> Result<S::Ok, S::Error> {
    match time {
        Some(time) => to.collect_str(time),
        None => to.serialize_str(ZERO_TIME),
    }
}

fn serialize_go_duration<S: Serializer>(duration: &Duration, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&go_duration(*duration))
}

/// A duration as Go writes it, to the millisecond: `1h2m3.5s`, `250ms`.
fn go_duration(duration: Duration) -> String {
    if duration.as_secs() == 0 {
        let millis = duration.subsec_millis();
        return if millis == 0 { "0s".to_owned() } else { format!("{millis}ms") };
    }
    let (minutes, seconds) = (duration.as_secs() / 60, duration.as_secs() % 60);
    let rest = format!("{seconds}.{:03}", duration.subsec_millis());
    let rest = rest.trim_end_matches('0').trim_end_matches('.');
    match (minutes / 60, minutes % 60) {
        (0, 0) => format!("{rest}s"),
        (0, minutes) => format!("{minutes}m{rest}s"),
        (hours, minutes) => format!("{hours}h{minutes}m{rest}s"),
    }
}

/// A node's Raft role, under the names that existing clients expect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum RaftState {
    /// Follows a leader, with or without a vote.
    Follower,
    /// Stands for election.
    Candidate,
    /// Leads.
    Leader,
    /// Has stopped.
    Shutdown,
}

impl From<Role> for RaftState {
    fn from(role: Role) -> Self {
        match role {
            Role::Learner | Role::Follower => Self::Follower,
            Role::Candidate => Self::Candidate,
            Role::Leader => Self::Leader,
            Role::Stopped => Self::Shutdown,
        }
    }
}

/// Counters and gauges of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Metrics {
    /// Members.
    pub node_count: usize,
    /// Assigned partitions.
    pub partition_count: usize,
    /// HTTP requests answered since the start.
    pub request_count: u64,
    /// Of them, those answered with a 4xx or 5xx status.
    pub error_count: u64,
    /// The newest time any applied command carries.
    #[serde(serialize_with = "or_zero")]
    pub last_sync: Option<Timestamp>,
    /// Whether this node leads.
    pub is_leader: bool,
    /// Its Raft role.
    pub raft_state: RaftState,
    /// Seconds since the start.
    pub uptime_seconds: u64,
}

/// A node's health.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct HealthStatus {
    /// Whether the node is a member and knows the leader.
    pub healthy: bool,
    /// Its id.
    pub node_id: NodeId,
    /// Its name.
    pub node_name: String,
    /// Whether it leads.
    pub is_leader: bool,
    /// Members.
    pub node_count: usize,
    /// Assigned partitions.
    pub partition_count: usize,
    /// Its Raft role.
    pub raft_state: RaftState,
    /// The newest time any applied command carries.
    #[serde(serialize_with = "or_zero")]
    pub last_sync: Option<Timestamp>,
    /// The time since the node started.
    #[serde(serialize_with = "serialize_go_duration")]
    pub uptime: Duration,
}

/// The current leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LeaderInfo {
    /// Its id.
    pub leader_id: NodeId,
    /// Its name.
    pub leader_name: String,
    /// Its HTTP address as configured.
    pub leader_ip: String,
    /// Its term.
    pub term: u64,
    /// When it was elected. `None` until this node has applied the leader's announcement.
    #[serde(serialize_with = "or_zero")]
    pub elected_at: Option<Timestamp>,
}

/// A node's Raft role, term and log indexes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ConsensusStats {
    /// Its Raft role.
    pub state: RaftState,
    /// Its term.
    pub term: u64,
    /// Highest index in its log.
    pub last_log_index: u64,
    /// The term of that entry.
    pub last_log_term: u64,
    /// Highest index known to be committed.
    pub commit_index: u64,
    /// Highest index applied.
    pub applied_index: u64,
    /// Other members of the Raft group.
    pub num_peers: usize,
    /// The leader's id; empty if unknown.
    pub leader: String,
}

/// A node's probe results for another member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeHealth {
    /// The probed member.
    pub node_id: NodeId,
    /// Consecutive failed probes.
    pub failures: u32,
    /// When it last answered.
    #[serde(serialize_with = "or_zero")]
    pub last_seen: Option<Timestamp>,
    /// Whether the last probe succeeded.
    pub healthy: bool,
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{HealthStatus, LeaderInfo, Metrics, RaftState, go_duration};

    #[test]
    fn durations_are_written_as_in_go() {
        for (millis, text) in [
            (0, "0s"),
            (500, "500ms"),
            (1_500, "1.5s"),
            (10_000, "10s"),
            (62_500, "1m2.5s"),
            (3_600_000, "1h0m0s"),
        ] {
            assert_eq!(go_duration(Duration::from_millis(millis)), text);
        }
    }

    #[test]
    fn figures_are_written_key_for_key() {
        let metrics = Metrics {
            node_count: 1,
            partition_count: 16,
            request_count: 2,
            error_count: 0,
            last_sync: None,
            is_leader: true,
            raft_state: RaftState::Leader,
            uptime_seconds: 3,
        };
        assert_eq!(
            serde_json::to_string(&metrics).unwrap(),
            r#"{"node_count":1,"partition_count":16,"request_count":2,"error_count":0,"last_sync":"0001-01-01T00:00:00Z","is_leader":true,"raft_state":"Leader","uptime_seconds":3}"#
        );
        let health = HealthStatus {
            healthy: true,
            node_id: "node-1".parse().unwrap(),
            node_name: "Server-1".to_owned(),
            is_leader: false,
            node_count: 1,
            partition_count: 16,
            raft_state: RaftState::Follower,
            last_sync: Some("2026-11-21T09:00:00Z".parse().unwrap()),
            uptime: Duration::from_millis(62_500),
        };
        assert_eq!(
            serde_json::to_string(&health).unwrap(),
            r#"{"healthy":true,"node_id":"node-1","node_name":"Server-1","is_leader":false,"node_count":1,"partition_count":16,"raft_state":"Follower","last_sync":"2026-11-21T09:00:00Z","uptime":"1m2.5s"}"#
        );
        let leader = LeaderInfo {
            leader_id: "n".parse().unwrap(),
            leader_name: "N".to_owned(),
            leader_ip: ":8080".to_owned(),
            term: 4,
            elected_at: None,
        };
        assert_eq!(
            serde_json::to_string(&leader).unwrap(),
            r#"{"leader_id":"n","leader_name":"N","leader_ip":":8080","term":4,"elected_at":"0001-01-01T00:00:00Z"}"#
        );
    }
}
