//! The one rule for whether a subject kept up with an open phase, and the figures beneath it.
//!
//! The backlog is what is due and not yet taken. A subject falls behind when that keeps growing, so that messages which are
//! due later wait longer. A subject that is only slow does not: its messages wait long, but all alike. Nor does one that
//! works off an inherited backlog.
//!
//! A phase, a curve, an objective, a hold, a gate and a warning all ask [`keeping_up`]. Its evidence is the phase's
//! [`Timeline`]. A record before 0.1.6 has none, so one is estimated from its windows. A group, a topic and the time of a
//! fault have none either, and ask the same rule through [`backlog_grows`].

use std::borrow::Cow;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::{Phase, Series, Timeline, Track, Trial, Until};

mod cycle;
mod estimate;
mod flow;
mod rule;
#[cfg(test)]
mod tests;
mod trend;

use flow::Flow;
use rule::Growth;

pub use rule::is_beyond_chance;

/// The share of the requests that may be rejected or unknown.
pub const FAILED_SHARE_MAX: f64 = 0.01;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeptUp {
    Yes,
    No,
    NotDecided,
}

/// Why a subject did not keep up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Shortfall {
    /// The backlog grew before the acknowledgement.
    Producers,
    /// It grew between the acknowledgement and the consumers.
    Consumers,
    /// No backlog grew, but too many requests failed.
    Failures,
}

/// How a subject carried one open phase. Counts and rates are those of one consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct KeepingUp {
    pub kept_up: KeptUp,
    /// Present if it did not keep up.
    pub shortfall: Option<Shortfall>,
    /// Whether it fell behind only during a peak of the load within the phase.
    #[serde(skip)]
    pub is_only_at_peak: bool,
    /// Acknowledged, where nothing consumes.
    pub delivered_per_s: f64,
    /// The most messages that were due and not taken. Nobody sees when an operation's work begins, so it counts until its end.
    pub largest_backlog: u64,
    /// From the largest backlog until it was gone, which may be in a later phase. It is 0 if there was no backlog beyond
    /// the messages on their way, and `None` if the load ended or paused first.
    pub catch_up_s: Option<f64>,
    /// The same two figures for the backlog that put it behind; `None` unless it fell behind.
    #[serde(skip)]
    pub behind_by: Option<BacklogPeak>,
}

/// A backlog at its largest.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct BacklogPeak {
    pub messages: u64,
    /// `None` if the load ended or paused first.
    pub catch_up_s: Option<f64>,
}

/// A short stretch of an open phase, for a chart. Counts and rates are those of one consumer group.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Moment {
    /// Seconds since the trial's start.
    pub start_s: f64,
    pub end_s: f64,
    pub offered_per_s: f64,
    pub delivered_per_s: f64,
    /// Of the messages that were due in it. In a record before 0.1.6, of those that arrived in it.
    pub p95_us: Option<f64>,
    /// At its end.
    pub backlog: u64,
}

/// A short stretch of a load that has no [`Timeline`]. It begins where the one before it ends, or at 0.
#[derive(Clone, Copy, Debug)]
pub struct BacklogSlice {
    pub end_s: f64,
    /// The messages that were due in it, and their mean wait.
    pub due: u64,
    pub mean_wait_s: f64,
    /// The messages that were due and not yet served at its end.
    pub backlog: f64,
}

/// Whether a backlog still grows at the end of the slices. `usual_wait_s` is that of a message which meets none.
pub fn backlog_grows(slices: &[BacklogSlice], usual_wait_s: f64) -> bool {
    if slices.is_empty() {
        return false;
    }
    let own_wait_s = Flow::from_slices(slices, usual_wait_s).own_usual_wait_s(0.0, false);
    rule::growth(&Flow::from_slices(slices, own_wait_s)) == Growth::Lasting
}

impl KeepingUp {
    /// Whether a backlog grew. A subject that rejects requests does not keep up, but nothing waits for it.
    pub fn fell_behind(&self) -> bool {
        matches!(self.shortfall, Some(Shortfall::Producers | Shortfall::Consumers))
    }

