//! Ends a load before it fills this machine's disk or memory. A *space* is a disk, the memory, or a cgroup's memory
//! limit. Its *reserve* is the number of bytes that must stay free there.
//!
//! A fast load ends further from the reserve, because it takes a moment to end. So does a backlog of large messages, whose
//! consumers need memory to fetch it.

use std::cell::Cell;
use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use queuebench_harness::guard::first_fetch_bytes;
use queuebench_harness::profile::Profile;
use queuebench_harness::subject::SubjectRequest;
use queuebench_model::Fact;
use queuebench_queue::guest::limits::rough_size;
use tokio_util::sync::CancellationToken;

use super::servers::Servers;
use crate::run::experiment::room::{Room, Space};
use crate::run::trial::shards::Finished;
use crate::ui::TrialBar;

/// The time between two looks at the free space. A look reads a few small files. At 1 GB/s, a server writes 100 MB
/// meanwhile.
const INTERVAL: Duration = Duration::from_millis(100);
/// A load takes some time to end. So it is ended while there is still room for as much as it took in this many
/// intervals.
const LOOKAHEAD: usize = 5;
/// A fetched message may be in the server's reply, in the client's buffer and with the consumer, all at once.
const FETCH_COPIES: u64 = 3;

/// The bytes that stay free in each space. They are fixed when the run begins.
pub(super) struct Reserves {
    of_data: Option<Reserve>,
    others: Vec<Reserve>,
    reached: Cell<Option<Shortage>>,
}

struct Reserve {
    space: Space,
    bytes: u64,
}

/// What one load has taken of a space.
#[derive(Default)]
struct Trend {
    free_at_start: Option<u64>,
    /// The free bytes at the last looks, the latest first.
    recent: VecDeque<u64>,
    /// See [`first_fetch_bytes`].
    fetch_bytes: u64,
}

/// Says which space has no room for more load.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Shortage(String);

/// Waits for `load`, and ends it early by cancelling `stop` if the disk or the memory is down to its reserve. The trial
/// then has the figures up to that moment, and is marked as cut short.
pub(super) async fn guard(
    servers: &Servers,
    request: &SubjectRequest,
    profile: &Profile,
    mut load: impl Future<Output = anyhow::Result<Finished>> + Unpin,
    stop: &CancellationToken,
    bar: &TrialBar,
) -> anyhow::Result<Finished> {
    let shortage = tokio::select! {
        finished = &mut load => return finished,
        shortage = servers.reserves.until_short(servers.keeps_data(request), first_fetch_bytes(profile)) => shortage,
        limit = servers.watch_limits(request).until_disk_is_full() => Shortage(limit.to_string()),
    };
    stop.cancel();
    bar.warn(&format!("ending the load, because {shortage}"));
    servers.reserves.reached.set(Some(shortage.clone()));
    // The load needs a moment to end, in which the servers may go on taking memory.
    let kill_servers = async {
        servers.reserves.until_memory_runs_out().await;
        bar.warn("killing the servers, because the memory is still running out");
        for server in servers.endpoints(request).running {
            // `kill` fails if the server has ended or is external, and either is fine here.
            let _ = server.kill().await;
        }
        std::future::pending().await
    };
    let finished = tokio::select! {
        finished = load => finished,
        never = kill_servers => never,
    };
    let mut finished = finished.map_err(|failure| failure.context(shortage.clone()))?;
    // A load that reached its planned end all the same is not marked.
    if finished.result.partial {
        let trial = &mut finished.result.trial;
        trial.add_fact(Fact::Shortage(shortage.to_string()));
        trial.cut_short = Some(shortage.0.to_owned());
    }
    Ok(finished)
}

impl Reserves {
    /// Sets the reserves of the memory and of the disk under `out`, the folder of the runs.
    pub(super) fn new(out: &Path) -> Self {
        let out = Space::Disk { folder: out.to_owned(), flag: "--out" };
        let others = Space::memory().into_iter().chain([out]).filter_map(Reserve::in_space).collect();
        Self { of_data: None, others, reached: Cell::new(None) }
    }

    /// Sets the reserve of the disk under the servers' data `folder`; `None` is the default folder.
    pub(super) fn keep_data_in(&mut self, folder: Option<&Path>) {
        self.of_data = Reserve::in_space(Space::data(folder));
    }

    /// Returns and forgets the shortage that ended the last load, if one did. The caller must free the space.
    pub(super) fn take_reached(&self) -> Option<Shortage> {
        self.reached.take()
    }

