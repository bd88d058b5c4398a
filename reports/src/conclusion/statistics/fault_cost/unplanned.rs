//! Finds the outages of a trial without faults.
//!
//! Nobody says when to look, so a gap must itself stand out: from our own pauses, and from how the subject works at other
//! times. Each such gap then takes the place of a fault, and the rule for faults measures it.

use queuebench_model::{Model, OutageWatch, Side, Silence, Trial, UnplannedOutage};

use super::outage::{Away, Gaps, PartGaps, side_of};
use super::{
    BRIEF_S, Bin, CALM_S, Effect, Episode, LASTING_S, LULL_SPACINGS, Load, Period, Usual, bins, joined,
    length, load_around, seconds,
};
use crate::text::bounds;

/// The subject must have served at so many different moments before a gap. The slow start of our own clients is no outage,
/// and neither is the wait for a second commit. A service runs before the load does, so its results may also follow the gap.
const SERVINGS_MIN: usize = 5;
/// Two moments differ if they are so far apart.
const SERVINGS_APART_S: f64 = 0.008;
/// Fewer waiting messages may all be slow by themselves. A bin counts as one.
const WAITING_MIN: usize = 5;
/// A subject works in steps if over this share of the earlier load became due within gaps that compare with this one.
const IN_STEPS_SHARE: f64 = 0.6;
/// Such a gap has at least this share of its length.
const COMPARABLE_SHARE: f64 = 1.0 / 3.0;
/// The earlier load is judged by so many of its bins.
const SAMPLES: usize = 32;
/// A subject that has only become slower takes as long as the gap for each later message, within this share.
const SAME_DELAY_SHARE: f64 = 0.1;
/// Delays drift if the last third of them and the first lie apart by this share of the gap. Fewer may do so by chance.
const DRIFT_SHARE: f64 = 0.02;
const DRIFTING_MIN: usize = 9;
/// A silence below the delay threshold counts only if so many requests became due in it. Fewer may all be slow by chance.
const SILENT_REQUESTS_MIN: u64 = 50;
/// In an outage the lag takes up all that becomes due. The broker is asked only now and then, so it may show this share.
const LAG_SHARE: f64 = 0.25;
/// An outage is measured against so many bins on each side, which bounds the work in a long trial.
const BINS_AROUND: usize = 2_000;
/// A service may take this long to reconnect and to fill its pipeline after an outage.
const SERVICE_RESUMES_S: f64 = 2.0;

/// Replaces the times of a trial's messages with its outages and the silence of each phase, if it has looked for outages.
pub fn find_outages(trial: &mut Trial) {
    let Some(times) = trial.message_times.take_if(|times| times.watch.is_some()) else { return };
    let (Some(watch), Some(last_phase)) = (&times.watch, trial.phases.last()) else { return };
    // A trial may end a program's workers by itself.
    if !trial.faults.is_empty() {
        return;
    }
    let load_end_s = last_phase.end_s;
    let gaps = Gaps::new(&times, trial, load_end_s);
    let mut load = Load { groups: times.groups, bins: bins(&times), gaps };
    let own_pauses = OwnPauses::from_watch(watch);
    // A service reads on while we do not see it.
    let pauses_of_consumers = times.unread.iter().filter(|_| trial.service.is_none());
    let resumes_s = Vec::from_iter(pauses_of_consumers.map(|[_, to]| seconds(*to)));
    let set_aside = keep_unexplained_gaps(&mut load, &own_pauses, &resumes_s, watch.shards, trial);

    let lasting = load.gaps.parts.iter().flat_map(|part| &part.gaps).filter(|gap| length(gap) >= LASTING_S);
    let mut suspects = joined(lasting.copied().collect(), 0.0);
    let unexplained = joined([&suspects[..], &set_aside.doubtful].concat(), 0.0);
    let with_steps = joined([&unexplained[..], &set_aside.steps].concat(), 0.0);
    suspects.sort_by(|a, b| length(b).total_cmp(&length(a)));
    suspects.truncate(2 * UnplannedOutage::KEPT_MAX);
    let search = Search { trial, watch, load: &load, own_pauses: &own_pauses };
    let mut outages: Vec<UnplannedOutage> =
        suspects.into_iter().flat_map(|time| search.outages(time)).collect();
    if trial.service.is_some() {
        leave_out_aftermath(&mut outages);
    }
    UnplannedOutage::keep_longest(&mut outages, UnplannedOutage::KEPT_MAX, |outage| outage);
    trial.outages = outages;
    for phase in &mut trial.phases {
        // A silence that begins within the load counts to its end.
        let end_s = if phase.end_s < load_end_s { phase.end_s } else { f64::INFINITY };
        let within_s = |gaps: &[Period]| {
            let overlaps_s = gaps.iter().map(|gap| gap[1].min(end_s) - gap[0].max(phase.start_s));
            overlaps_s.fold(0.0, |sum_s, overlap_s| sum_s + overlap_s.max(0.0))
        };
        phase.silence =
            Some(Silence { suspect_s: within_s(&unexplained), with_steps_s: within_s(&with_steps) });
    }
}

