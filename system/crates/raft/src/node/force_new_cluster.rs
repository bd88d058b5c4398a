//! Forces a single-node cluster from a surviving disk, after the other members are permanently lost.
//!
//! The whole log is kept, including entries that this node does not know to be committed: a majority may have stored
//! them, and a client may have the acknowledgement. A membership of this node alone is appended, which is all that Raft
//! needs to continue. The cluster gets a new id, so that returning members of the old cluster are refused.

use std::collections::{BTreeMap, BTreeSet};

use openraft::{
    storage::{IOFlushed, RaftLogStorage as _},
    type_config::TypeConfigExt as _,
};

use super::StartError;
use crate::{
    identity::Identity,
    log::LogStore,
    types::{Entry, LeaderId, LogId, Membership, NodeId, Payload, Peer, Types, Vote},
};

/// A membership with this node as its only voter.
pub(crate) fn alone(node: NodeId, url: &str) -> Result<Membership, StartError> {
    let members = BTreeMap::from([(node, Peer { url: url.to_owned() })]);
    let membership = Membership::new(vec![BTreeSet::from([node])], members);
    membership.map_err(|error| StartError::Raft(error.to_string()))
}

/// Forces the new cluster only once while the setting stays on, so that an operator who forgets to unset it does not
/// lose the members that joined since.
pub(super) async fn force_once(
    wanted: bool,
    log: &mut LogStore,
    snapshot: Option<LogId>,
    identity: &Identity,
    url: &str,
) -> Result<(), StartError> {
    let done = identity.participation.was_forced();
    if wanted && done {
        tracing::warn!(
            "no new cluster is forced, because an earlier start with this setting created one; if the majority is \
             lost again, start once without the setting, stop the node, and start it again with the setting"
        );
    } else if wanted {
        make(log, snapshot, identity, url).await?;
        tracing::warn!(
            "this node is now a single-member cluster; other nodes must join with empty data directories"
        );
    }
    if wanted != done {
        identity.participation.set_forced(wanted)?;
    }
    Ok(())
}

async fn make(
    log: &mut LogStore,
    snapshot: Option<LogId>,
    identity: &Identity,
    url: &str,
) -> Result<(), StartError> {
    let failed = |error: std::io::Error| StartError::Raft(error.to_string());
    let in_log = log.get_log_state().await.map_err(failed)?.last_log_id;
    let Some(last) = in_log.max(snapshot) else {
        let what = "cannot force a new cluster: the data directory holds no log or snapshot";
        return Err(StartError::Config(what.into()));
    };
    identity.begin_cluster()?;
    if in_log < Some(last) {
        log.purge(last).await.map_err(failed)?;
    }
    let voted = log.vote().map_or(0, |vote| vote.leader_id.term);
    let leader_id = LeaderId { term: voted.max(last.leader_id.term) + 1, node_id: identity.node() };
    log.save_vote(&Vote { leader_id, committed: false }).await.map_err(failed)?;
    let entry = Entry {
        log_id: LogId { leader_id, index: last.index + 1 },
        payload: Payload::Membership(alone(identity.node(), url)?),
    };
    let (done, durable) = Types::oneshot();
    log.append([entry], IOFlushed::signal(done)).await.map_err(failed)?;
    durable.await.map_err(|_| StartError::Raft("the log ended".into()))?.map_err(failed)
}
