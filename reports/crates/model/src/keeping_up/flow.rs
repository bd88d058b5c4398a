//! One track of a timeline as the rule reads it: for one consumer group, and with the messages that were never done.

use std::ops::Range;

use super::cycle::Cycle;
use super::trend::Trend;
use super::{BacklogSlice, Evidence, Moment};
use crate::{Timeline, Track, Waits};

/// The messages that are on their way, or in work that nobody sees, swing in number. Up to so many times the usual
/// number are no backlog.
const IN_WORK_FACTOR: f64 = 2.0;
/// Nor is what a short pause of the machine leaves behind.
pub(super) const CALM_LOAD_S: f64 = 0.05;
/// So few messages are no backlog, and waits that add up to no more are no rise.
pub(super) const FEW_MESSAGES: f64 = 5.0;

pub(super) struct Flow {
    /// When the phase began in its trial.
    start_s: f64,
    pub(super) steps: Vec<Step>,
    pub(super) usual_wait_s: f64,
    pub(super) inherited: f64,
    /// Whether its waits are a guess, and so cannot clear a subject.
    pub(super) is_estimate: bool,
}

/// One slice. Its times are from the start of the phase.
pub(super) struct Step {
    pub(super) start_s: f64,
    pub(super) end_s: f64,
    pub(super) due: f64,
    pub(super) waits: Waits,
    /// The messages of this slice that were never sent, or that the subject never handed out.
    pub(super) left_over: f64,
    pub(super) done: f64,
    pub(super) backlog: f64,
    pub(super) peak: f64,
    peak_s: f64,
}

/// For each slice, the acknowledged messages that never arrived, summed over the groups.
pub(super) fn undelivered(timeline: &Timeline) -> impl Iterator<Item = u64> {
    timeline.until_taken().into_iter().flat_map(|deliveries| {
        let pairs = timeline.responses.slices.iter().zip(&deliveries.slices);
        pairs.map(|(taken, delivered)| {
            taken.count.saturating_mul(deliveries.copies).saturating_sub(delivered.count)
        })
    })
}

impl Flow {
    /// `held_before` is present if undelivered messages are a backlog, and counts those of earlier phases.
    pub(super) fn new(evidence: &Evidence<'_>, track: &Track, held_before: Option<u64>) -> Self {
        let timeline = &*evidence.timeline;
        let each = |count: u64| count as f64 / track.copies as f64;
        let mut held = undelivered(timeline).filter(|_| held_before.is_some());
        // The unsent messages are the last ones. An estimate has them in its backlog already.
        let unsent = if evidence.is_estimate { 0 } else { evidence.phase.unsent };
        let mut sent = timeline.slices.iter().map(|slice| slice.due).sum::<u64>().saturating_sub(unsent);
        let mut waiting = each(held_before.unwrap_or(0));
        let inherited = each(track.inherited) + waiting;

        let mut steps = Vec::new();
        for (index, (slice, waits)) in timeline.slices.iter().zip(&track.slices).enumerate() {
            let left_over = slice.due.saturating_sub(sent) as f64 + each(held.next().unwrap_or(0));
            sent = sent.saturating_sub(slice.due);
            let within = each(waits.peak) + waiting;
            waiting += left_over;
            let backlog = each(waits.backlog) + waiting;
            steps.push(Step {
                start_s: timeline.start_s(index),
                end_s: slice.end_s,
                due: slice.due as f64,
                waits: *waits,
                left_over,
                done: each(waits.done),
                backlog,
                peak: within.max(backlog),
                peak_s: if within > backlog { waits.peak_s } else { slice.end_s },
            });
        }
        Self {
            start_s: evidence.phase.start_s,
            steps,
            usual_wait_s: track.usual_wait_us / 1e6,
            inherited,
            is_estimate: evidence.is_estimate,
        }
    }

