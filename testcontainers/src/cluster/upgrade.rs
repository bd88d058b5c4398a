//! The steps of a rolling upgrade that concern the whole cluster: its preparation, the order, and the waits.

use std::time::Duration;

use futures_util::future::{BoxFuture, LocalBoxFuture};
use tokio::time::{sleep, timeout};

use super::Cluster;
use crate::catalog::Release;
use crate::recipe::Members;
use crate::recipe::upgrade::Change;
use crate::request::FaultError;

/// Pause between two checks whether the members are ready for the change.
const INTERVAL: Duration = Duration::from_millis(200);
/// Without a leader after this time, any order will do.
const LEADER_LIMIT: Duration = Duration::from_secs(10);

/// One attempt at a step that the members at these hosts take together.
type Step = for<'a> fn(&'a dyn Members, &'a [String], &'a Change<'a>) -> BoxFuture<'a, Result<(), String>>;

impl Cluster {
    /// Does what the makers want done before the first member changes.
    pub fn prepare_upgrade<'a>(
        &'a self,
        from: &Release,
        to: &Release,
    ) -> LocalBoxFuture<'a, Result<(), FaultError>> {
        self.repeat(from, to, "prepared for the change", |kind, hosts, change| {
            kind.prepare_change(hosts, change)
        })
    }

    /// Waits until the cluster has followed its last member to the new release.
    pub fn confirm_upgrade<'a>(
        &'a self,
        from: &Release,
        to: &Release,
    ) -> LocalBoxFuture<'a, Result<(), FaultError>> {
        self.repeat(from, to, "brought to its new version", |kind, hosts, change| {
            kind.confirm_change(hosts, change)
        })
    }

    fn repeat<'a>(
        &'a self,
        from: &Release,
        to: &Release,
        verb: &'static str,
        step: Step,
    ) -> LocalBoxFuture<'a, Result<(), FaultError>> {
        let versions = from.numbers().zip(to.numbers());
        Box::pin(async move {
            let (Some(kind), Some((from, to))) = (self.kind(), versions) else { return Ok(()) };
            let hosts = self.hosts();
            let change = Change { first: &from, from: &from, to: &to };
            let mut reason = "no answer".to_owned();
            let done = async {
                while let Err(refusal) = step(kind, &hosts, &change).await {
                    reason = refusal;
                    sleep(INTERVAL).await;
                }
            };
            let ended = timeout(self.options.time_limit, done).await;
            ended.map_err(|_| FaultError::Refused { backend: self.backend, verb, reason })
        })
    }

    /// The member that changes last, so that the cluster elects a leader as seldom as possible.
    pub fn last_to_upgrade<'a>(&'a self, queue: &'a str) -> LocalBoxFuture<'a, Option<usize>> {
        Box::pin(async move {
            let endpoints = self.endpoints();
            let leader = match self.backend.recipe().replicas() {
                Some(replicas) => replicas.last_to_upgrade(&endpoints, queue),
                None => self.leader(),
            };
            timeout(LEADER_LIMIT, leader).await.ok().flatten()
        })
    }

    /// Runs the makers' check that the cluster can do without this member. Two members never can.
    pub fn until_spare(&self, member: usize) -> LocalBoxFuture<'_, Result<(), FaultError>> {
        let check = self.backend.recipe().upgrade_rules().await_spare.filter(|_| self.members.len() > 2);
        Box::pin(self.members[member].run_tool(check))
    }
}
