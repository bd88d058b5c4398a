//! Splits a phase's latencies by group and by topic, and finds the parts that stand out.
//!
//! Some of ten thousand topics always have bad luck, and a stall of the server hits whichever had a message then. So a part is
//! compared with the others in each slice of time. It stands out only if it is far slower in more slices than chance explains.

use std::collections::BTreeMap;

use queuebench_model::{Breakdown, Model, PartFigures, Trial, Until};

use super::Ledger;
use super::latencies::{Latencies, PhaseLatencies};

/// The record lists so many parts of one kind: all groups, and the slowest topics.
const LISTED_MAX: usize = 64;
/// How often chance may single out any of a phase's parts, for each of the [`GRADES`].
const FALSE_ALARMS: f64 = 1e-4;
/// A part falls behind if its backlog grows by this factor in the second third of the phase, and again in the last.
const GROWTH: f64 = 1.2;

/// When a part is slow in a slice.
struct Grade {
    /// Its mean is above so many times that of the typical part, and this margin.
    factor: f64,
    margin_us: f64,
    /// The chance of that is the share of the other parts' slices that are slow, and at least this.
    least_chance: f64,
}

/// A part must be a little slower for a third of the phase, or far slower for a fifth.
const GRADES: [Grade; 2] = [
    Grade { factor: 3.0, margin_us: 5e3, least_chance: 0.02 },
    Grade { factor: 30.0, margin_us: 500e3, least_chance: 0.002 },
];

/// A topic and a group, each counted from 0. One that is absent means all.
type Place = (Option<u16>, Option<u16>);

impl Ledger {
    /// Gives each measured phase the figures of its groups and topics.
    pub fn add_parts(&self, trial: &mut Trial) {
        for (index, phase) in trial.phases.iter_mut().enumerate() {
            let delivered =
                self.consumers.iter().map(|one| ((Some(one.topic()), Some(one.group())), &one.latencies));
            let answered = self.producers.values().map(|one| ((Some(one.topic), None), &one.latencies));
            // At top speed, the groups race each other, and some always lose.
            let is_judged = phase.model == Model::Open;
            phase.breakdowns = [
                breakdowns(&of_phase(delivered, index), Until::Consumed, is_judged),
                breakdowns(&of_phase(answered, index), Until::Answered, is_judged),
            ]
            .concat();
        }
    }

    /// Frees what only [`add_parts`](Self::add_parts) needs.
    pub(crate) fn forget_latencies(&mut self) {
        self.producers.values_mut().for_each(|producer| producer.latencies = Latencies::default());
        self.consumers.iter_mut().for_each(|consumer| consumer.latencies = Latencies::default());
    }
}

fn of_phase<'a>(
    clients: impl Iterator<Item = (Place, &'a Latencies)>,
    phase: usize,
) -> Vec<(Place, &'a PhaseLatencies)> {
    let own = clients.filter_map(|(place, latencies)| Some((place, latencies.phases.get(phase)?)));
    own.filter(|(_, latencies)| !latencies.slices.is_empty()).collect()
}

fn breakdowns(clients: &[(Place, &PhaseLatencies)], until: Until, is_judged: bool) -> Vec<Breakdown> {
    let split = |by: fn(Place) -> Place| {
        let mut parts = BTreeMap::<Place, PhaseLatencies>::new();
        clients.iter().for_each(|(place, latencies)| parts.entry(by(*place)).or_default().absorb(latencies));
        parts
    };
    let groups = split(|(_, group)| (None, group));
    let topics = split(|(topic, _)| (topic, None));
    let mut all = Vec::from_iter(breakdown(&groups, until, is_judged, 1));
    all.extend(breakdown(&topics, until, is_judged, groups.len()));
    // One group of one topic hides in both of those. It is listed only if nothing else explains it.
    if all.len() == 2 && all.iter().all(|found| found.standing_out == 0) {
        let mut pairs = breakdown(&split(|place| place), until, is_judged, 1);
        pairs.iter_mut().for_each(|pairs| pairs.slowest.retain(|part| part.stands_out));
        all.extend(pairs.filter(|pairs| pairs.standing_out > 0));
    }
    all
}