    pub(super) fn from_slices(slices: &[BacklogSlice], usual_wait_s: f64) -> Self {
        let mut steps: Vec<Step> = Vec::new();
        for slice in slices {
            let (start_s, inherited) = steps.last().map_or((0.0, 0.0), |step| (step.end_s, step.backlog));
            let us = slice.mean_wait_s * 1e6;
            steps.push(Step {
                start_s,
                end_s: slice.end_s,
                due: slice.due as f64,
                waits: Waits { count: slice.due, min_us: us, mean_us: us, p95_us: us, ..Waits::default() },
                left_over: 0.0,
                done: inherited + slice.due as f64 - slice.backlog,
                backlog: slice.backlog,
                peak: slice.backlog,
                peak_s: slice.end_s,
            });
        }
        Self { start_s: 0.0, steps, usual_wait_s, inherited: 0.0, is_estimate: false }
    }

    /// The usual wait of this phase, where work that nobody sees may have become slower than it was in the calmest stretch.
    /// `before_s` is that of the phase before. After a stall, a subject without room has the same waits as a slow one.
    pub(super) fn own_usual_wait_s(mut self, before_s: f64, may_stall: bool) -> f64 {
        let lowest_s = Trend::from_steps(&self.steps).map_or(0.0, |trend| trend.lowest_s);
        self.usual_wait_s = self.usual_wait_s.max(before_s.min(lowest_s));
        self.wait_after_jump_s().filter(|_| !may_stall).unwrap_or(self.usual_wait_s)
    }

    /// `None` unless the waits jumped within the phase and stayed there. Those of a backlog would rise or fall.
    fn wait_after_jump_s(&self) -> Option<f64> {
        let slow_s = IN_WORK_FACTOR * self.usual_wait_s + CALM_LOAD_S;
        let is_usual = |step: &Step| step.waits.count > 0 && step.waits.mean_us / 1e6 <= slow_s;
        let jump = self.steps.iter().rposition(is_usual).map_or(0, |index| index + 1);
        let trend = Trend::from_steps(self.steps.get(jump + 1..)?)?;
        let is_level = !trend.tends_to_rise
            && !trend.tends_to_fall
            && trend.highest_s <= IN_WORK_FACTOR * trend.lowest_s;
        let was_there_before =
            jump == 0 && IN_WORK_FACTOR * self.inherited > trend.lowest_s * self.recent_per_s(0);
        let has_left_over = self.steps.iter().any(|step| step.left_over > 0.0);
        (is_level && !was_there_before && !has_left_over).then_some(trend.lowest_s)
    }

    pub(super) fn whole(&self) -> Range<usize> {
        0..self.steps.len()
    }

    pub(super) fn due(&self, stretch: &Range<usize>) -> f64 {
        self.steps[stretch.clone()].iter().map(|step| step.due).sum()
    }

    pub(super) fn length_s(&self, stretch: &Range<usize>) -> f64 {
        self.steps[stretch.end - 1].end_s - self.steps[stretch.start].start_s
    }

    pub(super) fn offered_per_s(&self, stretch: &Range<usize>) -> f64 {
        self.due(stretch) / self.length_s(stretch)
    }

    /// The rate that sets the number of messages in work in a slice. Long work outlasts the slice.
    fn recent_per_s(&self, index: usize) -> f64 {
        let offered_per_s = self.offered_per_s(&(index..index + 1));
        // A burst puts no more in work than the subject then finishes. The rest of it waits.
        let taken_per_s = offered_per_s.min(self.finished_soon_per_s(index).unwrap_or(f64::INFINITY));
        taken_per_s.max(self.offered_per_s(&self.whole()))
    }

    /// The highest rate of finished messages, from a slice until its own would usually be done. `None` if the phase ends first.
    fn finished_soon_per_s(&self, index: usize) -> Option<f64> {
        let done_by_s = self.steps[index].end_s + IN_WORK_FACTOR * self.usual_wait_s;
        let last = (index..self.steps.len()).find(|at| self.steps[*at].end_s >= done_by_s)?;
        self.steps[index..=last].iter().map(|step| step.done / (step.end_s - step.start_s)).reduce(f64::max)
    }

    /// By Little's law, the rate times the usual wait is in work or on its way.
    fn in_work(&self, index: usize) -> f64 {
        IN_WORK_FACTOR * self.usual_wait_s * self.recent_per_s(index)
    }

    /// Up to so many waiting messages, the subject has caught up.
    fn calm_backlog(&self, index: usize) -> f64 {
        self.in_work(index) + CALM_LOAD_S * self.recent_per_s(index) + FEW_MESSAGES
    }

