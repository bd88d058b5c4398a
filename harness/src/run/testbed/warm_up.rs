//! Warm-up: unmeasured load that runs until a subject stops getting faster.
//!
//! A freshly started server responds slowly: its code is not JIT-compiled yet and its caches are empty. Each subject
//! that has servers runs short passes of the profile's load. The passes end when both response time and CPU per
//! message stop falling, or at the profile's warm-up limit.
//!
//! Some servers warm up in stages, as Kafka does while Java compiles its code. Java compiles what was called often, and
//! needs a core for it. So the first pass of such a server begins with *single requests*, one in flight at a time.
//!
//! A subject has settled after three passes without an improvement. A run on a budget has a *brief* warm-up, which is a
//! single pass. Only a server that warms up in stages gets more, until two bring no large improvement. Unless the profile
//! sets the limit, a warm-up takes no longer than the subject's trials, and at most a sixth of a budget.

use std::time::{Duration, Instant};

use queuebench_harness::profile::{Arrivals, Consumers, Model, Phase, Profile, RateShape};
use queuebench_harness::subject::SubjectRequest;
use queuebench_harness::units::{Rate, Span};
use queuebench_model::{DeliveryVerdict, TRIALS_MIN, Trial};
use queuebench_queue::with_causes;
use queuebench_testcontainers::Server;
use tokio_util::sync::CancellationToken;

use super::benchmark::Benchmark;
use super::trial_process::{self, TrialParams};
use super::{Testbed, external};
use crate::run::trial::shards::Finished;

/// Time that the phases of a pass share. In a shorter pass, the new topic's start-up would dominate the p95.
const PASS_DURATION: Duration = Duration::from_secs(3);
/// Lower bound on a phase's share of the pass, however many phases there are.
const PHASE_SHARE_MIN: Duration = Duration::from_secs(1);
/// A figure counts as improved when it is below this fraction of its value at the last improvement.
const IMPROVEMENT_RATIO: f64 = 0.9;
/// The same for a brief warm-up. Passes differ by a tenth by chance, and each such luck would prolong it.
const BRIEF_IMPROVEMENT_RATIO: f64 = 0.8;
/// A subject has settled after this many consecutive passes without an improvement.
const STABLE_PASSES: u32 = 3;
/// In a brief warm-up, a server that warms up in stages needs so many.
const BRIEF_STABLE_PASSES_IN_STAGES: u32 = 2;
/// A subject's warm-up takes at most this part of a budget.
const BUDGET_PARTS: u32 = 6;
/// The time of single requests, unless that is more than half of the warm-up. Java needs 15 s of CPU to compile Kafka.
const SINGLE_REQUESTS: Duration = Duration::from_secs(12);
/// Single requests go as fast as the server answers. With larger messages they could fill its disk.
const SINGLE_REQUEST_BYTES_MAX: usize = 4096;

/// Detects when a subject has stopped getting faster.
#[derive(Debug, Default)]
struct SteadyStateDetector {
    /// The response time and the CPU per message, each at its last improvement. Comparing with these, and not with the
    /// last pass, lets small gains add up.
    levels: Option<[f64; 2]>,
    improvement_ratio: f64,
    stable_passes_wanted: u32,
    stable_passes: u32,
    excused_passes: u32,
}

impl SteadyStateDetector {
    fn new(stable_passes_wanted: u32, improvement_ratio: f64) -> Self {
        Self { stable_passes_wanted, improvement_ratio, ..Self::default() }
    }

    /// Records the response time and the CPU per message of one pass. If either has improved, the count of stable
    /// passes starts again.
    fn record(&mut self, figures: [f64; 2]) {
        self.stable_passes += 1;
        let levels = self.levels.get_or_insert([f64::INFINITY; 2]);
        for (level, figure) in levels.iter_mut().zip(figures) {
            if figure < self.improvement_ratio * *level {
                *level = figure;
                self.stable_passes = 0;
            }
        }
    }

    /// Counts a pass that other work on the machine disturbed, and returns whether to ignore it. Such a pass can hide
    /// an improvement. Only a few are ignored, so that the warm-up also ends on a machine that is never calm.
    fn excuse(&mut self) -> bool {
        self.excused_passes += 1;
        self.excused_passes <= self.stable_passes_wanted
    }

    fn is_settled(&self) -> bool {
        self.stable_passes >= self.stable_passes_wanted
    }
}

/// How long a benchmark may warm up.
#[derive(Clone)]
pub(crate) struct WarmUpPlan {
    pub(crate) limit: Duration,
    /// Whether it ends at the first sign that the subject is warm.
    is_brief: bool,
}

