//! The rules by which the shards of one trial add up.
//!
//! Counts, rates and the harness's CPU add up. Percentiles come from the merged histograms. Every shard sees the
//! subject's whole CPU, so the highest value is taken. Windows have no histograms, so their percentiles are the highest
//! of the shards.

use std::ops::Add;

use super::{Backlog, MessageTimes, Resources, Series, Trial, Usage, Window};
use crate::{
    ConsumerFigures, Latency, LoadVerdict, Phase, Watched,
    histograms::{Histograms, Key, Kind},
};

/// Shards ran a phase together if their starts differ by at most this share of it.
const TOGETHER_SHARE: f64 = 0.01;

impl Trial {
    /// The key of a latency that has values, but no histogram to merge.
    pub fn missing_histogram(&self, subject: &str, histograms: &Histograms) -> Option<Key> {
        for mut phase in self.phases.iter().cloned() {
            let name = phase.name.clone();
            for (kind, latency) in latencies(&mut phase) {
                let key = Key::new(subject, self.index, &name, kind);
                if latency.count > 0 && !histograms.contains(&key) {
                    return Some(key);
                }
            }
        }
        None
    }

    /// Computes each latency anew from its histogram.
    pub fn take_latencies(&mut self, subject: &str, histograms: &Histograms) {
        for phase in &mut self.phases {
            let name = phase.name.clone();
            for (kind, latency) in latencies(phase) {
                if let Some(histogram) = histograms.unpacked(&Key::new(subject, self.index, &name, kind)) {
                    *latency = Latency::from_nanoseconds(&histogram);
                }
            }
        }
    }
}

/// Each latency of a phase with the kind of its histogram.
fn latencies(phase: &mut Phase) -> [(Kind, &mut Latency); 4] {
    [
        (Kind::Response, &mut phase.response_us),
        (Kind::Service, &mut phase.service_us),
        (Kind::ScheduleLag, &mut phase.schedule_lag_us),
        (Kind::EndToEnd, &mut phase.end_to_end_us),
    ]
}

/// Appends the entries that are not present yet; several shards may report the same one.
pub(super) fn add_new<T: PartialEq>(known: &mut Vec<T>, reported: Vec<T>) {
    for one in reported {
        if !known.contains(&one) {
            known.push(one);
        }
    }
}

/// Takes the shard's fact, if it has one.
pub(super) fn replace<T: Default + PartialEq>(known: &mut T, of_shard: T) {
    if of_shard != T::default() {
        *known = of_shard;
    }
}

pub(super) fn backlogs(a: Backlog, b: Backlog) -> Backlog {
    Backlog {
        messages: a.messages + b.messages,
        build_s: a.build_s.max(b.build_s),
        drain_per_s: a.drain_per_s + b.drain_per_s,
        time_to_parity_s: a.time_to_parity_s.max(b.time_to_parity_s),
    }
}

pub(super) fn message_times(mut times: MessageTimes, of_shard: MessageTimes) -> MessageTimes {
    times.absorb(of_shard);
    times
}

pub(super) fn client_errors((count, _): (u64, String), (more, text): (u64, String)) -> (u64, String) {
    (count + more, text)
}

pub(super) fn phases(known: &mut Vec<Phase>, of_shard: Vec<Phase>) {
    for phase in of_shard {
        match known.iter_mut().find(|known| known.name == phase.name) {
            Some(known) => merge_phase(known, phase),
            None => known.push(phase),
        }
    }
    known.sort_by(|a, b| a.start_s.total_cmp(&b.start_s));
}

/// Combines two values if both exist, and otherwise keeps the one that does.
pub(super) fn combine<T>(a: Option<T>, b: Option<T>, both: fn(T, T) -> T) -> Option<T> {
    match (a, b) {
        (Some(a), Some(b)) => Some(both(a, b)),
        (a, b) => a.or(b),
    }
}

fn merge_phase(phase: &mut Phase, mut shard: Phase) {
    // Shards that were started by hand may not have been. Their rates then cover the time of all.
    let are_together = (phase.start_s - shard.start_s).abs() <= TOGETHER_SHARE * shard.length_s();
    // Each rate covers its own shard's time span, so convert to message counts before adding.
    let messages = |rate: f64, phase: &Phase| rate * phase.length_s();
    let of_both = |pick: fn(&Phase) -> f64| messages(pick(phase), phase) + messages(pick(&shard), &shard);
    let achieved = of_both(|phase| phase.achieved_per_s);
    let received = of_both(|phase| phase.received_per_s);
    phase.start_s = phase.start_s.min(shard.start_s);
    phase.end_s = phase.end_s.max(shard.end_s);
    let seconds = (phase.end_s - phase.start_s).max(f64::MIN_POSITIVE);
    phase.achieved_per_s = achieved / seconds;
    phase.received_per_s = received / seconds;
    // Offered rates add up directly: the planned rate does not drop because a shard took longer.
    phase.offered_per_s = combine(phase.offered_per_s, shard.offered_per_s, Add::add);
    phase.measured |= shard.measured;
    phase.errors += shard.errors;
    phase.unknown += shard.unknown;
    phase.load_verdict = worse(phase.load_verdict, shard.load_verdict);
    phase.in_flight = combine(phase.in_flight, shard.in_flight, Add::add);
    for ((_, mine), (_, theirs)) in latencies(phase).into_iter().zip(latencies(&mut shard)) {
        // The rest is recomputed from the merged histogram.
        mine.count += theirs.count;
    }
    phase.unsent += shard.unsent;
    phase.timed_out += shard.timed_out;
    phase.blocked += shard.blocked;
    phase.unassigned = combine(phase.unassigned, shard.unassigned, |a, b| (a.0 + b.0, a.1 + b.1));
    phase.harness_cpu = sum(phase.harness_cpu, shard.harness_cpu);
    phase.is_left_out |= shard.is_left_out;
    replace(&mut phase.bottleneck, shard.bottleneck.clone());
    phase.consumers = combine(phase.consumers.take(), shard.consumers, ConsumerFigures::merged);
    replace(&mut phase.core_use, shard.core_use);
    replace(&mut phase.cost, shard.cost);
    replace(&mut phase.pacing, shard.pacing);
    // Only the merged ledger can tell them anew.
    phase.breakdowns.append(&mut shard.breakdowns);
    phase.sizes.append(&mut shard.sizes);
    phase.own_waits = phase.own_waits.merged(shard.own_waits);
    replace(&mut phase.disturbance, shard.disturbance);
    replace(&mut phase.clocks, shard.clocks);
    phase.watched = combine(phase.watched, shard.watched, Watched::merged);
    phase.other_keys.absorb(shard.other_keys);
    // The timeline of only some shards would misjudge the whole.
    phase.timeline =
        phase.timeline.take().zip(shard.timeline).map(|(known, of_shard)| known.merged(of_shard));
    if are_together {
        phase.take_rates_from_timeline();
    }
}

