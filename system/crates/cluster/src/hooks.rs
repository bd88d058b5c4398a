//! Delivers events to applications through hooks ([`Hooks`]) and event streams ([`EventStream`]).
//!
//! The state machine never waits for a listener. Each listener receives the events published after its registration, in
//! log order, from a queue of [`QUEUE_EVENTS`]. A listener that falls further behind loses the oldest events and learns
//! how many ([`StreamItem::Missed`]), so it can read the state instead. Calls to one hook never overlap, and a slow hook does
//! not delay other listeners. If a hook panics, the node logs and counts the panic and continues with the next event.
//!
//! A stopping node drains its hooks' queues for at most [`HOOKS_TIMEOUT`]. It delivers the rest after its next start,
//! beginning with the command that a hook was processing. Events are redelivered in only one other case: a killed
//! process may not have saved its progress, and then repeats about the last 50 ms of the log. Hooks must tolerate both.
//! Events that were queued when the process was killed are lost.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;

use super::event::{
    Event, HealthChange, LeaseEnd, NodeJoin, NodeLeave, NodeRejoin, PartitionChange, Rebalance,
    RebalanceComplete, StateReplaced,
};

/// How long a stopping node waits for its hooks.
pub const HOOKS_TIMEOUT: Duration = Duration::from_secs(5);

mod bus;
mod undelivered;

pub use bus::{EventBus, EventStream, HookStatistics, Notice, QUEUE_EVENTS, StreamItem};
pub(super) use undelivered::Undelivered;

/// An application's hooks. Each does nothing by default, and runs on a thread that may block. Async code can read the
/// events as a stream instead:
///
/// ```
/// use std::{sync::Arc, time::Duration};
/// use queuebench_cluster::{ClusterKit, Event, Hooks, event::LeaseEnd, hooks::StreamItem};
/// use tokio::sync::mpsc;
///
/// struct Cleanup(mpsc::UnboundedSender<String>);
///
/// impl Hooks for Cleanup {
///     fn lease_end(&self, end: &LeaseEnd) {
///         self.0.send(end.lease.clone()).unwrap_or_default();
///     }
/// }
///
/// # tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap().block_on(async {
/// # let directory = tempfile::tempdir().unwrap();
/// # let kit = ClusterKit::builder("node-1", "127.0.0.1:0").raft_addr("127.0.0.1:0").data_dir(directory.path());
/// # let kit = kit.replication_factor(1).start().await.unwrap();
/// # kit.wait_for_partitions(Duration::from_secs(20)).await.unwrap();
/// let (sender, mut receiver) = mpsc::unbounded_channel();
/// kit.add_hooks(Arc::new(Cleanup(sender)));
/// let mut events = kit.events();
/// kit.grant_lease("worker-7", "the nightly job", Duration::from_secs(30)).await.unwrap();
/// kit.revoke_lease("worker-7").await.unwrap();
/// assert_eq!(receiver.recv().await.unwrap(), "worker-7");
/// let Some(StreamItem::Notice(notice)) = events.next().await else { panic!("no event") };
/// assert!(matches!(&notice.event, Event::LeaseEnd(end) if end.lease == "worker-7"));
/// # kit.stop().await;
/// # });
/// ```
#[expect(unused_variables, reason = "the empty defaults name their arguments for implementers")]
pub trait Hooks: Send + Sync + 'static {
    /// A node has become a member for the first time.
    fn node_join(&self, join: &NodeJoin) {}
    /// A member restarted, or a removed member returned. Also called on that member.
    fn node_rejoin(&self, rejoin: &NodeRejoin) {}
    /// A member left or was removed.
    fn node_leave(&self, leave: &NodeLeave) {}
    /// An assignment is about to change.
    fn rebalance_start(&self, start: &Rebalance) {}
    /// A node needs a partition's data.
    fn partition_change(&self, change: &PartitionChange) {}
    /// An assignment has changed.
    fn rebalance_complete(&self, complete: &RebalanceComplete) {}
    /// A lease has ended, and its locks with it.
    fn lease_end(&self, end: &LeaseEnd) {}
    /// This node's view of the cluster's health has changed.
    fn health_change(&self, change: &HealthChange) {}
    /// This node received a snapshot instead of the commands it missed.
    fn state_replaced(&self, replaced: &StateReplaced) {}
    /// This hook was too slow and lost `events` events. Read the state to catch up.
    fn missed(&self, events: u64) {}

    /// Whether to call this hook for `event`.
    fn wants(&self, event: &Event) -> bool {
        true
    }

    /// Dispatches an event to its method. Override this to handle all events in one place.
    fn event(&self, event: &Event) {
        match event {
            Event::NodeJoin(join) => self.node_join(join),
            Event::NodeRejoin(rejoin) => self.node_rejoin(rejoin),
            Event::NodeLeave(leave) => self.node_leave(leave),
            Event::RebalanceStart(start) => self.rebalance_start(start),
            Event::PartitionChange(change) => self.partition_change(change),
            Event::RebalanceComplete(complete) => self.rebalance_complete(complete),
            Event::LeaseEnd(end) => self.lease_end(end),
            Event::HealthChange(change) => self.health_change(change),
            Event::StateReplaced(replaced) => self.state_replaced(replaced),
        }
    }
}

/// Hooks that receive the bus's events from number `from` on.
struct Registered {
    from: u64,
    hooks: Arc<dyn Hooks>,
}

/// Hooks that share one queue. Each event goes to each hook in turn.
#[derive(Clone, Default)]
pub(super) struct HookGroup(Arc<Mutex<Vec<Registered>>>);

impl HookGroup {
    pub(super) fn add(&self, hooks: Arc<dyn Hooks>, from: u64) {
        self.0.lock().push(Registered { from, hooks });
    }

    fn subscribers_of(&self, item: &StreamItem) -> Vec<Arc<dyn Hooks>> {
        let wants = |to: &&Registered| match item {
            StreamItem::Notice(notice) => to.from <= notice.number && to.hooks.wants(&notice.event),
            StreamItem::Missed(_) => true,
        };
        self.0.lock().iter().filter(wants).map(|to| to.hooks.clone()).collect()
    }
}