/// The largest lag of a service that only its broker tells of. `None` if the broker did not always tell it.
fn reported_lag(trial: &Trial) -> Option<u64> {
    let group = trial.service.as_ref()?.group.as_ref()?;
    let is_known = !group.is_lag_unknown && !trial.has_results() && !trial.may_fail_unseen();
    is_known.then_some(group.largest_lag)
}

/// Takes out the short outages of a service that follow another at once.
fn leave_out_aftermath(outages: &mut Vec<UnplannedOutage>) {
    outages.sort_by(|a, b| a.start_s.total_cmp(&b.start_s));
    let mut calm_from_s = 0.0;
    outages.retain(|outage| {
        let is_short = outage.side == Side::Delivering && outage.length_s <= SERVICE_RESUMES_S;
        let is_aftermath = is_short && outage.start_s < calm_from_s;
        calm_from_s = f64::max(calm_from_s, outage.end_s() + CALM_S);
        !is_aftermath
    });
}

/// When any shard stood still, in order of time.
struct OwnPauses(Vec<Period>);

impl OwnPauses {
    fn from_watch(watch: &OutageWatch) -> Self {
        Self(joined(watch.own_pauses.iter().map(|pause| pause.map(seconds)).collect(), 0.0))
    }

    fn within(&self, [from_s, to_s]: Period) -> &[Period] {
        let later = &self.0[self.0.partition_point(|[_, end_s]| *end_s < from_s)..];
        &later[..later.partition_point(|[start_s, _]| *start_s <= to_s)]
    }

    /// The part of a gap that we have seen; `None` if that does not last.
    ///
    /// A lasting pause ends it, and excuses a gap that follows at once: a broker may have evicted our consumers meanwhile.
    fn seen_part(&self, [start_s, mut end_s]: Period) -> Option<Period> {
        if let Some([paused_s, _]) =
            self.within([start_s - CALM_S, end_s]).iter().find(|it| length(it) >= LASTING_S)
        {
            end_s = end_s.min(*paused_s);
        }
        let overlap_s = |[from_s, to_s]: &Period| to_s.min(end_s) - from_s.max(start_s);
        let paused_s: f64 = self.within([start_s, end_s.max(start_s)]).iter().map(overlap_s).sum();
        let seen_s = end_s - start_s - paused_s.max(0.0);
        (seen_s >= LASTING_S && seen_s > paused_s).then_some([start_s, end_s])
    }
}

/// The lasting gaps in which the subject did serve nothing, but which prove no outage.
#[derive(Default)]
struct SetAside {
    /// They look like its way of working.
    steps: Vec<Period>,
    /// A slow start, steps that began as outages, and a service that has become slower at once.
    doubtful: Vec<Period>,
}

