//! Schedules the trials of a run with a curve, which shows how each subject (a system under test) does at rising rates.
//! The rates come from a fixed *ladder*: 1, 2 and 5 in each decade are *coarse*, and those between are *fine*. A rate
//! is *kept* if the subject kept up with it, and a curve's *end* is where the subject falls behind. A trial is *calm*
//! if no other work on the machine disturbed it.
//!
//! A *climb* is one trial that goes up through several rates. Each trial of a round is followed by a climb of the same
//! subject, and more climbs follow the rounds. A climb has only the rates that still lack trials. A phase of the rounds
//! that is like a step counts as one, so no rate is measured twice.
//!
//! 1. The first climbs take the coarse rates of the ladder, and so find where each subject falls behind.
//! 2. Later climbs add the fine rates around its end. Subjects are ranked at the coarse rates, so a fine rate needs only
//!    two trials that agree. A rate whose trials do not show whether it was kept is no end, so the climbs go on above it.
//! 3. At last each subject gets a *check*, which is a longer trial at the highest rate that it kept up with. Further ones
//!    may follow (`end`).
//!
//! Beside a server, a queue in our own process is only a *yardstick* that shows our own delay. It gets shorter steps, and no
//! check.

use std::collections::VecDeque;
use std::time::Duration;

use queuebench_harness::profile::Profile;
use queuebench_harness::units::Span;
use queuebench_model::{Phase, RateStep, Stage, StepLimit, Subject, TRIALS_MIN, Trial};
use queuebench_reports::conclusion::{Curve, CurvePoint, rate_step};
use queuebench_reports::run::Run;

use self::end::End;
use super::{Decision, Keep, Purpose, Rounds, Schedule, Step, TrialOrder};
use crate::run::experiment::curve::{CurveTask, coarse_up_to, ladder, steps_of};
use crate::run::experiment::probe::per_second;
use crate::run::testbed::benchmark::{Benchmark, TrialResult};

mod end;

/// Up to this many disturbed trials at a rate are made up for by further trials.
const DISTURBED_MAX: usize = 2;
/// A climb goes up to at most this multiple of the highest rate that was kept.
const REACH: f64 = 200.0;
/// A curve begins at most at this share of the highest rate that was kept, so that it has a few points.
const LOWEST_SHARE_OF_KEPT: f64 = 0.25;
/// If a subject kept up with no rate, the next climb begins at this share of the lowest.
const LOWEST_SHARE_OF_MISSED: f64 = 0.1;
/// After so many climbs without a result, a subject gets no more.
const FAILURES_MAX: u32 = 2;
/// The most climbs of a subject. With several shards, each has a single step.
const CLIMBS_MAX: u32 = 150;
/// After so many whole climbs, a subject only completes the rates that it has. On a noisy machine the ends keep moving,
/// and each move would add rates for all.
const SEARCHING_CLIMBS_MAX: u32 = 7;
/// From this share of the rate that the consumers' workers can finish, a backlog is blamed on them and not on the
/// subject.
const WORKERS_BUSY_SHARE: f64 = 0.9;
/// The first pause between provisional pages. Each is twice the last, since drawing takes a while. A subject's first
/// climb gets a page in any case.
const REPORT_PAUSE: Duration = Duration::from_secs(20);

pub(crate) struct Climbs {
    task: CurveTask,
    rounds: Rounds,
    /// Whether rounds beyond the third serve a gate, an objective or the user's wish.
    wants_all_rounds: bool,
    are_rounds_over: bool,
    /// One for each benchmark.
    climbers: Vec<Climber>,
    queued_steps: VecDeque<Step>,
    /// The benchmark that climbs next, because it has just had its trial of a round.
    next_climber: Option<usize>,
    /// The turns after the rounds so far.
    turns: usize,
    /// The time in climbs, which is not charged to the budget of the rounds.
    time_in_climbs: Duration,
    /// When the running climb was ordered; `None` if no climb runs.
    climb_begun: Option<Duration>,
    /// When the next provisional page is due.
    report_due: Duration,
    report_pause: Duration,
    is_report_wanted: bool,
}

