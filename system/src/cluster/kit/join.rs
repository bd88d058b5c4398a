//! Joining, and joining again: this node's side, and the leader's.
//!
//! A node asks for membership at every start, and again when it finds out that it was removed for its
//! silence; it goes on asking, with pauses that grow to [`LONGEST_PAUSE`], through any node it knows. One
//! that was removed on purpose, or whose name another machine has taken, stays out until it is started again.

use std::{
    path::Path,
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tracing::{error, info, warn};

use super::{ClusterKit, RETRY_PAUSE};
use crate::{
    client::PeerClient,
    command::{AddNode, LeaveReason, Operation, Outcome},
    error::ChangeError,
    name::default_node_name,
    node::{Member, Node, check_reachable},
    options::Settings,
    state::State,
};
use queuebench_raft::node::MembershipError;

const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// One that was a member already only waits for a leader.
const MEMBERS_PAUSE: Duration = Duration::from_secs(1);
/// How long the leader waits for its turn to change the membership.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a joining node waits for one answer; it then asks again, and the leader has got further
/// meanwhile.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Joins that one leader carries out at a time.
const ADMISSIONS_MAX: usize = 64;
const REDIRECTS_MAX: usize = 5;
const LOOK_PAUSE: Duration = Duration::from_millis(500);
const SILENCE: Duration = Duration::from_secs(2);
/// A known member that does not answer for so long has no cluster to join.
const FOUNDING_PATIENCE: Duration = Duration::from_secs(15);

/// The body of `/join`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct JoinRequest {
    pub(crate) node: Node,
    pub(crate) raft_addr: String,
    /// Absent in requests of others than the node itself, which is then asked for it.
    #[serde(default)]
    pub(crate) raft_id: u64,
    #[serde(default)]
    pub(crate) incarnation: Option<u64>,
    /// The cluster this node is meant for; absent if it was not told and joins whichever it is sent to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cluster_name: Option<String>,
}

/// What the leader answers to a request it took.
#[derive(Debug)]
pub(crate) enum JoinAnswer {
    Joined {
        cluster_id: String,
        node_count: usize,
    },
    /// Somebody else leads, or nobody.
    Elsewhere(Option<Node>),
    /// `failed to add to raft`.
    Raft(String),
    /// `failed to propose`.
    Proposal(ChangeError),
    /// The request itself is wrong.
    Invalid(String),
    /// The node is meant for another cluster.
    OtherCluster(String),
}

#[derive(Debug, Deserialize)]
struct Redirect {
    leader_ip: String,
}

impl ClusterKit {
    fn join_request(&self) -> JoinRequest {
        // A node that has the data of a cluster belongs to that one, whatever it was told since.
        let own = self.read(|state| Some(state.cluster()?.cluster_name.clone()));
        JoinRequest {
            node: self.node().clone(),
            raft_addr: self.0.settings.raft_addr.clone(),
            raft_id: self.0.raft.identity().node(),
            incarnation: Some(self.0.incarnation),
            cluster_name: own.or_else(|| self.0.settings.named_cluster().map(str::to_owned)),
        }
    }

    /// Takes a request as the leader: a vote first, then the listing, which is what everybody sees.
    pub(crate) async fn take_join(&self, mut request: JoinRequest) -> JoinAnswer {
        if let Err(error) = request.node.check() {
            return JoinAnswer::Invalid(error.to_string());
        }
        if let Err(error) = check_reachable("raft_addr", &request.raft_addr) {
            return JoinAnswer::Invalid(error.to_string());
        }
        if !self.is_leader() {
            return JoinAnswer::Elsewhere(self.leader());
        }
        let ours = self.read(|state| Some(state.cluster()?.cluster_name.clone()));
        if let (Some(ours), Some(meant)) = (ours, request.cluster_name.as_ref())
            && ours != *meant
        {
            let id = &request.node.id;
            return JoinAnswer::OtherCluster(format!(
                "this is cluster `{ours}`, but {id} is set up for cluster `{meant}`: correct its JoinAddr or its \
                 ClusterName"
            ));
        }
        if request.node.name.is_empty() {
            request.node.name = default_node_name(&request.node.id);
        }
        if request.raft_id == 0 {
            let Some(raft_id) = self.raft_id_of(&request.node).await else {
                let (id, address) = (&request.node.id, request.node.http_addr());
                return JoinAnswer::Raft(format!("no node {id} answers at {address}"));
            };
            request.raft_id = raft_id;
        }
        let deadline = Instant::now() + JOIN_TIMEOUT;
        let admission = loop {
            if let Some(admission) = Admission::begin(self, request.raft_id) {
                break admission;
            }
            if Instant::now() > deadline {
                return JoinAnswer::Raft("too many joins are under way".to_owned());
            }
            tokio::time::sleep(FIRST_PAUSE).await;
        };
        // In a task of its own: the joining node may be gone before it has caught up, and asks again.
        let (answer, answered) = oneshot::channel();
        let kit = self.clone();
        self.spawn(async move {
            let admitted = kit.admit(request).await;
            drop(admission);
            // Only fails when nobody waits any more.
            let _ = answer.send(admitted);
        });
        answered.await.unwrap_or(JoinAnswer::Elsewhere(None))
    }

