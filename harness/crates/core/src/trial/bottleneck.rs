//! Finds the phases in which one of our threads or our window of messages in flight set the rate, and not the server.
//!
//! A client's linger caps the rate of a full window: 500 messages in flight and a linger of 5 ms allow about 100,000
//! messages a second, however fast the broker is.
//!
//! An open phase that carried its whole load has no bottleneck. Neither has an embedded queue, whose work is done by
//! our threads. A consumer's work on its jobs is not blamed on the harness.

use std::collections::HashMap;
use std::time::Duration;

use queuebench_model::{Bottleneck, Model, Phase, Trial, keeping_up};
use queuebench_os::cpu::{self, Thread};

use super::TrialConfig;
use crate::clock::{self, Pacing};
use crate::profile::Profile;

mod hidden_threads;

pub(crate) use hidden_threads::HiddenThreads;

/// A thread that runs for this share of a phase has no time left.
const BUSY_SHARE: f64 = 0.9;
/// The kernel counts CPU time in steps of 10 ms, so a shorter phase shows no share.
const PHASE_MIN_S: f64 = 0.25;
/// The linger caps the rate if it is this part of a message's time in flight. Above that, batches fill before it ends.
const LINGER_SHARES: std::ops::RangeInclusive<f64> = 0.5..=2.0;
/// No message waits at a server that answers within this factor of its time under a light load.
const UNLOADED_FACTOR: f64 = 1.25;

/// Makes the bottleneck that a thread is, from the share of the time in which it ran.
type Cause = fn(f64) -> Bottleneck;

/// How the names of a trial's threads begin. In a user's test, the process has other threads too.
const THREADS: [(&str, Cause); 6] = [
    ("producer-", |busy_share| Bottleneck::ProducerThread { busy_share }),
    ("producer poll", |busy_share| Bottleneck::ProducerThread { busy_share }),
    ("worker-", |busy_share| Bottleneck::ProducerThread { busy_share }),
    ("consumer-", |busy_share| Bottleneck::ConsumerThread { busy_share }),
    ("rdk:", |busy_share| Bottleneck::ClientThread { busy_share }),
    ("lapin-", |busy_share| Bottleneck::ClientThread { busy_share }),
];

/// The CPU times of the trial's threads at one moment, by their ids.
pub(crate) struct ThreadTimes(HashMap<u64, (Thread, Cause)>);

impl ThreadTimes {
    /// Reads the CPU times of the trial's threads at the start of the phase at `index`.
    ///
    /// Leaves out the threads whose work is what the trial measures: an embedded queue, and consumers with jobs. Also
    /// leaves out threads that spin while they wait for the next due time, since they are always busy.
    pub(crate) fn at_start_of_phase(config: &TrialConfig, index: usize) -> Self {
        let has_jobs = config.profile.consumer.is_some();
        let spins = config.profile.pacing == Pacing::Spin && config.profile.phases[index].rate.is_some();
        Self::now(|name| {
            let is_measured = config.embedded || (has_jobs && name.starts_with("consumer-"));
            let is_pacing = name.starts_with("producer-") || name.starts_with("worker-");
            let is_spinning = spins && is_pacing;
            !is_measured && !is_spinning
        })
    }

    /// Reads the CPU times of the trial's threads, but only of those whose name `is_watched` accepts.
    fn now(is_watched: impl Fn(&str) -> bool) -> Self {
        let mut times = HashMap::new();
        for thread in cpu::threads().into_iter().flatten() {
            if let Some((_, cause)) = THREADS.iter().find(|(prefix, _)| thread.name.starts_with(prefix))
                && is_watched(&thread.name)
            {
                times.insert(thread.id, (thread, *cause));
            }
        }
        Self(times)
    }

    /// Returns the busiest thread as a bottleneck, if it has run for nearly all the time since this reading.
    pub(crate) fn saturated(&self) -> Option<Bottleneck> {
        self.saturated_until(&Self::now(|_| true))
    }

    /// Returns the busiest thread as a bottleneck, if it ran for at least `BUSY_SHARE` of the time between this reading
    /// and `end`. Returns `None` if no thread did, or if that time is too short to tell.
    fn saturated_until(&self, end: &Self) -> Option<Bottleneck> {
        let mut shares = Vec::new();
        for (id, (before, cause)) in &self.0 {
            let Some((after, _)) = end.0.get(id) else { continue };
            let length_s = clock::seconds(after.at.saturating_sub(before.at));
            let used_s = after.cpu.saturating_sub(before.cpu).as_secs_f64();
            if length_s >= PHASE_MIN_S {
                shares.push((used_s / length_s, cause));
            }
        }
        let (share, cause) = shares.into_iter().max_by(|(one, _), (other, _)| one.total_cmp(other))?;
        if share < BUSY_SHARE {
            return None;
        }
        let rounded_share = (share.min(1.0) * 100.0).round() / 100.0;
        Some(cause(rounded_share))
    }
}

/// Whether the phase would have sent more if it could.
fn would_send_more(phase: &Phase) -> bool {
    phase.model == Model::Closed || phase.fell_short()
}

/// Records the `saturated` thread as the bottleneck of the phase at `index`, but only if the phase would have sent more
/// or its consumers fell behind. A busy thread that carried the whole load limited nothing.
pub(super) fn blame_saturated_thread(trial: &mut Trial, index: usize, saturated: Option<Bottleneck>) {
    let Some(thread) = saturated else { return };
    let phase = &trial.phases[index];
    if would_send_more(phase) || keeping_up(trial, phase, None).is_some_and(|found| found.fell_behind()) {
        trial.phases[index].set_bottleneck(thread);
    }
}