/// How far the climbs of one benchmark are.
#[derive(Clone, Default)]
struct Climber {
    is_warm: bool,
    climbs: u32,
    failures: u32,
    has_ended: bool,
    /// Whether its latest climb is a check.
    is_checking: bool,
    end: End,
}

impl Climbs {
    pub(crate) fn new(task: CurveTask, rounds: Rounds, wants_all_rounds: bool) -> Self {
        Self {
            task,
            rounds,
            wants_all_rounds,
            are_rounds_over: false,
            climbers: Vec::new(),
            queued_steps: VecDeque::new(),
            next_climber: None,
            turns: 0,
            time_in_climbs: Duration::ZERO,
            climb_begun: None,
            report_due: Duration::ZERO,
            report_pause: REPORT_PAUSE,
            is_report_wanted: false,
        }
    }

    /// Whether any of the first three rounds, which every run needs, is still to come.
    fn has_early_rounds_left(&self) -> bool {
        !self.are_rounds_over && !self.rounds.has_finished(TRIALS_MIN)
    }

    /// Returns the next climb of the benchmark with this index. Returns `None` if it has enough trials at every rate,
    /// or its curve was ended early.
    fn next_climb(&mut self, benchmarks: &[Benchmark], record: &Run, index: usize) -> Option<Step> {
        let Benchmark { request, profile, .. } = &benchmarks[index];
        if self.climbers[index].has_ended {
            return None;
        }
        let subject = record.subjects.iter().find(|subject| subject.name == request.name)?;
        let own = Curve::from_steps(&subject.curve.steps);
        let rivals: Vec<Curve> = record
            .subjects
            .iter()
            .filter(|other| other.name != subject.name && !is_yardstick(other, record))
            .map(|other| Curve::from_steps(&other.curve.steps).decided())
            .collect();
        let mut rates_per_s = rates_without_enough_trials(&own, &rivals, self.task.first_per_s);
        if self.has_early_rounds_left() {
            let of_rounds = self.task.steps_in(profile);
            rates_per_s.retain(|per_s| !of_rounds.iter().any(|(_, of_round)| of_round == per_s));
        }
        let mut task = self.task.clone();
        if is_yardstick(subject, record) {
            // Nobody is ranked against it, so it needs no trials in place of disturbed ones.
            rates_per_s.retain(|per_s| own.at(*per_s).is_none_or(|point| point.trials < TRIALS_MIN));
            task = task.for_yardstick();
        }
        // After many climbs, add no new rates and only complete those begun, or a noisy machine would never finish.
        if profile.shards == 1 && self.climbers[index].climbs >= SEARCHING_CLIMBS_MAX {
            rates_per_s.retain(|per_s| own.at(*per_s).is_some_and(|point| point.trials < TRIALS_MIN));
        }
        // A climb ends once the subject is far behind. Several shards cannot agree on that, so they get one rate a
        // climb.
        if profile.shards > 1 {
            rates_per_s.truncate(1);
        }
        if rates_per_s.is_empty() {
            return None;
        }
        self.climbers[index].is_checking = false;
        Some(self.order_climb(index, task.climb(profile, &rates_per_s)))
    }

    /// Returns the next check (a longer trial at one rate) of the benchmark with this index. Returns `None` if its end
    /// is known, or there is no rate to try.
    fn next_check(&mut self, benchmarks: &[Benchmark], record: &Run, index: usize) -> Option<Step> {
        let Benchmark { request, profile, .. } = &benchmarks[index];
        let subject = record.subjects.iter().find(|subject| subject.name == request.name)?;
        if self.climbers[index].has_ended || is_yardstick(subject, record) {
            return None;
        }
        let per_s = self.climbers[index].end.next_rate(&subject.curve, self.task.precision)?;
        self.climbers[index].is_checking = true;
        Some(self.order_climb(index, self.task.check(profile, per_s)))
    }

