//! The Raft state machine: it applies commands, returns their results, and publishes topologies and events.
//!
//! Topology readers never take the state lock. Entries replayed at startup do not produce their events again. A node
//! that starts with an empty disk gets no events from before it became a member.

use std::{
    io::{self, Read, Write},
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
};

use bytes::Bytes;
use parking_lot::RwLock;
use tokio::sync::watch;

use super::{
    command::{Command, CommandOutput, Refusal},
    event::{Event, StateReplaced},
    hooks::{EventBus, Undelivered},
    name::NodeId,
    state::State,
    topology::TopologyCell,
};
use queuebench_raft::machine::Machine;

/// Maximum snapshot size: enough for custom data, members, partitions and leases at their limits, in JSON.
const SNAPSHOT_BYTES_MAX: u64 = 1 << 30;

/// The replicated state of one node.
#[derive(Debug, Default)]
pub struct ClusterMachine {
    state: RwLock<State>,
    topology: TopologyCell,
    bus: EventBus,
    live: AtomicBool,
    /// Entries whose events hooks had not received before the last stop.
    undelivered: Option<Undelivered>,
    /// Events are suppressed until the node with this Raft id is a member. 0 for none.
    awaited: AtomicU64,
    /// Publishes the last applied index.
    applied: watch::Sender<u64>,
    /// Publishes the topology version.
    version: watch::Sender<u64>,
}

impl ClusterMachine {
    /// Reads the state. Keep the closure short, because it blocks the state machine.
    pub fn read<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.state.read())
    }

    /// The topology for key lookups.
    #[must_use]
    pub fn topology(&self) -> &TopologyCell {
        &self.topology
    }

    /// The event bus.
    #[must_use]
    pub fn bus(&self) -> &EventBus {
        &self.bus
    }

    /// Creates a machine that publishes the events of these entries during replay, even before it goes live.
    pub(super) fn with_undelivered(undelivered: Option<Undelivered>) -> Self {
        Self { undelivered, ..Self::default() }
    }

    /// Starts publishing events.
    pub fn go_live(&self) {
        // Take the lock, so that each entry is either applied before this point or publishes its events.
        let _state = self.state.write();
        self.live.store(true, Ordering::Release);
    }

    /// Starts publishing events at the entry that adds the node with this Raft id, or now if it is already a member.
    /// Partition changes in earlier entries were meant for other machines.
    pub fn go_live_when_listed(&self, raft_id: u64) {
        let state = self.state.write();
        self.awaited.store(raft_id, Ordering::Relaxed);
        self.go_live_if_listed(&state);
    }

    /// Goes live if the awaited node is a member in `state`, and then returns its id.
    fn go_live_if_listed(&self, state: &State) -> Option<NodeId> {
        let awaited = self.awaited.load(Ordering::Relaxed);
        if awaited == 0 {
            return None;
        }
        let id = state.node_with_raft_id(awaited)?.id.clone();
        self.awaited.store(0, Ordering::Relaxed);
        self.live.store(true, Ordering::Release);
        Some(id)
    }

    /// Subscribes to the last applied index.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    /// Subscribes to the topology version.
    #[must_use]
    pub fn version(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    fn is_undelivered(&self, index: u64) -> bool {
        self.undelivered.is_some_and(|undelivered| undelivered.contains(index))
    }

    fn publish(&self, index: u64, state: &State, events: Vec<Event>, topology_changed: bool) {
        if topology_changed {
            self.topology.publish(state.topology());
            self.version.send_replace(state.topology_version());
        }
        if self.live.load(Ordering::Acquire) || self.is_undelivered(index) {
            self.bus.publish(index, events);
        }
        self.applied.send_replace(index);
    }
}

/// Encodes a command's result for its proposer.
fn encode(outcome: &Result<CommandOutput, Refusal>) -> Bytes {
    serde_json::to_vec(outcome).unwrap_or_default().into()
}

