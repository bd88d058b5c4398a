//! One simulated node: what is on its disk, what its process knows, and what its hooks received.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use jiff::{SignedDuration, Timestamp};
use queuebench_cluster::{
    Event, Member, Node, NodeId, State,
    clock::TermClock,
    command::AddNode,
    health::{FailureDetector, Observations},
};

/// A node's desired state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    /// A member, whatever happens.
    Member,
    /// Leaving: it goes down once its vote is gone.
    Leaving,
    /// Removed on request, or permanently lost.
    Out,
}

/// Events of one applied entry, as delivered to this process.
pub(crate) type AppliedEvents = (u64, Arc<Vec<Event>>);

pub(crate) struct SimNode {
    pub(crate) id: NodeId,
    /// Drawn for every empty disk.
    pub(crate) raft_id: u64,
    /// Drawn for every start.
    pub(crate) incarnation: u64,
    pub(crate) intent: Intent,
    pub(crate) up: bool,
    pub(crate) paused_until: u64,
    /// Disk: how many committed entries are on it.
    pub(crate) received: usize,
    /// Process: what it has applied, and up to where.
    pub(crate) state: State,
    pub(crate) applied: usize,
    /// Process: the events delivered since it started.
    pub(crate) delivered: Vec<AppliedEvents>,
    pub(crate) observations: Observations,
    pub(crate) watched: (u64, BTreeSet<NodeId>),
    pub(crate) suspects: BTreeSet<NodeId>,
    pub(crate) last_contact: u64,
    pub(crate) join_at: u64,
    pub(crate) joined: bool,
    /// Process: the clock that it uses as leader.
    pub(crate) clock: TermClock,
    /// How far its wall clock is ahead.
    pub(crate) clock_error: SignedDuration,
}

impl SimNode {
    pub(crate) fn new(number: usize, raft_id: u64, incarnation: u64) -> Self {
        Self {
            id: format!("node-{number}").parse().unwrap(),
            raft_id,
            incarnation,
            intent: Intent::Member,
            up: true,
            paused_until: 0,
            received: 0,
            state: State::default(),
            applied: 0,
            delivered: Vec::new(),
            observations: Observations::default(),
            watched: (u64::MAX, BTreeSet::new()),
            suspects: BTreeSet::new(),
            last_contact: 0,
            join_at: 0,
            joined: false,
            clock: TermClock::default(),
            clock_error: SignedDuration::ZERO,
        }
    }

    pub(crate) fn awake(&self, now: u64) -> bool {
        self.up && self.paused_until <= now
    }

    pub(crate) fn crash(&mut self) {
        self.up = false;
        self.paused_until = 0;
    }

    /// When this node learned of each member's current incarnation.
    pub(crate) fn members_known(
        &mut self,
        now: Duration,
        detector: Option<&mut FailureDetector>,
    ) -> BTreeMap<NodeId, Duration> {
        let listed = self.state.members().iter().map(|(id, record)| (id, record.incarnation));
        self.observations.members(listed, detector, now)
    }

    /// A new process on the same disk: its state is read back, events are not delivered again.
    pub(crate) fn start(&mut self, incarnation: u64, now: u64) {
        if self.state.cluster().is_some() {
            self.state = State::from_snapshot(&self.state.to_snapshot().unwrap()).unwrap();
        }
        self.up = true;
        self.incarnation = incarnation;
        self.delivered.clear();
        self.observations = Observations::default();
        self.watched = (u64::MAX, BTreeSet::new());
        self.suspects.clear();
        self.last_contact = now;
        self.join_at = now;
        self.joined = false;
        self.clock = TermClock::default();
    }

    /// An empty disk in place of the old one, and so another Raft id.
    pub(crate) fn wipe(&mut self, raft_id: u64) {
        self.raft_id = raft_id;
        self.received = 0;
        self.applied = 0;
        self.state = State::default();
    }

    pub(crate) fn describe(&self, last_seen: Option<Timestamp>) -> AddNode {
        let node = Node {
            id: self.id.clone(),
            ip: format!("{}:8080", self.id),
            port: 0,
            name: String::new(),
            status: "active".to_owned(),
            services: BTreeMap::new(),
            advertise_addr: None,
        };
        let member = Member { node, raft_id: self.raft_id, raft_addr: format!("{}:9001", self.id) };
        AddNode { member, incarnation: Some(self.incarnation), last_seen }
    }
}
