//! What really happened in a case. It knows what no run can see: who waited for a worker, and how the same load fares
//! without the fault, or for ten times as long.
//!
//! A figure is a range where its words allow several readings. A verdict is `None` where reasonable people would differ.

use std::ops::{Range, RangeInclusive};

use super::case::{Case, Harm, Phase, Shape, Subject, Work};
use super::queue::{self, Message, Served};

/// A backlog is counted so often.
const STEP_S: f64 = 0.01;
/// Up to this load, a subject clearly has room.
const LIGHT_LOAD: f64 = 0.8;
/// Waits that rise by so much have clearly risen.
const CLEAR_RISE_S: f64 = 0.6;
/// Fewer messages show nothing, whether they make a phase or a backlog.
const MESSAGES_MIN: f64 = 25.0;

pub(super) struct Truth<'c> {
    case: &'c Case,
    messages: &'c [Message],
    /// The same load without the fault, and without a pause of ours.
    pub(super) undisturbed: Vec<Message>,
    /// At each step, the messages that were due and not taken. Only a job is taken before it is done.
    backlog: Vec<f64>,
    /// At each step, the messages that waited for a worker or for a server that stood still.
    waiting: Vec<f64>,
}

impl<'c> Truth<'c> {
    pub(super) fn from_messages(case: &'c Case, messages: &'c [Message]) -> Self {
        let dues = Vec::from_iter(messages.iter().map(|message| (message.phase, message.due)));
        let taken = |served: Served| if case.subject == Subject::Jobs { served.begun } else { served.done };
        Self {
            case,
            messages,
            undisturbed: queue::play(&Case { fault: None, own_pause: None, ..case.clone() }, &dues),
            backlog: count(case, messages, |message, served| message.due..taken(served)),
            waiting: count(case, messages, |_, served| served.ready..served.begun),
        }
    }

    /// Whether the subject kept up with a phase.
    pub(super) fn kept_up(&self, index: usize) -> Option<bool> {
        let phase = &self.case.phases[index];
        let own = || self.messages.iter().filter(|message| message.phase == index);
        let count = own().count() as f64;
        if count < MESSAGES_MIN {
            return None;
        }
        let rejected_share = own().filter(|message| message.served.is_none()).count() as f64 / count;
        if rejected_share > 0.02 {
            return Some(false);
        }
        let per_s = count / length(&phase.time);
        let gained = at(&self.waiting, phase.time.end) - at(&self.waiting, phase.time.start);
        if self.overloads(index) || self.is_light(phase) && gained > MESSAGES_MIN.max(1.5 * per_s) {
            return Some(false);
        }
        let has_room = match phase.shape {
            // Where nobody sees the work, a batch in work looks like a batch that waits.
            Shape::Batches { .. } if self.case.subject == Subject::Queue => false,
            Shape::Batches { .. } => self.largest_rise_s(index) < 0.1,
            _ => self.is_light(phase),
        };
        (has_room && rejected_share < 0.005 && !self.ends_in_fault(index)).then_some(true)
    }

    fn is_light(&self, phase: &Phase) -> bool {
        self.case.has_ample_workers() || phase.shape.peak().is_some_and(|peak| peak <= LIGHT_LOAD)
    }

    /// Whether the load by itself is too much, and the phase is long enough to show it.
    fn overloads(&self, index: usize) -> bool {
        let phase = &self.case.phases[index];
        let rise_s = self.largest_rise_s(index);
        let is_too_much = match phase.shape {
            Shape::Steady { load, .. } => load >= 1.1 && self.lasting_rise_share(phase, load) >= 0.1,
            Shape::Ramp { to: peak, .. } | Shape::Spike { peak, .. } | Shape::Rush { peak } => peak >= 1.3,
            Shape::Batches { .. } => {
                rise_s >= 1.0 + 4.0 * self.unseen_s() && self.case.subject != Subject::Store
            }
        };
        let is_shown = rise_s >= CLEAR_RISE_S.max(MESSAGES_MIN / self.case.capacity_per_s);
        is_too_much && is_shown && !self.case.has_ample_workers()
    }

    /// By what share of the time that passes the waits rise, if a steady load lasts ten times as long.
    fn lasting_rise_share(&self, phase: &Phase, load: f64) -> f64 {
        let per_s = load * self.case.capacity_per_s;
        let length_s = 10.0 * length(&phase.time);
        let dues =
            Vec::from_iter((0..(per_s * length_s) as u32).map(|number| (0, f64::from(number) / per_s)));
        let messages = queue::play(&Case { fault: None, own_pause: None, ..self.case.clone() }, &dues);
        let last =
            messages.iter().rev().take(self.case.partitions.len()).filter_map(|message| message.served);
        last.map(Served::waited_s).fold(0.0, f64::max) / length_s
    }