    /// The timeline has the mean of all groups. One that stands out has its own backlog, and must keep up by itself.
    fn with_outliers(mut self, phase: &Phase) -> Self {
        for (_, part) in phase.outliers(Until::Consumed) {
            if part.largest_backlog > self.largest_backlog {
                (self.largest_backlog, self.catch_up_s) = (part.largest_backlog, None);
            }
            if part.falls_behind && self.behind_by.is_none_or(|peak| peak.messages < part.largest_backlog) {
                self.kept_up = KeptUp::No;
                self.shortfall = self.shortfall.filter(|_| self.fell_behind()).or(Some(Shortfall::Consumers));
                self.is_only_at_peak = false;
                self.behind_by = Some(BacklogPeak { messages: part.largest_backlog, catch_up_s: None });
            }
        }
        self
    }
}

/// Judges one phase of a trial; `None` for a closed one.
///
/// `groups` counts the consumer groups, and is `None` if nothing consumes. Only a record before 0.1.6 needs to be told.
#[expect(clippy::cast_possible_truncation, reason = "counts of messages")]
pub fn keeping_up(trial: &Trial, phase: &Phase, groups: Option<u64>) -> Option<KeepingUp> {
    let evidence = Evidence::in_phase(trial, phase, groups)?;
    let responses = evidence.responses();
    let deliveries = evidence.until_taken(trial);
    let is_read = !evidence.timeline.is_unread;

    let of_producers = evidence.growth_of_responses();
    let of_consumers = deliveries.as_ref().filter(|_| is_read).map(rule::growth);
    let growth = of_producers.max(of_consumers.unwrap_or(of_producers));
    let last = deliveries.as_ref().unwrap_or(&responses);

    // A trial without its server or its queue says nothing of speed.
    let is_about_speed = !trial.lost_server_or_queue();
    let shortfall = if growth.is_behind() && is_about_speed {
        // A message that waits for its acknowledgement is in both backlogs.
        let is_mostly_unacknowledged = of_consumers.is_none() || responses.gained() * 2.0 >= last.gained();
        let is_of_producers = of_producers.is_behind() && is_mostly_unacknowledged;
        Some(if is_of_producers { Shortfall::Producers } else { Shortfall::Consumers })
    } else {
        phase.has_many_failures().then_some(Shortfall::Failures)
    };
    let kept_up = match shortfall {
        Some(_) => KeptUp::No,
        None if growth == Growth::None && is_about_speed && !phase.may_hide_backlog(trial) => KeptUp::Yes,
        None => KeptUp::NotDecided,
    };
    // If every message met a pause of the consumers or a growing backlog, that backlog passes for messages on their way.
    let knows_usual_wait = is_read && growth != Growth::Lasting;
    let peak_of = |stretch: Range<usize>| BacklogPeak {
        messages: last.largest_backlog(&stretch).0.round() as u64,
        catch_up_s: last
            .catch_up_s(&stretch, later_flows(trial, phase))
            .filter(|catch_up_s| knows_usual_wait || *catch_up_s > 0.0),
    };
    let largest = peak_of(last.whole());
    let all = KeepingUp {
        kept_up,
        shortfall,
        is_only_at_peak: growth == Growth::AtPeak && is_about_speed,
        delivered_per_s: match &evidence.timeline.deliveries {
            // Whether a service is slow or stood still, nothing shows the rate that it would have had later.
            Some(track) if trial.has_results() && track.slices.iter().all(|waits| waits.done == 0) => 0.0,
            Some(track) if growth == Growth::Lasting && hides_backlog(track, last) => {
                let done: u64 = track.slices.iter().map(|waits| waits.done).sum();
                done as f64 / track.copies as f64 / evidence.timeline.length_s()
            }
            Some(track) => phase.received_per_s / track.copies as f64,
            None => phase.achieved_per_s,
        },
        largest_backlog: largest.messages,
        catch_up_s: largest.catch_up_s,
        behind_by: (growth.is_behind() && is_about_speed).then(|| {
            let stretch = rule::backlog_behind(last, growth);
            let goes_on = stretch.end == last.whole().end && !last.is_calm(stretch.end - 1);
            let own = peak_of(stretch);
            inherited_peak(trial, phase)
                .filter(|later| goes_on && later.messages > own.messages)
                .unwrap_or(own)
        }),
    };
    Some(if is_read && is_about_speed { all.with_outliers(phase) } else { all })
}