/// Takes out the lasting gaps that have another explanation than an outage. At `resumes_s`, the profile lets its consumers
/// read again, which may have to join their group first.
fn keep_unexplained_gaps(
    load: &mut Load<'_>,
    own_pauses: &OwnPauses,
    resumes_s: &[f64],
    shards: usize,
    trial: &Trial,
) -> SetAside {
    let reported_lag = reported_lag(trial);
    for part in &mut load.gaps.parts {
        part.gaps.sort_by(|a, b| a[0].total_cmp(&b[0]));
    }
    let served = |side: Side| -> u64 {
        let routes = load.gaps.parts.iter().filter(|part| part.part.partition.is_none());
        routes.filter(|route| side_of(route.part) == side).map(|route| route.served).sum()
    };
    let published = served(Side::Publishing);
    let delivered = served(Side::Delivering);
    let mut kept = Vec::new();
    let mut set_aside = SetAside::default();
    for part in &load.gaps.parts {
        let side = side_of(part.part);
        let of_side = if side == Side::Publishing { published } else { delivered };
        let sparseness = (of_side as f64 / part.served.max(1) as f64).max(1.0);
        let history = History { load, part, side, sparseness, shards, reported_lag };
        let mut unexplained = Vec::new();
        let mut shortest_s = f64::INFINITY;
        for gap in &part.gaps {
            if length(gap) < LASTING_S {
                unexplained.push(*gap);
                continue;
            }
            let is_resuming = side == Side::Delivering && resumes_s.contains(&gap[0]);
            let Some(seen) =
                own_pauses.seen_part(*gap).filter(|seen| !is_resuming && !history.explains(*seen))
            else {
                continue;
            };
            let earlier = load.due_within([0.0, seen[0] - SERVINGS_APART_S]);
            if history.has_only_slowed(seen) {
                // A service that stood still, and has no room to catch up, looks just the same from outside.
                if trial.service.is_some() && history.has_served(earlier, seen[0]) {
                    set_aside.doubtful.push(seen);
                }
                continue;
            }
            let is_step = history.works_in_steps(earlier, seen) || history.goes_on_in_steps(earlier, seen);
            let may_serve_later = side == Side::Delivering && trial.has_results();
            let has_served = history.has_served(earlier, seen[0])
                || may_serve_later
                    && history.has_served(load.due_within([seen[1], f64::INFINITY]), f64::INFINITY);
            // Outages that follow each other look like steps after a while.
            if is_step && length(&seen) < COMPARABLE_SHARE * shortest_s {
                set_aside.steps.push(seen);
            } else if is_step || !has_served {
                set_aside.doubtful.push(seen);
            } else {
                shortest_s = shortest_s.min(length(&seen));
                unexplained.push(seen);
            }
        }
        kept.push(unexplained);
    }
    for (part, gaps) in load.gaps.parts.iter_mut().zip(kept) {
        part.last_gap = part.last_gap.filter(|last| gaps.contains(last));
        part.gaps = gaps;
    }
    set_aside
}

/// How one part was served around its gaps, which are sorted by their start.
struct History<'l> {
    load: &'l Load<'l>,
    part: &'l PartGaps,
    side: Side,
    /// It gets one message in so many.
    sparseness: f64,
    shards: usize,
    reported_lag: Option<u64>,
}

