//! Membership changes for clients, which identify members by name.

use std::time::Duration;

use bytes::Bytes;
use http::Method;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{client::HttpClient, service::Kv};
use queuebench_raft::{
    node::{Member, MembershipError},
    types::NodeId,
};

/// How long a new or moved member may take to say who it is.
const IDENTITY_TIMEOUT: Duration = Duration::from_secs(2);

/// A node's identity, which the leader fetches before it adds the node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Whoami {
    id: String,
    node: NodeId,
    cluster: Option<u64>,
}

/// A node that is to join.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewMember {
    pub(super) id: String,
    pub(super) url: String,
    #[serde(default)]
    pub(super) learner: bool,
}

/// Why a change was not made.
#[derive(Debug, thiserror::Error)]
pub(super) enum ChangeError {
    /// The request is invalid, or the node to add does not match it.
    #[error("{0}")]
    Request(String),
    #[error(transparent)]
    Membership(#[from] MembershipError),
}

impl Kv {
    pub(super) fn whoami(&self) -> Whoami {
        let identity = self.node().identity();
        Whoami { id: identity.name(), node: identity.node(), cluster: identity.cluster() }
    }

    fn must_lead(&self) -> Result<(), MembershipError> {
        let node = self.node();
        if node.leads() { Ok(()) } else { Err(MembershipError::NotLeader(node.leader())) }
    }

    fn member(&self, name: &str) -> Result<NodeId, MembershipError> {
        self.node().find_member(name).ok_or_else(|| MembershipError::NotFound(name.into()))
    }

    /// Fetches and checks the identity of the node at the URL of a new or moved member.
    async fn ask(&self, member: &NewMember, client: &HttpClient) -> Result<Whoami, ChangeError> {
        let url = member.url.trim_end_matches('/');
        let bad = |message: String| ChangeError::Request(message);
        let limit = self.node().timing().scaled(IDENTITY_TIMEOUT);
        let asked = client.send(Method::GET, &format!("{url}/raft/identity"), &[], Bytes::new(), limit).await;
        let answer = asked.map_err(|error| bad(format!("{url} does not answer: {error}")))?;
        let whoami: Whoami = serde_json::from_slice(&answer.body)
            .map_err(|error| bad(format!("{url} does not answer as a node would: {error}")))?;
        if whoami.id != member.id {
            return Err(bad(format!("the node at {url} is '{}', not '{}'", whoami.id, member.id)));
        }
        if whoami.cluster.is_some() && whoami.cluster != self.node().identity().cluster() {
            return Err(bad(format!("the node at {url} belongs to another cluster")));
        }
        Ok(whoami)
    }

    /// Adds a joining node, promotes a learner, or updates a member's URL.
    pub(super) async fn add(
        &self,
        member: &NewMember,
        client: &HttpClient,
    ) -> Result<Vec<Member>, ChangeError> {
        if let Some(leader) = self.node().leader().filter(|_| !self.node().leads()) {
            return Err(MembershipError::NotLeader(Some(leader)).into());
        }
        let whoami = self.ask(member, client).await?;
        let url = member.url.trim_end_matches('/');
        // If all members have moved, there is no leader to update their URLs. This member connects to the new URLs
        // first, and can then win an election.
        if self.node().leader().is_none() && self.node().override_address(whoami.node, url) {
            let began = Instant::now();
            while self.node().leader().is_none() && began.elapsed() < self.node().write_timeout() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        self.must_lead()?;
        let members = self.node().status().members;
        if let Some(other) = members.iter().find(|other| other.name == member.id && other.node != whoami.node)
        {
            let message = format!("'{}' is the member at {}; remove it first", other.name, other.url);
            return Err(MembershipError::Invalid(message).into());
        }
        if member.learner && members.iter().any(|known| known.node == whoami.node && known.voter) {
            let message = format!("'{}' has a vote; remove it first to have it back as a learner", member.id);
            return Err(MembershipError::Invalid(message).into());
        }
        self.node().add_member(whoami.node, url, !member.learner).await?;
        Ok(self.node().status().members)
    }

    pub(super) async fn remove(&self, name: &str) -> Result<Vec<Member>, ChangeError> {
        self.must_lead()?;
        self.node().remove_member(self.member(name)?).await?;
        Ok(self.node().status().members)
    }

    pub(super) async fn transfer(&self, to: &str) -> Result<Vec<Member>, ChangeError> {
        self.must_lead()?;
        self.node().transfer(self.member(to)?).await?;
        Ok(self.node().status().members)
    }
}
