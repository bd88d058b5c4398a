//! Joining and rejoining, on the joining node and on the leader.
//!
//! A node requests membership at every start, and again when it learns that it was removed for failed health checks. It
//! retries through every node it knows, with a backoff of up to [`LONGEST_PAUSE`]. A node that was removed on purpose,
//! or whose id another machine has taken, stays out until it is restarted.

use std::{path::Path, sync::atomic::Ordering, time::Duration};

use futures_util::future::join_all;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use tokio::{sync::oneshot, time::Instant};
use tracing::{error, info, warn};

use super::{ClusterKit, RETRY_PAUSE};
use crate::{
    client::PeerClient,
    command::{AddNode, CommandOutput, LeaveReason, Operation},
    error::ChangeError,
    name::{NodeId, default_node_name},
    node::{Member, Node, check_reachable, with_host},
    options::Settings,
    state::State,
};
use queuebench_raft::node::{MembershipError, Role};

const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// The maximum backoff of an existing member, which only waits for a leader.
const MEMBERS_PAUSE: Duration = Duration::from_secs(1);
/// How long the leader retries a step of a join that it cannot take yet.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout of one join request. The node then retries, while the leader continues the join.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// After this long the leader tells a node that its join goes on, before the node's request times out.
const NODES_WAIT: Duration = Duration::from_secs(8);
/// The same for a third party, before the route times out.
const THIRD_PARTYS_WAIT: Duration = Duration::from_secs(55);
/// Maximum number of concurrent joins on a leader.
const ADMISSIONS_MAX: usize = 64;
const REDIRECTS_MAX: usize = 5;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// A bootstrapping node assumes that a known member has no cluster if it does not respond for this long.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(15);

/// The body of `/join`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct JoinRequest {
    pub(crate) node: Node,
    pub(crate) raft_addr: String,
    /// Absent if a third party sent the request. The leader then asks the node for it.
    #[serde(default)]
    pub(crate) raft_id: u64,
    #[serde(default)]
    pub(crate) incarnation: Option<u64>,
    /// The cluster that the node is configured for. If absent, the node joins any cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cluster_name: Option<String>,
}

/// The result of a join request.
#[derive(Debug)]
pub(crate) enum JoinAnswer {
    Joined {
        cluster_id: String,
        node_count: usize,
    },
    /// This node is not the leader. Holds the leader, if known.
    Elsewhere(Option<Node>),
    /// The join is not done yet, and goes on.
    UnderWay(String),
    /// `failed to add to raft`.
    Raft(String),
    /// `failed to propose`.
    Proposal(ChangeError),
    /// The request is invalid.
    Invalid(String),
    /// The node is configured for another cluster.
    OtherCluster(String),
}

#[derive(Debug, Deserialize)]
struct Redirect {
    leader_ip: String,
}

impl ClusterKit {
    fn join_request(&self) -> JoinRequest {
        // The cluster name in the node's data takes precedence over the configured one.
        let own = self.read(|state| Some(state.cluster()?.cluster_name.clone()));
        JoinRequest {
            node: self.node().clone(),
            raft_addr: self.0.settings.raft_addr.clone(),
            raft_id: self.0.raft.identity().node(),
            incarnation: Some(self.0.incarnation),
            cluster_name: own.or_else(|| self.0.settings.named_cluster().map(str::to_owned)),
        }
    }