    /// The most by which a message of a phase waited longer than an earlier one, on the busiest partition.
    fn largest_rise_s(&self, index: usize) -> f64 {
        let own = self.undisturbed.iter().filter(|message| message.phase == index && message.partition == 0);
        let mut shortest_s = f64::INFINITY;
        let mut rise_s = 0.0;
        for waited_s in own.filter_map(|message| message.served).map(Served::waited_s) {
            shortest_s = shortest_s.min(waited_s);
            rise_s = f64::max(rise_s, waited_s - shortest_s);
        }
        rise_s
    }

    /// Whether a fault of the phase still holds up its last messages.
    fn ends_in_fault(&self, index: usize) -> bool {
        let time = &self.case.phases[index].time;
        let is_own = self.case.fault.as_ref().is_some_and(|fault| fault.time.end > time.start);
        is_own
            && self
                .fault_delays_s()
                .any(|(due, delay_s)| (time.end - 0.5..time.end).contains(&due) && delay_s > 0.1)
    }

    /// Each due time, and by how much the fault delayed its message. A rejection is a delay without an end.
    fn fault_delays_s(&self) -> impl Iterator<Item = (f64, f64)> {
        let dues = Vec::from_iter(self.messages.iter().map(|message| (message.phase, message.due)));
        let spared = queue::play(&Case { fault: None, ..self.case.clone() }, &dues);
        self.messages.iter().zip(spared).filter_map(|(message, spared)| {
            let begun = message.served.map_or(f64::INFINITY, |served| served.begun);
            Some((message.due, begun - spared.served?.begun))
        })
    }

    pub(super) fn largest_backlog(&self, index: usize) -> f64 {
        // A backlog counts if it lasts for a step.
        let lasting = |step: usize| self.backlog[step].min(self.backlog[step + 1]);
        steps(&self.case.phases[index].time).map(lasting).fold(0.0, f64::max)
    }

    /// From the largest backlog of a phase until it was gone. Infinity stands for a load that ended first.
    pub(super) fn catch_up_s(&self, index: usize) -> Option<RangeInclusive<f64>> {
        let case = self.case;
        let time = &case.phases[index].time;
        let most_waiting = steps(time).map(|step| self.waiting[step]).fold(0.0, f64::max);
        let blur_s = 0.4 + self.unseen_s();
        let is_slowed = case.fault.as_ref().is_some_and(|fault| matches!(fault.harm, Harm::Slows { .. }));
        if case.subject == Subject::Store && matches!(case.phases[index].shape, Shape::Batches { .. }) {
            // A batch of requests may all be in work, for all that a client can see.
            return None;
        }
        if most_waiting <= 2.0 {
            // Messages on their way or in unseen work are in the backlog too, and take their time.
            let is_plain = !is_slowed && (case.subject == Subject::Jobs || !case.has_ample_workers());
            return is_plain.then_some(0.0..=blur_s + 0.5);
        }
        // So many waiting messages may pass for none.
        let few = 5.0 + (0.25 + 2.0 * self.unseen_s()) * case.capacity_per_s;
        if most_waiting < MESSAGES_MIN.max(2.0 * few) {
            return None;
        }
        let until_s = |from: usize, level: f64, spare_s: f64| {
            let later = from..step_of(case.end_s() - spare_s);
            later.into_iter().position(|step| self.waiting[step] <= level).map_or(f64::INFINITY, seconds)
        };
        let nearly_largest = 0.95 * self.largest_backlog(index) - 3.0;
        let peaks = || steps(time).filter(|step| self.backlog[*step] >= nearly_largest);
        let earliest_s = peaks().map(|peak| until_s(peak, few, 0.0)).fold(f64::INFINITY, f64::min);
        let latest_s = peaks().map(|peak| until_s(peak, 0.0, blur_s)).fold(0.0, f64::max);
        Some(earliest_s - blur_s..=if is_slowed { f64::INFINITY } else { 1.1 * latest_s + blur_s })
    }

    /// How long a message usually takes without a wait, as far as nobody can tell that from one.
    fn unseen_s(&self) -> f64 {
        let case = self.case;
        let work_s = match case.work {
            _ if case.subject == Subject::Jobs => 0.0,
            Work::Slows { to_work_s, .. } => to_work_s,
            _ => case.mean_work_s,
        };
        2.0 * case.way_s + case.burst_every_s.unwrap_or(0.0) + work_s
    }