    /// Counts a climb or a check of the benchmark with this index, and returns the step that runs it.
    fn order_climb(&mut self, index: usize, profile: Profile) -> Step {
        let climber = &mut self.climbers[index];
        climber.climbs += 1;
        Step::RunTrial(Box::new(TrialOrder {
            benchmark: index,
            position: index,
            purpose: Purpose::Climb { number: climber.climbs },
            profile,
            beside: Vec::new(),
            needs_fresh_servers: false,
        }))
    }

    /// Returns the next step of the ordinary rounds, or `None` if they are over. Before a benchmark's first trial, it
    /// returns the benchmark's warm-up and queues the trial.
    fn next_of_rounds(
        &mut self,
        benchmarks: &[Benchmark],
        records: &[&Run],
        elapsed: Duration,
    ) -> Option<Step> {
        let has_enough_rounds = !self.wants_all_rounds && self.rounds.has_finished(TRIALS_MIN);
        if self.are_rounds_over || has_enough_rounds {
            return None;
        }
        // The time spent in climbs is not charged to the budget of the rounds.
        let Some(step) = self.rounds.next(benchmarks, records, elapsed.saturating_sub(self.time_in_climbs))
        else {
            self.are_rounds_over = true;
            return None;
        };
        if let Step::RunTrial(order) = &step {
            let index = order.benchmark;
            // A climb of the same benchmark follows this trial.
            self.next_climber = Some(index);
            if !self.climbers[index].is_warm {
                self.climbers[index].is_warm = true;
                self.queued_steps.push_back(step);
                return Some(Step::WarmUp(index));
            }
        }
        Some(step)
    }

    /// Chooses the next step, in this order of priority: the climb that follows a round's trial, the first three
    /// rounds, further climbs with the benchmarks taking turns, the checks, and the later rounds. Returns `None` if
    /// nothing is left.
    fn choose_step(&mut self, benchmarks: &[Benchmark], records: &[&Run], elapsed: Duration) -> Option<Step> {
        let record = records.first()?;
        if let Some(index) = self.next_climber.take()
            && let Some(climb) = self.next_climb(benchmarks, record, index)
        {
            return Some(climb);
        }
        if self.has_early_rounds_left()
            && let Some(step) = self.next_of_rounds(benchmarks, records, elapsed)
        {
            return Some(step);
        }
        for _ in benchmarks {
            let index = self.turns % benchmarks.len();
            self.turns += 1;
            if let Some(climb) = self.next_climb(benchmarks, record, index) {
                return Some(climb);
            }
        }
        for index in 0..benchmarks.len() {
            if let Some(check) = self.next_check(benchmarks, record, index) {
                return Some(check);
            }
        }
        self.next_of_rounds(benchmarks, records, elapsed)
    }

    /// Adds a climb or a check to its subject's record, and ends the subject's curve if further climbs would be
    /// useless. Returns the line for the user.
    fn record_climb(
        &mut self,
        benchmark: &Benchmark,
        order: &TrialOrder,
        trial: &Trial,
        subject: &mut Subject,
    ) -> String {
        let climber = &mut self.climbers[order.benchmark];
        // A subject's first climb gives the user something new to see, so it gets a provisional page.
        if climber.climbs == 1 {
            self.is_report_wanted = true;
        }
        let mut planned = steps_of(&order.profile);
        // A message that is lost leaves no backlog, so its step would seem to be kept.
        planned.retain(|(name, _)| !has_lost_in(trial, name));
        let mut steps = measured_steps(benchmark, &order.profile, trial, &planned);
        let is_overload = trial.cut_short.is_some() || steps.iter().any(|step| !step.kept_up);
        if is_overload {
            // Requests that fail in a deliberate overload are not held against the subject, only those at kept rates.
            subject.count_overloaded_climb(trial, kept_phases(&order.profile, trial, &steps));
        } else {
            subject.count_trial(Stage::Curve, is_overload, trial);
        }
        subject.curve.add_errors(&trial.rejections);

        // Cleared steps give the curve no points.
        if let Some(cause) = &trial.cut_short {
            climber.end_curve(subject, cause.clone());
        } else if !trial.delivery.violations.is_empty() {
            climber.end_curve(subject, "it broke its guarantee".to_owned());
        } else if let Some(per_s) = rate_at_which_it_died(trial, &steps, subject) {
            steps.clear();
            let cause = format!("every request failed at {}, which it had kept up with", per_second(per_s));
            climber.end_curve(subject, cause);
        } else if !is_overload && let Some(doubt) = trial.outcome().cause() {
            steps.clear();
            climber.count_failure(subject, format!("its trials are not verified ({doubt})"));
        } else if steps.is_empty() {
            climber.count_failure(subject, "its trials measured nothing".to_owned());
        } else if climber.climbs >= CLIMBS_MAX {
            climber.end_curve(
                subject,
                format!("the highest rate that it kept up with still changed after {CLIMBS_MAX} trials"),
            );
        }

        if climber.is_checking
            && let [check] = steps[..]
        {
            climber.end.add(check, &mut subject.curve);
            let length = Span(Duration::from_secs_f64(check.length_s.round()));
            return format!("{} for {length}", describe_steps(&steps));
        }
        subject.curve.steps.extend(&steps);
        describe_steps(&steps)
    }
}

