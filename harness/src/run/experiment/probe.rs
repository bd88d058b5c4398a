//! The loads that follow from the user's profile: a *probe*, which is one trial of a capacity search, and a *hold*,
//! which is a soak test.
//!
//! A hold repeats steps, a spike or a ramp in whole cycles, and a ramp as steps. If that needed more than `STEPS_MAX`
//! steps, the hold is shorter, or a spike comes only once.

use std::time::Duration;

use queuebench_harness::profile::{Consumers, Model, Phase, Profile, RateShape};
use queuebench_harness::units::{Rate, Span};
use queuebench_model::Metric;
use queuebench_reports::gate::Slo;

use crate::capacity::Bounds;

/// The measured phase of every trial of a search.
const PHASE: &str = "probe";

/// The messages needed beyond the judged percentile; with fewer, the result would be mostly noise.
const TAIL_MESSAGES_MIN: f64 = 10.0;

/// To collect those messages, one trial may take at most the time limit divided by this.
const STEP_SHARE: u32 = 30;

/// The longest drain deadline of a profile.
const DRAIN_MAX: Duration = Duration::from_secs(3_600);

/// A hold repeats a changing rate as at most so many steps.
const STEPS_MAX: u128 = 10_000;

/// The steps that stand for one ramp.
const RAMP_STEPS: u32 = 20;

/// What a search looks for, and how.
#[derive(Clone, Debug)]
pub(crate) struct CapacityTask {
    /// The objectives; all must hold.
    pub(crate) slo: Vec<Slo>,
    /// The range and precision of the search.
    pub(crate) bounds: Bounds,
    /// Length of the measured phase of a trial, at least.
    pub(crate) step: Duration,
    /// The time limit of the whole search; the trials that are still due at that point run beyond it.
    pub(crate) time_limit: Duration,
}

impl CapacityTask {
    /// Returns the profile of one trial of the search: the messages of the typical phase of `base`, at `rate` a second.
    pub(crate) fn probe(&self, base: &Profile, rate: f64) -> Profile {
        let Some(like) = typical_phase(base).cloned() else { return base.clone() };
        let phase = Phase { name: PHASE.to_owned(), measured: true, drain_first: false, ..like };
        with_only_phase(base, phase, Some(rate), self.step_at(rate))
    }

    /// Returns the length of the measured phase at `rate` a second: long enough to have `TAIL_MESSAGES_MIN` messages
    /// beyond the highest judged percentile, as far as the time limit allows, and at least `step`.
    fn step_at(&self, rate: f64) -> Duration {
        let rarest = self.slo.iter().map(|slo| share_beyond(slo.metric())).fold(1.0, f64::min);
        let enough = Duration::from_secs_f64((TAIL_MESSAGES_MIN / rarest / rate).min(3_600.0));
        enough.min(self.time_limit / STEP_SHARE).max(self.step)
    }
}

/// The share of the messages that lie beyond a percentile; 1 for any other metric.
fn share_beyond(metric: Metric) -> f64 {
    match metric {
        // No length is enough for a maximum, so it gets that of the p99.9.
        Metric::ResponseMax | Metric::EndToEndMax => 0.001,
        Metric::ScheduleLagP99 | Metric::WaitingP50 | Metric::WaitingP99 => 1.0,
        // In millionths, which are exact.
        _ => metric.quantile().map_or(1.0, |quantile| (1e6 - (quantile * 1e6).round()) / 1e6),
    }
}

/// The phase whose messages a search or a curve sends: the first measured one, preferably an open one.
pub(super) fn typical_phase(profile: &Profile) -> Option<&Phase> {
    profile
        .phases
        .iter()
        .min_by_key(|phase| (phase.only_consumes(), !phase.measured, phase.model != Model::Open))
}

/// Returns the profile of a hold, which prolongs `phase` to about `length`. `rate_per_s` replaces the phase's rate;
/// with `None` the phase keeps its own. A changing rate repeats at its own pace, in whole cycles.
pub(crate) fn hold_profile(
    base: &Profile,
    phase: &Phase,
    rate_per_s: Option<f64>,
    length: Duration,
) -> Profile {
    let mut base = base.clone();
    let mut phase = phase.clone();
    // Drops the faults and events, and keeps the number of consumers that this phase had.
    base.settle_in(&phase.name);
    // A hold gets fresh servers, which must warm up as long as those of the ordinary trials could.
    base.warm_up = Some(Span(base.warm_up_limit()));
    let length = repeat_rate(&mut phase, length);
    let mut profile = with_only_phase(&base, phase, rate_per_s, length);
    // Consumers that are slower than the producers fall behind for the whole hold, and need time to catch up.
    profile.drain_deadline.0 = (profile.drain_deadline.0 + length * 2).min(DRAIN_MAX);
    profile
}

