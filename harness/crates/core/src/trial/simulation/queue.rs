//! Computes the way of each message. Times are in seconds since the trial's start.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;

use super::case::{Case, Harm, Subject, Work};

/// The standard deviation of the logarithm of random work.
const SPREAD: f64 = 0.7;

#[derive(Clone, Copy, Debug)]
pub(super) struct Message {
    pub(super) phase: usize,
    pub(super) partition: usize,
    pub(super) due: f64,
    pub(super) sent: f64,
    /// Whether it waited for room among the messages in flight.
    pub(super) was_blocked: bool,
    /// When it was acknowledged or rejected.
    pub(super) answered: f64,
    /// `None` if it was rejected.
    pub(super) served: Option<Served>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Served {
    /// When its work would have begun, if we had sent it on time to a server that ran and had a free worker.
    pub(super) ready: f64,
    /// Since when its worker had no other work.
    pub(super) worker_free: f64,
    pub(super) begun: f64,
    pub(super) done: f64,
}

impl Served {
    pub(super) fn waited_s(self) -> f64 {
        self.begun - self.ready
    }
}

/// `dues` has the phase and the due time of each message. A message has the same work, whatever befalls the others.
pub(super) fn play(case: &Case, dues: &[(usize, f64)]) -> Vec<Message> {
    let random = &mut Pcg64::seed_from_u64(!case.seed);
    // For each partition, when each of its workers is free, in nanoseconds.
    let mut pools = vec![BinaryHeap::from(vec![Reverse(0_u64); case.workers.min(dues.len())]); 4];
    let mut messages: Vec<Message> = Vec::new();
    let unread_until = if case.begins_unread { case.phases[0].time.end } else { 0.0 };
    for (number, &(phase, due)) in dues.iter().enumerate() {
        let partition = case.partitions[number % case.partitions.len()];
        let work_s = draw_work_s(case, due, random);
        let is_rejected = random.random_bool(case.rejected_share);
        let stalls = stalls(case, partition);

        let released = after(case.own_pause.as_slice(), due);
        let oldest_in_flight = case.in_flight.and_then(|most| number.checked_sub(most));
        let sent = oldest_in_flight.map_or(released, |oldest| released.max(messages[oldest].answered));
        let was_blocked = sent > released;
        let arrived = sent + case.way_s;
        let harm = case.fault.as_ref().filter(|fault| fault.time.contains(&arrived)).map(|fault| &fault.harm);
        let slowed_s = if let Some(Harm::Slows { by_s }) = harm { *by_s } else { 0.0 };
        let stored = after(stalls, arrived) + slowed_s;
        let mut message =
            Message { phase, partition, due, sent, was_blocked, answered: stored + case.way_s, served: None };
        if !is_rejected && !matches!(harm, Some(Harm::Refuses)) {
            let Reverse(free_ns) = pools[partition].pop().unwrap();
            let worker_free = free_ns as f64 / 1e9;
            let offered = |stored: f64| next_burst(case, partition, stored).max(unread_until) + case.way_s;
            let begun = after(stalls, offered(stored).max(worker_free));
            // Our own workers go on while the server stands still.
            let done =
                if case.subject == Subject::Jobs { begun + work_s } else { after(stalls, begun + work_s) };
            pools[partition].push(Reverse((done * 1e9) as u64));
            message.served =
                Some(Served { ready: offered(due + case.way_s + slowed_s), worker_free, begun, done });
            if case.subject == Subject::Store {
                message.answered = done;
            }
        }
        messages.push(message);
    }
    messages
}

fn draw_work_s(case: &Case, due: f64, random: &mut Pcg64) -> f64 {
    match case.work {
        Work::Slows { from_s, to_work_s } if due >= from_s => to_work_s,
        Work::Fixed | Work::Slows { .. } => case.mean_work_s,
        Work::Mixed => case.mean_work_s * if random.random_bool(0.2) { 4.0 } else { 0.25 },
        Work::Random => {
            let radius = (-2.0 * (1.0 - random.random::<f64>()).ln()).sqrt();
            let normal = radius * (std::f64::consts::TAU * random.random::<f64>()).cos();
            case.mean_work_s * (SPREAD * normal - SPREAD * SPREAD / 2.0).exp()
        }
    }
}

/// When a partition stands still.
pub(super) fn stalls(case: &Case, partition: usize) -> &[Range<f64>] {
    match case.fault.as_ref().map(|fault| &fault.harm) {
        Some(Harm::Stalls { periods, is_of_first_partition }) if partition == 0 || !is_of_first_partition => {
            periods
        }
        Some(Harm::Rejoins { stall }) => std::slice::from_ref(stall),
        _ => &[],
    }
}

/// The first moment from `at` on that lies in none of the periods.
fn after(periods: &[Range<f64>], at: f64) -> f64 {
    periods.iter().fold(at, |at, period| if period.contains(&at) { period.end } else { at })
}

/// The partitions take turns.
fn next_burst(case: &Case, partition: usize, at: f64) -> f64 {
    let Some(every_s) = case.burst_every_s else { return at };
    let offset_s = every_s * (0.13 + partition as f64 / 4.0);
    ((at - offset_s) / every_s).ceil() * every_s + offset_s
}