/// `None` for fewer than two parts. A part has so many `copies` of each message.
fn breakdown(
    parts: &BTreeMap<Place, PhaseLatencies>,
    until: Until,
    is_judged: bool,
    copies: usize,
) -> Option<Breakdown> {
    if parts.len() < 2 {
        return None;
    }
    let stand_out = standing_out(&Vec::from_iter(parts.values()));
    let mut others = PhaseLatencies::default();
    let mut slowest = Vec::new();
    for ((&(topic, group), latencies), stands_out) in parts.iter().zip(stand_out) {
        let stands_out = stands_out && is_judged;
        if !stands_out {
            others.absorb(latencies);
        }
        let backlogs = backlogs(latencies);
        #[expect(clippy::cast_possible_truncation, reason = "a count of messages")]
        let largest_backlog = (backlogs.iter().copied().fold(0.0, f64::max) / copies as f64).round() as u64;
        slowest.push(PartFigures {
            topic: topic.map(|index| u32::from(index) + 1),
            group: group.map(|index| u32::from(index) + 1),
            latency_us: latencies.summary(),
            largest_backlog,
            stands_out,
            falls_behind: stands_out && keeps_growing(&backlogs),
        });
    }
    let standing_out = slowest.iter().filter(|part| part.stands_out).count();
    slowest
        .sort_by(|a, b| b.stands_out.cmp(&a.stands_out).then(b.latency_us.p95.total_cmp(&a.latency_us.p95)));
    slowest.truncate(LISTED_MAX);
    Some(Breakdown { until, parts: parts.len(), standing_out, others_us: others.summary(), slowest })
}

/// For each part, whether it stands out.
fn standing_out(parts: &[&PhaseLatencies]) -> Vec<bool> {
    let mut by_slice = BTreeMap::<u64, Vec<f64>>::new();
    for (slice, mean_us) in parts.iter().flat_map(|part| part.means_us()) {
        by_slice.entry(slice).or_default().push(mean_us);
    }
    let lower_median = |(slice, mut means_us): (u64, Vec<f64>)| {
        let middle = (means_us.len() - 1) / 2;
        (slice, *means_us.select_nth_unstable_by(middle, f64::total_cmp).1)
    };
    let typical_us: BTreeMap<u64, f64> = by_slice.into_iter().map(lower_median).collect();
    let all_slices: usize = parts.iter().map(|part| part.slices.len()).sum();

    let mut found = vec![false; parts.len()];
    for grade in &GRADES {
        let is_slow =
            |(slice, mean_us): &(u64, f64)| *mean_us > grade.factor * typical_us[slice] + grade.margin_us;
        let slow = Vec::from_iter(parts.iter().map(|part| part.means_us().filter(is_slow).count()));
        let all_slow: usize = slow.iter().sum();
        for ((part, own), stands_out) in parts.iter().zip(slow).zip(&mut found) {
            let slices = part.slices.len();
            let of_others = (all_slow - own) as f64 / (all_slices - slices) as f64;
            let chance = chance_of_at_least(own, slices, of_others.max(grade.least_chance));
            *stands_out |= chance * (parts.len() as f64) < FALSE_ALARMS;
        }
    }
    found
}

/// The binomial distribution's upper tail.
fn chance_of_at_least(hits: usize, tries: usize, each: f64) -> f64 {
    let exactly = |hits: usize| {
        let ways: f64 = (0..hits).map(|taken| (tries - taken) as f64 / (taken + 1) as f64).product();
        ways * each.powf(hits as f64) * (1.0 - each).powf((tries - hits) as f64)
    };
    if hits == 0 { 1.0 } else { (hits..=tries).map(exactly).sum() }
}

/// How many messages were due and not served at the end of each slice but the last, which the phase may not fill.
///
/// It takes a slice's messages as evenly spaced, and each as having the mean latency.
fn backlogs(latencies: &PhaseLatencies) -> Vec<f64> {
    let slice_us = latencies.slice_ns as f64 / 1e3;
    let waiting_after = |end: &u64| {
        let earlier = latencies.slices.range(..=end).map(|(slice, (count, total_us))| {
            let slices_of_wait = *total_us as f64 / *count as f64 / slice_us;
            *count as f64 * (slices_of_wait - (end - slice) as f64).clamp(0.0, 1.0)
        });
        earlier.sum()
    };
    latencies.slices.keys().take(latencies.slices.len().max(2) - 1).map(waiting_after).collect()
}

fn keeps_growing(backlogs: &[f64]) -> bool {
    let [first, second, last] =
        [1, 2, 3].map(|thirds| backlogs[(backlogs.len() * thirds / 3).saturating_sub(1)]);
    second > GROWTH * first && last > GROWTH * second
}

#[cfg(test)]
mod tests;