impl History<'_> {
    /// Whether the subject was at work all through the gap.
    fn explains(&self, gap: Period) -> bool {
        // One late message is no outage.
        let is_sparse = length(&gap) < 2.0 * self.sparseness * self.load.spacing_s(&episode(gap));
        is_sparse
            || self.waits_for_stragglers(gap)
            || self.waits_for_its_turn(gap)
            || self.has_worked_out_of_order(gap)
    }

    /// While the load pauses, a few slow messages are all that there is to finish.
    fn waits_for_stragglers(&self, gap: Period) -> bool {
        let has_paused = length(&gap) > LULL_SPACINGS * self.load.spacing_s(&episode(gap))
            && self.load.due_within(gap).len() < WAITING_MIN;
        if self.side != Side::Delivering || !has_paused {
            return false;
        }
        let earlier = self.load.due_within([0.0, gap[1] - BRIEF_S]).iter().rev().take(BINS_AROUND);
        let has_waited = |bin: &&Bin<'_>| self.served_at_s(bin).is_none_or(|at_s| at_s > gap[1] - BRIEF_S);
        earlier.filter(has_waited).count() < WAITING_MIN
    }

    /// A group's position stands still behind one slow message. Its lag then shows that it finished the later ones.
    fn has_worked_out_of_order(&self, gap: Period) -> bool {
        let due: u64 = self.load.due_within(gap).iter().map(|bin| bin.counts.sent).sum();
        let due_of_part = due as f64 / self.sparseness;
        self.side == Side::Delivering
            && self.reported_lag.is_some_and(|lag| (lag as f64) < LAG_SHARE * due_of_part)
    }

    /// The longest delay in a bin; `None` if none of its messages was served.
    fn delay_s(&self, bin: &Bin<'_>) -> Option<f64> {
        let delays =
            if self.side == Side::Publishing { &bin.counts.responses } else { &bin.counts.deliveries };
        (delays.count > 0).then(|| seconds(delays.longest))
    }

    /// When the last message of a bin was served.
    fn served_at_s(&self, bin: &Bin<'_>) -> Option<f64> {
        Some(bin.first_s + self.delay_s(bin)?)
    }

    fn has_served(&self, bins: &[Bin<'_>], until_s: f64) -> bool {
        let mut moments_s: Vec<f64> = Vec::new();
        let servings_s = bins.iter().rev().filter_map(|bin| self.served_at_s(bin));
        for at_s in servings_s.filter(|at_s| *at_s <= until_s + SERVINGS_APART_S) {
            if moments_s.iter().all(|known_s| (known_s - at_s).abs() >= SERVINGS_APART_S) {
                moments_s.push(at_s);
            }
            if moments_s.len() == SERVINGS_MIN {
                return true;
            }
        }
        false
    }

    /// As a group does that commits seldom, or a worker with long jobs.
    fn works_in_steps(&self, bins: &[Bin<'_>], gap: Period) -> bool {
        let gaps = &self.part.gaps;
        let is_in_step = |bin: &&Bin<'_>| {
            let begun = &gaps[..gaps.partition_point(|[start_s, _]| *start_s <= bin.last_s)];
            // The gaps of one shard do not overlap.
            let mut latest = begun.iter().rev().take(self.shards);
            latest.any(|step| step[1] > bin.last_s && length(step) >= COMPARABLE_SHARE * length(&gap))
        };
        let samples = bins.iter().step_by(bins.len().div_ceil(SAMPLES).max(1));
        samples.clone().filter(is_in_step).count() as f64 > IN_STEPS_SHARE * samples.count() as f64
    }

    /// An earlier load that is less than half as long as the gap cannot show such steps, so the later load decides.
    fn goes_on_in_steps(&self, earlier: &[Bin<'_>], gap: Period) -> bool {
        let is_early = earlier.first().is_none_or(|first| gap[0] - first.first_s < length(&gap) / 2.0);
        is_early && self.works_in_steps(self.load.due_within([gap[1], f64::INFINITY]), gap)
    }

    /// With a backlog, a partition or a shard gets nothing while the others are served.
    fn waits_for_its_turn(&self, gap: Period) -> bool {
        let has_rivals = self.part.part.partition.is_some() || self.shards > 1;
        let old = self.load.due_within([0.0, gap[0] - COMPARABLE_SHARE * length(&gap)]);
        has_rivals && old.iter().rev().take(SAMPLES).any(|bin| self.served_at_s(bin) > Some(gap[0]))
    }

    /// A subject with little room to spare works its backlog off so slowly that only the time after the gap shows it.
    fn catches_up_after(&self, gap: Period) -> bool {
        let later = self.load.due_within([gap[0], gap[1] + 2.0 * length(&gap)]);
        let delays_s = later.iter().filter_map(|bin| self.delay_s(bin));
        let in_backlog_s = Vec::from_iter(delays_s.take_while(|delay_s| *delay_s > length(&gap) / 2.0));
        in_backlog_s.first() > in_backlog_s.last() && drifts(&in_backlog_s, DRIFT_SHARE * length(&gap))
    }

    /// When all work suddenly takes 2 s, nothing is finished for that long. After an outage, the delays fall again.
    fn has_only_slowed(&self, gap: Period) -> bool {
        let later = self.load.due_within([gap[0] + BRIEF_S, gap[1]]);
        let delays_s = Vec::from_iter(later.iter().filter_map(|bin| self.delay_s(bin)));
        let Some(first_s) = delays_s.first() else { return false };
        let spans_time =
            later.last().is_some_and(|last| last.last_s - gap[0] > 3.0 * SAME_DELAY_SHARE * length(&gap));
        spans_time
            && !drifts(&delays_s, DRIFT_SHARE * length(&gap))
            && !self.catches_up_after(gap)
            && *first_s >= length(&gap) - BRIEF_S / 2.0
            && delays_s.iter().all(|delay_s| (delay_s - first_s).abs() <= SAME_DELAY_SHARE * length(&gap))
    }
}

/// Whether delays fall or rise steadily, as those in a backlog do, however little room there is to work it off.
fn drifts(delays_s: &[f64], least_s: f64) -> bool {
    if delays_s.len() < DRIFTING_MIN {
        return false;
    }
    let third = delays_s.len() / 3;
    let (first_low_s, first_high_s) = bounds(delays_s[..third].iter().copied());
    let (last_low_s, last_high_s) = bounds(delays_s[delays_s.len() - third..].iter().copied());
    first_low_s - last_high_s > least_s || last_low_s - first_high_s > least_s
}

fn episode([start_s, end_s]: Period) -> Episode {
    Episode { faults: Vec::new(), start_s, end_s, has_ended: true, next_s: f64::INFINITY }
}

/// Measures the gaps that are left.
struct Search<'l> {
    trial: &'l Trial,
    watch: &'l OutageWatch,
    load: &'l Load<'l>,
    own_pauses: &'l OwnPauses,
}

