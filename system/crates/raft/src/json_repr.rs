//! JSON representations of Raft's types in files and messages: snapshot headers, membership entries, votes.
//!
//! This crate defines them itself, so that an openraft upgrade cannot change what is stored or sent. Their fields
//! and names are part of format 1 of the log, of snapshots and of the peer protocol, and are fixed within that format.
//! A member of the previous release must be able to ignore any new field.

use std::collections::{BTreeMap, BTreeSet};

use openraft::raft::{
    AppendError, SnapshotResponse, TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned, de::Error as _};

use crate::types::{LeaderId, LogId, Membership, NodeId, Peer, SnapshotMeta, StoredMembership, Types, Vote};

/// Returns an error message if a file's magic names another version of the format `own`. A magic is a six-letter name
/// followed by a version number.
pub(crate) fn other_format(found: &[u8], own: &[u8; 8]) -> Option<String> {
    let number = found.get(6..8).filter(|_| found[..6] == own[..6] && found != own)?;
    let (number, own) = (String::from_utf8_lossy(number), String::from_utf8_lossy(&own[6..]));
    Some(format!(
        "it has format {number}, and this release reads format {own}: use the one that wrote it, or a later one"
    ))
}

/// A Raft type that is serialized through one of this module's representations.
pub(crate) trait JsonRepr: Sized {
    type Repr: Serialize + DeserializeOwned;

    fn repr(&self) -> Self::Repr;
    /// Fails with the reason when `repr` parses but is invalid.
    fn from_repr(repr: Self::Repr) -> Result<Self, String>;
}

/// For `#[serde(with = "json_repr")]`.
pub(crate) fn serialize<T: JsonRepr, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    value.repr().serialize(serializer)
}

/// For `#[serde(with = "json_repr")]`.
pub(crate) fn deserialize<'de, T: JsonRepr, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    T::from_repr(T::Repr::deserialize(deserializer)?).map_err(D::Error::custom)
}

pub(crate) fn to_json(value: &impl JsonRepr) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(&value.repr())
}

pub(crate) fn from_json<T: JsonRepr>(json: &[u8]) -> serde_json::Result<T> {
    T::from_repr(serde_json::from_slice(json)?).map_err(serde_json::Error::custom)
}