/// Changes the phase's rate so that its pattern repeats for `length`. Returns the length that the phase should get: a
/// whole number of cycles, where a cycle is the phase's present duration.
fn repeat_rate(phase: &mut Phase, length: Duration) -> Duration {
    let cycle = phase.duration.0;
    let steps = match &mut phase.rate {
        None | Some(RateShape::Constant(_)) => return length,
        Some(RateShape::Trace(pace)) => {
            pace.repeat = true;
            return length;
        }
        Some(RateShape::Steps(steps)) => steps.clone(),
        Some(RateShape::Series(series)) => series.steps.clone(),
        Some(RateShape::Ramp { from, to }) => ramp_as_steps(*from, *to),
        Some(RateShape::Spike { base, peak, at, lasts }) => {
            let spike = at.0.as_nanos()..(at.0 + lasts.0).as_nanos();
            // Finds the longest step such that the spike and the cycle both begin and end between two steps.
            let step_ns = common_divisor(common_divisor(cycle.as_nanos(), spike.start), spike.end);
            if length.max(cycle).as_nanos() / step_ns > STEPS_MAX {
                // The spike comes once, and the base rate fills the rest.
                return length.max(cycle);
            }
            (0..cycle.as_nanos() / step_ns)
                .map(|step| if spike.contains(&(step * step_ns)) { *peak } else { *base })
                .collect()
        }
    };
    let cycles = length.as_nanos().div_ceil(cycle.as_nanos()).min(STEPS_MAX / steps.len() as u128);
    let cycles = u16::try_from(cycles).unwrap_or(u16::MAX).max(1);
    if cycles > 1 {
        phase.rate = Some(RateShape::Steps(steps.repeat(cycles.into())));
    }
    cycle * cycles.into()
}

/// Steps that send as many messages as the ramp: each has the rate at its middle.
fn ramp_as_steps(from: Rate, to: Rate) -> Vec<Rate> {
    let mut steps = Vec::new();
    for step in 0..RAMP_STEPS {
        let middle = (f64::from(step) + 0.5) / f64::from(RAMP_STEPS);
        steps.push(Rate::per_second(from.get() + (to.get() - from.get()) * middle));
    }
    steps
}

fn common_divisor(a: u128, b: u128) -> u128 {
    if b == 0 { a } else { common_divisor(b, a % b) }
}

/// Returns a copy of `base` that runs one trial of only `phase`, for `length`. The messages stay as they are. With
/// `rate_per_s`, the phase becomes an open one at that constant rate. Unless its rate changes, a short warm-up precedes
/// it.
pub(super) fn with_only_phase(
    base: &Profile,
    mut phase: Phase,
    rate_per_s: Option<f64>,
    length: Duration,
) -> Profile {
    if let Some(rate) = rate_per_s {
        // What a closed phase keeps in flight is no bound for an open one.
        if phase.model != Model::Open {
            phase.in_flight = None;
        }
        phase.model = Model::Open;
        phase.rate = Some(RateShape::Constant(Rate::per_second(rate)));
    }
    phase.duration = Span(length);
    phase.consumers = Consumers::Running;
    phase.end_after_drain = None;
    let is_level = matches!(phase.rate, None | Some(RateShape::Constant(_)));
    let mut phases = Vec::new();
    if is_level && phase.name != "warmup" {
        phases.push(Phase {
            name: "warmup".to_owned(),
            duration: Span((length / 4).clamp(Duration::from_millis(200), Duration::from_secs(2))),
            measured: false,
            drain_first: false,
            ..phase.clone()
        });
    }
    phases.push(phase);
    let mut profile = base.clone();
    // Faults and users are part of a timeline, which these phases replace.
    profile.clear_timeline();
    profile.users.clear();
    profile.gates.clear();
    profile.trials = 1;
    profile.judge_growth = false;
    profile.phases = phases;
    profile
}

/// Formats a rate for a message to the user. `Rate` would show 3.93 a second as 14148/h.
pub(crate) fn per_second(rate: f64) -> String {
    if rate < 100.0 {
        format!("{}/s", (rate * 100.0).round() / 100.0)
    } else {
        Rate::per_second(rate.round()).to_string()
    }
}

#[cfg(test)]
mod tests {
    use queuebench_harness::plan::{Schedule, Shard};

    use super::*;

    fn held(rate: &str, rest: &str) -> (Profile, Profile) {
        let text = format!(
            "name = 'own'\nworkload = {{ payload = '256B', consumers = 4 }}\n{rest}\n\
             [[phase]]\nname = 'day'\nmodel = 'open'\nduration = '4s'\nrate = {rate}"
        );
        let own = Profile::parse(&text, "test").unwrap();
        let hold = hold_profile(&own, &own.phases[0], None, Duration::from_secs(10));
        hold.check().unwrap();
        (own, hold)
    }

    #[test]
    fn a_hold_repeats_a_changing_rate_second_by_second() {
        let by_second = |Phase { rate, duration, .. }: &Phase| {
            let plan = Schedule::new(rate.as_ref().unwrap(), duration.0, None, None, Shard::WHOLE);
            let due = |second| plan.slots_within(Duration::from_secs(second));
            Vec::from_iter((0..duration.0.as_secs()).map(|second| due(second + 1) - due(second)))
        };
        for rate in [
            "{ steps = ['20/s', '160/s'] }",
            "{ from = '100/s', to = '900/s' }",
            "{ base = '20/s', peak = '400/s', at = '1500ms', lasts = '1s' }",
        ] {
            let (own, hold) = held(rate, "");
            assert_eq!(by_second(&hold.phases[0]), by_second(&own.phases[0]).repeat(3), "{rate}");
        }
    }

    #[test]
    fn a_hold_has_the_consumers_of_its_phase() {
        for (kind, at, wanted) in
            [("join", "1s", 7), ("join", "3s", 7), ("leave", "1s", 1), ("leave", "3s", 4)]
        {
            let event = format!("consumer.event = [{{ at = '{at}', kind = '{kind}', count = 3 }}]");
            assert_eq!(held("'100/s'", &event).1.workload.consumers, wanted, "{event}");
        }
    }
}