    /// The Raft id of a node that somebody else asks to admit: as it says itself, or as it is listed.
    async fn raft_id_of(&self, node: &Node) -> Option<u64> {
        let asked = self.0.client.get(&node.http_addr(), "/health/detailed", SILENCE).await;
        let told = asked.ok().and_then(|answer| {
            // An address such as `:8080` may lead to another node than the one that is meant.
            let who: serde_json::Value = serde_json::from_slice(&answer.body).ok()?;
            answer.raft_id.filter(|_| who["node_id"] == node.id.as_str())
        });
        let listed = || self.read(|state| Some(state.members().get(&node.id)?.member.raft_id));
        told.or_else(listed)
    }

    async fn admit(&self, request: JoinRequest) -> JoinAnswer {
        let url = self.0.settings.raft_url(&request.raft_addr);
        let deadline = Instant::now() + JOIN_TIMEOUT;
        let members = || self.0.raft.status().members;
        while !members()
            .iter()
            .any(|member| member.node == request.raft_id && member.voter && member.url == url)
        {
            match self.0.raft.add_member(request.raft_id, &url, true).await {
                Ok(()) => break,
                Err(MembershipError::NotLeader(_)) => return JoinAnswer::Elsewhere(self.leader()),
                // Memberships change one at a time: wait for one's turn.
                Err(MembershipError::InProgress) if Instant::now() < deadline => {
                    tokio::time::sleep(FIRST_PAUSE).await;
                }
                Err(error) => return JoinAnswer::Raft(error.to_string()),
            }
        }
        let member = Member { node: request.node, raft_id: request.raft_id, raft_addr: request.raft_addr };
        let add = AddNode { member, incarnation: request.incarnation, last_seen: None };
        let mut added = self.change_here(Operation::AddNode(add.clone())).await;
        // A leader that has not announced itself yet is about to.
        while added == Err(ChangeError::NoLeader) && self.is_leader() && Instant::now() < deadline {
            tokio::time::sleep(RETRY_PAUSE).await;
            added = self.change_here(Operation::AddNode(add.clone())).await;
        }
        match added {
            Ok(Outcome::Joined { cluster_id, node_count }) => JoinAnswer::Joined { cluster_id, node_count },
            Ok(_) | Err(ChangeError::NoLeader) => JoinAnswer::Elsewhere(self.leader()),
            Err(error) => JoinAnswer::Proposal(error),
        }
    }

    /// Whom to ask, the likeliest first.
    pub(super) fn contacts(&self) -> Vec<String> {
        let me = self.node_id();
        let mut contacts: Vec<_> = self
            .leader()
            .into_iter()
            .filter(|leader| leader.id != *me)
            .map(|leader| leader.http_addr())
            .collect();
        contacts.extend(self.0.settings.options.join_addrs.iter().cloned());
        let others = self.snapshot();
        contacts.extend(others.nodes().iter().filter(|node| node.id != *me).map(|node| node.http_addr()));
        let mut seen = std::collections::BTreeSet::new();
        contacts.retain(|contact| *contact != self.node().http_addr() && seen.insert(contact.clone()));
        contacts
    }

