//! The curve, which measures each subject at rising rates: the ladder of those rates, and the load of a climb.
//!
//! A *climb* is a trial with several *steps*, each a phase at a higher rate. It ends when the subject is far behind. A
//! *check* is a climb with one long step, at the highest rate that the subject kept up with. A *hold* is a soak test.

use std::time::Duration;

use queuebench_harness::profile::{Consumers, Model, Phase, Profile, RateShape};
use queuebench_harness::subject::SubjectRequest;
use queuebench_harness::units::{Rate, Span};

use super::probe::{typical_phase, with_only_phase};

/// The name of a hold's phase, and the beginning of each step's.
const PHASE: &str = "curve";

/// The rates of one decade. Neighbours are at most a factor of 1.5 apart.
const DIGITS: [f64; 7] = [1.0, 1.5, 2.0, 3.0, 4.0, 5.0, 7.0];
/// Every subject is measured at these coarse rates, and at the other rates only near its limit.
const COARSE_DIGITS: [f64; 3] = [1.0, 2.0, 5.0];
/// The ladder reaches from 1/s to 70 million.
const DECADES: i32 = 8;

/// The lowest rate if the profile has no constant one.
const FIRST_PER_S: f64 = 100.0;
/// The lowest rate is at most this one, which many services never exceed.
const FIRST_MAX_PER_S: f64 = 500.0;
/// The lowest rate is at most this share of what the workers can finish.
const FIRST_SHARE_OF_WORKERS: f64 = 0.2;

/// A second near the limit proves little: buffers and caches carry a subject for that long.
const CHECK_LENGTH: Duration = Duration::from_secs(10);
const STEP_MIN: Duration = Duration::from_secs(1);
const STEP_MAX: Duration = Duration::from_secs(20);
/// A yardstick's step lasts this share of the others'.
const STEP_SHARE_OF_YARDSTICKS: f64 = 0.5;
/// The shortest step for a service, whose time for a message is not known.
const STEP_OF_SERVICES: Duration = Duration::from_secs(5);
/// A step lasts long enough for so many messages, so that an overload of 5 % leaves ten of them waiting.
const STEP_MESSAGES_MIN: f64 = 200.0;
/// A step lasts at least this many times the work on a message, since no message waits until all workers are busy.
const STEP_TURNS_MIN: u32 = 20;

/// One rate of the ladder.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Rung {
    pub(crate) per_s: f64,
    pub(crate) is_coarse: bool,
}

/// Returns all rates that a curve may use, in rising order.
pub(crate) fn ladder() -> impl DoubleEndedIterator<Item = Rung> {
    // Only whole rates count, which leaves out 1.5/s.
    (0..DECADES).flat_map(decade).filter(|rung| rung.per_s.fract() == 0.0)
}

/// Returns the ladder's rates from 10 to the `power` up to, but without, the next power of ten.
fn decade(power: i32) -> [Rung; DIGITS.len()] {
    DIGITS.map(|digit| Rung { per_s: digit * 10_f64.powi(power), is_coarse: COARSE_DIGITS.contains(&digit) })
}

/// The highest coarse rate up to `per_s`, or else the lowest of the ladder.
pub(crate) fn coarse_up_to(per_s: f64) -> f64 {
    ladder().rfind(|rung| rung.is_coarse && rung.per_s <= per_s).map_or(1.0, |rung| rung.per_s)
}

/// What the curve of a run measures.
#[derive(Clone, Debug)]
pub(crate) struct CurveTask {
    /// The steps send the messages of this phase.
    phase: Phase,
    /// The lowest rate, unless a subject ends near it.
    pub(crate) first_per_s: f64,
    /// The length of a step at a high rate.
    step: Duration,
    /// The share within which a search locates the curve's end. Without one, it ends at a rate of the ladder.
    pub(crate) precision: Option<f64>,
}

impl CurveTask {
    /// Plans a curve that sends the messages of the profile's typical phase: the first measured one, preferably an open
    /// one. Returns `None` for a profile without phases.
    pub(crate) fn for_profile(profile: &Profile) -> Option<Self> {
        let typical = typical_phase(profile)?;
        let phase = Phase {
            name: PHASE.to_owned(),
            model: Model::Open,
            // What a closed phase keeps in flight is no bound for an open one.
            in_flight: if typical.model == Model::Open { typical.in_flight } else { None },
            measured: true,
            drain_first: false,
            consumers: Consumers::Running,
            end_after_drain: None,
            ..typical.clone()
        };
        let time_for_a_message = match &profile.consumer {
            Some(consumer) => consumer.work.mean() + consumer.delay.0 + consumer.backoff.0,
            None => Duration::ZERO,
        };
        let step = time_for_a_message.saturating_mul(STEP_TURNS_MIN).clamp(STEP_MIN, STEP_MAX);
        Some(Self { first_per_s: first_rate_per_s(profile, &phase), phase, step, precision: None })
    }