#[derive(Serialize, Deserialize)]
pub(crate) struct LeaderRepr {
    term: u64,
    node_id: NodeId,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct LogIdRepr {
    leader_id: LeaderRepr,
    index: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteRepr {
    leader_id: LeaderRepr,
    committed: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct MembershipRepr {
    configs: Vec<BTreeSet<NodeId>>,
    nodes: BTreeMap<NodeId, Peer>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct StoredMembershipRepr {
    log_id: Option<LogIdRepr>,
    membership: MembershipRepr,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotMetaRepr {
    last_log_id: Option<LogIdRepr>,
    last_membership: StoredMembershipRepr,
    /// Always empty.
    #[serde(default)]
    snapshot_id: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteRequestRepr {
    vote: VoteRepr,
    last_log_id: Option<LogIdRepr>,
    /// Whether the leader has told the candidate to take over. Voters then do not wait for that leader's lease to end.
    leadership_transfer: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteResponseRepr {
    vote: VoteRepr,
    vote_granted: bool,
    last_log_id: Option<LogIdRepr>,
}

/// Why a peer refuses the request in a heartbeat's frame. The sender knows which entry a conflict is about.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum HeartbeatRefusal {
    Conflict,
    HigherVote(#[serde(with = "crate::json_repr")] Vote),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum AppendErrorRepr {
    Conflict(LogIdRepr),
    HigherVote(VoteRepr),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotAnswerRepr {
    vote: VoteRepr,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct TransferRepr {
    from_leader: VoteRepr,
    to_node_id: NodeId,
    last_log_id: Option<LogIdRepr>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum TransferErrorRepr {
    VoteChanged { expected: VoteRepr, actual: VoteRepr },
    LogNotFlushed { expected: Option<LogIdRepr>, actual: Option<LogIdRepr> },
}

impl<T: JsonRepr> JsonRepr for Option<T> {
    type Repr = Option<T::Repr>;

    fn repr(&self) -> Self::Repr {
        self.as_ref().map(T::repr)
    }

    fn from_repr(repr: Self::Repr) -> Result<Self, String> {
        repr.map(T::from_repr).transpose()
    }
}

impl JsonRepr for LeaderId {
    type Repr = LeaderRepr;

    fn repr(&self) -> LeaderRepr {
        LeaderRepr { term: self.term, node_id: self.node_id }
    }

    fn from_repr(repr: LeaderRepr) -> Result<Self, String> {
        Ok(Self { term: repr.term, node_id: repr.node_id })
    }
}

impl JsonRepr for LogId {
    type Repr = LogIdRepr;

    fn repr(&self) -> LogIdRepr {
        LogIdRepr { leader_id: self.leader_id.repr(), index: self.index }
    }

    fn from_repr(repr: LogIdRepr) -> Result<Self, String> {
        Ok(Self { leader_id: LeaderId::from_repr(repr.leader_id)?, index: repr.index })
    }
}

impl JsonRepr for Vote {
    type Repr = VoteRepr;

    fn repr(&self) -> VoteRepr {
        VoteRepr { leader_id: self.leader_id.repr(), committed: self.committed }
    }

    fn from_repr(repr: VoteRepr) -> Result<Self, String> {
        Ok(Self { leader_id: LeaderId::from_repr(repr.leader_id)?, committed: repr.committed })
    }
}

impl JsonRepr for Membership {
    type Repr = MembershipRepr;

    fn repr(&self) -> MembershipRepr {
        let nodes = self.nodes().map(|(node, peer)| (*node, peer.clone())).collect();
        MembershipRepr { configs: self.get_joint_config().clone(), nodes }
    }

    fn from_repr(repr: MembershipRepr) -> Result<Self, String> {
        // The empty membership, before the cluster is initialized.
        if repr.configs.is_empty() && repr.nodes.is_empty() {
            return Ok(Self::default());
        }
        Self::new(repr.configs, repr.nodes).map_err(|error| error.to_string())
    }
}

impl JsonRepr for StoredMembership {
    type Repr = StoredMembershipRepr;

    fn repr(&self) -> StoredMembershipRepr {
        StoredMembershipRepr { log_id: self.log_id().repr(), membership: self.membership().repr() }
    }

    fn from_repr(repr: StoredMembershipRepr) -> Result<Self, String> {
        Ok(Self::new(Option::from_repr(repr.log_id)?, Membership::from_repr(repr.membership)?))
    }
}

impl JsonRepr for SnapshotMeta {
    type Repr = SnapshotMetaRepr;

    fn repr(&self) -> SnapshotMetaRepr {
        SnapshotMetaRepr {
            last_log_id: self.last_log_id.repr(),
            last_membership: self.last_membership.repr(),
            snapshot_id: String::new(),
        }
    }

    fn from_repr(repr: SnapshotMetaRepr) -> Result<Self, String> {
        let last_membership = StoredMembership::from_repr(repr.last_membership)?;
        Ok(Self { last_log_id: Option::from_repr(repr.last_log_id)?, last_membership })
    }
}

impl JsonRepr for VoteRequest<Types> {
    type Repr = VoteRequestRepr;

    fn repr(&self) -> VoteRequestRepr {
        VoteRequestRepr {
            vote: self.vote.repr(),
            last_log_id: self.last_log_id.repr(),
            leadership_transfer: self.leadership_transfer_from.is_some(),
        }
    }

    fn from_repr(repr: VoteRequestRepr) -> Result<Self, String> {
        let mut request = Self::new(Vote::from_repr(repr.vote)?, Option::from_repr(repr.last_log_id)?);
        if repr.leadership_transfer {
            request.leadership_transfer_from = request.last_log_id.map(transferring_leader);
        }
        Ok(request)
    }
}

/// The vote of the leader that has told a candidate to take over, given the candidate's last entry.
///
/// The message has only a flag, but a voter may end the lease of that one leader alone: a delayed request must not depose a
/// later leader, which serves reads under its own lease. A leader begins its term with an entry, and its successor
/// stands only once it has the leader's whole log. So the successor's last entry is always one of that leader.
fn transferring_leader(last_log_id: LogId) -> Vote {
    Vote { leader_id: last_log_id.leader_id, committed: true }
}

impl JsonRepr for VoteResponse<Types> {
    type Repr = VoteResponseRepr;

    fn repr(&self) -> VoteResponseRepr {
        VoteResponseRepr {
            vote: self.vote.repr(),
            vote_granted: self.vote_granted,
            last_log_id: self.last_log_id.repr(),
        }
    }

    fn from_repr(repr: VoteResponseRepr) -> Result<Self, String> {
        Ok(Self::new(Vote::from_repr(repr.vote)?, Option::from_repr(repr.last_log_id)?, repr.vote_granted))
    }
}

/// openraft's hint about a conflict is not sent. Without it, the leader finds the end of the peer's log by bisection.
impl JsonRepr for AppendError<Types> {
    type Repr = AppendErrorRepr;

    fn repr(&self) -> AppendErrorRepr {
        match self {
            Self::Conflict { log_id, hint: _ } => AppendErrorRepr::Conflict(log_id.repr()),
            Self::HigherVote(vote) => AppendErrorRepr::HigherVote(vote.repr()),
        }
    }

    fn from_repr(repr: AppendErrorRepr) -> Result<Self, String> {
        Ok(match repr {
            AppendErrorRepr::Conflict(log_id) => {
                Self::Conflict { log_id: LogId::from_repr(log_id)?, hint: None }
            }
            AppendErrorRepr::HigherVote(vote) => Self::HigherVote(Vote::from_repr(vote)?),
        })
    }
}

impl JsonRepr for SnapshotResponse<Types> {
    type Repr = SnapshotAnswerRepr;

    fn repr(&self) -> SnapshotAnswerRepr {
        SnapshotAnswerRepr { vote: self.vote.repr() }
    }

    fn from_repr(repr: SnapshotAnswerRepr) -> Result<Self, String> {
        Ok(Self::new(Vote::from_repr(repr.vote)?))
    }
}

impl JsonRepr for TransferLeaderRequest<Types> {
    type Repr = TransferRepr;

    fn repr(&self) -> TransferRepr {
        TransferRepr {
            from_leader: self.from_leader().repr(),
            to_node_id: *self.to_node_id(),
            last_log_id: self.last_log_id().copied().repr(),
        }
    }

    fn from_repr(repr: TransferRepr) -> Result<Self, String> {
        Ok(Self::new(
            Vote::from_repr(repr.from_leader)?,
            repr.to_node_id,
            Option::from_repr(repr.last_log_id)?,
        ))
    }
}

impl JsonRepr for TransferLeaderResponse<Types> {
    type Repr = Result<(), TransferErrorRepr>;

    fn repr(&self) -> Self::Repr {
        match self {
            Ok(()) => Ok(()),
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                Err(TransferErrorRepr::VoteChanged { expected: expected.repr(), actual: actual.repr() })
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                Err(TransferErrorRepr::LogNotFlushed { expected: expected.repr(), actual: actual.repr() })
            }
        }
    }

    fn from_repr(repr: Self::Repr) -> Result<Self, String> {
        Ok(match repr {
            Ok(()) => Ok(()),
            Err(TransferErrorRepr::VoteChanged { expected, actual }) => {
                Err(TransferLeaderError::VoteChanged {
                    expected: Vote::from_repr(expected)?,
                    actual: Vote::from_repr(actual)?,
                })
            }
            Err(TransferErrorRepr::LogNotFlushed { expected, actual }) => {
                Err(TransferLeaderError::LogNotFlushed {
                    expected: Option::from_repr(expected)?,
                    actual: Option::from_repr(actual)?,
                })
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use super::*;

    fn is_written<T: JsonRepr + PartialEq + Debug>(value: &T, json: &str) {
        assert_eq!(String::from_utf8(to_json(value).unwrap()).unwrap(), json);
        assert_eq!(from_json::<T>(json.as_bytes()).unwrap(), *value);
    }

    /// Compares exact bytes, because members of the previous release read and write the same JSON.
    #[test]
    fn format_1_stays_as_it_is() {
        let log_id = LogId { leader_id: LeaderId { term: 3, node_id: 7 }, index: 9 };
        let vote = Vote { leader_id: log_id.leader_id, committed: true };
        let (id, at) = (r#"{"leader_id":{"term":3,"node_id":7},"index":9}"#, r#"{"term":3,"node_id":7}"#);
        let vote_json = format!(r#"{{"leader_id":{at},"committed":true}}"#);
        let nodes = [(1, "http://a:1"), (2, "http://b:2")].map(|(id, url)| (id, Peer { url: url.into() }));
        let members =
            Membership::new(vec![BTreeSet::from([1]), BTreeSet::from([1, 2])], BTreeMap::from(nodes));
        let members = members.unwrap();
        let members_json =
            r#"{"configs":[[1],[1,2]],"nodes":{"1":{"url":"http://a:1"},"2":{"url":"http://b:2"}}}"#;
        is_written(&members, members_json);
        is_written(
            &SnapshotMeta {
                last_log_id: Some(log_id),
                last_membership: StoredMembership::new(Some(log_id), members),
            },
            &format!(
                r#"{{"last_log_id":{id},"last_membership":{{"log_id":{id},"membership":{members_json}}},"snapshot_id":""}}"#
            ),
        );
        is_written(
            &SnapshotMeta::default(),
            r#"{"last_log_id":null,"last_membership":{"log_id":null,"membership":{"configs":[],"nodes":{}}},"snapshot_id":""}"#,
        );
        is_written(
            &VoteRequest::<Types>::new(vote, Some(log_id)),
            &format!(r#"{{"vote":{vote_json},"last_log_id":{id},"leadership_transfer":false}}"#),
        );
        is_written(
            &VoteResponse::<Types>::new(vote, None, true),
            &format!(r#"{{"vote":{vote_json},"vote_granted":true,"last_log_id":null}}"#),
        );
        is_written(
            &VoteRequest::<Types> {
                vote: Vote::new(4, 8),
                last_log_id: Some(log_id),
                leadership_transfer_from: Some(vote),
            },
            &format!(
                r#"{{"vote":{{"leader_id":{{"term":4,"node_id":8}},"committed":false}},"last_log_id":{id},"leadership_transfer":true}}"#
            ),
        );
        for (refusal, json) in [
            (HeartbeatRefusal::Conflict, r#""Conflict""#.to_owned()),
            (HeartbeatRefusal::HigherVote(vote), format!(r#"{{"HigherVote":{vote_json}}}"#)),
        ] {
            assert_eq!(serde_json::to_string(&refusal).unwrap(), json);
            assert_eq!(serde_json::from_str::<HeartbeatRefusal>(&json).unwrap(), refusal);
        }
        is_written(&AppendError::<Types>::HigherVote(vote), &format!(r#"{{"HigherVote":{vote_json}}}"#));
        is_written(
            &AppendError::<Types>::Conflict { log_id, hint: None },
            &format!(r#"{{"Conflict":{id}}}"#),
        );
        is_written(&SnapshotResponse::<Types>::new(vote), &format!(r#"{{"vote":{vote_json}}}"#));
        is_written(
            &TransferLeaderRequest::<Types>::new(vote, 4, Some(log_id)),
            &format!(r#"{{"from_leader":{vote_json},"to_node_id":4,"last_log_id":{id}}}"#),
        );
        is_written::<TransferLeaderResponse<Types>>(&Ok(()), r#"{"Ok":null}"#);
        let refused = TransferLeaderError::LogNotFlushed { expected: Some(log_id), actual: None };
        is_written::<TransferLeaderResponse<Types>>(
            &Err(refused),
            &format!(r#"{{"Err":{{"LogNotFlushed":{{"expected":{id},"actual":null}}}}}}"#),
        );
    }
}
