//! Members that have all moved find each other again.
//!
//! Where members are is part of the replicated state, and changes by a leader. When all come back at other addresses at
//! once, nobody reaches a majority, so that there is none. They then tell one another where they are: those they were
//! given to join by, those they knew, and those they hear of. Nobody is heeded while there is a leader, and a node that
//! answers at a told address still has to prove to be the member ([`queuebench_raft::identity`]).

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tracing::info;

use super::ClusterKit;
use crate::node::{check_address, check_reachable};

/// An election takes less.
const PATIENCE: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_secs(1);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// So many are asked at a time.
const ASKED_MAX: usize = 256;

/// Where a node is, and where it has met others.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct KnownAddresses {
    raft_id: u64,
    raft_addr: String,
    http_addr: String,
    #[serde(default)]
    others: BTreeSet<String>,
}

impl ClusterKit {
    pub(crate) fn whereabouts(&self) -> KnownAddresses {
        KnownAddresses {
            raft_id: self.0.raft.identity().node(),
            raft_addr: self.0.settings.raft_addr.clone(),
            http_addr: self.node().http_addr(),
            others: self.0.met.lock().values().cloned().collect(),
        }
    }

    /// Reaches a member where it says that it is, while there is no leader to know better.
    pub(crate) fn heed(&self, told: &KnownAddresses) {
        let sound = check_reachable("raft_addr", &told.raft_addr).is_ok()
            && check_address("http_addr", &told.http_addr).is_ok();
        if !sound || self.0.raft.leader().is_some() {
            return;
        }
        let url = self.0.settings.raft_url(&told.raft_addr);
        if self.0.raft.reach_at(told.raft_id, &url) {
            let before = self.0.met.lock().insert(told.raft_id, told.http_addr.clone());
            if before.as_ref() != Some(&told.http_addr) {
                info!(member = told.raft_id, at = told.http_addr, "a member says where it is");
            }
        }
    }

    /// Asks everybody who may know a member, and whom they name.
    async fn seek_members(&self) {
        let mut asked = BTreeSet::from([self.node().http_addr()]);
        let mut next: BTreeSet<String> =
            self.contacts().into_iter().chain(self.whereabouts().others).collect();
        while !next.is_empty() && asked.len() <= ASKED_MAX {
            let told = self.whereabouts();
            let questions = next.iter().take(ASKED_MAX).map(|address| {
                let path = "/internal/whereabouts";
                self.0.client.ask::<KnownAddresses>(address, path, &told, ANSWER_TIMEOUT)
            });
            // A peer that does not answer, or is an older node, is asked again next time.
            let answers: Vec<_> = join_all(questions).await.into_iter().flatten().collect();
            answers.iter().for_each(|answer| self.heed(answer));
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
        } else if led.elapsed() >= PATIENCE {
            kit.seek_members().await;
        }
    }
}