    /// Returns the reserves that matter to a subject. The disk of the servers' data matters only if the subject
    /// `keeps_data` there.
    fn watched(&self, keeps_data: bool) -> impl Iterator<Item = &Reserve> {
        let of_data = if keeps_data { self.of_data.as_ref() } else { None };
        of_data.into_iter().chain(&self.others)
    }

    /// Returns a shortage if any space is down to its reserve already.
    pub(super) fn shortage(&self, keeps_data: bool) -> Option<Shortage> {
        self.watched(keeps_data)
            .find_map(|reserve| reserve.check(reserve.space.room()?, &mut Trend::default()))
    }

    /// Returns when half of a reserve of memory is gone. Soon after, the kernel would kill a process of its own choice.
    async fn until_memory_runs_out(&self) {
        while !self.others.iter().any(|reserve| reserve.is_memory() && reserve.is_half_gone()) {
            tokio::time::sleep(INTERVAL / 10).await;
        }
    }

    /// Watches the spaces, and returns the shortage as soon as the load must end. `fetch_bytes` is what the consumers
    /// will fetch at once from a backlog.
    async fn until_short(&self, keeps_data: bool, fetch_bytes: u64) -> Shortage {
        let mut watched: Vec<_> = self
            .watched(keeps_data)
            .map(|reserve| (reserve, Trend { fetch_bytes, ..Trend::default() }))
            .collect();
        loop {
            for (reserve, trend) in &mut watched {
                if let Some(room) = reserve.space.room()
                    && let Some(shortage) = reserve.check(room, trend)
                {
                    return shortage;
                }
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

impl Reserve {
    /// Returns the reserve for a space, or `None` if the size of the space cannot be read.
    fn in_space(space: Space) -> Option<Self> {
        Some(Self { bytes: space.room()?.reserve(), space })
    }

    fn is_half_gone(&self) -> bool {
        self.space.room().is_some_and(|room| room.free < self.bytes / 2)
    }

    fn is_memory(&self) -> bool {
        !matches!(self.space, Space::Disk { .. })
    }

    /// Adds the present `room` to `trend`. Returns a shortage if a load that ended now would come down to the reserve.
    fn check(&self, room: Room, trend: &mut Trend) -> Option<Shortage> {
        let Room { total, free } = room;
        // While it ends, the load may take as much again as during the last few looks.
        let needed_to_end = trend.recent.back().map_or(0, |earlier_free| earlier_free.saturating_sub(free));
        trend.recent.push_front(free);
        trend.recent.truncate(LOOKAHEAD);
        let taken = trend.free_at_start.get_or_insert(free).saturating_sub(free);
        // Consumers need memory to fetch the backlog. They fetch no more than the load has stored so far.
        let needed_to_drain = if self.is_memory() { FETCH_COPIES * taken.min(trend.fetch_bytes) } else { 0 };
        if free.saturating_sub(needed_to_end + needed_to_drain) > self.bytes {
            return None;
        }
        let remedy = match &self.space {
            Space::Disk { flag, .. } => format!("; `{flag}` chooses another"),
            _ if needed_to_drain > needed_to_end => {
                ", which the consumers need to fetch the backlog".to_owned()
            }
            Space::Memory | Space::Cgroup(_) => String::new(),
        };
        let free = rough_size(free as f64);
        let total = rough_size(total as f64);
        Some(Shortage(format!("{} was nearly full ({free} of {total} free{remedy})", self.space)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The MiB that are free when a load ends that takes `step` of them between two looks.
    fn left(free: u64, step: usize, fetch_bytes: u64) -> Option<u64> {
        let room = |free: u64| Room { total: 16 << 30, free: free << 20 };
        let reserve = Reserve { space: Space::Memory, bytes: room(free).reserve() };
        let mut trend = Trend { fetch_bytes, ..Trend::default() };
        (0..=free).rev().step_by(step).find(|free| reserve.check(room(*free), &mut trend).is_some())
    }

    #[test]
    fn a_fast_load_ends_earlier_and_a_full_machine_gives_half_of_its_rest() {
        assert_eq!([left(8_000, 1, 0), left(8_000, 200, 0), left(600, 1, 0)], [1_029, 2_000, 305].map(Some));
    }

    #[test]
    fn a_backlog_leaves_room_to_fetch_it() {
        assert_eq!(left(8_000, 1, 100 << 20), Some(1_329));
    }
}