fn worse(a: LoadVerdict, b: LoadVerdict) -> LoadVerdict {
    let rank = |verdict| match verdict {
        LoadVerdict::Ok => 0,
        LoadVerdict::OfferedRateNotReached => 1,
        LoadVerdict::GeneratorLimited => 2,
    };
    if rank(b) > rank(a) { b } else { a }
}

/// A sum is unknown if one of its parts is.
fn sum<T: Add<Output = T>>(a: Option<T>, b: Option<T>) -> Option<T> {
    Some(a? + b?)
}

pub(super) fn resources(resources: &mut Resources, shard: Resources, acknowledged: u64) {
    let Resources { subject, harness } = *resources;
    let harness = Usage {
        cpu_s: sum(harness.cpu_s, shard.harness.cpu_s),
        cpu_us_per_message: None,
        rss_peak_bytes: sum(harness.rss_peak_bytes, shard.harness.rss_peak_bytes),
        disk_written_bytes: sum(harness.disk_written_bytes, shard.harness.disk_written_bytes),
        network_bytes: sum(harness.network_bytes, shard.harness.network_bytes),
    };
    let subject = Usage {
        cpu_s: combine(subject.cpu_s, shard.subject.cpu_s, f64::max),
        cpu_us_per_message: None,
        rss_peak_bytes: subject.rss_peak_bytes.max(shard.subject.rss_peak_bytes),
        disk_written_bytes: subject.disk_written_bytes.max(shard.subject.disk_written_bytes),
        network_bytes: subject.network_bytes.max(shard.subject.network_bytes),
    };
    *resources =
        Resources { subject: subject.spread_over(acknowledged), harness: harness.spread_over(acknowledged) };
}

pub(super) fn series(series: &mut Series, shard: Series) {
    series.window_s = series.window_s.max(shard.window_s);
    // Sort by time, then merge matching windows in one pass.
    let mut merged: Vec<Window> = Vec::with_capacity(series.windows.len().max(shard.windows.len()));
    let mut all = std::mem::take(&mut series.windows);
    all.extend(shard.windows);
    all.sort_by(|a, b| a.start_s.total_cmp(&b.start_s));
    for window in all {
        match merged.last_mut() {
            Some(last) if window.start_s - last.start_s < series.window_s / 2.0 => {
                merge_window(last, &window)
            }
            _ => merged.push(window),
        }
    }
    series.windows = merged;
}

fn merge_window(window: &mut Window, shard: &Window) {
    let highest = |a, b| combine(a, b, f64::max);
    let share = shard.received as f64 / (window.received + shard.received).max(1) as f64;
    window.end_to_end_mean_us = match (window.end_to_end_mean_us, shard.end_to_end_mean_us) {
        (Some(own_us), Some(other_us)) => Some(own_us + (other_us - own_us) * share),
        (own_us, other_us) => own_us.or(other_us),
    };
    window.sent += shard.sent;
    window.acknowledged += shard.acknowledged;
    window.received += shard.received;
    window.errors += shard.errors;
    window.response_p50_us = highest(window.response_p50_us, shard.response_p50_us);
    window.response_p95_us = highest(window.response_p95_us, shard.response_p95_us);
    window.response_p99_us = highest(window.response_p99_us, shard.response_p99_us);
    window.schedule_lag_p99_us = highest(window.schedule_lag_p99_us, shard.schedule_lag_p99_us);
    window.end_to_end_p95_us = highest(window.end_to_end_p95_us, shard.end_to_end_p95_us);
    window.backlog = combine(window.backlog, shard.backlog, Add::add);
    window.subject_cpu_cores = highest(window.subject_cpu_cores, shard.subject_cpu_cores);
    window.harness_cpu_cores = sum(window.harness_cpu_cores, shard.harness_cpu_cores);
    window.subject_rss_bytes = window.subject_rss_bytes.max(shard.subject_rss_bytes);
    window.subject_open_files = window.subject_open_files.max(shard.subject_open_files);
    window.subject_tasks = window.subject_tasks.max(shard.subject_tasks);
    // All shards sample the same queue.
    window.stored_bytes = window.stored_bytes.max(shard.stored_bytes);
    window.dead_rows = window.dead_rows.max(shard.dead_rows);
}
