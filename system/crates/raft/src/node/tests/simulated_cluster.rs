//! Real members on a simulated network, with clients at each that check every answer.
//!
//! The state is a register, and the log's index gives the order of its writes. So the history is linearizable if no
//! operation returns an older index than one that was returned before it began, and if the log has each acknowledged write
//! at its index and no refused one.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use queuebench_simulation::network::SimulatedNetwork;
use tokio::{
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep},
};

use super::{cluster::FLUSH_TIME, *};
use crate::space::Limits;

/// Each member gets a write and two reads at this interval.
const INTERVAL: Duration = Duration::from_millis(100);

/// Every write, by its index.
#[derive(Default)]
pub(super) struct Register(Mutex<BTreeMap<u64, Bytes>>);

impl Register {
    pub(super) fn has(&self, value: &Bytes) -> bool {
        self.0.lock().values().any(|written| written == value)
    }

    fn last_index(&self) -> u64 {
        self.0.lock().last_key_value().map_or(0, |(index, _)| *index)
    }
}

impl Machine for Register {
    type Frozen = ();

    fn apply(&self, index: u64, command: Bytes) -> Bytes {
        self.0.lock().insert(index, command);
        Bytes::new()
    }

    fn freeze(&self) {}

    fn write((): &(), _out: &mut dyn Write) -> io::Result<()> {
        unreachable!("a simulation is too short for a snapshot")
    }

    fn restore(&self, _input: &mut dyn Read) -> io::Result<()> {
        unreachable!("a simulation is too short for a snapshot")
    }
}

#[derive(Default)]
struct History {
    /// The highest index that any operation has returned.
    newest: AtomicU64,
    /// Each write with a known outcome, and its index unless it was refused.
    writes: Mutex<Vec<(Bytes, Option<u64>)>>,
    /// When the newest of the acknowledged writes began, and the newest of the answered reads of each policy.
    served: Mutex<[Option<Instant>; 3]>,
    violations: Mutex<Vec<String>>,
    reads_only_by_lease: AtomicBool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Call {
    Write,
    Read,
    LeaseRead,
}

impl History {
    async fn call(&self, node: &Node<Register>, call: Call, value: Bytes) {
        let began = Instant::now();
        let known = self.newest.load(Relaxed);
        let index = match call {
            Call::Write => {
                let index = match node.write_at(value.clone()).await {
                    Ok((index, _)) => Some(index),
                    Err(WriteError::Unknown(_)) => return,
                    Err(_) => None,
                };
                self.writes.lock().push((value, index));
                index
            }
            Call::Read if !self.reads_only_by_lease.load(Relaxed) => {
                node.read_barrier(ReadPolicy::ReadIndex).await.ok().map(|()| node.machine.last_index())
            }
            Call::Read | Call::LeaseRead => node.read_leased(Register::last_index).await.ok(),
        };
        let Some(index) = index else { return };
        if index < known {
            self.violations.lock().push(format!("a {call:?} returned the index {index}, after {known}"));
        }
        self.newest.fetch_max(index, Relaxed);
        let served = &mut self.served.lock()[call as usize];
        *served = (*served).max(Some(began));
    }
}

pub(super) struct SimulatedCluster {
    pub(super) nodes: Vec<Arc<Node<Register>>>,
    pub(super) network: Arc<SimulatedNetwork>,
    history: Arc<History>,
    large_writes: u8,
    clients: AbortHandle,
    tasks: JoinSet<()>,
    _places: Places<Register>,
    _dir: tempfile::TempDir,
}

impl SimulatedCluster {
    /// Starts a member for each election timeout, and their clients. The runtime's clock must be paused.
    pub(super) async fn start(elections: &[Duration], round_trip: Duration, seed: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let places = Places::new(elections.len(), round_trip, seed);
        for (member, election) in elections.iter().enumerate() {
            let config = NodeConfig { election_timeout: *election, ..places.founder(member, dir.path()) };
            // A register cannot be written to a snapshot.
            let limits = Limits { step: 1 << 40, ..Limits::new(config.segment_bytes) };
            let disk = Arc::new(MemoryDisk::default());
            let node = Node::start_within(config, Arc::default(), disk, limits).await.unwrap();
            places.put(member, node);
        }
        let nodes = places.nodes();
        let network = places.network.clone();
        let mut tasks = JoinSet::new();
        let history = Arc::default();
        let clients = tasks.spawn(call_all(nodes.clone(), Arc::clone(&history)));
        Self { nodes, network, history, large_writes: 0, clients, tasks, _places: places, _dir: dir }
    }