/// A rate counts what is done up to the shortest wait after the phase, as if that were the way of a message. After a stall it
/// is no such thing, and the rate would include the backlog that the phase left.
fn hides_backlog(deliveries: &Track, flow: &Flow) -> bool {
    let gained = flow.gained();
    let done = deliveries.done as f64 / deliveries.copies as f64;
    gained > flow::FEW_MESSAGES && done > flow.due(&flow.whole()) - gained / 2.0
}

/// The peak of the backlog that the next phase inherits, as in a stall across the phase's end. `None` if that phase fell
/// behind by itself.
#[expect(clippy::cast_possible_truncation, reason = "counts of messages")]
fn inherited_peak(trial: &Trial, phase: &Phase) -> Option<BacklogPeak> {
    let mut later = later_flows(trial, phase);
    let next = later.next().filter(|next| !rule::growth(next).is_behind())?;
    let inherited = next.backlog_around(0).unwrap_or(0..1);
    Some(BacklogPeak {
        messages: next.largest_backlog(&inherited).0.round() as u64,
        catch_up_s: next.catch_up_s(&inherited, later),
    })
}

/// Whether a backlog lasted through a period, in seconds of the trial. False where the record has no timeline.
pub fn had_backlog(trial: &Trial, period_s: Range<f64>) -> bool {
    let mut are_calm = Vec::new();
    for phase in trial.phases.iter().filter(|phase| phase.start_s < period_s.end) {
        let Some(evidence) = Evidence::recorded(phase).filter(|evidence| !evidence.timeline.is_unread) else {
            are_calm.clear();
            continue;
        };
        let flow = evidence.last_flow(trial);
        for (index, step) in
            flow.steps.iter().enumerate().filter(|(_, step)| phase.start_s + step.end_s <= period_s.end)
        {
            if phase.start_s + step.end_s <= period_s.start {
                are_calm.clear();
            }
            are_calm.push(flow.is_calm(index));
        }
    }
    !are_calm.is_empty() && !are_calm.contains(&true)
}

/// When the backlog of the moment `at_s` was worked off, in seconds of the trial. It is infinite if the load ended or paused
/// first. `None` if there was none, or if the record has no timeline.
pub fn caught_up_at_s(trial: &Trial, at_s: f64) -> Option<f64> {
    let phase = trial.phases.iter().rfind(|phase| phase.start_s <= at_s)?;
    let evidence = Evidence::recorded(phase).filter(|evidence| !evidence.timeline.is_unread)?;
    let flow = evidence.last_flow(trial);
    let index = flow.steps.iter().position(|step| phase.start_s + step.end_s >= at_s)?;
    flow.backlog_around(index)?;
    Some(flow.gone_at_s(index, later_flows(trial, phase)).unwrap_or(f64::INFINITY))
}

/// Whether the consumers fell behind in a closed phase, whose load is whatever the subject acknowledges.
pub fn consumers_fell_behind_closed_loop(trial: &Trial, phase: &Phase, groups: u64) -> bool {
    let as_open = Phase { offered_per_s: Some(phase.achieved_per_s), ..phase.clone() };
    phase.offered_per_s.is_none()
        && keeping_up(trial, &as_open, Some(groups)).is_some_and(|found| found.fell_behind())
}

/// An open phase over time. Empty for a closed one. `groups` is that of [`keeping_up`].
pub fn moments(trial: &Trial, phase: &Phase, groups: Option<u64>) -> Vec<Moment> {
    let Some(evidence) = Evidence::in_phase(trial, phase, groups) else { return Vec::new() };
    let until_taken = evidence.last_flow(trial).moments();
    let Some(deliveries) = &evidence.timeline.deliveries else { return until_taken };
    let until_done = Flow::new(&evidence, deliveries, None).moments();
    until_done
        .into_iter()
        .zip(until_taken)
        .map(|(done, taken)| Moment { backlog: taken.backlog, ..done })
        .collect()
}