    /// The time in which the worst partition had a message due, and served none because of the fault.
    pub(super) fn outage_s(&self) -> Option<RangeInclusive<f64>> {
        let fault = self.case.fault.as_ref()?;
        let periods = match &fault.harm {
            Harm::Refuses => std::slice::from_ref(&fault.time),
            _ => queue::stalls(self.case, 0),
        };
        // Only the requests that meet an outage show it.
        let met_s = |period: &Range<f64>| {
            let arrivals = self.messages.iter().filter(|message| message.partition == 0);
            let mut within =
                arrivals.map(|message| message.sent + self.case.way_s).filter(|at| period.contains(at));
            let mut first = within.next().unwrap_or(period.end);
            if matches!(fault.harm, Harm::Refuses) {
                // A store still answers the requests that it had taken.
                let earlier = self.messages.iter().filter(|message| message.sent < period.start);
                first = earlier.map(|message| message.answered).fold(first, f64::max);
            }
            if matches!(fault.harm, Harm::Refuses) {
                (within.next_back().unwrap_or(first) - first).max(0.0)
            } else {
                period.end - first
            }
        };
        let slowed_s = if let Harm::Slows { by_s } = fault.harm { by_s } else { 0.0 };
        Some(
            periods.iter().map(met_s).sum()
                ..=periods.iter().map(length).sum::<f64>() + slowed_s + 4.0 * self.unseen_s(),
        )
    }

    /// From the start of the fault until it delayed new messages no more. Infinity stands for a load that ended first.
    pub(super) fn recovery_s(&self) -> Option<RangeInclusive<f64>> {
        let fault = self.case.fault.as_ref()?;
        let delays = Vec::from_iter(self.fault_delays_s());
        let until_s = |least_s: f64| {
            let last = delays.iter().rfind(|(_, delay_s)| *delay_s > least_s);
            last.map_or(0.0, |(due, _)| due - fault.time.start).max(0.0)
        };
        if matches!(fault.harm, Harm::Rejoins { .. }) && until_s(0.001) < length(&fault.time) + 0.2 {
            return Some(0.0..=0.0);
        }
        let is_over = fault.time.start + until_s(0.001) < self.case.end_s() - 1.0;
        Some(until_s(0.5 + 8.0 * self.unseen_s())..=if is_over { until_s(0.001) } else { f64::INFINITY })
    }

    /// Whether the fault is all that troubles the subject, with enough load before and after it.
    pub(super) fn shows_recovery(&self) -> bool {
        let case = self.case;
        let Some((fault, recovery_s)) = case.fault.as_ref().zip(self.recovery_s()) else { return false };
        let over_s = fault.time.end.max(fault.time.start + recovery_s.end());
        let is_even = |phase: &Phase| self.is_light(phase) && phase.shape.peak().is_some();
        let slows = matches!(case.work, Work::Slows { from_s, .. } if from_s > 0.0);
        case.phases.iter().all(is_even)
            && !slows
            && case.rejected_share == 0.0
            && fault.time.start >= 2.0 + 2.0 * self.unseen_s()
            && over_s + 2.5 <= case.end_s()
    }
}

/// The latency at a quantile of a phase, from the due time until the message is done.
pub(super) fn latency_s(messages: &[Message], phase: usize, quantile: f64) -> Option<f64> {
    let own = messages.iter().filter(|message| message.phase == phase);
    let mut all = Vec::from_iter(own.filter_map(|message| Some(message.served?.done - message.due)));
    all.sort_by(f64::total_cmp);
    all.get(((all.len() as f64 * quantile).ceil() as usize).checked_sub(1)?).copied()
}

/// At each step of the load, how many messages are within their period.
fn count(case: &Case, messages: &[Message], period: impl Fn(&Message, Served) -> Range<f64>) -> Vec<f64> {
    let last = step_of(case.end_s()) + 1;
    let mut changes = vec![0.0; last + 2];
    for period in messages.iter().filter_map(|message| Some(period(message, message.served?))) {
        changes[step_of(period.start).min(last + 1)] += 1.0;
        changes[step_of(period.end).min(last + 1)] -= 1.0;
    }
    let mut count = 0.0;
    let add = |change: &f64| {
        count += change;
        count
    };
    changes.iter().map(add).collect()
}

/// The first step from a moment on.
fn step_of(at_s: f64) -> usize {
    (at_s / STEP_S - 1e-6).ceil() as usize
}

fn seconds(steps: usize) -> f64 {
    steps as f64 * STEP_S
}

fn steps(time: &Range<f64>) -> RangeInclusive<usize> {
    step_of(time.start)..=step_of(time.end)
}

fn at(counts: &[f64], at_s: f64) -> f64 {
    counts[step_of(at_s)]
}

fn length(time: &Range<f64>) -> f64 {
    time.end - time.start
}
