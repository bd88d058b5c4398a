//! Finds the part of the load that was away longest.
//!
//! A *part* is one topic or partition, or the reads or the writes of a store. A *gap* is a time in which requests waited for
//! a part and it served none. A part's gaps add up if it served in between, so five stalls of 0.4 s are an outage of 2 s.
//! Publishing and delivering are the two *sides*, and each has its own worst part.

use queuebench_model::{MessageTimes, Part, PartKind, PartTimes, Route, Side, Trial};

use super::{BRIEF_S, CALM_S, LASTING_S, Period, Usual, joined, length, seconds};

/// A gap at the very end of the load counts if so many of its part's messages became due in it. Fewer may all be slow by
/// themselves.
const LAST_MESSAGES_MIN: f64 = 5.0;

pub(super) fn side_of(part: Part) -> Side {
    if matches!(part.route, Route::Delivering { .. }) { Side::Delivering } else { Side::Publishing }
}

/// When each part had a request due, and served none.
pub(super) struct Gaps {
    pub(super) parts: Vec<PartGaps>,
    precision_s: f64,
    /// A typical part gets one message in so many.
    sparseness: f64,
}

pub(super) struct PartGaps {
    pub(super) part: Part,
    pub(super) served: u64,
    /// Those of different shards overlap. Short ones do so without any fault, so only the overdue ones may be joined.
    pub(super) gaps: Vec<Period>,
    /// The longest gap that ends with the load, if nothing was served after it.
    pub(super) last_gap: Option<Period>,
}

/// The outage of one side's worst part.
#[derive(Default)]
pub(super) struct Away {
    pub(super) periods: Vec<Period>,
    pub(super) part: Option<PartKind>,
    /// Some part was never served again, so it may be the worst.
    pub(super) outlasts_load: bool,
}

impl Away {
    pub(super) fn length_s(&self) -> f64 {
        self.periods.iter().fold(0.0, |sum, period| sum + length(period))
    }
}

impl Gaps {
    pub(super) fn new(times: &MessageTimes, trial: &Trial, load_end_s: f64) -> Self {
        let all = &times.parts.all;
        let mut parts = Vec::new();
        for part in all {
            let mut gaps: Vec<Period> = part.gaps.iter().map(|gap| gap.map(seconds)).collect();
            let last_served_s = seconds(part.last_served);
            if side_of(part.part) == Side::Delivering {
                keep_while_read(&mut gaps, times);
                gaps.retain(|gap| gap[0] < load_end_s - LASTING_S || holds_last_messages(part, *gap, times));
                if lacks_last_messages(trial) && is_read_at(times, load_end_s) && is_stuck(part, times) {
                    gaps.push([last_served_s, f64::INFINITY]);
                }
            }
            let mut last_gap: Option<Period> = None;
            for gap in gaps.iter_mut().filter(|[_, end_s]| *end_s > last_served_s) {
                gap[1] = gap[1].min(load_end_s);
                if gap[1] >= load_end_s - CALM_S && last_gap.is_none_or(|last| length(gap) > length(&last)) {
                    last_gap = Some(*gap);
                }
            }
            parts.push(PartGaps { part: part.part, served: part.served, gaps, last_gap });
        }

        let mut served: Vec<u64> = all.iter().map(|part| part.served).filter(|count| *count > 0).collect();
        served.sort_unstable();
        let acknowledged: u64 = times.bins.values().map(|bin| bin.responses.count).sum();
        let typical = served.get(served.len().saturating_sub(1) / 2);
        let sparseness = typical.map_or(1.0, |typical| (acknowledged as f64 / *typical as f64).max(1.0));
        Self { parts, precision_s: seconds(times.parts.precision_ns), sparseness }
    }

    /// An outage of a typical part may fall between two of its messages if it is shorter than this. `spacing_s` is that of
    /// the whole load.
    pub(super) fn resolution_s(&self, spacing_s: f64) -> f64 {
        (spacing_s * self.sparseness).max(self.precision_s)
    }