    /// Handles a join on the leader: makes the node a voter, then adds it to the member list that all nodes see.
    pub(crate) async fn handle_join(&self, mut request: JoinRequest) -> JoinAnswer {
        if let Err(error) =
            request.node.check().and_then(|()| check_reachable("raft_addr", &request.raft_addr))
        {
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
        let wait = if request.raft_id == 0 { THIRD_PARTYS_WAIT } else { self.scaled(NODES_WAIT) };
        let deadline = Instant::now() + wait;
        if request.raft_id == 0 {
            let Some(raft_id) = self.raft_id_of(&request.node).await else {
                let (id, address) = (&request.node.id, request.node.http_addr());
                return JoinAnswer::Raft(format!("no node {id} answers at {address}"));
            };
            request.raft_id = raft_id;
        }
        let id = request.node.id.clone();
        let raft_id = request.raft_id;
        let answer = tokio::time::timeout_at(deadline, self.admit_in_turn(request)).await;
        answer.unwrap_or_else(|_| self.unfinished(&id, raft_id))
    }

    /// Why a join has no result yet.
    fn unfinished(&self, id: &NodeId, raft_id: u64) -> JoinAnswer {
        if !self.0.joining.lock().contains(&raft_id) {
            return JoinAnswer::Raft("too many joins are under way".to_owned());
        }
        let status = self.0.raft.status();
        let learner = status.members.iter().find(|member| member.node == raft_id && !member.voter);
        JoinAnswer::UnderWay(match learner {
            Some(learner) => format!(
                "the join of {id} goes on while it catches up; it has {} of {} entries",
                learner.matched_index.unwrap_or(0),
                status.last_log_index.unwrap_or(0)
            ),
            None => format!("the join of {id} goes on"),
        })
    }

    /// Waits for an earlier join of this node, and for room among the others. The caller must limit that wait.
    async fn admit_in_turn(&self, request: JoinRequest) -> JoinAnswer {
        let admission = loop {
            if let Some(admission) = Admission::begin(self, request.raft_id) {
                break admission;
            }
            tokio::time::sleep(FIRST_PAUSE).await;
        };
        // Spawn a task, so that the join continues if the node disconnects before it has caught up. It will retry.
        let (answer, answered) = oneshot::channel();
        let kit = self.clone();
        self.spawn(async move {
            let admitted = kit.admit(request).await;
            drop(admission);
            // Fails only if the request was dropped.
            let _ = answer.send(admitted);
        });
        answered.await.unwrap_or(JoinAnswer::Elsewhere(None))
    }

    /// Finds the Raft id for a third party's join request: asks the node, then falls back to the member list.
    async fn raft_id_of(&self, node: &Node) -> Option<u64> {
        let asked = self.0.client.get(&node.http_addr(), "/health/detailed", self.scaled(PEER_TIMEOUT)).await;
        let reported = asked.ok().and_then(|answer| {
            // An address such as `:8080` may reach a different node than intended.
            let who: serde_json::Value = serde_json::from_slice(&answer.body).ok()?;
            answer.raft_id.filter(|_| who["node_id"] == node.id.as_str())
        });
        reported.or_else(|| self.read(|state| state.raft_id_of(&node.id)))
    }

    async fn admit(&self, request: JoinRequest) -> JoinAnswer {
        let url = self.0.settings.raft_url(&request.raft_addr);
        let deadline = Instant::now() + self.scaled(JOIN_TIMEOUT);
        let members = || self.0.raft.status().members;
        while !members()
            .iter()
            .any(|member| member.node == request.raft_id && member.voter && member.url == url)
        {
            match self.0.raft.add_member(request.raft_id, &url, true).await {
                Ok(()) => break,
                Err(MembershipError::NotLeader(_)) => return JoinAnswer::Elsewhere(self.leader()),
                // Other membership changes came first, and take long.
                Err(MembershipError::InProgress) if Instant::now() < deadline => {
                    tokio::time::sleep(FIRST_PAUSE).await;
                }
                Err(error) => return JoinAnswer::Raft(error.to_string()),
            }
        }
        let member = Member { node: request.node, raft_id: request.raft_id, raft_addr: request.raft_addr };
        let add = AddNode { member, incarnation: request.incarnation, last_seen: None };
        // Catching up may have taken any time.
        let deadline = Instant::now() + self.scaled(JOIN_TIMEOUT);
        let mut added = self.change_here(Operation::AddNode(add.clone())).await;
        // A new leader refuses changes until it has announced itself, so retry.
        while added == Err(ChangeError::NoLeader) && self.is_leader() && Instant::now() < deadline {
            tokio::time::sleep(RETRY_PAUSE).await;
            added = self.change_here(Operation::AddNode(add.clone())).await;
        }
        match added {
            Ok(CommandOutput::Joined { cluster_id, node_count }) => {
                JoinAnswer::Joined { cluster_id, node_count }
            }
            Ok(_) | Err(ChangeError::NoLeader) => JoinAnswer::Elsewhere(self.leader()),
            Err(error) => JoinAnswer::Proposal(error),
        }
    }

    /// The addresses to contact, the leader's first.
    pub(super) fn contacts(&self) -> Vec<String> {
        let me = self.node_id();
        let leader = self.leader().filter(|leader| leader.id != *me);
        let mut contacts: Vec<_> = leader.iter().map(Node::http_addr).collect();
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
            return match self.handle_join(request).await {
                JoinAnswer::Joined { .. } => Ok(()),
                other => Err(format!("{other:?}")),
            };
        }
        let mut last = "no member address is known".to_owned();
        for contact in self.contacts() {
            match self.ask_one(contact, &request).await {
                Ok(()) => return Ok(()),
                // A leader is at work on this node's join, and the other contacts would only redirect to it.
                Err(error) if self.is_catching_up() => return Err(error),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Whether a leader is sending this node the log, before the node gets its vote.
    pub(super) fn is_catching_up(&self) -> bool {
        let status = self.0.raft.status();
        !self.0.joined.load(Ordering::Relaxed) && status.role == Role::Learner && status.leader.is_some()
    }

    /// Whether this node and all its contacts that answer only wait to join a cluster. A founder that is starting reports
    /// no member count, and so does not count as one that answers.
    async fn all_only_join(&self) -> bool {
        if self.read(|state| !state.members().is_empty()) {
            return false;
        }
        let contacts = self.contacts();
        let asked = join_all(contacts.iter().map(|contact| members_at(&self.0.client, contact))).await;
        let counts: Vec<u64> = asked.into_iter().flatten().collect();
        (contacts.is_empty() || !counts.is_empty()) && counts.iter().all(|members| *members == 0)
    }

    async fn ask_one(&self, mut contact: String, request: &JoinRequest) -> Result<(), String> {
        for _ in 0..=REDIRECTS_MAX {
            let asked = self.0.client.post(&contact, "/join", request, self.scaled(ANSWER_TIMEOUT)).await;
            let answer = asked.map_err(|error| error.to_string())?;
            let text = String::from_utf8_lossy(&answer.body);
            match answer.status {
                StatusCode::OK => return Ok(()),
                StatusCode::TEMPORARY_REDIRECT => {
                    let redirect: Redirect =
                        serde_json::from_str(&text).map_err(|error| error.to_string())?;
                    let leader = with_host(&redirect.leader_ip);
                    if leader == self.node().http_addr() || leader == contact {
                        return Err(format!("{contact} redirects in a loop"));
                    }
                    contact = leader;
                }
                status => return Err(format!("{contact} answered {status}: {text}")),
            }
        }
        Err(format!("more than {REDIRECTS_MAX} redirects"))
    }

    /// Asks other nodes about this node's membership, and ignores responses from before log index `since`. Each call
    /// starts at a different contact, because a member that was removed together with this node is just as stale.
    async fn listed_elsewhere(&self, since: u64, attempt: usize) -> Option<Listing> {
        let mut contacts = self.contacts();
        let first = attempt % contacts.len().max(1);
        contacts.rotate_left(first);
        for contact in contacts {
            let path = format!("/internal/listed?id={}", self.node_id());
            let Ok(answer) = self.0.client.get(&contact, &path, self.scaled(PEER_TIMEOUT)).await else {
                continue;
            };
            if let Ok(listing) = serde_json::from_slice::<Listing>(&answer.body)
                && listing.index >= since
            {
                return Some(listing);
            }
        }
        None
    }

    fn member_status(&self, listing: &Listing, since: u64) -> MemberStatus {
        match listing.raft_id {
            Some(raft_id) if raft_id == self.0.raft.identity().node() => MemberStatus::Member,
            Some(_) if since > 0 && listing.index >= since => MemberStatus::Replaced,
            _ if listing.left.is_some_and(|reason| reason != LeaveReason::HealthCheckFailure) => {
                MemberStatus::Removed
            }
            _ => MemberStatus::Missing,
        }
    }

    /// A log index at which this node has applied its join, or 0 if unknown.
    async fn joined_at(&self) -> u64 {
        self.catch_up().await.map_or(0, |()| self.read(State::applied_index))
    }

    pub(crate) fn listing(&self, id: &str) -> Listing {
        let Ok(id) = id.parse() else { return Listing::default() };
        self.read(|state| Listing {
            raft_id: state.raft_id_of(&id),
            left: state.departed().get(&id).map(|gone| gone.reason),
            index: state.applied_index(),
        })
    }
}

/// One node's view of a node's membership.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Listing {
    raft_id: Option<u64>,
    left: Option<LeaveReason>,
    /// The applied index of the node that holds this view.
    index: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MemberStatus {
    Member,
    /// Removed on purpose: it stays out.
    Removed,
    /// Removed for failed health checks, or not added yet: it joins again.
    Missing,
    /// Another machine has taken its id. It stays out, or the two would replace each other forever.
    Replaced,
}

/// A guard for a join in progress, held until the node is both a voter and a member.
pub(super) struct Admission {
    kit: ClusterKit,
    raft_id: u64,
}

impl Admission {
    /// Returns `None` if this node is already joining, or the limit on concurrent joins is reached.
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

/// Whether to bootstrap a cluster: the node has no join address, or `bootstrap` is set and no known node has a cluster.
/// An existing cluster on disk takes precedence over both.
pub(super) async fn should_bootstrap(settings: &Settings, client: &PeerClient) -> bool {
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
    let deadline = Instant::now() + client.timing.scaled(BOOTSTRAP_TIMEOUT);
    while !silent.is_empty() {
        let asked = silent.drain(..).map(|known| async move { (members_at(client, &known).await, known) });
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
            warn!(?silent, "known nodes did not answer; this node bootstraps a cluster without them");
            return true;
        }
        if !silent.is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    true
}

/// The member count that a node reports, or `None` if it reports none. Uses `/ready`, which needs no credentials.
async fn members_at(client: &PeerClient, known: &str) -> Option<u64> {
    let answer = client.get(known, "/ready", client.timing.scaled(PEER_TIMEOUT)).await.ok()?;
    serde_json::from_slice::<serde_json::Value>(&answer.body).ok()?["nodes"].as_u64()
}

/// Whether the data directory holds a cluster. A node that was never admitted has an identity but no cluster.
pub(super) fn has_cluster(data_dir: &Path) -> bool {
    let Ok(meta) = std::fs::read(data_dir.join("raft/meta")) else { return false };
    // Raft reports a corrupt file when it starts.
    serde_json::from_slice(&meta).map_or(true, |meta: serde_json::Value| !meta["cluster"].is_null())
}

pub(super) async fn run(kit: ClusterKit) {
    let mut pause = FIRST_PAUSE;
    let mut silent_since = None;
    // The log index of the last join. Older listings describe an earlier membership.
    let mut since = 0;
    // The newest listing received from another member.
    let mut reported: Option<Listing> = None;
    let mut attempt = 0;
    let mut has_warned = false;
    while !kit.0.stopped() {
        if kit.0.joined.load(Ordering::Relaxed) {
            tokio::time::sleep(POLL_INTERVAL).await;
            if kit.leader().is_some() {
                silent_since = None;
            }
            let silence = *silent_since.get_or_insert_with(Instant::now);
            // A member that is removed while partitioned still believes in its last leader.
            let report_rejected = kit.0.report_rejected.swap(false, Ordering::Relaxed);
            let alone = silence.elapsed() > kit.scaled(PEER_TIMEOUT) && kit.leader().is_none();
            attempt += 1;
            let elsewhere =
                if report_rejected || alone { kit.listed_elsewhere(since, attempt).await } else { None };
            reported = reported.into_iter().chain(elsewhere).max_by_key(|listing| listing.index);
            let mine = kit.listing(kit.node_id().as_str());
            let newest = reported.filter(|listing| listing.index > mine.index).unwrap_or(mine);
            let member_status = kit.member_status(&newest, since);
            if elsewhere.is_some() {
                kit.0.unlisted.store(member_status != MemberStatus::Member, Ordering::Relaxed);
            }
            match member_status {
                MemberStatus::Member | MemberStatus::Removed => {}
                MemberStatus::Missing => {
                    warn!("this node was removed, it joins again");
                    kit.0.joined.store(false, Ordering::Relaxed);
                }
                MemberStatus::Replaced => {
                    error!(
                        "another machine has joined under this id: this node does not rejoin until it is restarted"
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
                reported = None;
                kit.0.joined.store(true, Ordering::Relaxed);
                kit.0.unlisted.store(false, Ordering::Relaxed);
                pause = FIRST_PAUSE;
            }
            Err(error) => {
                info!(%error, "not a member yet, will ask again");
                // A founder needs a moment to elect itself, so the first attempts prove nothing.
                if pause >= MEMBERS_PAUSE && !has_warned && kit.all_only_join().await {
                    has_warned = true;
                    warn!(
                        asked = kit.0.settings.options.join_addrs.join(","),
                        "no node that answers has a cluster, and this node only joins one; to found a cluster, start \
                         one node with BOOTSTRAP=true or without JOIN_ADDR"
                    );
                }
                tokio::time::sleep(pause).await;
                let known = kit.read(|state| state.members().contains_key(kit.node_id()));
                pause = (pause * 2).min(if known { MEMBERS_PAUSE } else { LONGEST_PAUSE });
            }
        }
    }
}

#[cfg(test)]
mod tests;
