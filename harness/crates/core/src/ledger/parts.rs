//! Splits a phase's latencies into *parts*, one for each group or topic, and finds the parts that stand out as slow.
//!
//! Some of ten thousand topics always have bad luck, and a stall of the server hits whichever had a message then. So a part is
//! compared with the others in each slice of time. It stands out only if it is far slower in more slices than chance explains.

use std::collections::BTreeMap;

use queuebench_model::{BacklogSlice, Breakdown, Model, PartFigures, Trial, Until, backlog_grows};
use statrs::distribution::{Binomial, DiscreteCDF as _};

use super::Ledger;
use super::latencies::{Latencies, PhaseLatencies};
use super::sizes::SizeLatencies;

/// The record lists so many parts of one kind: all groups, and the slowest topics.
const LISTED_MAX: usize = 64;
/// How often chance may single out any of a phase's parts, for each of the [`GRADES`].
const FALSE_ALARMS: f64 = 1e-4;

/// Messages fail in batches. So a part may fail so many times as often as the others, and with at least this chance.
const FAILURE_FACTOR: f64 = 3.0;
const LEAST_FAILURE_CHANCE: f64 = 0.002;

/// A threshold above which a part counts as slow in a slice of time.
struct Grade {
    /// A part is slow if its mean latency is above `factor` times that of the typical part, plus `margin_us`.
    factor: f64,
    margin_us: f64,
    /// The chance to be slow by bad luck is the share of the other parts' slices that are slow, but at least this.
    least_chance: f64,
}

impl Grade {
    /// Counts the slices in which `part` is slow. `typical_us` has the typical part's mean latency for each slice.
    fn slow_slices(&self, part: &PhaseLatencies, typical_us: &BTreeMap<u64, f64>) -> usize {
        part.means_us()
            .filter(|(slice, mean_us)| *mean_us > self.factor * typical_us[slice] + self.margin_us)
            .count()
    }
}

/// A part must be a little slower for a third of the phase, or far slower for a fifth.
const GRADES: [Grade; 2] = [
    Grade { factor: 3.0, margin_us: 5e3, least_chance: 0.02 },
    Grade { factor: 30.0, margin_us: 500e3, least_chance: 0.002 },
];

/// Names a part by its topic and its group, each counted from 0. One that is absent means all.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct PartId {
    topic: Option<u16>,
    group: Option<u16>,
}

impl Ledger {
    /// Gives each measured phase the figures of its groups, topics and sizes.
    pub fn add_parts(&self, trial: &mut Trial) {
        self.add_sizes(trial);
        for (index, phase) in trial.phases.iter_mut().enumerate() {
            let delivered = self.consumers.iter().map(|consumer| {
                (PartId { topic: Some(consumer.topic()), group: Some(consumer.group()) }, &consumer.latencies)
            });
            let answered = self
                .producers
                .values()
                .map(|producer| (PartId { topic: Some(producer.topic), group: None }, &producer.latencies));
            // A closed phase runs at top speed. There the groups race each other and some always lose, so none is
            // blamed.
            let is_judged = phase.model == Model::Open;
            phase.breakdowns = [
                breakdowns(&clients_in_phase(delivered, index), Until::Consumed, is_judged),
                breakdowns(&clients_in_phase(answered, index), Until::Answered, is_judged),
            ]
            .concat();
        }
    }

    /// Frees the latencies of each client, which only [`add_parts`](Self::add_parts) needs.
    pub(crate) fn forget_latencies(&mut self) {
        for producer in self.producers.values_mut() {
            producer.latencies = Latencies::default();
            producer.sizes = SizeLatencies::default();
        }
        for consumer in &mut self.consumers {
            consumer.latencies = Latencies::default();
            consumer.sizes = SizeLatencies::default();
        }
    }
}

/// Picks each client's latencies in `phase`, and leaves out the clients that have none.
fn clients_in_phase<'a>(
    clients: impl Iterator<Item = (PartId, &'a Latencies)>,
    phase: usize,
) -> Vec<(PartId, &'a PhaseLatencies)> {
    let mut found = Vec::new();
    for (part, latencies) in clients {
        if let Some(in_phase) = latencies.phases.get(phase)
            && (!in_phase.slices.is_empty() || in_phase.failed > 0)
        {
            found.push((part, in_phase));
        }
    }
    found
}

