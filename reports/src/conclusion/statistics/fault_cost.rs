//! Measures what each fault cost from the times of the messages: the outage, the messages hit and the recovery.
//!
//! A message belongs to the moment at which it was due, whenever it arrived. Faults that overlap form one *episode* with
//! one cost. Each moment and each message belongs to one episode at most.
//!
//! An episode is measured in three steps:
//!
//! 1. `usual` looks at the calm time before it, and derives the *delay threshold*. A message is *hit* if it failed, or
//!    took longer than that threshold.
//! 2. `outage` finds the part of the load that was away longest.
//! 3. `recovery` finds the moment from which new messages were served as before.
//!
//! For a fault that only slows, `latency` also measures the p95 within it. `unplanned` finds the outages of a trial without
//! faults.

use queuebench_model::{
    Delays, DueBin, Fault, FaultCost, MessageTimes, MessagesHit, Model, Outage, Phase, Side, Trial,
};

use super::bootstrap::median;
use outage::{Away, Gaps};
pub use unplanned::find_outages;
use usual::Usual;

mod latency;
mod outage;
mod recovery;
mod unplanned;
mod usual;

/// Trouble belongs to a fault if it begins within this time after the fault's end, or after earlier trouble.
const CALM_S: f64 = 1.0;
/// Trouble of this length always counts. Shorter trouble may be slowness or chance.
pub(crate) const LASTING_S: f64 = 0.5;
/// A busy machine causes shorter pauses than this without any fault.
const BRIEF_S: f64 = 0.1;
/// Random arrivals all but never leave a lull of so many times their mean spacing.
const LULL_SPACINGS: f64 = 10.0;
/// Messages are served as before while no more than this share of them is hit, within [`LASTING_S`]. It stands for the p95.
const HIT_SHARE_MAX: f64 = 0.05;

/// A start and an end, in seconds since the trial's start.
type Period = [f64; 2];

/// Replaces the times of a trial's messages with the cost of its faults, which must be in order of time. A trial without
/// faults gets its outages.
pub fn measure_faults(trial: &mut Trial) {
    find_outages(trial);
    let Some(times) = trial.message_times.take() else { return };
    let Some(load_end_s) = trial.phases.last().map(|phase| phase.end_s) else { return };
    let load = Load { groups: times.groups, bins: bins(&times), gaps: Gaps::new(&times, trial, load_end_s) };

    let mut costs = Vec::new();
    let mut before = None;
    let mut unclaimed = &load.bins[..];
    let episodes = episodes(&trial.faults, load_end_s);
    for episode in &episodes {
        let alike = load_around(trial, episode.start_s).map_or(&load.bins[..], |time| load.due_within(time));
        // An episode without a calm time before it takes that of an earlier episode, or else the calm time after it.
        before = Usual::before(episode.start_s, unclaimed, alike, load.groups).or(before);
        let usual = before.unwrap_or_else(|| Usual::at_best(alike, load.groups));

        let effect = Effect::during_episode(&load, episode, usual, unclaimed);
        unclaimed = effect.later;
        let mut cost = effect.cost();
        if !cost.outlasts_load {
            effect.judge_recovery(trial, &mut cost, before.is_some());
        }
        if episode.faults.iter().all(|index| trial.faults[*index].only_slows()) {
            cost.latency = effect.latency(&times);
        }
        let is_last_of = |phase: &&Phase| {
            (phase.start_s..phase.end_s).contains(&episode.start_s) && episode.next_s >= phase.end_s
        };
        cost.hit.unsent = trial.phases.iter().filter(is_last_of).map(|phase| phase.unsent).sum();
        let new_leaders_s = times.new_leaders.iter().copied().map(seconds);
        cost.new_leader_at_s = new_leaders_s.filter(|at_s| effect.covers(*at_s)).reduce(f64::min);
        costs.push(cost);

        // Each member may lead other parts, so each step of an upgrade has its own worst one.
        for upgrade in &mut trial.upgrades {
            let mut until_s = f64::INFINITY;
            for step in upgrade.steps.iter_mut().rev().filter(|step| effect.covers(step.start_s)) {
                let of_sides = effect.worst_parts([step.start_s, until_s]);
                step.outage_s = of_sides.iter().map(Away::length_s).reduce(f64::max);
                until_s = step.start_s;
            }
        }
    }
    trial.fault_costs = costs;
}