/// Sets the bottleneck of each phase whose rate was set by its window, the bound on messages in flight. `linger` is how
/// long the queue's client waits for a batch to fill.
pub(super) fn blame_in_flight_bound(phases: &mut [Phase], linger: Duration, profile: &Profile) {
    // Latencies of two phases can be compared only if they have the same payload and no fault disturbs them.
    let are_alike = !profile.has_faults() && profile.phases.iter().all(|phase| phase.payload.is_none());
    for at in 0..phases.len() {
        let comparable: &[Phase] = if are_alike { phases } else { &[] };
        if let Some(bottleneck) = in_flight_bottleneck(&phases[at], linger, comparable) {
            phases[at].set_bottleneck(bottleneck);
        }
    }
}

/// Returns the bottleneck of a phase whose rate was set by its window of messages in flight, and `None` for any other
/// phase.
///
/// The window is to blame in two cases. Either the client's `linger` takes up most of a message's time in flight. Or
/// the server answered about as fast as in a lightly loaded phase among `others`, so it had room for more.
fn in_flight_bottleneck(phase: &Phase, linger: Duration, others: &[Phase]) -> Option<Bottleneck> {
    if !would_send_more(phase) || phase.bottleneck.is_some() || phase.errors + phase.unknown > 0 {
        return None;
    }
    // By Little's law, a message stays this long in a full window.
    let in_flight_s = phase.in_flight? as f64 / phase.achieved_per_s;
    if LINGER_SHARES.contains(&(linger.as_secs_f64() / in_flight_s)) {
        return Some(Bottleneck::Linger { linger_ms: linger.as_micros() as f64 / 1e3 });
    }
    // A warm-up is slow for other reasons than its load.
    let light = others.iter().filter(|other| {
        other.measured && !would_send_more(other) && other.achieved_per_s * 2.0 <= phase.achieved_per_s
    });
    let unloaded_us = light.map(|other| other.service_us.p50).reduce(f64::min)?;
    if in_flight_s * 1e6 <= UNLOADED_FACTOR * unloaded_us { Some(Bottleneck::Window) } else { None }
}

#[cfg(test)]
mod tests {
    use queuebench_model::{Latency, LoadVerdict};

    use queuebench_queue::Queue as _;

    use super::*;
    use crate::client::null::Null;

    fn closed(per_s: f64) -> Phase {
        let none = Latency::default();
        let phase = serde_json::json!({
            "name": "load", "model": "closed", "measured": true, "start_s": 0, "end_s": 1, "errors": 0,
            "achieved_per_s": per_s, "received_per_s": per_s, "load_verdict": "ok", "in_flight": 500,
            "response_us": none, "service_us": none, "schedule_lag_us": none, "end_to_end_us": none,
        });
        serde_json::from_value::<queuebench_model::format::Phase>(phase).unwrap().into()
    }

    fn open(per_s: f64, p50: f64) -> Phase {
        let service_us = Latency { p50, ..Latency::default() };
        Phase { model: Model::Open, offered_per_s: Some(per_s), service_us, ..closed(per_s) }
    }

    #[test]
    fn a_linger_is_blamed_only_near_its_ceiling() {
        let linger = Duration::from_millis(5);
        let found = [0.0, 30e3, 85e3, 900e3].map(|per_s| in_flight_bottleneck(&closed(per_s), linger, &[]));
        assert_eq!(found, [None, None, Some(Bottleneck::Linger { linger_ms: 5.0 }), None]);
        assert_eq!(
            in_flight_bottleneck(&open(85e3, 5e3), linger, &[]),
            None,
            "it got the rate that it asked for"
        );
    }

    #[test]
    fn a_window_that_makes_nothing_wait_is_too_small() {
        let found = |light| in_flight_bottleneck(&closed(4_800.0), Duration::ZERO, &[light]);
        assert_eq!(found(open(2e3, 100e3)), Some(Bottleneck::Window));
        assert_eq!(found(open(2e3, 1e3)), None, "messages waited at the server");
        assert_eq!(found(open(4e3, 100e3)), None, "that load is not light");
    }

    #[test]
    fn one_busy_thread_is_enough_however_many_cores_idle() {
        let times = |at, ticks: [u64; 2]| {
            let thread =
                |id, ticks| Thread { id, name: String::new(), cpu: Duration::from_millis(ticks * 10), at };
            ThreadTimes(
                [(1, (thread(1, ticks[0]), THREADS[0].1)), (2, (thread(2, ticks[1]), THREADS[3].1))].into(),
            )
        };
        let found = |ticks| times(0, [500, 0]).saturated_until(&times(1_000_000_000, ticks));
        assert_eq!(found([580, 80]), None);
        assert_eq!(found([510, 97]), Some(Bottleneck::ConsumerThread { busy_share: 0.97 }));
        let verdicts = [closed(1e3), open(1e3, 1.0)].map(|phase| {
            let delivery = crate::ledger::Ledger::default().judge(Null::default().promise(), 0);
            let mut trial = Trial { phases: vec![phase], ..Trial::new(delivery) };
            blame_saturated_thread(&mut trial, 0, found([510, 97]));
            trial.phases[0].load_verdict
        });
        assert_eq!(verdicts, [LoadVerdict::GeneratorLimited, LoadVerdict::Ok]);
    }

    #[test]
    fn the_threads_of_the_caller_do_not_count() {
        let is_seen = |name: &'static str| {
            let look = move || {
                let _runtime = crate::runtime::of_load_thread().unwrap();
                ThreadTimes::now(|_| true).0.values().any(|(thread, _)| thread.name == name)
            };
            crate::runtime::spawn_thread(name.to_owned(), Box::new(look)).unwrap().join().unwrap()
        };
        assert!(is_seen("producer-999") && !is_seen("caller"));
    }
}