/// Decodes a command's result.
///
/// # Errors
///
/// When it was written by another version of this program.
pub fn decode(answer: &[u8]) -> Result<Result<CommandOutput, Refusal>, serde_json::Error> {
    serde_json::from_slice(answer)
}

impl Machine for ClusterMachine {
    type Frozen = State;

    fn apply(&self, index: u64, command: Bytes) -> Bytes {
        let command: Command = match serde_json::from_slice(&command) {
            Ok(command) => command,
            Err(error) => return encode(&Err(Refusal::Invalid(format!("log entry {index}: {error}")))),
        };
        let mut state = self.state.write();
        let applied = state.apply(index, &command);
        self.go_live_if_listed(&state);
        self.publish(index, &state, applied.events, applied.topology_changed);
        encode(&applied.outcome)
    }

    fn freeze(&self) -> State {
        self.state.read().clone()
    }

    fn write(frozen: &State, out: &mut dyn Write) -> io::Result<()> {
        // This keeps the error's kind, by which Raft tells a full disk from a broken one.
        serde_json::to_writer(out, frozen).map_err(io::Error::from)
    }

    fn restore(&self, input: &mut dyn Read) -> io::Result<()> {
        let mut bytes = Vec::new();
        input.take(SNAPSHOT_BYTES_MAX).read_to_end(&mut bytes)?;
        let restored = State::from_snapshot(&bytes).map_err(io::Error::other)?;
        let mut state = self.state.write();
        let to_index = restored.applied_index();
        // A snapshot loaded at startup may cover commands with undelivered events.
        let undelivered = self.undelivered.filter(|undelivered| undelivered.contains(to_index));
        let from_index = undelivered.map_or_else(|| state.applied_index(), Undelivered::last_delivered);
        let mut published = vec![Event::StateReplaced(StateReplaced { from_index, to_index })];
        let new_member = self.go_live_if_listed(&restored);
        if self.live.load(Ordering::Acquire) {
            published.extend(restored.moved_since(&state, new_member.as_ref()));
        }
        *state = restored;
        self.publish(to_index, &state, published, true);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use jiff::Timestamp;

    use super::{ClusterMachine, decode};
    use crate::{
        command::{Command, CommandOutput, Operation, Refusal},
        event::Event,
        fixtures::{add, add_as, create, id, init, node, rebalance},
        hooks::{EventStream, Notice, StreamItem},
    };
    use queuebench_raft::machine::Machine;

    fn entry(operation: Operation) -> Bytes {
        serde_json::to_vec(&Command::new(Timestamp::UNIX_EPOCH, operation)).unwrap().into()
    }

    fn propose(machines: &[&ClusterMachine], index: u64, operation: Operation) {
        let entry = entry(operation);
        for machine in machines {
            decode(&machine.apply(index, entry.clone())).unwrap().unwrap();
        }
    }

    fn snapshot(machine: &ClusterMachine) -> Vec<u8> {
        let mut snapshot = Vec::new();
        ClusterMachine::write(&machine.freeze(), &mut snapshot).unwrap();
        snapshot
    }

    async fn next(events: &mut EventStream) -> Arc<Notice> {
        let Some(StreamItem::Notice(notice)) = events.next().await else { panic!("no event") };
        notice
    }

    #[test]
    fn commands_are_answered() {
        let machine = ClusterMachine::default();
        assert_eq!(decode(&machine.apply(1, entry(init(16, 3)))).unwrap(), Ok(CommandOutput::Done));
        let refused = decode(&machine.apply(2, Bytes::from_static(b"{}"))).unwrap();
        assert!(matches!(refused, Err(Refusal::Invalid(reason)) if reason.contains("log entry 2")));
        assert_eq!(*machine.applied().borrow(), 1);
    }

    #[tokio::test]
    async fn a_snapshot_tells_a_node_which_partitions_to_copy() {
        let (ahead, behind) = (ClusterMachine::default(), ClusterMachine::default());
        behind.go_live();
        let both = [&ahead, &behind];
        propose(&both, 1, init(16, 1));
        propose(&both, 2, add(1));
        propose(&both, 3, create());
        propose(&both, 4, add(2));
        let mut events = behind.bus().listen();
        propose(&both[..1], 5, rebalance());
        behind.restore(&mut &snapshot(&ahead)[..]).unwrap();
        let second = id(2);
        let (owned, _) = ahead.read(|state| state.partitions_of(&second));
        assert!(!owned.is_empty());
        assert!(matches!(next(&mut events).await.event, Event::StateReplaced(_)));
        for partition in owned {
            let notice = next(&mut events).await;
            let Event::PartitionChange(change) = &notice.event else { panic!("{notice:?}") };
            assert_eq!((change.partition, &change.copy_to.id), (partition, &second));
            assert_eq!(change.copy_from[0].id.as_str(), "node-1");
        }
    }

    #[tokio::test]
    async fn a_new_node_gets_no_events_from_before_its_join() {
        let machine = ClusterMachine::default();
        let mut events = machine.bus().listen();
        // The same node id first appears with its predecessor's Raft id.
        machine.go_live_when_listed(9);
        machine.apply(1, entry(init(16, 3)));
        propose(&[&machine], 2, add(2));
        propose(&[&machine], 3, add_as(node(2), 9, 1));
        propose(&[&machine], 4, add(3));
        for (index, kind) in [(3, "node_rejoin"), (4, "node_join")] {
            let notice = next(&mut events).await;
            assert_eq!(notice.index, index);
            assert_eq!(serde_json::to_value(&*notice).unwrap()["event"], kind);
        }
    }

    #[tokio::test]
    async fn a_new_node_that_gets_a_snapshot_copies_all_its_partitions() {
        let (ahead, new) = (ClusterMachine::default(), ClusterMachine::default());
        propose(&[&ahead], 1, init(16, 2));
        (1..=3).for_each(|number| propose(&[&ahead], 1 + number, add(number)));
        propose(&[&ahead], 5, create());
        let mut events = new.bus().listen();
        new.go_live_when_listed(4);
        new.restore(&mut &snapshot(&ahead)[..]).unwrap();
        propose(&[&ahead], 6, add(4));
        propose(&[&ahead], 7, rebalance());
        new.restore(&mut &snapshot(&ahead)[..]).unwrap();
        assert_eq!(next(&mut events).await.index, 7, "not of the state before it was listed");
        let (owned, held) = ahead.read(|state| state.partitions_of(&id(4)));
        assert!(!owned.is_empty() && !held.is_empty());
        let mut ordered = std::collections::BTreeSet::new();
        while ordered.len() < owned.len() + held.len() {
            let notice = next(&mut events).await;
            let Event::PartitionChange(change) = &notice.event else { panic!("{notice:?}") };
            assert!(change.copy_to.id.as_str() == "node-4" && !change.already_holder, "{change:?}");
            assert_eq!(change.copy_from.len(), 1);
            ordered.insert(change.partition);
        }
        assert!(owned.iter().chain(&held).all(|partition| ordered.contains(partition)));
    }

    #[tokio::test]
    async fn a_restore_updates_the_topology_and_emits_an_event() {
        let source = ClusterMachine::default();
        source.apply(7, entry(init(16, 3)));
        let snapshot = snapshot(&source);
        let machine = ClusterMachine::default();
        machine.go_live();
        let mut events = machine.bus().listen();
        machine.restore(&mut &snapshot[..]).unwrap();
        assert_eq!(machine.topology().read().version(), 7);
        assert_eq!(next(&mut events).await.index, 7);
        assert!(machine.restore(&mut &snapshot[1..]).is_err());
        assert_eq!(machine.topology().read().version(), 7, "all or nothing");
    }

    #[test]
    fn a_snapshot_fails_with_the_error_of_its_file() {
        let mut no_room: &mut [u8] = &mut [];
        let error = ClusterMachine::write(&super::State::default(), &mut no_room).unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::WriteZero);
    }
}