/// The time of the phase at `at_s`, with the open ones that led up to it. A rush has no calm time of its own.
fn load_around(trial: &Trial, at_s: f64) -> Option<Period> {
    let begun = &trial.phases[..trial.phases.partition_point(|phase| phase.start_s <= at_s)];
    let home = begun.last()?;
    let on_one_clock = |earlier: &Phase, later: &Phase| {
        earlier.model == Model::Open && later.model == Model::Open && later.start_s < earlier.end_s + BRIEF_S
    };
    Some([begun.chunk_by(on_one_clock).next_back()?[0].start_s, home.end_s])
}

/// Faults that overlap.
struct Episode {
    faults: Vec<usize>,
    start_s: f64,
    end_s: f64,
    has_ended: bool,
    /// When the next episode begins.
    next_s: f64,
}

fn episodes(faults: &[Fault], load_end_s: f64) -> Vec<Episode> {
    let mut all: Vec<Episode> = Vec::new();
    for (index, fault) in faults.iter().enumerate() {
        if fault.start_s >= load_end_s {
            break;
        }
        if let Some(earlier) = all.last_mut() {
            if fault.start_s <= earlier.end_s {
                earlier.faults.push(index);
                earlier.end_s = earlier.end_s.max(fault.until_s());
                earlier.has_ended &= fault.end_s.is_some();
                continue;
            }
            earlier.next_s = fault.start_s;
        }
        all.push(Episode {
            faults: vec![index],
            start_s: fault.start_s,
            end_s: fault.until_s(),
            has_ended: fault.end_s.is_some(),
            next_s: f64::INFINITY,
        });
    }
    all
}

/// The messages that were due at nearly the same time.
struct Bin<'t> {
    counts: &'t DueBin,
    first_s: f64,
    last_s: f64,
    /// `None` if no consumer was meant to get them at once.
    deliveries: Option<&'t Delays>,
    /// They were acknowledged, and none was delivered.
    is_undelivered: bool,
}

impl Bin<'_> {
    fn longest_delay_s(&self) -> f64 {
        seconds(self.counts.responses.longest.max(self.deliveries.map_or(0, |delays| delays.longest)))
    }

    fn unknown(&self) -> u64 {
        self.counts.sent.saturating_sub(self.counts.responses.count + self.counts.rejected)
    }

    fn failed(&self) -> u64 {
        self.counts.rejected + self.unknown()
    }

    /// Whether a message was due at `at_s` or later, or may still have been on its way then.
    fn reaches(&self, at_s: f64) -> bool {
        self.last_s + self.longest_delay_s().max(if self.failed() > 0 { CALM_S } else { 0.0 }) >= at_s
    }
}

fn bins(times: &MessageTimes) -> Vec<Bin<'_>> {
    let all: Vec<&DueBin> = times.bins.values().collect();
    let mut bins = Vec::new();
    for (index, &counts) in all.iter().enumerate() {
        let is_unread =
            times.unread.iter().any(|[from, to]| counts.last_due >= *from && counts.first_due <= *to);
        let is_read = times.groups > 0 && !is_unread;
        // The clock of another machine may put a delivery into the next bin.
        let around = &all[index.saturating_sub(1)..all.len().min(index + 2)];
        let lacks_deliveries = around.iter().all(|bin| bin.deliveries.count == 0);
        bins.push(Bin {
            counts,
            first_s: seconds(counts.first_due),
            last_s: seconds(counts.last_due),
            deliveries: is_read.then_some(&counts.deliveries),
            is_undelivered: is_read && lacks_deliveries,
        });
    }
    bins
}

/// All messages of a trial.
struct Load<'t> {
    groups: u16,
    bins: Vec<Bin<'t>>,
    gaps: Gaps,
}

impl<'t> Load<'t> {
    fn due_within(&self, [start_s, end_s]: Period) -> &[Bin<'t>] {
        let later = &self.bins[self.bins.partition_point(|bin| bin.last_s < start_s)..];
        &later[..later.partition_point(|bin| bin.first_s < end_s)]
    }