    /// The gaps of all parts that exceed the delay threshold.
    pub(super) fn overdue(&self, usual: Usual) -> impl Iterator<Item = Period> {
        self.parts.iter().flat_map(move |part| {
            part.gaps.iter().copied().filter(move |gap| length(gap) > usual.limit_s(side_of(part.part)))
        })
    }

    /// The longest gap of any part in any shard that lasts into a period.
    pub(super) fn longest_s(&self, [from_s, to_s]: Period) -> f64 {
        let gaps = self.parts.iter().flat_map(|part| &part.gaps);
        gaps.filter(|[start_s, end_s]| *end_s > from_s && *start_s <= to_s).map(length).fold(0.0, f64::max)
    }

    /// Twice the longest gap of the calm time. The subject has such gaps without any fault.
    fn usual_gap_s(&self, side: Side, usual: Usual) -> f64 {
        let [from_s, to_s] = usual.calm;
        let gaps = self.parts.iter().filter(|part| side_of(part.part) == side).flat_map(|part| &part.gaps);
        let in_calm_time = gaps.filter(|[start_s, end_s]| from_s <= *start_s && *end_s <= to_s);
        in_calm_time.map(|gap| 2.0 * length(gap)).fold(0.0, f64::max)
    }

    /// The worst part within a period. Only the gaps count that had begun by `felt_until_s`.
    pub(super) fn worst(
        &self,
        side: Side,
        usual: Usual,
        [from_s, to_s]: Period,
        felt_until_s: f64,
        has_break: &dyn Fn(Period, Period) -> bool,
        follows_lull: &dyn Fn(f64) -> bool,
    ) -> Away {
        let rivals = || self.parts.iter().filter(|part| side_of(part.part) == side);
        let silence_s = self.usual_gap_s(side, usual).max(2.0 * BRIEF_S);
        let limit_s = |start_s: f64| match side {
            // A slow server still answers all the time if it has many requests. Its silence shows before the threshold.
            // After a lull in the load, it is silent for as long as one response takes.
            Side::Publishing if silence_s < usual.limit_s(side) && !follows_lull(start_s) => silence_s,
            _ => usual.limit_s(side),
        };
        let overdue_within = |&[start_s, end_s]: &Period| {
            let within = [start_s.max(from_s), end_s.min(to_s)];
            (start_s <= felt_until_s && length(&within) > limit_s(start_s)).then_some(within)
        };
        let mut worst = Away::default();
        let mut worst_part = None;
        let mut outlasts_load = false;
        for part in rivals() {
            outlasts_load |= part.last_gap.as_ref().and_then(overdue_within).is_some();
            let periods = outages(&of_all_shards(part.gaps.iter().filter_map(overdue_within)), has_break);
            let away = Away { periods, ..Away::default() };
            if away.length_s() > worst.length_s() {
                worst = away;
                worst_part = Some(part.part);
            }
        }
        let part =
            worst_part.and_then(|worst| rivals().filter_map(|other| difference(worst, other.part)).next());
        Away { part, outlasts_load, ..worst }
    }
}

/// Joins the gaps that overlap, in order of time. The brief ones stay apart: under a slow server, each shard has one before
/// every response, and together they would cover the whole fault.
fn of_all_shards(gaps: impl Iterator<Item = Period>) -> Vec<Period> {
    let (mut brief, long): (Vec<Period>, Vec<Period>) = gaps.partition(|gap| length(gap) < BRIEF_S);
    let mut all = joined(long, 0.0);
    brief.retain(|[start_s, end_s]| {
        let next = all.partition_point(|[_, to_s]| to_s <= start_s);
        all.get(next).is_none_or(|[from_s, _]| from_s >= end_s)
    });
    all.append(&mut brief);
    all.sort_by(|a, b| a[0].total_cmp(&b[0]));
    all
}