/// The phases that follow without a pause in the load.
fn later_flows<'t>(trial: &'t Trial, phase: &Phase) -> impl Iterator<Item = Flow> + use<'t> {
    const PAUSE_MIN_S: f64 = 0.002;
    let mut load_end_s = phase.start_s + phase.whole_timeline().map_or(0.0, Timeline::length_s);
    let start_s = phase.start_s;
    trial.phases.iter().filter(move |later| later.start_s > start_s).map_while(move |later| {
        let evidence = Evidence::recorded(later).filter(|_| later.start_s < load_end_s + PAUSE_MIN_S)?;
        load_end_s = later.start_s + evidence.timeline.length_s();
        Some(evidence.last_flow(trial))
    })
}

/// A phase with its timeline.
struct Evidence<'p> {
    phase: &'p Phase,
    timeline: Cow<'p, Timeline>,
    /// Whether the timeline is made from the windows of the trial.
    is_estimate: bool,
}

impl<'p> Evidence<'p> {
    fn recorded(phase: &'p Phase) -> Option<Self> {
        Some(Self { phase, timeline: Cow::Borrowed(phase.whole_timeline()?), is_estimate: false })
    }

    /// `None` also for a phase that only consumes.
    fn in_phase(trial: &Trial, phase: &'p Phase, groups: Option<u64>) -> Option<Self> {
        Self::recorded(phase).or_else(|| Self::estimated(phase, &trial.series, groups, trial.delivery.lost))
    }

    fn estimated(phase: &'p Phase, series: &Series, groups: Option<u64>, lost: u64) -> Option<Self> {
        phase.offered_per_s.filter(|per_s| *per_s > 0.0)?;
        let timeline = estimate::timeline(phase, series, groups, lost)?;
        Some(Self { phase, timeline: Cow::Owned(timeline), is_estimate: true })
    }

    fn responses(&self) -> Flow {
        Flow::new(self, &self.timeline.responses, None)
    }

    /// Lost messages wait for nobody. Those that the subject may still hold at the end of the trial are a backlog.
    fn until_taken(&self, trial: &Trial) -> Option<Flow> {
        let may_be_done = trial.service.as_ref().is_some_and(|service| service.may_be_done);
        let may_hold = !may_be_done && (trial.lacks_messages() || trial.delivery.drain_deadline_passed);
        let held_before = (may_hold && !self.is_estimate).then(|| {
            let earlier = trial.phases.iter().filter(|earlier| earlier.start_s < self.phase.start_s);
            earlier.filter_map(Phase::whole_timeline).flat_map(flow::undelivered).sum()
        });
        Some(Flow::new(self, self.backlog_track()?, held_before))
    }

    /// Jobs may also queue inside their workers, as for a database's connection. Their work then takes ever longer.
    fn backlog_track(&self) -> Option<&Track> {
        let deliveries = self.timeline.deliveries.as_ref()?;
        let Some(taken) = &self.timeline.taken else { return Some(deliveries) };
        let queue_in_workers = rule::keeps_rising(&Flow::new(self, deliveries, None))
            && !rule::growth(&Flow::new(self, taken, None)).is_behind();
        Some(if queue_in_workers { deliveries } else { taken })
    }

    /// The backlog's own curve.
    fn last_flow(&self, trial: &Trial) -> Flow {
        self.until_taken(trial).unwrap_or_else(|| self.responses())
    }

    fn growth_of_responses(&self) -> Growth {
        // Even a few unsent messages matter: they would have waited the longest.
        if self.phase.unsent > 0 { Growth::Lasting } else { rule::growth(&self.responses()) }
    }
}

impl Phase {
    fn whole_timeline(&self) -> Option<&Timeline> {
        self.timeline.as_ref().filter(|timeline| timeline.is_whole())
    }

