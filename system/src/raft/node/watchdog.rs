//! Watches for what Raft itself does not notice.
//!
//! A disk that hangs does not stop heartbeats, so nobody would elect another leader: when a flush takes
//! longer than four election timeouts, a leader hands leadership over; after twenty the node counts as failed.
//! A log or core that failed makes the node fail at once. A leader ends membership changes that another left
//! halfway. Also notes how far peers and the state are behind.

use std::{
    collections::BTreeSet,
    io,
    sync::{Arc, Weak, atomic::Ordering},
    thread,
    time::Duration,
};

use futures_util::FutureExt as _;
use openraft::rt::WatchReceiver;
use tokio::sync::watch;

use super::{Node, Role};
use crate::{
    log::LogHandle,
    machine::Machine,
    types::{LogId, NodeId},
};
use queuebench_service::telemetry::metrics::Registry;

const PERIOD: Duration = Duration::from_millis(100);
const STEP_DOWN_AFTER: u32 = 4;
const FAIL_AFTER: u32 = 20;

pub(super) async fn run<M: Machine>(
    node: Weak<Node<M>>,
    registry: Arc<Registry>,
    fatal: watch::Sender<Option<String>>,
) {
    let mut ticks = tokio::time::interval(PERIOD);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut handed_over = false;
    let mut last_leader = None;
    let mut shown = BTreeSet::new();
    loop {
        ticks.tick().await;
        let Some(node) = node.upgrade() else { return };
        if node.stop.is_cancelled() {
            return;
        }
        if let Some(reason) = failure(&node) {
            tracing::error!(%reason, "this node has failed");
            fatal.send_replace(Some(reason));
            return;
        }
        let age = node.log.lock().as_ref().and_then(|log| log.flush_age()).unwrap_or_default();
        if age < node.election_timeout * STEP_DOWN_AFTER {
            handed_over = false;
        } else if node.leads() && !handed_over {
            handed_over = true;
            hand_over(&node, age).await;
        }
        node.finish_change();
        node.judge_losses();
        publish(&node, &mut last_leader);
        show_lags(&node, &registry, &mut shown);
    }
}

fn failure<M: Machine>(node: &Node<M>) -> Option<String> {
    // The core fails after its log, and says less about it.
    let log = node.log.lock().as_ref().and_then(LogHandle::failure).map(|reason| format!("log: {reason}"));
    let core = || node.raft.metrics().borrow_watched().running_state.as_ref().err().map(ToString::to_string);
    // A core that panicked has not said so in its metrics; it has only dropped their sender.
    let panic = || {
        let mut metrics = node.raft.metrics();
        (0..2)
            .any(|_| matches!(metrics.changed().now_or_never(), Some(Err(_))))
            .then(|| "Raft has panicked".to_owned())
    };
    log.or_else(core).or_else(panic).or_else(|| hang(node))
}

fn hang<M: Machine>(node: &Node<M>) -> Option<String> {
    let age = node.log.lock().as_ref()?.flush_age()?;
    (age > node.election_timeout * FAIL_AFTER).then(|| format!("a flush of the log hangs since {age:?}"))
}

/// Looks after the disk from a thread of its own, which ends with the node: a log that is flushed in place stops the
/// runtime when the disk hangs, and the watchdog with it. `then` hears the reason, once.
pub fn watch_from_outside<M: Machine>(
    node: &Arc<Node<M>>,
    then: impl FnOnce(String) + Send + 'static,
) -> io::Result<()> {
    let period = node.election_timeout;
    let node = Arc::downgrade(node);
    thread::Builder::new().name("watchdog".into()).spawn(move || {
        // Only what two looks find: the whole process may have been paused during a flush.
        let mut hung = false;
        while let Some(found) = node.upgrade().map(|node| hang(&node)) {
            match found {
                Some(reason) if hung => return then(reason),
                found => hung = found.is_some(),
            }
            thread::sleep(period);
        }
    })?;
    Ok(())
}

/// Gives leadership to the voter that has most of the log.
async fn hand_over<M: Machine>(node: &Node<M>, age: Duration) {
    let status = node.status();
    let others = status.members.iter().filter(|member| member.voter && member.node != status.node);
    let Some(best) = others.max_by_key(|member| member.matched_index) else { return };
    tracing::warn!(?age, to = best.name, "a flush of the log hangs, leadership is handed over");
    node.instruments.disk_step_downs.increment();
    // Fails only when the core has stopped, which the next tick sees.
    let _ = node.raft.trigger().transfer_leader(best.node).await;
}

/// What only a look at regular times can tell.
fn publish<M: Machine>(node: &Node<M>, last_leader: &mut Option<NodeId>) {
    let metrics = node.raft.metrics();
    let metrics = metrics.borrow_watched();
    let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
    let behind = index(metrics.local_committed).saturating_sub(index(metrics.last_applied));
    node.behind.store(behind > super::BEHIND_MAX, Ordering::Relaxed);
    let leader = metrics.current_leader;
    if leader.is_some() && leader != *last_leader {
        if last_leader.is_some() {
            node.instruments.leader_changes.increment();
        }
        *last_leader = leader;
    }
}

/// Shows how far peers are behind, while this node leads them.
fn show_lags<M: Machine>(node: &Arc<Node<M>>, registry: &Registry, shown: &mut BTreeSet<String>) {
    if !node.leads() {
        return;
    }
    let new = node.members().into_iter().filter_map(|(peer, _)| node.identity.name_of(peer));
    for name in new.filter(|name| *name != node.identity.name()) {
        if !shown.insert(name.clone()) {
            continue;
        }
        let (node, peer) = (Arc::downgrade(node), name.clone());
        let labels = [("peer", &*name)];
        #[expect(clippy::cast_precision_loss, reason = "Prometheus numbers are floats")]
        registry.gauge_fn("raft_peer_lag_entries", "Entries a peer lacks.", &labels, move || {
            let status = node.upgrade()?.status();
            let peer = status.members.iter().find(|member| member.name == peer)?;
            let lag = status.last_log_index.unwrap_or(0).saturating_sub(peer.matched_index.unwrap_or(0));
            (status.role == Role::Leader).then_some(lag as f64)
        });
    }
}
