//! The search for the highest rate of every subject, trial by trial, interleaved.

use std::time::{Duration, Instant};

use queuebench_queue::with_causes;
use queuebench_reports::gate::Slo;
use queuebench_reports::record::{
    Capacity, CapacitySearch, DeliveryVerdict, LoadVerdict, Probe, ProbeKind, Provisioner, Trial,
};
use queuebench_reports::statistics::{Metric, backlog_growth};

use super::ActiveRun;
use super::conditions::share_of_others;
use super::shards::Finished;
use super::trial_process::TrialParams;
use crate::capacity::{Bounds, Search, Verdict};
use crate::profile::{Consumers, Model, Phase, Profile, RateShape};
use crate::subject::{Backend, SubjectRequest};
use crate::units::{Rate, Span};

/// What a search looks for, and how.
#[derive(Clone, Debug)]
pub struct CapacityTask {
    /// The objectives; all must hold.
    pub slo: Vec<Slo>,
    /// The range and precision of the search.
    pub bounds: Bounds,
    /// Length of the measured phase of a trial, at least.
    pub step: Duration,
    /// The time limit of the whole search; the trials that are still due at that point run beyond it.
    pub time_limit: Duration,
}

/// The messages needed beyond the judged percentile; with fewer, the result would be mostly noise.
const TAIL_MESSAGES_MIN: f64 = 10.0;
/// To collect those messages, one trial may take at most the time limit divided by this.
const STEP_SHARE: u32 = 30;

impl CapacityTask {
    /// Length of the measured phase at a rate: long enough for the percentiles that are judged.
    fn step_at(&self, rate: f64) -> Duration {
        let rarity = |slo: &Slo| match slo.metric() {
            Metric::ResponseP50 | Metric::EndToEndP50 => 0.5,
            Metric::ResponseP95 | Metric::EndToEndP95 | Metric::ServiceP95 => 0.05,
            Metric::ResponseP99 | Metric::EndToEndP99 => 0.01,
            Metric::ResponseP999 => 0.001,
            _ => 1.0,
        };
        let rarest = self.slo.iter().map(rarity).fold(1.0, f64::min);
        let enough = Duration::from_secs_f64((TAIL_MESSAGES_MIN / rarest / rate).min(3_600.0));
        enough.min(self.time_limit / STEP_SHARE).max(self.step)
    }
}

/// The measured phase of every trial of a search.
const PHASE: &str = "probe";
/// The share of the offered rate that a trial must achieve.
const ACHIEVED_SHARE_MIN: f64 = 0.98;
/// After this share of the time limit, the search stops and confirms the best rate so far.
const SEARCHING_SHARE: f64 = 0.75;
/// A trial without a result says nothing about the rate. After this many, the search gives up on the subject.
const FAILURES_MAX: u32 = 2;

/// One subject's search.
struct SubjectSearch {
    search: Search,
    probes: Vec<Probe>,
    /// The trials at the rate being confirmed; if the search finds no rate, the trial at the lowest rate.
    kept: Vec<Finished>,
    kept_rate: Option<f64>,
    failures: u32,
}