    fn backlog_before(&self, index: usize) -> f64 {
        self.steps[..index].last().map_or(self.inherited, |step| step.backlog)
    }

    /// By how much the backlog grew within a stretch, beyond the messages in work.
    pub(super) fn gained_in(&self, stretch: &Range<usize>) -> f64 {
        let last = stretch.end - 1;
        self.steps[last].backlog - self.backlog_before(stretch.start).max(self.in_work(last))
    }

    pub(super) fn gained(&self) -> f64 {
        self.gained_in(&self.whole())
    }

    /// Whether the phase neither inherits nor leaves a backlog.
    pub(super) fn has_calm_ends(&self) -> bool {
        self.inherited <= self.calm_backlog(0) && self.is_calm(self.steps.len() - 1)
            || Cycle::in_flow(self) == Cycle::Level
    }

    pub(super) fn is_calm(&self, index: usize) -> bool {
        self.steps[index].backlog <= self.calm_backlog(index)
    }

    /// The slices through which a backlog lasts, from its start until it is gone. `None` if the slice leaves none.
    pub(super) fn backlog_around(&self, index: usize) -> Option<Range<usize>> {
        let start = (0..index).rfind(|at| self.is_calm(*at)).map_or(0, |calm| calm + 1);
        let end = (index..self.steps.len()).find(|at| self.is_calm(*at)).unwrap_or(self.steps.len());
        (end > index).then_some(start..end)
    }

    /// The largest backlog of a stretch, and the slice that has it first.
    pub(super) fn largest_backlog(&self, stretch: &Range<usize>) -> (f64, usize) {
        let peaks = stretch.clone().map(|index| (self.steps[index].peak, index));
        peaks.fold((0.0, stretch.start), |largest, peak| if peak.0 > largest.0 { peak } else { largest })
    }

    /// From the largest backlog of a stretch until it was gone. `later` are the phases that follow without a pause.
    pub(super) fn catch_up_s(
        &self,
        stretch: &Range<usize>,
        later: impl Iterator<Item = Self>,
    ) -> Option<f64> {
        let (largest, index) = self.largest_backlog(stretch);
        if largest <= self.calm_backlog(index) {
            return Some(0.0);
        }
        let peak_s = self.start_s + self.steps[index].peak_s;
        Some((self.gone_at_s(index, later)? - peak_s).max(0.0))
    }

    /// When the backlog of a slice was gone, in seconds of the trial.
    pub(super) fn gone_at_s(&self, index: usize, mut later: impl Iterator<Item = Self>) -> Option<f64> {
        self.calm_from_s(index).or_else(|| later.find_map(|flow| flow.calm_from_s(0)))
    }

    /// When the backlog was first gone, from a slice on, in seconds of the trial.
    fn calm_from_s(&self, first: usize) -> Option<f64> {
        let index = (first..self.steps.len()).find(|at| self.is_calm(*at))?;
        let step = &self.steps[index];
        // A backlog that ends within a slice goes on shrinking as it did in the slice before. One that was nearly gone at
        // the end of this slice needs a little longer.
        let shrink_per_s =
            |at: usize| (self.backlog_before(at) - self.steps[at].backlog) / self.length_s(&(at..at + 1));
        let fastest_per_s = shrink_per_s(index).max(shrink_per_s(index.saturating_sub(1)));
        let waiting = self.backlog_before(index) - self.in_work(index) / IN_WORK_FACTOR;
        let needed_s = waiting / fastest_per_s;
        let slice_s = step.end_s - step.start_s;
        let is_steady = index > first && needed_s > 0.0;
        Some(self.start_s + step.start_s + if is_steady { needed_s.min(2.0 * slice_s) } else { slice_s })
    }

    #[expect(clippy::cast_possible_truncation, reason = "counts of messages")]
    pub(super) fn moments(&self) -> Vec<Moment> {
        let moment = |step: &Step| Moment {
            start_s: self.start_s + step.start_s,
            end_s: self.start_s + step.end_s,
            offered_per_s: step.due / (step.end_s - step.start_s),
            delivered_per_s: step.done / (step.end_s - step.start_s),
            p95_us: Some(step.waits.p95_us).filter(|us| *us > 0.0),
            backlog: step.backlog.round() as u64,
        };
        self.steps.iter().map(moment).collect()
    }
}