/// The gaps that add up to a part's outage.
///
/// Of short gaps without a break between them, only the longest counts: a server that answers in bursts is slow, not down.
fn outages(gaps: &[Period], has_break: &dyn Fn(Period, Period) -> bool) -> Vec<Period> {
    let unbroken = gaps.chunk_by(|earlier, later| !has_break(*earlier, *later));
    let mut periods = Vec::from_iter(unbroken.flat_map(|gaps| lasting_or_longest(gaps.to_vec())));
    periods.retain(|period| length(period) >= BRIEF_S);
    if periods.is_empty() { lasting_or_longest(gaps.to_vec()) } else { periods }
}

/// The periods that last, or else the longest.
fn lasting_or_longest(mut periods: Vec<Period>) -> Vec<Period> {
    let longest = periods.iter().copied().max_by(|a, b| length(a).total_cmp(&length(b)));
    periods.retain(|period| length(period) >= LASTING_S || Some(*period) == longest);
    periods
}

/// Leaves out the waits while the profile keeps consumers away, which are no outage of delivering.
fn keep_while_read(gaps: &mut Vec<Period>, times: &MessageTimes) {
    for [start_s, end_s] in gaps.iter_mut() {
        for [from_s, to_s] in times.unread.iter().map(|period| period.map(seconds)) {
            if *start_s <= to_s && *end_s >= from_s {
                *start_s = to_s;
            }
        }
    }
    gaps.retain(|[start_s, end_s]| start_s < end_s);
}

/// Whether several messages of a whole route became due in a lasting gap near the end of the load. Otherwise it is only
/// the wait for a late one.
fn holds_last_messages(part: &PartTimes, gap: Period, times: &MessageTimes) -> bool {
    if part.part.partition.is_some() || length(&gap) < LASTING_S {
        return false;
    }
    let later = times.bins.values().rev().take_while(|bin| seconds(bin.first_due) >= gap[0]);
    let due: u64 = later.map(|bin| bin.responses.count).sum();
    let is_topic =
        |other: &&PartTimes| other.part.partition.is_none() && side_of(other.part) == Side::Publishing;
    let topics = times.parts.all.iter().filter(is_topic).count();
    due as f64 / topics.max(1) as f64 >= LAST_MESSAGES_MIN
}

/// Whether consumers were meant to read when the load ended, and we could see them.
fn is_read_at(times: &MessageTimes, load_end_s: f64) -> bool {
    let mut unread = times.unread.iter().map(|period| period.map(seconds));
    !unread.any(|[from_s, to_s]| from_s <= load_end_s - LASTING_S && to_s >= load_end_s - LASTING_S)
}

fn lacks_last_messages(trial: &Trial) -> bool {
    let results = trial.service.as_ref().and_then(|service| service.results.as_ref());
    trial.lacks_messages() || results.is_some_and(|results| results.missing_at_end > 0)
}

/// Whether messages went on to reach a part that delivered no more. Its consumers cannot know of those.
fn is_stuck(delivering: &PartTimes, times: &MessageTimes) -> bool {
    let all = &times.parts.all;
    let is_thinned = times.watch.is_some();
    let Route::Delivering { topic, .. } = delivering.part.route else { return false };
    let source = Part { route: Route::Publishing { topic }, ..delivering.part };
    all.binary_search_by_key(&source, |times| times.part).is_ok_and(|index| {
        let later_s = seconds(all[index].last_served.saturating_sub(delivering.last_served));
        (is_thinned || all[index].served > delivering.served) && later_s >= LASTING_S
    })
}

/// What tells the `worst` part from another on its side.
fn difference(worst: Part, other: Part) -> Option<PartKind> {
    if worst.partition.is_some() {
        return Some(PartKind::Partition);
    }
    match (worst.route, other.route) {
        (own, other) if own == other => None,
        (Route::Reads, _) => Some(PartKind::Reads),
        (Route::Writes, _) => Some(PartKind::Writes),
        (Route::Delivering { topic, .. }, Route::Delivering { topic: other, .. }) if topic == other => {
            Some(PartKind::Group)
        }
        _ => Some(PartKind::Topic),
    }
}