    /// Makes the steps long enough to show whether the services among `subjects` keep up.
    pub(super) fn fit_to_services(mut self, subjects: &[SubjectRequest]) -> Self {
        self.step = self.step.max(step_of_services(subjects).unwrap_or_default());
        self
    }

    pub(super) fn with_precision(self, precision: Option<f64>) -> Self {
        Self { precision, ..self }
    }

    /// The phase that `--hold` prolongs.
    pub(crate) fn phase(&self) -> &Phase {
        &self.phase
    }

    /// Returns the length of a step at this rate. At a low rate it is longer, so that the step has enough messages.
    pub(crate) fn step_at(&self, per_s: f64) -> Duration {
        let needed_s = STEP_MESSAGES_MIN / per_s;
        if needed_s <= self.step.as_secs_f64() {
            return self.step;
        }
        Duration::from_secs_f64(needed_s.ceil()).clamp(self.step, STEP_MAX)
    }

    /// Returns the task of a *yardstick*: a queue in our own process, against which nobody is ranked. Its steps are
    /// shorter, unless the consumers' work sets their length.
    pub(crate) fn for_yardstick(&self) -> Self {
        let share = if self.step == STEP_MIN { STEP_SHARE_OF_YARDSTICKS } else { 1.0 };
        Self { step: self.step.mul_f64(share), ..self.clone() }
    }

    /// Returns the name and the rate of each of the profile's own phases that is a step of the curve too. It sends the
    /// same messages for as long, at a rate of the ladder, and meets no backlog of an earlier phase.
    pub(crate) fn steps_in<'p>(&self, profile: &'p Profile) -> Vec<(&'p str, f64)> {
        let mut steps = Vec::new();
        if settled(profile) != *profile {
            return steps;
        }
        let mut follows_measured = false;
        for phase in &profile.phases {
            if let Some(per_s) = rate_if_like_step(phase, &self.phase)
                && phase.duration.0 == self.step_at(per_s)
                && ladder().any(|rung| rung.per_s == per_s)
                && (phase.drain_first || !follows_measured)
            {
                steps.push((phase.name.as_str(), per_s));
            }
            follows_measured |= phase.measured;
        }
        steps
    }

    /// Returns the profile of a check: a single step at this rate, at least `CHECK_LENGTH` long.
    pub(crate) fn check(&self, base: &Profile, per_s: f64) -> Profile {
        Self { step: self.check_length(), ..self.clone() }.climb(base, &[per_s])
    }

    pub(super) fn check_length(&self) -> Duration {
        self.step.max(CHECK_LENGTH)
    }

    /// Returns the profile of a climb: a warm-up, then one step for each of `rates_per_s`, which must not be empty.
    pub(crate) fn climb(&self, base: &Profile, rates_per_s: &[f64]) -> Profile {
        let mut profile =
            with_only_phase(&settled(base), self.phase.clone(), Some(rates_per_s[0]), self.step);
        // The warm-up stays, and the measured phase gives way to one copy for each rate.
        let like = profile.phases.pop().expect("it has the phase itself");
        for per_s in rates_per_s {
            profile.phases.push(Phase {
                // A name cannot have a dot, and only a check has a rate that is not whole.
                name: format!("{PHASE}-{per_s:.0}"),
                rate: Some(RateShape::Constant(Rate::per_second(*per_s))),
                duration: Span(self.step_at(*per_s)),
                ..like.clone()
            });
        }
        // The last step may send three times what the subject can take, and that backlog must drain. The first step is
        // the longest.
        profile.drain_deadline.0 = profile.drain_deadline.0.max(self.step_at(rates_per_s[0]) * 4);
        profile.drain_before_each_phase();
        profile.stop_when_behind = profile.shards == 1;
        profile
    }
}

/// Returns the shortest step that shows whether the services among `subjects` keep up, or `None` if there are none. A
/// service whose progress shows only in its group's commits gets the longest step, since commits may be 5 s apart.
fn step_of_services(subjects: &[SubjectRequest]) -> Option<Duration> {
    let steps = subjects.iter().filter_map(SubjectRequest::service).map(|service| {
        let is_seen_by_commits = service.results.is_none() && service.terms().commits;
        if is_seen_by_commits { STEP_MAX } else { STEP_OF_SERVICES }
    });
    steps.max()
}

