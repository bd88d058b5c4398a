//! JSON forms of Raft's types in files and messages: snapshot headers, membership entries, votes.
//!
//! This crate defines the forms itself, so that an openraft upgrade cannot change what is stored or sent. Their fields
//! and names are part of format 1 of the log, of snapshots and of the peer protocol, and are fixed within that format.
//! Older releases must be able to ignore any new field.

use std::collections::{BTreeMap, BTreeSet};

use openraft::raft::{
    AppendEntriesResponse, SnapshotResponse, StreamAppendError, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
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

/// A Raft type that is serialized through one of this module's forms.
pub(crate) trait Formed: Sized {
    type Form: Serialize + DeserializeOwned;

    fn form(&self) -> Self::Form;
    /// Fails with the reason when the form parses but is invalid.
    fn of(form: Self::Form) -> Result<Self, String>;
}

/// For `#[serde(with = "forms")]`.
pub(crate) fn serialize<T: Formed, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    value.form().serialize(serializer)
}

/// For `#[serde(with = "forms")]`.
pub(crate) fn deserialize<'de, T: Formed, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    T::of(T::Form::deserialize(deserializer)?).map_err(D::Error::custom)
}

pub(crate) fn to_json(value: &impl Formed) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(&value.form())
}

pub(crate) fn from_json<T: Formed>(json: &[u8]) -> serde_json::Result<T> {
    T::of(serde_json::from_slice(json)?).map_err(serde_json::Error::custom)
}