    /// How long it takes until a call that begins from now on succeeds. `None` after `limit`.
    pub(super) async fn time_to_serve(&self, call: Call, limit: Duration) -> Option<Duration> {
        let began = Instant::now();
        while self.history.served.lock()[call as usize] <= Some(began) {
            if began.elapsed() > limit {
                return None;
            }
            sleep(INTERVAL / 4).await;
        }
        Some(began.elapsed())
    }

    /// Begins a write of so many bytes at the leader, if there is one. Returns the value.
    pub(super) async fn begin_write(&mut self, bytes: usize) -> Bytes {
        let mut value = vec![0; bytes];
        // The check of the history tells writes apart by their values.
        self.large_writes += 1;
        value[0] = self.large_writes;
        let value = Bytes::from(value);
        if let Some(leader) = self.leader() {
            let node = Arc::clone(&self.nodes[leader]);
            let history = Arc::clone(&self.history);
            let value = value.clone();
            self.tasks.spawn(async move { history.call(&node, Call::Write, value).await });
            sleep(FLUSH_TIME).await;
        }
        value
    }

    /// Starts clients that each write one value of so many bytes after the other at the leader.
    pub(super) fn keep_writing(&mut self, clients: usize, bytes: usize) {
        let value = Bytes::from(vec![0; bytes]);
        for _ in 0..clients {
            let node = Arc::clone(&self.nodes[self.leader().unwrap()]);
            let value = value.clone();
            self.tasks.spawn(async move { while node.write(value.clone()).await.is_ok() {} });
        }
    }

    /// Makes a member the leader.
    pub(super) async fn lead_with(&self, member: usize) {
        let leader = &self.nodes[self.leader().unwrap()];
        leader.transfer(self.nodes[member].identity.node()).await.unwrap();
    }

    /// A read that waits for a majority holds up the reads behind it, and so hides a lease that lasts too long.
    pub(super) fn read_only_by_lease(&self, is_only: bool) {
        self.history.reads_only_by_lease.store(is_only, Relaxed);
    }

    pub(super) fn stop_clients(&self) {
        self.clients.abort();
    }

    /// The member that leads in the highest term.
    pub(super) fn leader(&self) -> Option<usize> {
        let leaders = (0..self.nodes.len()).filter(|member| self.nodes[*member].leads());
        leaders.max_by_key(|member| self.nodes[*member].status().term)
    }

    /// Stops all, and returns what was not linearizable.
    pub(super) async fn stop(mut self) -> Vec<String> {
        self.tasks.shutdown().await;
        let mut violations = self.history.violations.lock().clone();
        let logs: Vec<_> = self.nodes.iter().map(|node| node.machine.0.lock().clone()).collect();
        let longest = logs.iter().max_by_key(|log| log.len()).unwrap();
        if logs.iter().any(|log| !log.iter().eq(longest.iter().take(log.len()))) {
            violations.push("two members have applied different writes".to_owned());
        }
        let indexes: BTreeMap<&Bytes, u64> = longest.iter().map(|(index, value)| (value, *index)).collect();
        for (value, told) in self.history.writes.lock().iter() {
            let found = indexes.get(value).copied();
            if found != *told {
                violations.push(format!("a write was answered with the index {told:?}, and has {found:?}"));
            }
        }
        for node in self.nodes {
            node.shutdown(Duration::from_secs(10)).await;
        }
        violations
    }
}

async fn call_all(nodes: Vec<Arc<Node<Register>>>, history: Arc<History>) {
    let mut calls = JoinSet::new();
    let turns = [Call::Write, Call::LeaseRead, Call::Read].into_iter().cycle();
    for (round, call) in turns.enumerate() {
        for (member, node) in nodes.iter().enumerate() {
            let node = Arc::clone(node);
            let history = Arc::clone(&history);
            calls.spawn(async move { history.call(&node, call, format!("{round} {member}").into()).await });
        }
        while calls.try_join_next().is_some() {}
        sleep(INTERVAL / 3).await;
    }
}