impl Climber {
    /// Counts a trial without a usable result. After `FAILURES_MAX` of them, the subject's curve ends with this
    /// `cause`.
    fn count_failure(&mut self, subject: &mut Subject, cause: String) {
        self.failures += 1;
        if self.failures >= FAILURES_MAX {
            self.end_curve(subject, cause);
        }
    }

    /// Gives the subject no further climb, and records why.
    fn end_curve(&mut self, subject: &mut Subject, cause: String) {
        self.has_ended = true;
        subject.curve.ended_early = Some(cause);
    }
}

impl Schedule for Climbs {
    fn give_up(&mut self, index: usize) {
        self.rounds.give_up(index);
    }

    fn begin(&mut self, benchmarks: &[Benchmark], elapsed: Duration) {
        self.rounds.begin(benchmarks, elapsed);
        self.are_rounds_over = false;
        self.climbers = vec![Climber::default(); benchmarks.len()];
    }

    fn orders_warm_ups(&self) -> bool {
        true
    }

    /// Returns a provisional report if one is due after a climb, else a queued step, else a newly chosen one.
    fn next(&mut self, benchmarks: &[Benchmark], records: &[&Run], elapsed: Duration) -> Option<Step> {
        // If the last step was a climb, it has just ended.
        if let Some(begun) = self.climb_begun.take() {
            self.time_in_climbs += elapsed.saturating_sub(begun);
            if elapsed >= self.report_due {
                self.report_due = elapsed + self.report_pause;
                self.report_pause *= 2;
                self.is_report_wanted = true;
            }
            if std::mem::take(&mut self.is_report_wanted) {
                return Some(Step::DrawProvisionalReport("it has only the first trials".to_owned()));
            }
        }
        let step =
            self.queued_steps.pop_front().or_else(|| self.choose_step(benchmarks, records, elapsed))?;
        if let Step::RunTrial(order) = &step
            && let Purpose::Climb { .. } = order.purpose
        {
            self.climb_begun = Some(elapsed);
        }
        Some(step)
    }

    /// Records a climb in the subject's curve only. A trial of a round counts for the subject's figures as usual, and gives
    /// the curve those of its phases that are steps.
    fn take_result(
        &mut self,
        benchmark: &Benchmark,
        order: &TrialOrder,
        result: &TrialResult,
        record: &mut Run,
    ) -> Decision {
        let trial = match result {
            TrialResult::Whole(finished) | TrialResult::Interrupted(finished) => Ok(finished.judged(record)),
            TrialResult::Failed(reason) => Err(reason),
        };
        let subject = record.subjects.iter_mut().find(|subject| subject.name == benchmark.request.name);
        let subject = subject.expect("only admitted systems are tried");
        if let Purpose::Climb { .. } = order.purpose {
            let line_for_user = match trial {
                Ok(trial) => Some(self.record_climb(benchmark, order, &trial, subject)),
                Err(reason) => {
                    self.climbers[order.benchmark]
                        .count_failure(subject, format!("its trials failed ({reason})"));
                    None
                }
            };
            return Decision { keep: Keep::Nothing, line_for_user };
        }
        if let (TrialResult::Whole(_), Ok(trial)) = (result, trial)
            && trial.outcome().cause().is_none()
        {
            let planned = self.task.steps_in(&order.profile);
            subject.curve.steps.extend(measured_steps(benchmark, &order.profile, &trial, &planned));
        } else {
            // The run reports the unsound round already. Count it against the curve, since climbs would fare no better.
            self.climbers[order.benchmark]
                .count_failure(subject, "its trials gave no sound result".to_owned());
        }
        Decision { keep: Keep::Always, line_for_user: None }
    }