/// Returns one breakdown by group and one by topic, each only if there are several groups or topics. `until` says which
/// latency the clients measured. Unless `is_judged`, no part is marked as standing out.
fn breakdowns(clients: &[(PartId, &PhaseLatencies)], until: Until, is_judged: bool) -> Vec<Breakdown> {
    let groups = join_into_parts(clients, |part| PartId { topic: None, ..part });
    let topics = join_into_parts(clients, |part| PartId { group: None, ..part });
    let mut all = Vec::new();
    all.extend(breakdown(&groups, until, is_judged, 1));
    // A topic's latencies have each message once for every group.
    all.extend(breakdown(&topics, until, is_judged, groups.len()));
    // One slow group of one topic may vanish in both sums. Such pairs are listed only if no whole group or topic stands
    // out.
    if all.len() == 2 && all.iter().all(|found| found.standing_out == 0) {
        let pairs = join_into_parts(clients, |part| part);
        if let Some(mut by_pair) = breakdown(&pairs, until, is_judged, 1)
            && by_pair.standing_out > 0
        {
            by_pair.slowest.retain(|part| part.stands_out);
            all.push(by_pair);
        }
    }
    all
}

/// Adds up the latencies of the clients for which `part_of` names the same part.
fn join_into_parts(
    clients: &[(PartId, &PhaseLatencies)],
    part_of: fn(PartId) -> PartId,
) -> BTreeMap<PartId, PhaseLatencies> {
    let mut parts = BTreeMap::<PartId, PhaseLatencies>::new();
    for (part, latencies) in clients {
        parts.entry(part_of(*part)).or_default().absorb(latencies);
    }
    parts
}

/// Computes the figures of each part, and lists the slowest first. Returns `None` for fewer than two parts.
///
/// Unless `is_judged`, no part is marked as standing out. `copies` is how often a part's latencies count each message,
/// by which its backlog is divided.
fn breakdown(
    parts: &BTreeMap<PartId, PhaseLatencies>,
    until: Until,
    is_judged: bool,
    copies: usize,
) -> Option<Breakdown> {
    if parts.len() < 2 {
        return None;
    }
    let stand_out = standing_out(&Vec::from_iter(parts.values()));
    let mut whole = PhaseLatencies::default();
    for latencies in parts.values() {
        whole.absorb(latencies);
    }
    let mut others = PhaseLatencies::default();
    let mut slowest = Vec::new();
    for ((&PartId { topic, group }, latencies), stands_out) in parts.iter().zip(stand_out) {
        let stands_out = stands_out && is_judged;
        if !stands_out {
            others.absorb(latencies);
        }
        let slices = backlog_slices(latencies, copies);
        #[expect(clippy::cast_possible_truncation, reason = "a count of messages")]
        let largest_backlog = slices.iter().map(|slice| slice.backlog).fold(0.0, f64::max).round() as u64;
        let calmest_s = latencies.means_us().map(|(_, us)| us / 1e6).fold(f64::INFINITY, f64::min);
        slowest.push(PartFigures {
            topic: topic.map(|index| u32::from(index) + 1),
            group: group.map(|index| u32::from(index) + 1),
            latency_us: latencies.summary(),
            largest_backlog,
            stands_out,
            falls_behind: stands_out && backlog_grows(&slices, calmest_s),
            failed: if fails_more(latencies, &whole, parts.len()) { latencies.failed } else { 0 },
        });
    }
    let standing_out = slowest.iter().filter(|part| part.stands_out).count();
    slowest.sort_by(|a, b| {
        let by_failures = b.failed_share().total_cmp(&a.failed_share());
        by_failures.then(b.stands_out.cmp(&a.stands_out)).then(b.latency_us.p95.total_cmp(&a.latency_us.p95))
    });
    slowest.truncate(LISTED_MAX);
    Some(Breakdown { until, parts: parts.len(), standing_out, others_us: others.summary(), slowest })
}

/// Whether a part has far more failed messages than the others, beyond chance. `whole` has all the `parts`.
fn fails_more(part: &PhaseLatencies, whole: &PhaseLatencies, parts: usize) -> bool {
    if part.failed == 0 {
        return false;
    }
    let sent = part.count() + part.failed;
    let sent_by_others = whole.count() + whole.failed - sent;
    let share_of_others = (whole.failed - part.failed) as f64 / sent_by_others.max(1) as f64;
    let each = (FAILURE_FACTOR * share_of_others).clamp(LEAST_FAILURE_CHANCE, 1.0);
    chance_of_at_least(part.failed, sent, each) * (parts as f64) < FALSE_ALARMS
}