impl WarmUpPlan {
    /// Plans the warm-up of a profile. A length that the profile sets is used as it is. Otherwise, if the run
    /// `has_budget` (a time limit for its rounds), the warm-up is brief and leaves most of that time to the rounds.
    pub(crate) fn from_profile(profile: &Profile, has_budget: bool) -> Self {
        let mut limit = profile.warm_up_limit();
        if profile.warm_up.is_some() {
            return Self { limit, is_brief: false };
        }
        if has_budget {
            limit = limit.min(profile.budget.0 / BUDGET_PARTS);
        }
        // A run with too few trials to compare speeds needs no thorough warm-up.
        let is_only_for_faults = (profile.trials as usize) < TRIALS_MIN;
        Self { limit, is_brief: has_budget || is_only_for_faults }
    }
}

/// How a warm-up ended.
pub(crate) struct WarmUp {
    pub(crate) took_s: f64,
    pub(crate) is_settled: bool,
    /// Whether it ran long enough to show if the subject settles.
    pub(crate) is_conclusive: bool,
    /// The pass in which the subject broke its promise.
    pub(crate) broken: Option<Box<Finished>>,
    /// The outages in its other passes.
    pub(crate) outages: Vec<queuebench_model::UnplannedOutage>,
}

/// Warms a benchmark up: runs short passes of its load until the subject has settled or broken its guarantee, the time
/// limit is reached, or `enough` is cancelled. Returns `None` if there is nothing to warm up (no time, no server or no
/// suitable phase), after a stop signal, or if a pass failed or was cut short. `others` are the subjects that get a
/// warm-up too. `label` is part of the names of the passes' queues.
pub(crate) async fn run_passes(
    testbed: &Testbed,
    benchmark: &Benchmark,
    others: &[SubjectRequest],
    label: &str,
    enough: &CancellationToken,
) -> Option<WarmUp> {
    let request = &benchmark.request;
    let WarmUpPlan { limit, is_brief } = benchmark.warm_up;
    if limit.is_zero() || request.backend.server_kinds().is_empty() || testbed.stop.is_cancelled() {
        return None;
    }
    let profile = &warm_up_profile(&benchmark.profile)?;
    let bar = testbed.ui.work_on(&request.name, format!("{}, warming up", request.name), limit);
    let mut settling = if is_brief {
        SteadyStateDetector::new(fewest_stable_passes(request, others), BRIEF_IMPROVEMENT_RATIO)
    } else {
        SteadyStateDetector::new(STABLE_PASSES, IMPROVEMENT_RATIO)
    };
    // A server of somebody else gets no more than the load that was asked for.
    let is_ours = external::given_servers(testbed, request).is_empty();
    let first_profile = if is_ours && !settling.is_settled() && warms_up_in_stages(request) {
        with_single_requests(profile, limit)
    } else {
        None
    };
    let begun = Instant::now();
    let mut passes = 0;
    let mut broken = None;
    let mut outages = Vec::new();
    while !enough.is_cancelled() {
        let pass = TrialParams {
            label: format!("{label}-{passes}"),
            index: 0,
            position: 0,
            is_warm_up: true,
            beside: &[],
            profile: match &first_profile {
                Some(first) if passes == 0 => first,
                _ => profile,
            },
        };
        let finished = match Box::pin(trial_process::run_pass(testbed, benchmark, &pass, &bar)).await {
            Ok(finished) => finished,
            Err(failure) => {
                // The trials will hit the same failure and report it.
                bar.fail(&with_causes(&*failure));
                return None;
            }
        };
        let trial = finished.trial();
        if trial.delivery.verdict == DeliveryVerdict::Violated {
            broken = Some(Box::new(finished));
            break;
        }
        outages.extend_from_slice(&trial.outages);
        if let Some(cause) = &trial.cut_short {
            bar.fail(cause);
            return None;
        }
        let is_disturbed = trial.phases.iter().any(|phase| phase.is_disturbed());
        let is_ignored = is_disturbed && settling.excuse();
        if !is_ignored {
            settling.record(response_and_cpu(trial));
        }
        // Only stores write a history, and that of a warm-up pass is not needed.
        let history = format!("histories/{}-{label}-{passes}.jsonl", testbed.file_stem(request));
        let _ = std::fs::remove_file(benchmark.output.folder.join(history));
        passes += 1;
        if settling.is_settled() || begun.elapsed() >= limit {
            break;
        }
    }

    let took_s = begun.elapsed().as_secs_f64();
    let is_settled = settling.is_settled();
    let state = if is_settled { "settled" } else { "not settled" };
    bar.end_routine(&format!("{state} after {took_s:.0} s of load"));
    let is_conclusive = passes >= STABLE_PASSES && !enough.is_cancelled();
    Some(WarmUp { took_s, is_settled, is_conclusive, broken, outages })
}