/// Returns how long a rate must last to count for the services among `subjects`, or `None` if there are none. A curve and
/// both searches go by it, so that none of them passes a rate that another finds too high.
pub(super) fn check_length_of_services(subjects: &[SubjectRequest]) -> Option<Duration> {
    Some(step_of_services(subjects)?.max(CHECK_LENGTH))
}

/// Chooses the rate at which a curve begins: the lowest at which the profile itself sends the messages of `step`. That
/// rate is capped by `FIRST_MAX_PER_S` and by a share of what the workers can finish, and rounded down to a coarse
/// rate.
fn first_rate_per_s(profile: &Profile, step: &Phase) -> f64 {
    let own_rates = profile.phases.iter().filter_map(|phase| rate_if_like_step(phase, step));
    let mut first_per_s = own_rates.reduce(f64::min).unwrap_or(FIRST_PER_S).min(FIRST_MAX_PER_S);
    if let Some(limit_per_s) = settled(profile).worker_limit_per_s() {
        first_per_s = first_per_s.min(limit_per_s * FIRST_SHARE_OF_WORKERS);
    }
    coarse_up_to(first_per_s)
}

/// Returns the constant rate of `phase` if the phase sends as `step` does, apart from its name, length and rate.
/// Returns `None` for any other phase.
fn rate_if_like_step(phase: &Phase, step: &Phase) -> Option<f64> {
    let Some(RateShape::Constant(rate)) = phase.rate else { return None };
    // Overwrites the fields that may differ, so that `==` compares all the others.
    let as_step = Phase {
        name: PHASE.to_owned(),
        rate: step.rate.clone(),
        duration: step.duration,
        drain_first: false,
        ..phase.clone()
    };
    if as_step == *step && !phase.only_consumes() { Some(rate.get()) } else { None }
}

/// The name and the rate of each step of a climb.
pub(crate) fn steps_of(climb: &Profile) -> Vec<(&str, f64)> {
    let mut steps = Vec::new();
    for phase in climb.phases.iter().filter(|phase| phase.measured) {
        if let Some(RateShape::Constant(rate)) = phase.rate {
            steps.push((phase.name.as_str(), rate.get()));
        }
    }
    steps
}

/// Returns a copy of the profile without faults and events, which has the number of consumers of its typical phase
/// throughout.
pub(crate) fn settled(profile: &Profile) -> Profile {
    let mut settled = profile.clone();
    if let Some(phase) = typical_phase(profile) {
        settled.settle_in(&phase.name);
    }
    settled
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_on_the_ladder_are_at_most_half_as_much_again() {
        let rates: Vec<f64> = ladder().map(|rung| rung.per_s).filter(|per_s| *per_s >= 2.0).collect();
        assert!(rates.windows(2).all(|pair| pair[0] < pair[1] && pair[1] <= 1.5 * pair[0]), "{rates:?}");
    }

    #[test]
    fn a_phase_is_a_step_only_if_it_is_like_one() {
        let steps = |edit: fn(&mut Profile)| {
            let mut profile = Profile::load("standard", |_| ()).unwrap();
            edit(&mut profile);
            let steps = CurveTask::for_profile(&profile).unwrap().steps_in(&profile);
            Vec::from_iter(steps.into_iter().map(|(_, per_s)| per_s))
        };
        assert_eq!(steps(|_| ()), [2e3, 1e4]);
        assert_eq!(steps(|profile| profile.phases[2].drain_first = false), [2e3]);
        assert_eq!(steps(|profile| profile.phases[1].duration.0 *= 2), [1e4]);
        assert_eq!(steps(|profile| profile.phases[2].consumers = Consumers::Paused), [2e3]);
    }

    #[test]
    fn every_built_in_load_can_be_climbed() {
        for name in queuebench_harness::profile::builtin::names() {
            let profile = Profile::load(name, |_| ()).unwrap();
            let task = CurveTask::for_profile(&profile).unwrap();
            let climb = task.climb(&profile, &[task.first_per_s, 7e5]);
            assert!(climb.check().is_ok(), "{name}: {:?}", climb.check());
            assert!(climb.phases.iter().all(|phase| phase.operation == task.phase.operation), "{name}");
        }
    }
}
