//! Telling applications what happened: hooks ([`Hooks`]) and event streams ([`EventStream`]).
//!
//! Applying never waits for anybody. Every listener sees the events that come after its registration, in log
//! order, from a queue of [`QUEUE_EVENTS`]; a listener that falls further behind loses the oldest and is told
//! how many ([`Told::Missed`]), so that it can look at the state itself. One hook's calls never overlap; a
//! hook that is slow delays nobody else, one that panics is logged, counted and called again with the next
//! event.
//!
//! A node that is stopped tells its hooks what waits in their queues, for [`HOOKS_TIMEOUT`] at most; what is left then,
//! it tells after its next start, beginning with the command at which a hook was at work. Otherwise events are not
//! told again after a restart, with one exception: a process that is killed may not have noted how far it had come,
//! and is then told of its last moments (some 50 ms of the log) a second time. Hooks must bear both. What waited in a
//! queue when the process was killed is lost.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;

use super::event::{
    Event, HealthChange, LeaseEnd, NodeJoin, NodeLeave, NodeRejoin, PartitionChange, Rebalance,
    RebalanceComplete, StateReplaced,
};

/// How long a node that is stopped waits for its hooks.
pub const HOOKS_TIMEOUT: Duration = Duration::from_secs(5);

mod bus;
mod owed;

pub use bus::{EventBus, EventStream, HookStatistics, Notice, QUEUE_EVENTS, Told};
pub(super) use owed::Owed;

/// An application's hooks; each does nothing unless it is written. They run on a thread that may block. Who
/// would rather wait for events takes them as a stream:
///
/// ```
/// use std::{sync::Arc, time::Duration};
/// use queuebench_cluster::{ClusterKit, Event, Hooks, event::LeaseEnd, hooks::Told};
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
/// let (told, mut heard) = mpsc::unbounded_channel();
/// kit.add_hooks(Arc::new(Cleanup(told)));
/// let mut events = kit.events();
/// kit.grant_lease("worker-7", "the nightly job", Duration::from_secs(30)).await.unwrap();
/// kit.revoke_lease("worker-7").await.unwrap();
/// assert_eq!(heard.recv().await.unwrap(), "worker-7");
/// let Some(Told::Notice(notice)) = events.next().await else { panic!("nothing told") };
/// assert!(matches!(&notice.event, Event::LeaseEnd(end) if end.lease == "worker-7"));
/// # kit.stop().await;
/// # });
/// ```
#[expect(unused_variables, reason = "the empty defaults name their arguments for implementers")]
pub trait Hooks: Send + Sync + 'static {
    /// A node has become a member for the first time.
    fn node_join(&self, join: &NodeJoin) {}
    /// A member was started again, or came back; told on that node too.
    fn node_rejoin(&self, rejoin: &NodeRejoin) {}
    /// A member has gone.
    fn node_leave(&self, leave: &NodeLeave) {}
    /// An assignment is about to change.
    fn rebalance_start(&self, start: &Rebalance) {}
    /// A node has to have a partition's data.
    fn partition_change(&self, change: &PartitionChange) {}
    /// An assignment has changed.
    fn rebalance_complete(&self, complete: &RebalanceComplete) {}
    /// A lease has ended, and its locks with it.
    fn lease_end(&self, end: &LeaseEnd) {}
    /// This node sees the cluster's health otherwise than before.
    fn health_change(&self, change: &HealthChange) {}
    /// This node was sent the state instead of the commands it missed.
    fn state_replaced(&self, replaced: &StateReplaced) {}
    /// This hook was too slow: so many events were not told, look at the state itself.
    fn missed(&self, events: u64) {}

    /// Whether it is to be called for an event at all.
    fn wants(&self, event: &Event) -> bool {
        true
    }

    /// Calls the method that belongs to an event; what is told to all of them can be taken here instead.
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

/// Hooks that are told of everything but the first so many events of the bus.
struct Registered {
    from: u64,
    hooks: Arc<dyn Hooks>,
}

/// Hooks that share one queue: each event is told to one after the other.
#[derive(Clone, Default)]
pub(super) struct HookGroup(Arc<Mutex<Vec<Registered>>>);

impl HookGroup {
    pub(super) fn add(&self, hooks: Arc<dyn Hooks>, from: u64) {
        self.0.lock().push(Registered { from, hooks });
    }

    fn wanting(&self, told: &Told) -> Vec<Arc<dyn Hooks>> {
        let wants = |to: &&Registered| match told {
            Told::Notice(notice) => to.from <= notice.number && to.hooks.wants(&notice.event),
            Told::Missed(_) => true,
        };
        self.0.lock().iter().filter(wants).map(|to| to.hooks.clone()).collect()
    }
}