impl ActiveRun {
    pub(super) async fn search(
        &mut self,
        task: &CapacityTask,
        requests: &[SubjectRequest],
    ) -> anyhow::Result<()> {
        let started = Instant::now();
        let mut searches: Vec<SubjectSearch> =
            requests.iter().map(|_| SubjectSearch::new(task.bounds)).collect();
        let mut round = 0;
        let mut number = 0;
        while searches.iter().any(|search| search.next().is_some()) && !self.stop.is_cancelled() {
            for position in 0..requests.len() {
                let at = (position + round) % requests.len();
                if started.elapsed() >= task.time_limit.mul_f64(SEARCHING_SHARE) {
                    searches[at].search.skip_to_confirmation();
                }
                let (Some((rate, kind)), false) = (searches[at].next(), self.stop.is_cancelled()) else {
                    continue;
                };
                number += 1;
                let request = &requests[at];
                let profile = probe_profile(&self.spec.profile, rate, task.step_at(rate));
                let pass = TrialParams {
                    label: number.to_string(),
                    index: u32::try_from(searches[at].kept.len())?,
                    position: u32::try_from(position)?,
                    profile: &profile,
                };
                let title = format!("[{number}] {}, {} at {}", request.name, word(kind), per_second(rate));
                let bar = self.ui.work(title, profile.planned_duration());
                match self.pass_on_sound_servers(request, &pass, &bar).await {
                    Ok(finished) => {
                        self.shares_of_others.extend(share_of_others(&finished.result.record.trial));
                        let provisioner = self.record.subjects[at].provisioner;
                        let has_consumers =
                            !request.backend.is_store() && request.backend != Backend::Cluster;
                        let groups = has_consumers.then_some(profile.workload.groups);
                        let (probe, verdict) = judge(task, provisioner, groups, rate, kind, &finished);
                        bar.end(&outcome_line(&probe, &task.slo));
                        searches[at].take(probe, verdict, finished);
                    }
                    Err(failure) => {
                        let failure = with_causes(&*failure);
                        bar.fail(&failure);
                        searches[at].failures += 1;
                        if searches[at].failures >= FAILURES_MAX {
                            self.failures.push(format!("{} at {rate}/s: {failure}", request.name));
                        }
                    }
                }
                self.record.capacity = Some(found(task, requests, &searches));
                self.save()?;
            }
            round += 1;
        }
        self.record.capacity = Some(found(task, requests, &searches));
        for (at, subject_search) in searches.into_iter().enumerate() {
            for finished in subject_search.kept {
                self.take(at, finished);
            }
        }
        self.save()
    }
}

impl SubjectSearch {
    fn new(bounds: Bounds) -> Self {
        Self {
            search: Search::new(bounds),
            probes: Vec::new(),
            kept: Vec::new(),
            kept_rate: None,
            failures: 0,
        }
    }

    fn next(&self) -> Option<(f64, ProbeKind)> {
        self.search.next().filter(|_| self.failures < FAILURES_MAX)
    }

    fn take(&mut self, probe: Probe, verdict: Verdict, mut finished: Finished) {
        let confirming = self.search.is_confirming();
        let rate = probe.offered_per_s;
        let same = self.kept_rate.is_some_and(|kept| kept.total_cmp(&rate).is_eq());
        let lowest = self.kept_rate.is_none_or(|kept| rate < kept);
        if confirming && same && self.probes.last().is_some_and(|p| p.kind == ProbeKind::Confirmation) {
            finished.result.record.trial.index = u32::try_from(self.kept.len()).unwrap_or(u32::MAX);
            self.kept.push(finished);
        } else if confirming || lowest {
            // The search confirms a new rate, or this is the lowest rate so far.
            finished.result.record.trial.index = 0;
            self.kept = vec![finished];
            self.kept_rate = Some(rate);
        }
        self.probes.push(probe);
        self.search.tell(verdict);
    }
}

/// The load of one trial: the workload of the profile, a warm-up, and one open phase at the rate.
fn probe_profile(base: &Profile, rate: f64, step: Duration) -> Profile {
    let open = base.phases.iter().find(|p| p.model == Model::Open && p.measured);
    let phase = |name: &str, duration: Duration, measured: bool| Phase {
        name: name.to_owned(),
        model: Model::Open,
        rate: Some(RateShape::Constant(Rate::per_second(rate))),
        arrivals: open.map(|p| p.arrivals).unwrap_or_default(),
        in_flight: open.and_then(|p| p.in_flight),
        duration: Span(duration),
        measured,
        consumers: Consumers::Running,
        operation: open.and_then(|p| p.operation.clone()),
        payload: None,
        keys: None,
    };
    let warmup = (step / 4).clamp(Duration::from_millis(200), Duration::from_secs(2));
    let mut profile = base.clone();
    profile.trials = 1;
    // Faults and users are part of a timeline, and a search has none.
    profile.clear_timeline();
    profile.users.clear();
    profile.phases = vec![phase("warmup", warmup, false), phase(PHASE, step, true)];
    profile
}