#[derive(Serialize, Deserialize)]
pub(crate) struct LeaderForm {
    term: u64,
    node_id: NodeId,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct LogIdForm {
    leader_id: LeaderForm,
    index: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteForm {
    leader_id: LeaderForm,
    committed: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct MembershipForm {
    configs: Vec<BTreeSet<NodeId>>,
    nodes: BTreeMap<NodeId, Peer>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct StoredMembershipForm {
    log_id: Option<LogIdForm>,
    membership: MembershipForm,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotMetaForm {
    last_log_id: Option<LogIdForm>,
    last_membership: StoredMembershipForm,
    /// Always empty.
    #[serde(default)]
    snapshot_id: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteRequestForm {
    vote: VoteForm,
    last_log_id: Option<LogIdForm>,
    #[serde(default)]
    leadership_transfer: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteResponseForm {
    vote: VoteForm,
    vote_granted: bool,
    last_log_id: Option<LogIdForm>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum AppendAnswerForm {
    Success,
    PartialSuccess(Option<LogIdForm>),
    Conflict,
    HigherVote(VoteForm),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum AppendErrorForm {
    Conflict(LogIdForm),
    HigherVote(VoteForm),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotAnswerForm {
    vote: VoteForm,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct TransferForm {
    from_leader: VoteForm,
    to_node_id: NodeId,
    last_log_id: Option<LogIdForm>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum TransferErrorForm {
    VoteChanged { expected: VoteForm, actual: VoteForm },
    LogNotFlushed { expected: Option<LogIdForm>, actual: Option<LogIdForm> },
}

impl<T: Formed> Formed for Option<T> {
    type Form = Option<T::Form>;

    fn form(&self) -> Self::Form {
        self.as_ref().map(T::form)
    }

    fn of(form: Self::Form) -> Result<Self, String> {
        form.map(T::of).transpose()
    }
}

impl Formed for LeaderId {
    type Form = LeaderForm;

    fn form(&self) -> LeaderForm {
        LeaderForm { term: self.term, node_id: self.node_id }
    }

    fn of(form: LeaderForm) -> Result<Self, String> {
        Ok(Self { term: form.term, node_id: form.node_id })
    }
}

impl Formed for LogId {
    type Form = LogIdForm;

    fn form(&self) -> LogIdForm {
        LogIdForm { leader_id: self.leader_id.form(), index: self.index }
    }

    fn of(form: LogIdForm) -> Result<Self, String> {
        Ok(Self { leader_id: LeaderId::of(form.leader_id)?, index: form.index })
    }
}

impl Formed for Vote {
    type Form = VoteForm;

    fn form(&self) -> VoteForm {
        VoteForm { leader_id: self.leader_id.form(), committed: self.committed }
    }

    fn of(form: VoteForm) -> Result<Self, String> {
        Ok(Self { leader_id: LeaderId::of(form.leader_id)?, committed: form.committed })
    }
}

impl Formed for Membership {
    type Form = MembershipForm;

    fn form(&self) -> MembershipForm {
        let nodes = self.nodes().map(|(node, peer)| (*node, peer.clone())).collect();
        MembershipForm { configs: self.get_joint_config().clone(), nodes }
    }

    fn of(form: MembershipForm) -> Result<Self, String> {
        // The empty membership, before the cluster is initialized.
        if form.configs.is_empty() && form.nodes.is_empty() {
            return Ok(Self::default());
        }
        Self::new(form.configs, form.nodes).map_err(|error| error.to_string())
    }
}

impl Formed for StoredMembership {
    type Form = StoredMembershipForm;

    fn form(&self) -> StoredMembershipForm {
        StoredMembershipForm { log_id: self.log_id().form(), membership: self.membership().form() }
    }

    fn of(form: StoredMembershipForm) -> Result<Self, String> {
        Ok(Self::new(Option::of(form.log_id)?, Membership::of(form.membership)?))
    }
}

impl Formed for SnapshotMeta {
    type Form = SnapshotMetaForm;

    fn form(&self) -> SnapshotMetaForm {
        SnapshotMetaForm {
            last_log_id: self.last_log_id.form(),
            last_membership: self.last_membership.form(),
            snapshot_id: String::new(),
        }
    }

    fn of(form: SnapshotMetaForm) -> Result<Self, String> {
        let last_membership = StoredMembership::of(form.last_membership)?;
        Ok(Self { last_log_id: Option::of(form.last_log_id)?, last_membership })
    }
}

impl Formed for VoteRequest<Types> {
    type Form = VoteRequestForm;

    fn form(&self) -> VoteRequestForm {
        VoteRequestForm {
            vote: self.vote.form(),
            last_log_id: self.last_log_id.form(),
            leadership_transfer: self.leadership_transfer,
        }
    }

    fn of(form: VoteRequestForm) -> Result<Self, String> {
        let request = Self::new(Vote::of(form.vote)?, Option::of(form.last_log_id)?);
        Ok(Self { leadership_transfer: form.leadership_transfer, ..request })
    }
}

impl Formed for VoteResponse<Types> {
    type Form = VoteResponseForm;

    fn form(&self) -> VoteResponseForm {
        VoteResponseForm {
            vote: self.vote.form(),
            vote_granted: self.vote_granted,
            last_log_id: self.last_log_id.form(),
        }
    }

    fn of(form: VoteResponseForm) -> Result<Self, String> {
        Ok(Self::new(Vote::of(form.vote)?, Option::of(form.last_log_id)?, form.vote_granted))
    }
}

impl Formed for AppendEntriesResponse<Types> {
    type Form = AppendAnswerForm;

    fn form(&self) -> AppendAnswerForm {
        match self {
            Self::Success => AppendAnswerForm::Success,
            Self::PartialSuccess(last) => AppendAnswerForm::PartialSuccess(last.form()),
            Self::Conflict => AppendAnswerForm::Conflict,
            Self::HigherVote(vote) => AppendAnswerForm::HigherVote(vote.form()),
        }
    }

    fn of(form: AppendAnswerForm) -> Result<Self, String> {
        Ok(match form {
            AppendAnswerForm::Success => Self::Success,
            AppendAnswerForm::PartialSuccess(last) => Self::PartialSuccess(Option::of(last)?),
            AppendAnswerForm::Conflict => Self::Conflict,
            AppendAnswerForm::HigherVote(vote) => Self::HigherVote(Vote::of(vote)?),
        })
    }
}

impl Formed for StreamAppendError<Types> {
    type Form = AppendErrorForm;

    fn form(&self) -> AppendErrorForm {
        match self {
            Self::Conflict(log_id) => AppendErrorForm::Conflict(log_id.form()),
            Self::HigherVote(vote) => AppendErrorForm::HigherVote(vote.form()),
        }
    }

    fn of(form: AppendErrorForm) -> Result<Self, String> {
        Ok(match form {
            AppendErrorForm::Conflict(log_id) => Self::Conflict(LogId::of(log_id)?),
            AppendErrorForm::HigherVote(vote) => Self::HigherVote(Vote::of(vote)?),
        })
    }
}

impl Formed for SnapshotResponse<Types> {
    type Form = SnapshotAnswerForm;

    fn form(&self) -> SnapshotAnswerForm {
        SnapshotAnswerForm { vote: self.vote.form() }
    }

    fn of(form: SnapshotAnswerForm) -> Result<Self, String> {
        Ok(Self::new(Vote::of(form.vote)?))
    }
}

impl Formed for TransferLeaderRequest<Types> {
    type Form = TransferForm;

    fn form(&self) -> TransferForm {
        TransferForm {
            from_leader: self.from_leader().form(),
            to_node_id: *self.to_node_id(),
            last_log_id: self.last_log_id().copied().form(),
        }
    }

    fn of(form: TransferForm) -> Result<Self, String> {
        Ok(Self::new(Vote::of(form.from_leader)?, form.to_node_id, Option::of(form.last_log_id)?))
    }
}

impl Formed for TransferLeaderResponse<Types> {
    type Form = Result<(), TransferErrorForm>;

    fn form(&self) -> Self::Form {
        match self {
            Ok(()) => Ok(()),
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                Err(TransferErrorForm::VoteChanged { expected: expected.form(), actual: actual.form() })
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                Err(TransferErrorForm::LogNotFlushed { expected: expected.form(), actual: actual.form() })
            }
        }
    }

    fn of(form: Self::Form) -> Result<Self, String> {
        Ok(match form {
            Ok(()) => Ok(()),
            Err(TransferErrorForm::VoteChanged { expected, actual }) => {
                Err(TransferLeaderError::VoteChanged {
                    expected: Vote::of(expected)?,
                    actual: Vote::of(actual)?,
                })
            }
            Err(TransferErrorForm::LogNotFlushed { expected, actual }) => {
                Err(TransferLeaderError::LogNotFlushed {
                    expected: Option::of(expected)?,
                    actual: Option::of(actual)?,
                })
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use super::*;

    fn is_written<T: Formed + PartialEq + Debug>(value: &T, json: &str) {
        assert_eq!(String::from_utf8(to_json(value).unwrap()).unwrap(), json);
        assert_eq!(from_json::<T>(json.as_bytes()).unwrap(), *value);
    }

    /// Compares exact bytes, because members of the first release read and write the same JSON.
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
        is_written(&AppendEntriesResponse::<Types>::Conflict, r#""Conflict""#);
        is_written(
            &AppendEntriesResponse::<Types>::HigherVote(vote),
            &format!(r#"{{"HigherVote":{vote_json}}}"#),
        );
        is_written(&StreamAppendError::<Types>::Conflict(log_id), &format!(r#"{{"Conflict":{id}}}"#));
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
