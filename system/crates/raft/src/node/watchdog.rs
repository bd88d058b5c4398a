//! Watches for what Raft itself does not notice.
//!
//! A hung disk does not stop heartbeats, so the followers would never elect another leader. A leader therefore
//! transfers leadership when a flush takes longer than four election timeouts, and after twenty the node fails. A
//! failed log or core fails the node at once. The watchdog also completes membership changes that an earlier leader
//! left halfway, and records the lag of peers and of the state machine. It logs each new leader.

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

use super::{Node, Role, heartbeat_pause::HeartbeatPause};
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
    let mut logged_leader = None;
    let mut shown = BTreeSet::new();
    let mut heartbeat_pause = HeartbeatPause::default();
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
        heartbeat_pause.update(&node);
        node.finish_change();
        node.handle_loss_report();
        publish(&node, &mut last_leader);
        log_new_leader(&node, &mut logged_leader);
        register_lag_gauges(&node, &registry, &mut shown);
    }
}

fn failure<M: Machine>(node: &Node<M>) -> Option<String> {
    // Check the log first: the core fails after it, with a less specific error.
    let log = node.log.lock().as_ref().and_then(LogHandle::failure).map(|reason| format!("log: {reason}"));
    let core = || node.raft.metrics().borrow_watched().running_state.as_ref().err().map(ToString::to_string);
    // A core that panicked reports nothing in its metrics; it only drops their sender.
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

/// Watches the disk from a separate thread, which ends with the node. A hung inline flush blocks the runtime, and the
/// watchdog task with it. Calls `then` once, with the reason.
pub fn spawn_disk_watchdog<M: Machine>(
    node: &Arc<Node<M>>,
    then: impl FnOnce(String) + Send + 'static,
) -> io::Result<()> {
    let period = node.election_timeout;
    let node = Arc::downgrade(node);
    thread::Builder::new().name("watchdog".into()).spawn(move || {
        // Require two consecutive checks: the whole process may have been paused during a flush.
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
    tracing::warn!(?age, to = best.name, "a log flush is stalled; transferring leadership");
    node.instruments.disk_step_downs.increment();
    // Fails only when the core has stopped, which the next tick sees.
    let _ = node.raft.trigger().transfer_leader(best.node).await;
}

/// Updates the values that need polling: the apply lag and the count of leader changes.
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

/// Logs each election once. A term may have several leaders, one after the other.
fn log_new_leader<M: Machine>(node: &Node<M>, logged: &mut Option<(u64, NodeId)>) {
    let Some(leader) = node.leader() else { return };
    let term = node.raft.metrics().borrow_watched().current_term;
    if logged.replace((term, leader.node)) != Some((term, leader.node)) {
        let name = node.identity.name_of(leader.node).unwrap_or_else(|| leader.node.to_string());
        tracing::info!(leader = name, url = leader.url, term, "a leader is elected");
    }
}

/// Registers a lag gauge for each peer, while this node leads.
fn register_lag_gauges<M: Machine>(node: &Arc<Node<M>>, registry: &Registry, shown: &mut BTreeSet<String>) {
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
