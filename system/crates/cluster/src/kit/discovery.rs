//! Address discovery for members that have all changed their addresses.
//!
//! Member addresses are replicated state, so changing one needs a leader. If all members restart at new addresses at
//! once, none reaches a quorum and no leader is elected. Members then exchange addresses with their join addresses, the
//! members they knew, and any they learn of. A node ignores these announcements while it has a leader. A node at an
//! announced address must still prove that it is the member ([`queuebench_raft::identity`]).

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tracing::info;

use super::ClusterKit;
use crate::node::{check_address, check_reachable};

/// How long a node goes without a leader before it starts discovery. Longer than an election.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_secs(1);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of concurrent requests.
const CONTACTS_MAX: usize = 256;

/// A node's own addresses, and the HTTP addresses that it has learned from others.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct KnownAddresses {
    raft_id: u64,
    raft_addr: String,
    http_addr: String,
    others: BTreeSet<String>,
}

impl ClusterKit {
    pub(crate) fn known_addresses(&self) -> KnownAddresses {
        KnownAddresses {
            raft_id: self.0.raft.identity().node(),
            raft_addr: self.0.settings.raft_addr.clone(),
            http_addr: self.node().http_addr(),
            others: self.0.learned_addrs.lock().values().cloned().collect(),
        }
    }

    /// Uses the address that a member announces, but only while there is no leader.
    pub(crate) fn learn_address(&self, peer: &KnownAddresses) {
        let valid = check_reachable("raft_addr", &peer.raft_addr).is_ok()
            && check_address("http_addr", &peer.http_addr).is_ok();
        if !valid || self.0.raft.leader().is_some() {
            return;
        }
        let url = self.0.settings.raft_url(&peer.raft_addr);
        if self.0.raft.override_address(peer.raft_id, &url) {
            let before = self.0.learned_addrs.lock().insert(peer.raft_id, peer.http_addr.clone());
            if before.as_ref() != Some(&peer.http_addr) {
                info!(member = peer.raft_id, at = peer.http_addr, "a member announced its address");
            }
        }
    }

    /// Exchanges addresses with all contacts, and then with the nodes that they name.
    async fn discover_members(&self) {
        let mut asked = BTreeSet::from([self.node().http_addr()]);
        let mut next: BTreeSet<String> =
            self.contacts().into_iter().chain(self.known_addresses().others).collect();
        while !next.is_empty() && asked.len() <= CONTACTS_MAX {
            let own = self.known_addresses();
            let questions = next.iter().take(CONTACTS_MAX).map(|address| {
                let path = "/internal/whereabouts";
                self.0.client.ask::<KnownAddresses>(address, path, &own, self.scaled(ANSWER_TIMEOUT))
            });
            // A peer that does not answer is asked again next time.
            let answers: Vec<_> = join_all(questions).await.into_iter().flatten().collect();
            answers.iter().for_each(|answer| self.learn_address(answer));
            asked.append(&mut next);
            next = answers.into_iter().flat_map(|answer| answer.others).collect();
            next.retain(|address| !asked.contains(address) && check_address("address", address).is_ok());
        }
    }
}

pub(super) async fn run(kit: ClusterKit) {
    let mut led = Instant::now();
    loop {
        tokio::time::sleep(PAUSE).await;
        if kit.0.raft.leader().is_some() || kit.0.raft.status().members.is_empty() {
            led = Instant::now();
        } else if led.elapsed() >= kit.scaled(LEADERLESS_TIMEOUT) {
            kit.discover_members().await;
        }
    }
}
