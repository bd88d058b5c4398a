//! Compares the clocks of a trial's shards, before its load and while it lasts.
//!
//! A reading is one such comparison of all clocks. The runner pings the agent on every shard's machine, and every agent
//! pings the first shard's agent on a UDP port. The way between the agents is mostly far shorter, and so more exact.
//! The runner's pings serve where the shards cannot reach each other.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use futures_util::future::try_join_all;
use queuebench_harness::clock;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::link::Link;
use super::protocol::Request;
use super::protocol::clock::{Answer, Offset, Port, Question};
use crate::shard::Input;

mod readings;

use readings::{Bounds, Readings};
pub(super) use readings::{Reading, Uncertainty};

/// Clocks that nothing steers drift apart by some 20 µs a second.
const READING_INTERVAL: Duration = Duration::from_secs(2);
/// The runner's pings of one agent for a reading. Over a slow stream they end early, after `PING_TIME`.
const PINGS: RangeInclusive<u32> = 5..=200;
const PINGS_UNDER_LOAD: RangeInclusive<u32> = 5..=20;
const PING_TIME: Duration = Duration::from_millis(250);

/// Keeps the shards' offsets up to date. The first shard's port is open as long as this lives.
pub(super) struct ClockWatch {
    state: Arc<Mutex<State>>,
    first: Arc<Link>,
    task: AbortOnDropHandle<()>,
}

struct State {
    links: Vec<Arc<Link>>,
    port: Option<Port>,
    readings: Readings,
}

impl ClockWatch {
    /// Has the first shard's agent open its port for the others, and begins to follow the clocks. Needs at least one
    /// link.
    pub(super) async fn start(links: &[Arc<Link>]) -> anyhow::Result<Self> {
        let first = Arc::clone(&links[0]);
        let port = match first.ask_about_clock(Question::OpenPort(rand::random())).await?.0 {
            Answer::Opened(port) => Some(port),
            // Without a port, the clocks are compared only through the runner.
            _ => None,
        };
        let state =
            Arc::new(Mutex::new(State { links: links.to_vec(), port, readings: Readings::default() }));
        let task = AbortOnDropHandle::new(tokio::spawn(follow_drift(Arc::clone(&state))));
        Ok(Self { state, first, task })
    }

    /// Takes a reading, tells the shards its offsets, and returns it. A reading that is far less exact than the last
    /// one is repeated once.
    pub(super) async fn update(&self) -> anyhow::Result<Reading> {
        let mut state = self.state.lock().await;
        let mut reading = read(&state.links, state.port.as_ref(), PINGS).await?;
        if state.readings.is_vague(&reading) {
            reading = read(&state.links, state.port.as_ref(), PINGS).await?;
        }
        state.announce(&reading);
        state.readings.push(reading.clone());
        Ok(reading)
    }

    /// Takes the last reading, and returns by how much any latency of the trial may be off. Call it after the last
    /// message has arrived.
    pub(super) async fn finish(self) -> anyhow::Result<Uncertainty> {
        self.task.abort();
        let reading = self.update().await?;
        let uncertainty = self.state.lock().await.readings.uncertainty;
        let offsets_ns = reading.offsets_ns();
        let ahead_ns = Vec::from_iter(offsets_ns.iter().map(|ns| ns.saturating_sub(offsets_ns[0])));
        tracing::debug!(?ahead_ns, uncertainty_ns = uncertainty.ns, "the shards' clocks against the first's");
        Ok(uncertainty)
    }
}

impl Drop for ClockWatch {
    fn drop(&mut self) {
        self.first.tell(Request::Clock(clock::now(), Question::ClosePort));
    }
}

impl State {
    /// Sends every shard the clock offsets of all shards.
    fn announce(&self, reading: &Reading) {
        let offsets_ns = reading.offsets_ns();
        for link in &self.links {
            link.tell(Request::Input(Input::Clocks { offsets_ns: offsets_ns.clone() }));
        }
    }
}

/// Takes a reading every few seconds, and tells the shards its offsets unless it is too inexact. Ends when a machine is
/// lost, which fails the trial by itself.
async fn follow_drift(state: Arc<Mutex<State>>) {
    loop {
        sleep(READING_INTERVAL).await;
        let mut state = state.lock().await;
        // The runner's pings are costly, since each ping of a pod passes through the API server. One is enough while
        // the shards reach each other.
        let pings = if state.readings.needs_runner() { PINGS_UNDER_LOAD } else { 1..=1 };
        let Ok(reading) = read(&state.links, state.port.as_ref(), pings).await else { return };
        if state.readings.push_unless_vague(&reading) {
            state.announce(&reading);
        }
    }
}

/// Takes a reading with the runner's pings alone, which is exact enough to start the shards together.
pub(super) async fn read_through_runner(links: &[Arc<Link>]) -> anyhow::Result<Reading> {
    read(links, None, PINGS).await
}

/// Reads the clocks of all shards at once. `pings` is the least and the most pings of each agent by the runner. If the
/// first shard's `port` is given, the other agents also ping that port.
async fn read(
    links: &[Arc<Link>],
    port: Option<&Port>,
    pings: RangeInclusive<u32>,
) -> anyhow::Result<Reading> {
    let mut tasks = Vec::new();
    for (index, link) in links.iter().enumerate() {
        let reading = read_shard(Arc::clone(link), index, port.cloned(), pings.clone());
        // As tasks, the pings run on the streams' thread. A hop between threads would widen the bounds.
        let task = AbortOnDropHandle::new(tokio::spawn(reading));
        tasks.push(async move { task.await? });
    }
    Ok(Reading(try_join_all(tasks).await?))
}

/// Compares the clock of the shard with this index with the runner's, and with the first shard's if it reaches that
/// `port`.
async fn read_shard(
    link: Arc<Link>,
    index: usize,
    port: Option<Port>,
    pings: RangeInclusive<u32>,
) -> anyhow::Result<Bounds> {
    let to_runner = ping(&link, pings).await?;
    let to_first = match port {
        // The first shard's offset to itself is exactly 0.
        _ if index == 0 => Some(Offset::default()),
        Some(port) => offset_to_peer(&link, port).await?,
        None => None,
    };
    Ok(Bounds { to_runner, to_first })
}

/// Returns bounds on the agent's clock minus the runner's. Sends at least the start of the range `pings`, and goes on
/// up to its end until `PING_TIME` has passed.
async fn ping(link: &Link, pings: RangeInclusive<u32>) -> anyhow::Result<Offset> {
    let begun = Instant::now();
    let mut offsets = Vec::new();
    for count in 0..*pings.end() {
        if count >= *pings.start() && begun.elapsed() >= PING_TIME {
            break;
        }
        let (Answer::Pong(theirs), [sent, answered]) = link.ask_about_clock(Question::Ping).await? else {
            bail!("{} answered out of turn", link.name());
        };
        offsets.push(Offset::of_ping(sent, theirs, answered));
    }
    offsets.into_iter().reduce(Offset::narrowed).context("no ping was sent")
}

/// Has the agent ping another agent at `port`. Returns bounds on the first agent's clock minus the other's; `None` if
/// the port was not reached.
async fn offset_to_peer(link: &Link, port: Port) -> anyhow::Result<Option<Offset>> {
    Ok(match link.ask_about_clock(Question::PingPeer(port)).await?.0 {
        // The agent reports the peer's clock minus its own, so the sign is turned.
        Answer::Peer(of_peer) => Some(Offset::default().minus(of_peer)),
        _ => None,
    })
}