    /// The usual time between two messages that became due around an episode.
    fn spacing_s(&self, episode: &Episode) -> f64 {
        let from = self.bins.partition_point(|bin| bin.last_s < episode.start_s - CALM_S);
        let to = self.bins.partition_point(|bin| bin.first_s <= episode.end_s + CALM_S);
        let around = &self.bins[from.saturating_sub(1)..self.bins.len().min(to + 1)];
        let gap_s =
            |pair: &[Bin<'_>]| (pair[1].first_s - pair[0].first_s) / pair[0].counts.sent.max(1) as f64;
        median(&Vec::from_iter(around.windows(2).map(gap_s))).unwrap_or(episode.end_s - episode.start_s)
    }
}

/// What an episode did to the load.
struct Effect<'l> {
    load: &'l Load<'l>,
    episode: &'l Episode,
    usual: Usual,
    /// The time between two messages of a typical part.
    resolution_s: f64,
    /// When messages were not served as before, in order of time.
    troubles: Vec<Period>,
    /// What begins later has another cause.
    felt_until_s: f64,
    own: &'l [Bin<'l>],
    /// The bins that are left for later episodes.
    later: &'l [Bin<'l>],
}

impl<'l> Effect<'l> {
    fn during_episode(
        load: &'l Load<'l>,
        episode: &'l Episode,
        usual: Usual,
        unclaimed: &'l [Bin<'l>],
    ) -> Self {
        let first = unclaimed.iter().position(|bin| bin.reaches(episode.start_s)).unwrap_or(unclaimed.len());
        let bins = &unclaimed[first..];
        let mut troubles = badly_served(bins, usual);
        // The bins miss a part with little of the load, and a closed phase, in which nothing becomes due meanwhile.
        let is_lasting = |gap: &Period| gap[1] > episode.start_s && length(gap) >= LASTING_S;
        troubles.extend(load.gaps.overdue(usual).filter(is_lasting));
        // Once messages are served again, the trouble of the next episode is not this one's, however soon it comes.
        let last_own_s = episode.next_s - usual.limit_s(Side::Delivering);
        let lull_s = BRIEF_S.max(2.0 * load.spacing_s(episode));
        if !troubles.iter().any(|[start_s, end_s]| *start_s < last_own_s && end_s + lull_s >= last_own_s) {
            troubles.retain(|[start_s, _]| *start_s < last_own_s);
        }
        let mut troubles = joined(troubles, CALM_S);
        troubles.retain(|[start_s, _]| *start_s < episode.next_s.min(episode.end_s + CALM_S));
        let last_trouble_s = troubles.last().map_or(0.0, |[_, end_s]| *end_s);
        let felt_until_s = last_trouble_s.max(episode.end_s + CALM_S);
        let is_own = |bin: &Bin<'_>| bin.first_s <= felt_until_s && bin.first_s < episode.next_s;
        let (own, later) = bins.split_at(bins.partition_point(is_own));
        let resolution_s = load.gaps.resolution_s(load.spacing_s(episode));
        Self { load, episode, usual, resolution_s, troubles, felt_until_s, own, later }
    }

    fn covers(&self, at_s: f64) -> bool {
        (self.episode.start_s..=self.felt_until_s).contains(&at_s) && at_s < self.episode.next_s
    }

    /// The worst part in publishing and that in delivering, within a period of the episode.
    fn worst_parts(&self, [from_s, to_s]: Period) -> [Away; 2] {
        let within = [from_s, to_s.min(self.episode.next_s)];
        [Side::Publishing, Side::Delivering].map(|side| {
            let has_break = |earlier, later| self.has_break(side, earlier, later);
            let follows_lull =
                |at_s: f64| self.load.due_within([at_s - 2.0 * BRIEF_S, at_s - BRIEF_S]).is_empty();
            self.load.gaps.worst(side, self.usual, within, self.felt_until_s, &has_break, &follows_lull)
        })
    }

    /// Whether the subject served for a while between two gaps, so that the later one is a new outage.
    fn has_break(&self, side: Side, earlier: Period, later: Period) -> bool {
        let lasts = |bins: &[Bin<'_>]| {
            bins.first().zip(bins.last()).is_some_and(|(first, last)| last.last_s - first.first_s >= BRIEF_S)
        };
        let between = self.load.due_within([earlier[1], later[0]]);
        // A slow subject has a gap after each lull in the load. With a backlog, late messages say nothing against a break.
        let is_no_lull = length(&later) > LULL_SPACINGS * self.resolution_s;
        is_no_lull && lasts(between) || between.split(|bin| self.usual.late(side, bin) > 0).any(lasts)
    }

    fn cost(&self) -> FaultCost {
        let [publishing, delivering] = self.worst_parts([self.episode.start_s, f64::INFINITY]);
        let worst = if delivering.length_s() > publishing.length_s() { &delivering } else { &publishing };
        let mut hit = MessagesHit::default();
        for bin in self.own {
            hit.rejected += bin.counts.rejected;
            hit.unknown += bin.unknown();
            hit.delayed += self.usual.delayed(bin);
        }
        let delayed_after_s = self.usual.limit_s(Side::Delivering);
        let delays_s = self.own.iter().map(Bin::longest_delay_s).filter(|delay_s| *delay_s > 0.0);
        FaultCost {
            faults: self.episode.faults.clone(),
            outages_s: worst.periods.clone(),
            publishing: Some(self.outage(Side::Publishing, &publishing)),
            delivering: (self.load.groups > 0).then(|| self.outage(Side::Delivering, &delivering)),
            outlasts_load: publishing.outlasts_load || delivering.outlasts_load,
            resolution_s: self.resolution_s.max(delayed_after_s),
            hit,
            delayed_after_s,
            longest_delay_s: delays_s.reduce(f64::max),
            ..FaultCost::default()
        }
    }

    fn outage(&self, side: Side, away: &Away) -> Outage {
        let mut sent = 0;
        let mut hit = 0;
        for [start_s, end_s] in &away.periods {
            // The messages that become due at the very end of a gap are not late.
            for bin in self.load.due_within([*start_s, end_s - self.usual.limit_s(side)]) {
                sent += bin.counts.sent;
                hit += self.usual.missed(side, bin);
            }
        }
        // If nothing became due, the whole load waited.
        let load_share =
            if sent == 0 && away.length_s() > 0.0 { 1.0 } else { hit as f64 / sent.max(1) as f64 };
        Outage { length_s: away.length_s(), part: away.part, load_share }
    }
}