impl Search<'_> {
    fn outages(&self, time: Period) -> Vec<UnplannedOutage> {
        let [publishing, delivering] = self.worst_parts(time);
        let mut found = Vec::new();
        // Nothing is sent after the load, so we do not know when such a broker came back.
        let is_broker_gone = publishing.outlasts_load && publishing.length_s() >= LASTING_S;
        if self.trial.service.is_some() {
            // A service finishes nothing while its broker is away. Only what it takes beyond that is its own outage.
            let broker_back_s =
                publishing.periods.iter().filter(|it| length(it) >= LASTING_S).map(|it| it[1]).next_back();
            found.extend(publishing.periods.iter().map(|period| (Side::Publishing, &publishing, *period)));
            for &[start_s, end_s] in &delivering.periods {
                let broker_left_s = publishing.periods.first().map_or(f64::INFINITY, |first| first[0]);
                let Some(back_s) = broker_back_s else {
                    found.push((Side::Delivering, &delivering, [start_s, end_s]));
                    continue;
                };
                let back_s = if is_broker_gone { end_s } else { back_s };
                for own in [[start_s, end_s.min(broker_left_s)], [start_s.max(back_s), end_s]] {
                    if length(&own) > SERVICE_RESUMES_S {
                        found.push((Side::Delivering, &delivering, own));
                    }
                }
            }
        } else {
            // A message waits for its delivery from its due time, so a stall in publishing shows on both sides.
            let start_s = |away: &Away| away.periods.first().map_or(f64::INFINITY, |first| first[0]);
            let is_of_delivering = if is_broker_gone {
                start_s(&delivering) + LASTING_S < start_s(&publishing)
            } else {
                delivering.length_s() > publishing.length_s() + LASTING_S
            };
            let (side, away) = if is_of_delivering {
                (Side::Delivering, &delivering)
            } else {
                (Side::Publishing, &publishing)
            };
            found.extend(away.periods.iter().map(|period| (side, away, *period)));
        }
        found.into_iter().filter_map(|(side, away, period)| self.outage(side, away, period)).collect()
    }

    fn worst_parts(&self, time: Period) -> [Away; 2] {
        let Self { trial, load, .. } = *self;
        let first = load.bins.partition_point(|bin| bin.last_s < time[0]).saturating_sub(BINS_AROUND);
        let end = load.bins.partition_point(|bin| bin.first_s < time[1]) + BINS_AROUND;
        let around = &load.bins[first..end.min(load.bins.len())];
        let [from_s, to_s] = load_around(trial, time[0]).unwrap_or([0.0, f64::INFINITY]);
        let alike = &around[around.partition_point(|bin| bin.last_s < from_s)..];
        let alike = &alike[..alike.partition_point(|bin| bin.first_s < to_s)];
        // The messages that became due within the gap say nothing of what is usual.
        let later = &alike[alike.partition_point(|bin| bin.first_s < time[1])..];
        let calmest = if later.len() >= SERVINGS_MIN { later } else { alike };
        let usual = Usual::before(time[0], around, alike, load.groups)
            .unwrap_or_else(|| Usual::at_best(calmest, load.groups));
        let [mut publishing, delivering] =
            Effect::during_episode(load, &episode(time), usual, around).worst_parts(time);
        publishing.periods.retain(|period| {
            let due: u64 = load.due_within(*period).iter().map(|bin| bin.counts.sent).sum();
            length(period) > usual.limit_s(Side::Publishing) || due >= SILENT_REQUESTS_MIN
        });
        [publishing, delivering]
    }

    fn outage(&self, side: Side, away: &Away, period: Period) -> Option<UnplannedOutage> {
        let [start_s, end_s] = period;
        let phase = self.trial.phases.iter().rfind(|phase| phase.start_s <= start_s)?;
        let least_s =
            if phase.model == Model::Closed { UnplannedOutage::UNDER_STRAIN_MIN_S } else { LASTING_S };
        if length(&period) < least_s {
            return None;
        }
        let start = jiff::Timestamp::from_millisecond(self.watch.started_at_ms).ok()?;
        let started_at = start.checked_add(jiff::SignedDuration::try_from_secs_f64(start_s).ok()?).ok()?;
        let ends_in_own_pause = self.own_pauses.0.iter().any(|pause| pause[0] == end_s);
        Some(UnplannedOutage {
            started_at: format!("{started_at:.3}"),
            start_s,
            length_s: length(&period),
            is_lower_bound: away.outlasts_load || ends_in_own_pause,
            side,
            part: away.part.filter(|_| !self.hits_all_routes(side, period)),
        })
    }

    fn hits_all_routes(&self, side: Side, period: Period) -> bool {
        let covers = |gap: &Period| gap[1].min(period[1]) - gap[0].max(period[0]) > length(&period) / 2.0;
        let mut routes = self
            .load
            .gaps
            .parts
            .iter()
            .filter(|part| part.part.partition.is_none() && side_of(part.part) == side);
        routes.all(|route| route.gaps.iter().any(covers))
    }
}
