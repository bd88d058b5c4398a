//! The steps of a rolling upgrade that concern the whole cluster: its preparation, the order, and the waits.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::time::{sleep, timeout};

use super::Cluster;
use crate::error::{FaultError, StartError};
use crate::upgrade::{Change, Release};

/// Pause between two checks whether the members are ready for the change.
const INTERVAL: Duration = Duration::from_millis(200);
/// Without a leader after this time, any order will do.
const LEADER_LIMIT: Duration = Duration::from_secs(10);

impl Cluster {
    /// Does what the makers want done before the first member changes.
    #[doc(hidden)]
    pub fn prepare_upgrade<'a>(
        &'a self,
        from: &Release,
        to: &Release,
    ) -> LocalBoxFuture<'a, Result<(), FaultError>> {
        let versions = from.numbers().zip(to.numbers());
        Box::pin(async move {
            let (Some(kind), Some((from, to))) = (self.kind(), versions) else { return Ok(()) };
            let hosts = self.hosts();
            let change = Change { first: &from, from: &from, to: &to };
            let mut reason = "no answer".to_owned();
            let prepared = async {
                while let Err(refusal) = kind.prepare_change(&hosts, &change).await {
                    reason = refusal;
                    sleep(INTERVAL).await;
                }
            };
            let ended = timeout(self.options.time_limit, prepared).await;
            ended.map_err(|_| FaultError::Refused {
                backend: self.backend,
                verb: "prepared for the change",
                reason,
            })
        })
    }

    /// The member that changes last, so that the cluster elects a leader as seldom as possible.
    #[doc(hidden)]
    pub fn last_to_upgrade<'a>(&'a self, queue: &'a str) -> LocalBoxFuture<'a, Option<usize>> {
        Box::pin(async move {
            let leader = match self.backend.recipe().replicas() {
                Some(replicas) => replicas.last_to_upgrade(&self.members, queue),
                None => self.leader(),
            };
            timeout(LEADER_LIMIT, leader).await.ok().flatten()
        })
    }

    /// Waits until the cluster can do without the next member.
    #[doc(hidden)]
    pub fn until_caught_up(&self) -> LocalBoxFuture<'_, Result<(), StartError>> {
        Box::pin(async move {
            self.until_in_sync().await?;
            sleep(self.backend.recipe().upgrade_rules().catch_up).await;
            Ok(())
        })
    }
}
