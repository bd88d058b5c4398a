//! Measures what each fault cost from the times of the messages: the outage, the messages hit and the recovery.
//!
//! A message belongs to the moment at which it was due, whenever it arrived. Faults that overlap form one *episode* with
//! one cost, and each moment and each message belongs to one episode at most.

use queuebench_model::{Delays, DueBin, Fault, FaultCost, MessageTimes, MessagesHit, Phase, Trial};

use super::bootstrap::median;
use crate::sort::sort_by;

/// What is usual follows from the messages that were due within this time before an episode.
const USUAL_FROM_S: f64 = 5.0;
/// Fewer bins do not tell what is usual.
const USUAL_BINS_MIN: usize = 5;
/// Trouble belongs to a fault if it begins within this time after the fault's end, or after earlier trouble.
const CALM_S: f64 = 1.0;
/// A pause or a relapse of this length always counts. Shorter ones may be slowness or chance.
const LASTING_S: f64 = 0.5;
/// Messages are served as before while no more than this share of them is hit, within [`LASTING_S`]. It stands for the p95.
const HIT_SHARE_MAX: f64 = 0.05;

/// A start and an end, in seconds since the trial's start.
type Period = [f64; 2];

/// Replaces the times of a trial's messages with the cost of its faults, which must be in order of time.
pub fn measure_faults(trial: &mut Trial) {
    let Some(times) = trial.message_times.take() else { return };
    let Some(last_phase) = trial.phases.last() else { return };
    let load = Load::new(&times, last_phase);
    let episodes = episodes(&trial.faults, last_phase.end_s);

    let mut costs = Vec::new();
    let mut usual = load.at_its_best();
    let mut unclaimed = &load.bins[..];
    for episode in &episodes {
        usual = load.usual_before(episode.start_s, unclaimed).unwrap_or(usual);
        let (mut cost, later) = load.cost(episode, usual, unclaimed);
        let is_last_of = |phase: &&Phase| {
            (phase.start_s..phase.end_s).contains(&episode.start_s) && episode.next_s >= phase.end_s
        };
        cost.hit.unsent = trial.phases.iter().filter(is_last_of).map(|phase| phase.unsent).sum();
        costs.push(cost);
        unclaimed = later;
    }
    trial.fault_costs = costs;
}

/// Faults that overlap.
struct Episode {
    faults: Vec<usize>,
    start_s: f64,
    end_s: f64,
    /// When the next episode begins.
    next_s: f64,
    is_rolling: bool,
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
                earlier.is_rolling |= fault.is_rolling();
                continue;
            }
            earlier.next_s = fault.start_s;
        }
        all.push(Episode {
            faults: vec![index],
            start_s: fault.start_s,
            end_s: fault.until_s(),
            next_s: f64::INFINITY,
            is_rolling: fault.is_rolling(),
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

    fn has_failures(&self) -> bool {
        self.counts.rejected + self.unknown() > 0
    }

    /// Whether a message was due at `at_s` or later, or may still have been on its way then.
    fn reaches(&self, at_s: f64) -> bool {
        self.last_s + self.longest_delay_s().max(if self.has_failures() { CALM_S } else { 0.0 }) >= at_s
    }
}

/// How messages are served without a fault.
#[derive(Clone, Copy)]
struct Usual {
    /// A message is delayed beyond these.
    response_limit_ns: u64,
    delivery_limit_ns: u64,
    hit_share: f64,
}

/// All messages of a trial.
struct Load<'t> {
    times: &'t MessageTimes,
    bins: Vec<Bin<'t>>,
    /// Each period, however short, in which a request was due and none was acknowledged.
    silences: Vec<Period>,
    /// When the silence began that no acknowledgement ended.
    silent_from_s: Option<f64>,
}

impl<'t> Load<'t> {
    fn new(times: &'t MessageTimes, last_phase: &Phase) -> Self {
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

        let first_due_from = |at_s: f64| {
            let bin = bins.get(bins.partition_point(|bin| bin.last_s < at_s))?;
            Some(bin.first_s.max(at_s))
        };
        let mut silences = Vec::new();
        let mut answered_s = 0.0;
        for [first_s, last_s] in times.answering.iter().map(|series| series.map(seconds)) {
            // If nothing became due in the gap, the request that ended it had waited through all of it.
            let start_s = first_due_from(answered_s).filter(|due_s| *due_s <= first_s).unwrap_or(answered_s);
            silences.push([start_s, first_s]);
            answered_s = last_s;
        }
        let silent_from_s = first_due_from(answered_s).or((last_phase.unsent > 0).then_some(answered_s));
        silences.extend(silent_from_s.map(|start_s| [start_s, last_phase.end_s]));
        Self { times, bins, silences, silent_from_s }
    }