    fn write_findings(&self, record: &mut Run) {
        self.rounds.write_findings(record);
    }
}

/// Whether the subject is a queue in our own process, in a run that also has a server.
fn is_yardstick(subject: &Subject, record: &Run) -> bool {
    subject.is_embedded() && !record.subjects.iter().all(Subject::is_embedded)
}

/// Whether the subject broke its guarantee, and messages of the phase with this name are missing.
fn has_lost_in(trial: &Trial, name: &str) -> bool {
    let phase = trial.phases.iter().find(|phase| phase.name == name);
    trial.is_broken() && trial.delivery.lost > 0 && phase.is_some_and(|phase| trial.missing_in(phase) > 0)
}

/// Returns the phases of a climb up to the last step that the subject kept up with, or none if there is no such step.
fn kept_phases<'t>(profile: &Profile, trial: &'t Trial, steps: &[RateStep]) -> &'t [Phase] {
    let Some(kept) = steps.iter().rfind(|step| step.kept_up) else { return &[] };
    let planned_steps = steps_of(profile);
    for (index, phase) in trial.phases.iter().enumerate() {
        if planned_steps.contains(&(phase.name.as_str(), kept.offered_per_s)) {
            return &trial.phases[..=index];
        }
    }
    &[]
}

/// Detects a subject that has stopped working: every request of this climb failed, though the subject kept up with the
/// climb's first rate before. Returns that rate, or `None` if the subject is not dead. No overload explains such a
/// failure, and further climbs would only spoil the points that the curve has.
fn rate_at_which_it_died(trial: &Trial, steps: &[RateStep], subject: &Subject) -> Option<f64> {
    let per_s = steps.first()?.offered_per_s;
    let mut measured = trial.phases.iter().filter(|phase| phase.measured);
    let is_dead = measured.all(|phase| phase.acknowledged() == 0 && phase.ended() > 0);
    let was_kept = subject.curve.steps.iter().any(|step| step.kept_up && step.offered_per_s >= per_s);
    if is_dead && was_kept { Some(per_s) } else { None }
}

/// Returns the rates of the ladder at which the curve `own` needs another trial, in rising order. It needs the coarse
/// rates, and the fine rates around its end. The rates begin at `first_per_s`, or lower if it or one of its `rivals` ends
/// near or below that.
fn rates_without_enough_trials(own: &Curve, rivals: &[Curve], first_per_s: f64) -> Vec<f64> {
    let decided = own.clone().decided();
    let lowest_per_s =
        rivals.iter().chain([&decided]).filter_map(lowest_rate_for).fold(first_per_s, f64::min);
    let kept_per_s = decided.last_kept().map(|point| point.offered_per_s);
    let behind_per_s = decided.first_behind().map(|point| point.offered_per_s);
    let highest_per_s = behind_per_s.unwrap_or(kept_per_s.unwrap_or(first_per_s) * REACH);
    let fine_from_per_s = behind_per_s.and(kept_per_s).map_or(f64::INFINITY, coarse_up_to);

    let mut rates_per_s = Vec::new();
    for rung in ladder().filter(|rung| (lowest_per_s..=highest_per_s).contains(&rung.per_s)) {
        let point = own.at(rung.per_s);
        let is_open_fine_rate =
            rung.per_s > fine_from_per_s && !point.is_some_and(CurvePoint::is_surely_kept);
        if (rung.is_coarse || is_open_fine_rate) && point.is_none_or(needs_another_trial) {
            rates_per_s.push(rung.per_s);
        }
    }
    rates_per_s
}

