//! Keeps a founder that has lost its disk from founding a second cluster.
//!
//! A founder usually has no join address. With an empty data directory it cannot tell its first start from a later one,
//! and it knows nobody to ask. So the members watch its address, and invite a node that starts there. A node that would
//! bootstrap listens for an invitation first.
//!
//! A founder that no member reaches within [`LISTEN_TIME`] still bootstraps. Join addresses close that gap.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tracing::{info, warn};

use super::{ClusterKit, join::has_cluster};
use crate::{
    node::{check_address, with_host},
    options::{Options, Settings},
};
use queuebench_raft::{disk::replace, identity::founder_id, timing::Timing};

/// The route of invitations. Only a node that is starting has it.
pub(crate) const PATH: &str = "/internal/invitation";
/// How long a node listens before it bootstraps. A member looks at least twice in this time.
const LISTEN_TIME: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(300);
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
/// How many members watch beside the leader. A cluster that has lost its majority has no leader.
const WATCHERS: usize = 3;
/// Holds the founder's HTTP address, which the replicated state forgets with the founder's removal.
const FILE_NAME: &str = "founder";

/// A member's call to join its cluster.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Invitation {
    http_addr: String,
    cluster_name: String,
}

/// Receives invitations while a node starts.
#[derive(Debug)]
pub(crate) struct Invitations {
    pub(crate) options: Options,
    named_cluster: Option<String>,
    /// The HTTP address of a member that has invited this node.
    inviter: watch::Sender<Option<String>>,
}

impl Invitations {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            options: settings.options.clone(),
            named_cluster: settings.named_cluster().map(str::to_owned),
            inviter: watch::Sender::new(None),
        }
    }

    /// Notes an invitation, unless this node is set up for another cluster.
    pub(crate) fn receive(&self, invitation: Invitation) {
        let is_ours = self.named_cluster.as_ref().is_none_or(|name| *name == invitation.cluster_name);
        if is_ours && check_address("http_addr", &invitation.http_addr).is_ok() {
            self.inviter.send_replace(Some(invitation.http_addr));
        }
    }

    /// The address of a member to join. Waits only if this node would otherwise bootstrap without asking anybody.
    pub(super) async fn wait(&self, timing: Timing) -> Option<String> {
        let options = &self.options;
        // No member can know a port that the system has just chosen.
        let has_new_address = options.http_addr.ends_with(":0");
        if !options.join_addrs.is_empty()
            || has_new_address
            || options.restore.is_some()
            || has_cluster(&options.data_dir)
        {
            return None;
        }
        let mut inviter = self.inviter.subscribe();
        let invited =
            tokio::time::timeout(timing.scaled(LISTEN_TIME), inviter.wait_for(Option::is_some)).await;
        let member = invited.ok()?.ok()?.clone()?;
        info!(member, "there is a cluster already, this node joins it");
        Some(member)
    }
}

impl ClusterKit {
    /// The founder's HTTP address, while the founder is a member.
    fn listed_founder(&self) -> Option<String> {
        self.read(|state| {
            let mut members = state.members().values().map(|record| &record.member);
            let founder = members
                .find(|member| member.raft_id == founder_id(&self.0.settings.raft_url(&member.raft_addr)));
            founder.map(|member| member.node.http_addr())
        })
    }

    /// This node's invitation, if it is one of the members that watch.
    fn invitation(&self) -> Option<Invitation> {
        let leads = self.is_leader();
        self.read(|state| {
            let watches = leads || state.members().keys().take(WATCHERS).any(|id| id == self.node_id());
            let cluster_name = state.cluster().filter(|_| watches)?.cluster_name.clone();
            Some(Invitation { http_addr: self.node().http_addr(), cluster_name })
        })
    }

    async fn invite_if_starting(&self, address: &str, invitation: &Invitation) {
        // The address may have passed to a stranger, so the look carries no secret.
        let looked =
            self.0.client.without_secret().get(address, "/health", self.scaled(ANSWER_TIMEOUT)).await;
        if looked.is_ok_and(|answer| answer.raft_id == Some(0)) {
            // The next round repeats an invitation that is lost.
            let _ = self.0.client.post(address, PATH, invitation, self.scaled(ANSWER_TIMEOUT)).await;
        }
    }
}

/// Watches the founder's address. Also watches the first join address, which is the founder's in most setups.
pub(super) async fn run(kit: ClusterKit) {
    let options = &kit.0.settings.options;
    let file = options.data_dir.join(FILE_NAME);
    let mut founder = std::fs::read_to_string(&file).ok();
    let mut seen_version = None;
    loop {
        let version = kit.topology().version();
        if seen_version.replace(version) != Some(version)
            && let Some(listed) = kit.listed_founder()
            && founder.as_ref() != Some(&listed)
        {
            founder = Some(listed.clone());
            let file = file.clone();
            if let Ok(Err(error)) =
                tokio::task::spawn_blocking(move || replace(&file, listed.as_bytes())).await
            {
                warn!(%error, "cannot store the founder's address; this node forgets it at its next start");
            }
        }
        if let Some(invitation) = kit.invitation() {
            let mut addresses: BTreeSet<_> =
                founder.iter().chain(options.join_addrs.first()).map(|address| with_host(address)).collect();
            addresses.remove(&invitation.http_addr);
            join_all(addresses.iter().map(|address| kit.invite_if_starting(address, &invitation))).await;
        }
        tokio::time::sleep(PAUSE).await;
    }
}