    /// What stands for the usual where a fault came too early to see it.
    fn at_its_best(&self) -> Usual {
        self.usual_of(&Vec::from_iter(&self.bins), 0)
    }

    fn usual_before(&self, at_s: f64, bins: &[Bin<'t>]) -> Option<Usual> {
        let is_calm = |bin: &&Bin<'t>| bin.first_s >= at_s - USUAL_FROM_S && !bin.reaches(at_s);
        let calm: Vec<&Bin<'t>> = bins.iter().filter(is_calm).collect();
        if calm.len() < USUAL_BINS_MIN {
            return None;
        }
        let usual = self.usual_of(&calm, 90);
        let hit: u64 = calm.iter().map(|bin| self.not_served(bin, usual)).sum();
        let sent: u64 = calm.iter().map(|bin| bin.counts.sent).sum();
        Some(Usual { hit_share: hit as f64 / sent.max(1) as f64, ..usual })
    }

    /// Sets each limit to twice a percentile of the bins' slowest messages.
    fn usual_of(&self, bins: &[&Bin<'t>], percentile: usize) -> Usual {
        let limit_ns = |delays: Vec<&Delays>| {
            let mut longest: Vec<u64> =
                delays.iter().filter(|delays| delays.count > 0).map(|delays| delays.longest).collect();
            longest.sort_unstable();
            Delays::limit_from(2 * longest.get(longest.len() * percentile / 100).copied().unwrap_or(0))
        };
        let response_limit_ns = limit_ns(bins.iter().map(|bin| &bin.counts.responses).collect());
        let delivery_limit_ns = limit_ns(bins.iter().filter_map(|bin| bin.deliveries).collect());
        let delivery_limit_ns =
            if self.times.groups > 0 { delivery_limit_ns.max(response_limit_ns) } else { response_limit_ns };
        Usual { response_limit_ns, delivery_limit_ns, hit_share: 0.0 }
    }

    /// A message that was both acknowledged and delivered late counts once, and so does one that several groups got late.
    fn delayed(&self, bin: &Bin<'_>, usual: Usual) -> u64 {
        let responses = &bin.counts.responses;
        let deliveries = bin.deliveries.map_or(0, |delays| delays.longer_than(usual.delivery_limit_ns));
        let delivered_late = deliveries.div_ceil(self.times.groups.max(1).into());
        responses.longer_than(usual.response_limit_ns).max(delivered_late).min(responses.count)
    }

    fn not_served(&self, bin: &Bin<'_>, usual: Usual) -> u64 {
        if bin.is_undelivered {
            return bin.counts.sent;
        }
        bin.counts.rejected + bin.unknown() + self.delayed(bin, usual)
    }

    /// Returns the cost, and the bins that are left for later episodes.
    fn cost<'b>(
        &self,
        episode: &Episode,
        usual: Usual,
        unclaimed: &'b [Bin<'t>],
    ) -> (FaultCost, &'b [Bin<'t>]) {
        let first = unclaimed.iter().position(|bin| bin.reaches(episode.start_s)).unwrap_or(unclaimed.len());
        let bins = &unclaimed[first..];
        let spacing_s = self.spacing_s(episode);
        let precision_s = seconds(self.times.gap_ns.max(self.times.bin_ns));
        let shortest_s = seconds(usual.response_limit_ns).max(precision_s);
        // A slow server may keep requests waiting as long without a fault, but it does not fail them.
        let is_failing = |silence: &Period| usual.hit_share < HIT_SHARE_MAX && self.has_failures(silence);
        let is_overdue = |silence: &&Period| {
            let limit_s = if is_failing(silence) { precision_s } else { shortest_s };
            silence[1] > episode.start_s && length(silence) > limit_s
        };
        let silences: Vec<Period> = self.silences.iter().filter(is_overdue).copied().collect();

        // In a closed phase, no message becomes due during an outage.
        let mut troubles = self.badly_served(bins, usual);
        troubles.extend(silences.iter().filter(|silence| length(silence) > HIT_SHARE_MAX * LASTING_S));
        let mut troubles = joined(troubles, CALM_S.max(2.0 * spacing_s));
        troubles.retain(|[start_s, _]| *start_s < episode.next_s.min(episode.end_s + CALM_S));
        let felt_until_s = troubles.last().map_or(0.0, |[_, end_s]| *end_s).max(episode.end_s + CALM_S);

        let is_own = |at_s: f64| at_s <= felt_until_s && at_s < episode.next_s;
        let own_silences = silences.into_iter().filter(|[start_s, _]| is_own(*start_s));
        let outages_s = without_slowness(
            own_silences.map(|[start_s, end_s]| [start_s.max(episode.start_s), end_s.min(episode.next_s)]),
        );
        let is_final = |[_, end_s]: &Period| self.silent_from_s.is_some_and(|from_s| *end_s > from_s);
        let outlasts_load = outages_s.last().is_some_and(is_final);

        let (own, later) = bins.split_at(bins.partition_point(|bin| is_own(bin.first_s)));
        let mut hit = MessagesHit::default();
        for bin in own {
            hit.rejected += bin.counts.rejected;
            hit.unknown += bin.unknown();
            hit.delayed += self.delayed(bin, usual);
        }
        let new_leaders_s = self.times.new_leaders.iter().copied().map(seconds);
        let cost = FaultCost {
            new_leader_at_s: new_leaders_s
                .filter(|at_s| *at_s >= episode.start_s && is_own(*at_s))
                .reduce(f64::min),
            election_timeout_s: None,
            faults: episode.faults.clone(),
            outages_s,
            outlasts_load,
            resolution_s: spacing_s.max(shortest_s),
            hit,
            delayed_after_s: seconds(usual.delivery_limit_ns),
            longest_delay_s: own
                .iter()
                .map(Bin::longest_delay_s)
                .filter(|delay_s| *delay_s > 0.0)
                .reduce(f64::max),
            recovered_at_s: self.recovered_at_s(episode, &troubles).filter(|_| !outlasts_load),
        };
        (cost, later)
    }

    /// Whether a message that was due in this period was rejected or got no answer.
    fn has_failures(&self, [start_s, end_s]: &Period) -> bool {
        let later = &self.bins[self.bins.partition_point(|bin| bin.last_s < *start_s)..];
        later.iter().take_while(|bin| bin.first_s < *end_s).any(Bin::has_failures)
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

    /// The due times of the bins that were hit, where they are more than stragglers.
    fn badly_served(&self, bins: &[Bin<'_>], usual: Usual) -> Vec<Period> {
        let tolerated = HIT_SHARE_MAX + 2.0 * usual.hit_share;
        let mut periods = Vec::new();
        let mut oldest = 0;
        let mut recently_sent = 0;
        let mut recently_hit = 0;
        for bin in bins {
            while bins[oldest].last_s < bin.first_s - LASTING_S {
                recently_sent -= bins[oldest].counts.sent;
                recently_hit -= self.not_served(&bins[oldest], usual);
                oldest += 1;
            }
            let hit = self.not_served(bin, usual);
            recently_sent += bin.counts.sent;
            recently_hit += hit;
            if hit > 0 && recently_hit as f64 > tolerated * recently_sent as f64 {
                periods.push([bin.first_s, bin.last_s]);
            }
        }
        periods
    }

    /// The end of the worst trouble, or of a later one that lasts. In a rolling fault, each member's turn counts.
    fn recovered_at_s(&self, episode: &Episode, troubles: &[Period]) -> Option<f64> {
        let longest_s = troubles.iter().map(length).fold(0.0, f64::max);
        let counts = |trouble: &&Period| episode.is_rolling || length(trouble) >= longest_s.min(LASTING_S);
        let Some([_, end_s]) = troubles.iter().rfind(counts) else { return Some(episode.start_s) };
        let is_seen_to_last = end_s + LASTING_S <= self.bins.last()?.last_s;
        is_seen_to_last.then_some(end_s.max(episode.start_s))
    }
}

/// Joins the periods that are less than `gap_s` apart.
fn joined(mut periods: Vec<Period>, gap_s: f64) -> Vec<Period> {
    sort_by(&mut periods, |a, b| a[0].total_cmp(&b[0]));
    let mut all: Vec<Period> = Vec::new();
    for [start_s, end_s] in periods {
        match all.last_mut() {
            Some([_, last_s]) if start_s < *last_s + gap_s => *last_s = last_s.max(end_s),
            _ => all.push([start_s, end_s]),
        }
    }
    all
}

/// A server that answers in bursts is slow, and not away. So of short silences in close succession, only the longest counts.
fn without_slowness(silences: impl Iterator<Item = Period>) -> Vec<Period> {
    let silences: Vec<Period> = silences.collect();
    let is_succession = |a: &Period, b: &Period| length(a).max(length(b)).max(b[0] - a[1]) < LASTING_S;
    let longest = |bursts: &[Period]| bursts.iter().copied().max_by(|a, b| length(a).total_cmp(&length(b)));
    silences.chunk_by(is_succession).filter_map(longest).collect()
}

fn length([start_s, end_s]: &Period) -> f64 {
    end_s - start_s
}

fn seconds(nanoseconds: u64) -> f64 {
    nanoseconds as f64 / 1e9
}

#[cfg(test)]
pub(crate) mod tests;