    fn has_many_failures(&self) -> bool {
        (self.errors + self.unknown) as f64 > FAILED_SHARE_MAX * self.ended() as f64
    }

    fn own_evidence(&self) -> Option<Evidence<'_>> {
        Evidence::recorded(self).or_else(|| Evidence::estimated(self, &Series::default(), None, 0))
    }

    /// Whether the acknowledgements did not keep up, for any reason. False for a closed phase.
    ///
    /// It is the producers' half of [`keeping_up`], which a single shard can tell.
    pub fn fell_short(&self) -> bool {
        let is_short = |evidence: Evidence<'_>| evidence.growth_of_responses().is_behind();
        self.offered_per_s.is_some() && self.has_many_failures() || self.own_evidence().is_some_and(is_short)
    }

    /// Whether failed requests are the whole reason for that. No request waits longer for them.
    pub fn is_short_by_failures(&self) -> bool {
        let is_behind =
            self.own_evidence().is_some_and(|evidence| evidence.growth_of_responses().is_behind());
        self.fell_short() && !is_behind
    }

    /// Raises the usual waits of the timeline if the subject has become slower, and nothing waits for that.
    ///
    /// Nobody sees when a server begins its work, so only the shape of the waits tells that from a backlog. A phase
    /// `may_stall` if a fault stops the subject in it.
    pub fn allow_for_slower_work(&mut self, before: Option<&Self>, may_stall: bool) {
        let Some(evidence) = Evidence::recorded(self) else { return };
        let usual_us = |track_of: fn(&Timeline) -> Option<&Track>| {
            let before_us = before
                .and_then(Self::whole_timeline)
                .and_then(track_of)
                .map_or(0.0, |track| track.usual_wait_us);
            let flow = Flow::new(&evidence, track_of(&evidence.timeline)?, None);
            Some(flow.own_usual_wait_s(before_us / 1e6, may_stall) * 1e6)
        };
        let of_responses_us = usual_us(|timeline| Some(&timeline.responses));
        let of_deliveries_us =
            usual_us(|timeline| timeline.deliveries.as_ref().filter(|_| !timeline.is_unread));
        let Some(timeline) = &mut self.timeline else { return };
        let tracks = [Some(&mut timeline.responses), timeline.deliveries.as_mut()];
        for (track, usual_us) in tracks.into_iter().flatten().zip([of_responses_us, of_deliveries_us]) {
            track.usual_wait_us = usual_us.map_or(track.usual_wait_us, f64::round);
        }
    }

    /// Takes the two rates of an open phase from its timeline, if it has one.
    pub fn take_rates_from_timeline(&mut self) {
        let Some(evidence) = Evidence::recorded(self) else { return };
        let timeline = &evidence.timeline;
        let per_s = |track: &Track, backlog: &Track| {
            let flow = Flow::new(&evidence, backlog, None);
            // Messages that are in work at the end are not late, however long the work takes.
            let is_level = flow.has_calm_ends()
                && !rule::growth(&flow).is_behind()
                && cycle::Cycle::in_flow(&flow) != cycle::Cycle::MayGrow;
            let own: u64 = track.slices.iter().map(|waits| waits.count).sum();
            if is_level {
                return own as f64 / timeline.length_s();
            }
            let in_steps = cycle::rate_in_steps(&Flow::new(&evidence, track, None)).unwrap_or(0.0);
            (track.done as f64 / timeline.length_s())
                .max((in_steps * track.copies as f64).min(own as f64 / timeline.length_s()))
        };
        let achieved_per_s = per_s(&timeline.responses, &timeline.responses);
        let received_per_s = match &timeline.deliveries {
            // `track.done` is shifted by the shortest wait, which here may be the pause itself.
            Some(track) if timeline.is_unread => {
                track.slices.iter().map(|waits| waits.done).sum::<u64>() as f64 / timeline.length_s()
            }
            Some(track) => per_s(track, evidence.backlog_track().unwrap_or(track)),
            None => 0.0,
        };
        self.achieved_per_s = achieved_per_s;
        self.received_per_s = received_per_s;
    }
}