/// Returns how many passes without an improvement a brief warm-up needs. With 0, the warm-up ends after its first pass.
/// `all` are the subjects of the run.
fn fewest_stable_passes(request: &SubjectRequest, all: &[SubjectRequest]) -> u32 {
    let servers = request.backend.server_kinds();
    // A composite (a subject on several kinds of server) with default settings shares those servers with the plain
    // subjects of the same kinds, whose own warm-ups warm them.
    let is_warmed_by_others = servers.len() > 1
        && !request.backend.has_own_processes()
        && request.overrides.is_empty()
        && servers.iter().all(|server| all.iter().any(|other| is_usual_subject_of(other, *server)));
    if warms_up_in_stages(request) && !is_warmed_by_others { BRIEF_STABLE_PASSES_IN_STAGES } else { 0 }
}

fn warms_up_in_stages(request: &SubjectRequest) -> bool {
    request.backend.server_kinds().iter().any(|server| server.warms_up_in_stages())
}

/// Returns the `pass` with single requests before it, for a warm-up of at most `limit`. Returns `None` if they would
/// leave too much on the server: large messages, or jobs that the workers cannot finish.
fn with_single_requests(pass: &Profile, limit: Duration) -> Option<Profile> {
    if pass.consumer.is_some() || pass.longest_message() > SINGLE_REQUEST_BYTES_MAX {
        return None;
    }
    let single_requests = Phase {
        name: "single-requests".to_owned(),
        model: Model::Closed,
        rate: None,
        arrivals: Arrivals::default(),
        in_flight: Some(1),
        duration: Span(SINGLE_REQUESTS.min(limit / 2)),
        ..pass.phases.first()?.clone()
    };
    let mut first = pass.clone();
    first.phases.insert(0, single_requests);
    first.drain_before_each_phase();
    // Some loads need more in flight, as with several producers or shards.
    first.check().is_ok().then_some(first)
}

/// Whether the subject is `server` alone, with no setting that could give it a server of its own.
fn is_usual_subject_of(request: &SubjectRequest, server: Server) -> bool {
    request.backend.name() == server.name() && request.overrides.keys().all(|key| key == "message_ids")
}

/// Returns the two figures that show whether a subject still gets faster: the geometric mean of the phases' p95
/// response times, and the CPU time per message.
fn response_and_cpu(trial: &Trial) -> [f64; 2] {
    let logarithms: Vec<f64> =
        trial.phases.iter().map(|phase| phase.response_us.p95).filter(|us| *us > 0.0).map(f64::ln).collect();
    #[expect(clippy::cast_precision_loss, reason = "a handful of phases")]
    let mean = logarithms.iter().sum::<f64>() / logarithms.len().max(1) as f64;
    // A cost that was not measured shows no improvement.
    [mean.exp(), trial.resources.subject.cpu_us_per_message.unwrap_or(f64::INFINITY)]
}

/// Returns the load of one warm-up pass: the measured phases of `base`, shortened, at constant rates and without
/// faults. Returns `None` if no phase is suitable, or the profile simulates users.
fn warm_up_profile(base: &Profile) -> Option<Profile> {
    let measured: Vec<&Phase> = base.phases.iter().filter(|phase| phase.measured).collect();
    if measured.is_empty() || !base.users.is_empty() {
        return None;
    }
    let longest = (PASS_DURATION / u32::try_from(measured.len()).ok()?).max(PHASE_SHARE_MIN);
    // A backlog of jobs warms no server up, and each pass would wait for it. So rates are capped at what the consumers'
    // workers can finish. A closed phase, which sends as fast as it can, is left out if an open one can do the job.
    let most_per_s = base.worker_limit_per_s().unwrap_or(f64::INFINITY);
    let skips_closed = most_per_s.is_finite() && measured.iter().any(|phase| phase.model == Model::Open);

    let mut phases = Vec::new();
    for phase in measured {
        let rate = match &phase.rate {
            None if phase.model == Model::Closed && !skips_closed => None,
            Some(shape) if !phase.only_consumes() => {
                let Some(rate) = steady_rate(shape) else { continue };
                Some(RateShape::Constant(Rate::per_second(rate.get().min(most_per_s))))
            }
            _ => continue,
        };
        let duration = Span(phase.duration.0.min(longest));
        phases.push(Phase {
            rate,
            duration,
            consumers: Consumers::Running,
            end_after_drain: None,
            ..phase.clone()
        });
    }
    if phases.is_empty() {
        return None;
    }
    let mut profile = base.clone();
    profile.phases = phases;
    profile.judge_growth = false;
    profile.drain_before_each_phase();
    profile.clear_timeline();
    Some(profile)
}