/// Checks a trial against the objective: every condition, the delivery of every message, the achieved rate, and
/// the backlog of its consumer `groups`, if it has any.
fn judge(
    task: &CapacityTask,
    provisioner: Provisioner,
    groups: Option<u16>,
    rate: f64,
    kind: ProbeKind,
    finished: &Finished,
) -> (Probe, Verdict) {
    let mut trial: Trial = finished.result.record.trial.clone();
    finished.usage.fill(&mut trial, finished.result.record.started_ns);
    let delivery = &trial.delivery;
    let phase = trial.phases.iter().find(|phase| phase.name == PHASE);
    let mut reasons = delivery.violations.clone();
    reasons.extend(trial.outcome().cause().map(str::to_owned));
    let mut load_verdict = LoadVerdict::OfferedRateNotReached;
    match phase {
        None => reasons.push("its warm-up did not end".to_owned()),
        Some(phase) => {
            load_verdict = phase.load_verdict;
            let broken = task.slo.iter().filter_map(|slo| slo.judge(provisioner, &trial, phase).err());
            reasons.extend(broken);
            if phase.achieved_per_s < ACHIEVED_SHARE_MIN * rate {
                reasons.push(format!("only {:.0}/s were carried", phase.achieved_per_s));
            }
            if let Some(per_s) = groups.and_then(|groups| backlog_growth(&trial, phase, groups.into())) {
                reasons.push(format!("the backlog grew by {per_s:.0}/s"));
            }
            // Every response time includes the harness's own lag, so a trial that holds despite it counts.
            if phase.load_verdict == LoadVerdict::GeneratorLimited && !reasons.is_empty() {
                reasons.push("the harness was the limit".to_owned());
            }
        }
    }
    let holds = reasons.is_empty() && delivery.verdict == DeliveryVerdict::Kept;
    let verdict = match (holds, load_verdict) {
        (true, _) => Verdict::Held,
        (false, LoadVerdict::GeneratorLimited) => Verdict::HarnessLimited,
        (false, _) => Verdict::Broke,
    };
    let probe = Probe {
        kind,
        offered_per_s: rate,
        achieved_per_s: phase.map_or(0.0, |p| p.achieved_per_s),
        load_verdict,
        response_us: phase.map(|p| p.response_us).unwrap_or_default(),
        end_to_end_us: phase.map(|p| p.end_to_end_us).unwrap_or_default(),
        lost: delivery.lost,
        violations: delivery.violations.clone(),
        holds,
        reason: (!holds).then(|| reasons.join("; ")),
    };
    (probe, verdict)
}

fn found(task: &CapacityTask, requests: &[SubjectRequest], searches: &[SubjectSearch]) -> CapacitySearch {
    CapacitySearch {
        slo: task.slo.iter().map(ToString::to_string).collect(),
        bounds_per_s: [task.bounds.floor_per_s(), task.bounds.to_per_s],
        precision: task.bounds.precision,
        confirmations: task.bounds.confirmations,
        subjects: requests
            .iter()
            .zip(searches)
            .map(|(request, subject_search)| {
                let (highest_per_s, limited_by) = subject_search.search.found();
                Capacity {
                    subject: request.name.clone(),
                    highest_per_s,
                    limit_ci95: subject_search.search.interval95(),
                    limited_by,
                    probes: subject_search.probes.clone(),
                }
            })
            .collect(),
    }
}

fn outcome_line(probe: &Probe, slo: &[Slo]) -> String {
    let slo: Vec<_> = slo.iter().map(Slo::words).collect();
    match &probe.reason {
        None => format!("✓ {}", slo.join(", ")),
        Some(reason) => format!("✗ {reason}"),
    }
}

/// `Rate` would show 3.93 a second as 14148/h.
fn per_second(rate: f64) -> String {
    if rate < 100.0 { format!("{rate:.2}/s") } else { Rate::per_second(rate.round()).to_string() }
}

fn word(kind: ProbeKind) -> &'static str {
    match kind {
        ProbeKind::Growth => "growing",
        ProbeKind::Bisection => "closing in",
        ProbeKind::Confirmation => "confirming",
    }
}