    async fn ask_to_join(&self) -> Result<(), String> {
        let request = self.join_request();
        if self.is_leader() {
            return match self.take_join(request).await {
                JoinAnswer::Joined { .. } => Ok(()),
                other => Err(format!("{other:?}")),
            };
        }
        let mut last = "nobody to ask is known".to_owned();
        for contact in self.contacts() {
            match self.ask_one(contact, &request).await {
                Ok(()) => return Ok(()),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    async fn ask_one(&self, mut contact: String, request: &JoinRequest) -> Result<(), String> {
        for _ in 0..=REDIRECTS_MAX {
            let asked = self.0.client.post(&contact, "/join", request, ANSWER_TIMEOUT).await;
            let answer = asked.map_err(|error| error.to_string())?;
            let text = String::from_utf8_lossy(&answer.body);
            match answer.status {
                StatusCode::OK => return Ok(()),
                StatusCode::TEMPORARY_REDIRECT => {
                    let redirect: Redirect =
                        serde_json::from_str(&text).map_err(|error| error.to_string())?;
                    let leader = redirect.leader_ip;
                    let leader = if leader.starts_with(':') { format!("127.0.0.1{leader}") } else { leader };
                    if leader == self.node().http_addr() || leader == contact {
                        return Err(format!("{contact} redirects in a circle"));
                    }
                    contact = leader;
                }
                status => return Err(format!("{contact} answered {status}: {text}")),
            }
        }
        Err(format!("more than {REDIRECTS_MAX} redirects"))
    }

    /// What somebody else knows of this node's membership, if that is newer than its last join. Each look begins with
    /// another one: a member that was removed together with this node knows no more than it does.
    async fn listed_elsewhere(&self, since: u64, look: usize) -> Option<Listing> {
        let mut contacts = self.contacts();
        let first = look % contacts.len().max(1);
        contacts.rotate_left(first);
        for contact in contacts {
            let path = format!("/internal/listed?id={}", self.node_id());
            let Ok(answer) = self.0.client.get(&contact, &path, SILENCE).await else { continue };
            if let Ok(listing) = serde_json::from_slice::<Listing>(&answer.body)
                && listing.index >= since
            {
                return Some(listing);
            }
        }
        None
    }

    fn standing(&self, listing: &Listing, since: u64) -> Standing {
        match listing.raft_id {
            Some(raft_id) if raft_id == self.0.raft.identity().node() => Standing::Member,
            Some(_) if since > 0 && listing.index >= since => Standing::Replaced,
            _ if listing.left.is_some_and(|reason| reason != LeaveReason::HealthCheckFailure) => {
                Standing::Dismissed
            }
            _ => Standing::Missing,
        }
    }

    /// A position of the log at which this node has applied its join; 0 if it cannot tell.
    async fn joined_at(&self) -> u64 {
        self.catch_up().await.map_or(0, |()| self.read(State::applied_index))
    }

    pub(crate) fn listing(&self, id: &str) -> Listing {
        let Ok(id) = id.parse() else { return Listing::default() };
        self.read(|state| Listing {
            raft_id: state.members().get(&id).map(|record| record.member.raft_id),
            left: state.departed().get(&id).map(|gone| gone.reason),
            index: state.applied_index(),
        })
    }
}

/// What a node knows of another's membership.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Listing {
    raft_id: Option<u64>,
    left: Option<LeaveReason>,
    /// How far it has applied the log.
    #[serde(default)]
    index: u64,
}

/// What a node is to its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Member,
    /// Removed on purpose: it stays out.
    Dismissed,
    /// Removed for its silence, or not listed yet: it joins again.
    Missing,
    /// Another machine plays its part: two that took the name from one another would never end.
    Replaced,
}

/// A node that the leader is giving a vote, or has given one and is about to list.
pub(super) struct Admission {
    kit: ClusterKit,
    raft_id: u64,
}

impl Admission {
    /// None while the same node, or as many as there may be, are being admitted.
    pub(super) fn begin(kit: &ClusterKit, raft_id: u64) -> Option<Self> {
        let mut joining = kit.0.joining.lock();
        let begun = joining.len() < ADMISSIONS_MAX && joining.insert(raft_id);
        drop(joining);
        begun.then(|| Self { kit: kit.clone(), raft_id })
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.kit.0.joining.lock().remove(&self.raft_id);
    }
}

/// Whether this node is to begin a cluster: it knows nobody, or is to bootstrap and nobody it knows has one.
/// What is on its disk goes before either.
pub(super) async fn begins_a_cluster(settings: &Settings, client: &PeerClient) -> bool {
    let options = &settings.options;
    if options.join_addrs.is_empty() || !options.bootstrap {
        return options.join_addrs.is_empty();
    }
    if has_cluster(&options.data_dir) {
        return true;
    }
    let own = settings.node.http_addr();
    let mut silent = options.join_addrs.clone();
    silent.retain(|known| *known != own);
    // A node that does not answer may just be starting.
    let deadline = Instant::now() + FOUNDING_PATIENCE;
    while !silent.is_empty() {
        let asked = silent.drain(..).map(|known| {
            let client = client.clone();
            async move { (members_at(&client, &known).await, known) }
        });
        for (members, known) in join_all(asked).await {
            match members {
                Some(0) => {}
                Some(_) => {
                    info!(known, "there is a cluster already, this node joins it");
                    return false;
                }
                None => silent.push(known),
            }
        }
        if Instant::now() > deadline {
            warn!(?silent, "no answer, this node begins a cluster without them");
            return true;
        }
        if !silent.is_empty() {
            tokio::time::sleep(LOOK_PAUSE).await;
        }
    }
    true
}

/// How many members a node knows, itself included; none if it does not say. It is asked as by a probe: every node
/// answers those, whatever else it keeps from whom.
async fn members_at(client: &PeerClient, known: &str) -> Option<u64> {
    let answer = client.get(known, "/ready", SILENCE).await.ok()?;
    serde_json::from_slice::<serde_json::Value>(&answer.body).ok()?["nodes"].as_u64()
}

/// Whether a cluster is on this disk. A node that was never admitted has an identity there, but no cluster.
fn has_cluster(data_dir: &Path) -> bool {
    let Ok(meta) = std::fs::read(data_dir.join("raft/meta")) else { return false };
    // What cannot be read is reported when Raft starts on it.
    serde_json::from_slice(&meta).map_or(true, |meta: serde_json::Value| !meta["cluster"].is_null())
}

pub(super) async fn run(kit: ClusterKit) {
    let mut pause = FIRST_PAUSE;
    let mut silent_since = None;
    // Only what is said of a later position of the log is said of the present membership.
    let mut since = 0;
    // By the member that knew most so far.
    let mut told: Option<Listing> = None;
    let mut look = 0;
    while !kit.0.stopped() {
        if kit.0.joined.load(Ordering::Relaxed) {
            tokio::time::sleep(LOOK_PAUSE).await;
            if kit.leader().is_some() {
                silent_since = None;
            }
            let silence = *silent_since.get_or_insert_with(Instant::now);
            // A member that is removed while it cannot hear goes on believing in the leader it knew.
            let doubted = kit.0.doubted.swap(false, Ordering::Relaxed);
            let alone = silence.elapsed() > SILENCE && kit.leader().is_none();
            look += 1;
            let elsewhere = if doubted || alone { kit.listed_elsewhere(since, look).await } else { None };
            told = told.into_iter().chain(elsewhere).max_by_key(|listing| listing.index);
            let mine = kit.listing(kit.node_id().as_str());
            let newest = told.filter(|listing| listing.index > mine.index).unwrap_or(mine);
            let standing = kit.standing(&newest, since);
            if elsewhere.is_some() {
                kit.0.outcast.store(standing != Standing::Member, Ordering::Relaxed);
            }
            match standing {
                Standing::Member | Standing::Dismissed => {}
                Standing::Missing => {
                    warn!("this node was removed, it joins again");
                    kit.0.joined.store(false, Ordering::Relaxed);
                }
                Standing::Replaced => {
                    error!(
                        "another machine has joined under this id: this one stays out until its next start"
                    );
                    kit.0.replaced.store(true, Ordering::Relaxed);
                    return;
                }
            }
            continue;
        }
        match kit.ask_to_join().await {
            Ok(()) => {
                info!("this node is a member");
                since = kit.joined_at().await;
                told = None;
                kit.0.joined.store(true, Ordering::Relaxed);
                kit.0.outcast.store(false, Ordering::Relaxed);
                pause = FIRST_PAUSE;
            }
            Err(error) => {
                info!(%error, "not a member yet, will ask again");
                tokio::time::sleep(pause).await;
                let known = kit.read(|state| state.members().contains_key(kit.node_id()));
                pause = (pause * 2).min(if known { MEMBERS_PAUSE } else { LONGEST_PAUSE });
            }
        }
    }
}

#[cfg(test)]
mod tests;