/// Returns the constant rate that stands for a changing rate in a warm-up, or `None` for a trace.
fn steady_rate(shape: &RateShape) -> Option<Rate> {
    match shape {
        RateShape::Constant(rate) => Some(*rate),
        RateShape::Ramp { from, to } => Some(if from > to { *from } else { *to }),
        RateShape::Steps(steps) => steps.iter().rfind(|rate| rate.get() > 0.0).copied(),
        RateShape::Series(series) => Some(Rate::per_second(series.mean_per_s())),
        RateShape::Spike { base, .. } => Some(*base),
        RateShape::Trace(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes_until_settled(p95: &[f64]) -> usize {
        let mut settling = SteadyStateDetector::new(STABLE_PASSES, IMPROVEMENT_RATIO);
        p95.iter()
            .position(|p95| {
                settling.record([*p95, 10.0]);
                settling.is_settled()
            })
            .map_or(usize::MAX, |at| at + 1)
    }

    #[test]
    fn a_subject_is_warm_when_it_stops_getting_faster() {
        assert_eq!(passes_until_settled(&[1.0, 0.98, 1.05, 1.0]), 4);
        assert_eq!(passes_until_settled(&[100.0, 94.0, 88.0, 83.0, 78.0]), usize::MAX, "small steps add up");
        assert_eq!(passes_until_settled(&[56.0, 40.0, 22.0, 10.0, 3.0, 2.9, 2.8, 2.9]), 8);
        assert_eq!(
            passes_until_settled(&[56.0, 40.0, 45.0, 22.0]),
            usize::MAX,
            "one slow pass does not end the warm-up"
        );
    }

    #[test]
    fn a_budget_goes_to_the_servers_that_are_still_cold() {
        let standard = Profile::load("standard", |_| {}).unwrap();
        let all =
            ["nats", "composite", "kafka"].map(|name| SubjectRequest::new(name, &standard, None).unwrap());
        assert_eq!(all.each_ref().map(|it| fewest_stable_passes(it, &all)), [0, 0, 2]);
        assert_eq!(fewest_stable_passes(&all[1], &all[..2]), 2);
    }

    #[test]
    fn a_pass_has_no_more_jobs_than_the_workers_finish() {
        let text = "name = 'jobs'\nworkload = { payload = '128B', consumers = 4 }\nconsumer.work = '40ms'\n\
                    phase = [{ name = 'load', model = 'open', rate = '10k/s', duration = '5s' },\
                             { name = 'top', model = 'closed', in_flight = 500, duration = '1s' }]";
        let pass = warm_up_profile(&Profile::parse(text, "test").unwrap()).unwrap();
        let rates = Vec::from_iter(pass.phases.into_iter().map(|phase| phase.rate));
        assert_eq!(rates, [Some(RateShape::Constant(Rate::per_second(100.0)))]);
    }

    #[test]
    fn single_requests_take_at_most_half_of_a_warm_up_and_only_small_messages() {
        let first_phase = |keys: &str, limit_s| {
            let text = format!(
                "name = 'a'\n{keys}\nphase = [{{ name = 'a', model = 'open', rate = '9/s', duration = '5s' }}]"
            );
            let pass = warm_up_profile(&Profile::parse(&text, "test").unwrap()).unwrap();
            let phase = with_single_requests(&pass, Duration::from_secs(limit_s))?.phases.remove(0);
            Some((phase.in_flight(), phase.duration.0.as_secs()))
        };
        assert_eq!(
            [60, 10].map(|limit_s| first_phase("workload.payload = '256B'", limit_s)),
            [Some((1, 12)), Some((1, 5))]
        );
        assert_eq!(first_phase("workload.payload = '1MiB'", 60), None);
        assert_eq!(first_phase("workload.payload = '256B'\nconsumer.work = '40ms'", 60), None);
    }

    #[test]
    fn a_pass_is_a_shortened_profile() {
        let standard = Profile::load("standard", |_| {}).unwrap();
        let short = warm_up_profile(&standard).unwrap();
        assert_eq!(short.phases.len(), 3);
        assert!(short.planned_duration() <= Duration::from_secs(3));
        short.check().unwrap();
    }
}