/// Returns the coarse rate from which this curve would have a few points below its end. `None` if it has no end yet.
fn lowest_rate_for(curve: &Curve) -> Option<f64> {
    let behind = curve.first_behind()?;
    Some(coarse_up_to(match curve.last_kept() {
        Some(kept) => kept.offered_per_s * LOWEST_SHARE_OF_KEPT,
        None => behind.offered_per_s * LOWEST_SHARE_OF_MISSED,
    }))
}

/// Whether a rate has too few trials, or too few calm ones. A rate at which the subject is surely behind needs no more.
fn needs_another_trial(point: &CurvePoint) -> bool {
    if point.is_surely_behind() {
        return false;
    }
    // On a machine that is never calm, further trials would only take time.
    let disturbed_trials = point.trials - point.calm_trials;
    point.trials < TRIALS_MIN || (point.calm_trials < TRIALS_MIN && disturbed_trials <= DISTURBED_MAX)
}

/// Returns the result of each `planned` step that ran to its end. A planned step is the name of a phase, and its rate.
fn measured_steps(
    benchmark: &Benchmark,
    profile: &Profile,
    trial: &Trial,
    planned: &[(&str, f64)],
) -> Vec<RateStep> {
    // The last phase of a trial that was cut short is incomplete.
    let whole_phases = match trial.phases.split_last() {
        Some((_, earlier)) if trial.cut_short.is_some() => earlier,
        _ => &trial.phases[..],
    };
    let mut steps = Vec::new();
    for &(name, per_s) in planned {
        if let Some(index) = whole_phases.iter().position(|phase| phase.name == name)
            && let Some(step) = phase_as_step(benchmark, profile, trial, index, per_s)
        {
            steps.push(step);
        }
    }
    steps
}

/// Converts the trial's phase with this index into a step of a curve, which says whether the subject kept up. The step
/// gets the planned rate `offered_per_s`, since random arrivals miss that rate a little. Returns `None` if the phase
/// gives no step.
pub(super) fn phase_as_step(
    benchmark: &Benchmark,
    profile: &Profile,
    trial: &Trial,
    index: usize,
    offered_per_s: f64,
) -> Option<RateStep> {
    let is_consumed = benchmark.has_consumers() && profile.workload.groups > 0;
    let groups = if is_consumed { Some(profile.workload.groups.into()) } else { None };
    let mut step = rate_step(trial, trial.phases.get(index)?, groups)?;
    step.offered_per_s = offered_per_s;
    // Near the most that the consumers' workers can finish, a backlog is their limit and not the subject's.
    let worker_limit_per_s = profile.worker_limit_per_s().unwrap_or(f64::INFINITY);
    if !step.kept_up && offered_per_s >= WORKERS_BUSY_SHARE * worker_limit_per_s {
        step.limited_by = Some(StepLimit::Workers);
    }
    Some(step)
}

/// Describes what the steps of one trial showed, like `kept up with 1,000/s, 2,000/s; fell behind at 5,000/s`.
pub(super) fn describe_steps(steps: &[RateStep]) -> String {
    let mut parts = Vec::new();
    for (words, rates) in [
        ("kept up with", list_rates(steps, |step| step.kept_up)),
        ("inconclusive at", list_rates(steps, |step| step.undecided)),
        ("fell behind at", list_rates(steps, |step| !step.kept_up && !step.undecided)),
    ] {
        if !rates.is_empty() {
            parts.push(format!("{words} {rates}"));
        }
    }
    if parts.is_empty() { "no step counts".to_owned() } else { parts.join("; ") }
}

/// The rates of the steps that are `wanted`, with commas between them.
fn list_rates(steps: &[RateStep], wanted: fn(&RateStep) -> bool) -> String {
    let rates = steps.iter().filter(|step| wanted(step)).map(|step| per_second(step.offered_per_s));
    rates.collect::<Vec<_>>().join(", ")
}