/// Returns for each part whether it stands out: whether, by any of the `GRADES`, it is slow in more slices than chance
/// explains.
fn standing_out(parts: &[&PhaseLatencies]) -> Vec<bool> {
    let typical_us = typical_by_slice_us(parts);
    let all_slices: usize = parts.iter().map(|part| part.slices.len()).sum();

    let mut found = vec![false; parts.len()];
    for grade in &GRADES {
        let slow_by_part: Vec<usize> =
            parts.iter().map(|part| grade.slow_slices(part, &typical_us)).collect();
        let all_slow: usize = slow_by_part.iter().sum();
        for (index, part) in parts.iter().enumerate() {
            let slow = slow_by_part[index];
            let slices = part.slices.len();
            let share_of_others = (all_slow - slow) as f64 / (all_slices - slices).max(1) as f64;
            let chance =
                chance_of_at_least(slow as u64, slices as u64, share_of_others.max(grade.least_chance));
            // Every part is another opportunity for bad luck, so the chance is multiplied by their number.
            if chance * (parts.len() as f64) < FALSE_ALARMS {
                found[index] = true;
            }
        }
    }
    found
}

/// Returns the typical latency of each slice: the lower median of the parts' mean latencies in it.
fn typical_by_slice_us(parts: &[&PhaseLatencies]) -> BTreeMap<u64, f64> {
    let mut by_slice = BTreeMap::<u64, Vec<f64>>::new();
    for (slice, mean_us) in parts.iter().flat_map(|part| part.means_us()) {
        by_slice.entry(slice).or_default().push(mean_us);
    }
    let mut typical_us = BTreeMap::new();
    for (slice, mut means_us) in by_slice {
        let middle = (means_us.len() - 1) / 2;
        let (_, median_us, _) = means_us.select_nth_unstable_by(middle, f64::total_cmp);
        typical_us.insert(slice, *median_us);
    }
    typical_us
}

/// Returns the probability of at least `hits` hits in `tries` tries, if each try hits with the probability `each`.
fn chance_of_at_least(hits: u64, tries: u64, each: f64) -> f64 {
    if hits == 0 {
        return 1.0;
    }
    let binomial = Binomial::new(each, tries).expect("a share is between 0 and 1");
    // The survival function is the chance of more than its argument.
    binomial.sf(hits - 1)
}

/// Returns the slices that have messages, each with an estimate of its backlog. Counts are divided by `copies`.
fn backlog_slices(latencies: &PhaseLatencies, copies: usize) -> Vec<BacklogSlice> {
    let slice_s = latencies.slice_ns as f64 / 1e9;
    // The phase may end within its last slice, so that one is left out, unless there is no other.
    let whole_slices = latencies.slices.len().saturating_sub(1).max(1);
    let mut slices = Vec::new();
    for (&slice, &(count, total_us)) in latencies.slices.iter().take(whole_slices) {
        slices.push(BacklogSlice {
            end_s: (slice + 1) as f64 * slice_s,
            due: count.div_ceil(copies as u64),
            mean_wait_s: total_us as f64 / count as f64 / 1e6,
            backlog: backlog_after(latencies, slice) / copies as f64,
        });
    }
    slices
}

/// Estimates how many messages were due and not yet served at the end of the slice `last`.
///
/// It takes a slice's messages as evenly spaced, and each as having the slice's mean latency.
fn backlog_after(latencies: &PhaseLatencies, last: u64) -> f64 {
    let slice_us = latencies.slice_ns as f64 / 1e3;
    let mut backlog = 0.0;
    for (&slice, &(count, total_us)) in latencies.slices.range(..=last) {
        let wait_in_slices = total_us as f64 / count as f64 / slice_us;
        let slices_since = (last - slice) as f64;
        let share_still_waiting = (wait_in_slices - slices_since).clamp(0.0, 1.0);
        backlog += count as f64 * share_still_waiting;
    }
    backlog
}

#[cfg(test)]
mod tests;