/// The due times of the bins that were hit, where they are more than stragglers.
fn badly_served(bins: &[Bin<'_>], usual: Usual) -> Vec<Period> {
    // A load that has errors without any fault would otherwise never recover.
    let tolerated = HIT_SHARE_MAX + 2.0 * usual.hit_share;
    let mut periods = Vec::new();
    let mut oldest = 0;
    let mut recently_sent = 0;
    let mut recently_hit = 0;
    for bin in bins {
        while bins[oldest].last_s < bin.first_s - LASTING_S {
            recently_sent -= bins[oldest].counts.sent;
            recently_hit -= usual.not_served(&bins[oldest]);
            oldest += 1;
        }
        let hit = usual.not_served(bin);
        recently_sent += bin.counts.sent;
        recently_hit += hit;
        if hit > 0 && recently_hit as f64 > tolerated * recently_sent as f64 {
            periods.push([bin.first_s, bin.last_s]);
        }
    }
    periods
}

/// Joins the periods that are less than `gap_s` apart.
fn joined(mut periods: Vec<Period>, gap_s: f64) -> Vec<Period> {
    periods.sort_by(|a, b| a[0].total_cmp(&b[0]));
    let mut all: Vec<Period> = Vec::new();
    for [start_s, end_s] in periods {
        match all.last_mut() {
            Some([_, last_s]) if start_s < *last_s + gap_s => *last_s = last_s.max(end_s),
            _ => all.push([start_s, end_s]),
        }
    }
    all
}

fn length([start_s, end_s]: &Period) -> f64 {
    end_s - start_s
}

fn seconds(nanoseconds: u64) -> f64 {
    nanoseconds as f64 / 1e9
}

#[cfg(test)]
pub(crate) mod tests;
