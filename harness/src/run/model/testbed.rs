//! A testbed without servers. It computes each trial second by second, from the load that the engine hands it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use queuebench_harness::clock::nanos;
use queuebench_harness::plan::{Schedule, Shard};
use queuebench_harness::profile::{Phase, Profile, ScheduledFault};
use queuebench_model::{
    Delivery, Durability, Fact, Fault, FaultKind, Latency, LoadVerdict, MessageTimes, Metered, PartRecorder,
    Provisioner, Route, ServerLimit, Slice, Stage, Subject, Timeline, Track, Trial, Victim, ViolationKind,
    Waits, Window,
};
use queuebench_reports::conclusion::measure_faults;
use queuebench_reports::record::{self, Calibration};
use queuebench_reports::run::{Run, Warning};
use tokio_util::sync::CancellationToken;

use super::case::{Case, Harm, Mishap, RATE_OF_50_MIB, Truth};
use crate::run::engine::AnyTestbed;
use crate::run::testbed::Skip;
use crate::run::testbed::benchmark::{Benchmark, TrialResult};
use crate::run::testbed::trial_process::TrialParams;
use crate::run::testbed::warm_up::WarmUp;
use crate::run::trial::calibrate;
use crate::run::trial::shards::Finished;
use crate::shard::ShardOutput;
use crate::ui::{TrialBar, Ui};

/// The messages that a mishap harms in one trial.
const HARMED: u64 = 2;
/// What a server tells when it rejects messages.
pub(super) const SERVER_SETTING: &str = "maxmemory = 4mb";
pub(super) const SERVER_LOG: &str = "the memory is full, so writes are refused";

pub(super) struct SimulatedTestbed<'c> {
    case: &'c Case,
    ui: Ui,
    stop: CancellationToken,
    now: Instant,
    /// The highest rate that each subject's server has carried since it started.
    peaks_per_s: BTreeMap<&'static str, u64>,
    pub(super) tried: Vec<Tried>,
}

/// A trial as the testbed saw it.
#[derive(Debug)]
pub(super) struct Tried {
    pub(super) subject: &'static str,
    pub(super) point: usize,
    pub(super) stage: Stage,
    /// The subject's earlier trials in this stage of this point.
    pub(super) earlier: usize,
    pub(super) rate_per_s: Option<f64>,
    pub(super) harms: Vec<Harm>,
    pub(super) delivery: Delivery,
    /// That of the phase in which it is largest.
    pub(super) worst_refused_share: f64,
}

impl Tried {
    pub(super) fn had(&self, harm: Harm) -> bool {
        self.harms.contains(&harm)
    }
}

impl<'c> SimulatedTestbed<'c> {
    pub(super) fn new(case: &'c Case) -> Self {
        let (ui, stop, now) = (Ui::detect(), CancellationToken::new(), Instant::now());
        Self { case, ui, stop, now, peaks_per_s: BTreeMap::new(), tried: Vec::new() }
    }

    fn play_workload(&mut self, benchmark: &Benchmark, params: &TrialParams<'_>) -> TrialResult {
        let profile = params.profile;
        profile.check().expect("the engine asks for a valid load");
        self.now += profile.planned_duration();
        let truth = self.case.subjects.iter().find(|it| it.name == benchmark.request.name).unwrap();
        let stage = match profile.phases.last() {
            _ if benchmark.output.id.ends_with("hold") => Stage::Holds,
            Some(phase) if phase.name == "probe" => Stage::Probes,
            Some(phase) if phase.name.starts_with("curve") => Stage::Curve,
            _ => Stage::Rounds,
        };
        let (subject, point) = (truth.name, usize::from(benchmark.output.id.contains("points/2")));
        let earlier = self
            .tried
            .iter()
            .filter(|it| (it.subject, it.point, it.stage) == (subject, point, stage))
            .count();
        let strikes = |mishap: &&Mishap| {
            self.case.subjects[mishap.subject].name == subject
                && mishap.point.is_none_or(|only| only == point)
                && mishap.stage == stage
                && earlier >= mishap.spared
        };
        let mut harms: Vec<Harm> =
            self.case.mishaps.iter().filter(strikes).map(|mishap| mishap.harm).collect();
        harms.sort();
        harms.dedup();
        // Nobody can tell a loss in a queue that cannot be read, or in a trial without a result.
        if harms.contains(&Harm::Crash) {
            harms = vec![Harm::Crash];
        } else if harms.contains(&Harm::Unreadable) {
            harms.retain(|harm| *harm != Harm::Loss);
        }
        let slowdown = if stage == Stage::Holds { truth.slowdown_in_hold } else { 1.0 };
        let mut trial =
            simulate(&Truth { round_trip_ms: truth.round_trip_ms * slowdown, ..*truth }, profile, &harms);
        (trial.index, trial.position) = (params.index, params.position);
        let peak = self.peaks_per_s.entry(subject).or_default();
        *peak = trial.series.windows.iter().map(|it| it.sent).fold(*peak, u64::max);
        trial.resources.subject.rss_peak_bytes =
            Some((20 << 20) + (30 << 20) * *peak / RATE_OF_50_MIB as u64);
        trial.resources.subject.cpu_s = Some(0.0);
        trial.resources.subject.disk_written_bytes = Some(0);

        let (rate_per_s, delivery) = (trial.phases.last().unwrap().offered_per_s, trial.delivery.clone());
        let last_harm = harms.last().copied();
        let refused_shares = trial.phases.iter().map(|phase| phase.errors as f64 / phase.ended() as f64);
        let worst_refused_share = refused_shares.fold(0.0, f64::max);
        self.tried.push(Tried {
            subject,
            point,
            stage,
            earlier,
            rate_per_s,
            harms,
            delivery,
            worst_refused_share,
        });
        match last_harm {
            Some(Harm::Crash) => TrialResult::Failed("its process ended".to_owned()),
            Some(Harm::CtrlC) => {
                self.stop.cancel();
                TrialResult::Interrupted(finished(subject, trial))
            }
            _ => TrialResult::Whole(finished(subject, trial)),
        }
    }
}

impl AnyTestbed for SimulatedTestbed<'_> {
    fn ui(&self) -> &Ui {
        &self.ui
    }

    fn is_stopped(&self) -> bool {
        self.stop.is_cancelled()
    }

    fn runs_load_here(&self) -> bool {
        false
    }

    fn now(&self) -> Instant {
        self.now
    }

    async fn remove_leftovers(&mut self) {}

    async fn calibrate(&mut self, _: calibrate::Request<'_>) -> anyhow::Result<Option<Calibration>> {
        Ok(None)
    }

    async fn build_servers(&mut self, _: &[Benchmark], _: bool) {}

    async fn admit(
        &mut self,
        benchmark: &Benchmark,
    ) -> anyhow::Result<(Result<Subject, Skip>, Vec<Warning>)> {
        let name = &benchmark.request.name;
        let mut subject = Subject::new(name, name, Provisioner::Native, Durability::ProcessCrash);
        subject.version = "1".to_owned();
        Ok((Ok(subject), Vec::new()))
    }

    async fn warm_up(&mut self, _: &Benchmark) -> Option<WarmUp> {
        None
    }

    async fn discard_servers(&mut self, benchmark: &Benchmark) {
        self.peaks_per_s.remove(benchmark.request.name.as_str());
    }

    /// Plays the workloads one after the other, so none slows another down.
    async fn trial(&mut self, benchmark: &Benchmark, params: &TrialParams<'_>, _: &TrialBar) -> TrialResult {
        let mut result = self.play_workload(benchmark, params);
        for (other, profile) in benchmark.beside.iter().zip(params.beside) {
            let own = TrialParams { label: params.label.clone(), profile, beside: &[], ..*params };
            let (TrialResult::Whole(first), TrialResult::Whole(finished)) =
                (&mut result, self.play_workload(other, &own))
            else {
                panic!("a case with several workloads has no mishap");
            };
            first.beside.push(*finished);
        }
        result
    }

    fn describe_servers(&self, _: &mut Run) {}

    async fn stop_servers(&mut self) {
        self.peaks_per_s.clear();
    }
}

fn simulate(truth: &Truth, profile: &Profile, harms: &[Harm]) -> Trial {
    let dead = Truth { capacity_per_s: 0.0, refuses: true, ..*truth };
    let truth = if harms.contains(&Harm::Death) { &dead } else { truth };
    let mut trial = crate::run::trial::sampler::tests::trial(0);
    trial.series.window_s = 1.0;
    for phase in profile.phases.iter().filter(|phase| phase.measured) {
        let is_cut = harms.contains(&Harm::CtrlC) || harms.contains(&Harm::FullMachine);
        let seconds = phase.duration.0.as_secs() / if is_cut { 2 } else { 1 };
        let begun = trial.series.windows.len();
        carry(truth, profile, phase, seconds, &mut trial.series.windows);
        trial.phases.push(summary(truth, phase, &trial.series.windows[begun..]));
        if is_cut {
            break;
        }
    }
    let sum = |of: fn(&Window) -> u64| trial.series.windows.iter().map(of).sum();
    let delivery = &mut trial.delivery;
    (delivery.attempted, delivery.rejected) = (sum(|it| it.sent), sum(|it| it.errors));
    [delivery.acknowledged, delivery.received] = [sum(|it| it.acknowledged); 2];
    // Under a fault it is the durability class that allows the loss.
    if truth.may_lose && !profile.has_faults() {
        delivery.promise.delivery = "at-most-once".to_owned();
    }
    match &profile.faults[..] {
        [] => {}
        [fault] => pause(truth, fault.at.0.as_secs() as usize, &mut trial),
        several => pause_each_message(truth, several, &mut trial),
    }
    for harm in harms {
        strike(truth, *harm, &mut trial);
    }
    trial
}

/// Adds a window for each second of a phase.
fn carry(truth: &Truth, profile: &Profile, phase: &Phase, seconds: u64, windows: &mut Vec<Window>) {
    let plan =
        phase.rate.as_ref().map(|rate| Schedule::new(rate, phase.duration.0, None, None, Shard::WHOLE));
    let work_s = profile.consumer.as_ref().map_or(0.0, |it| it.work.mean().as_secs_f64());
    let workers_per_s = f64::from(profile.most_consumers()) / work_s;
    let (mut backlog, mut due) = (0, 0);
    for second in 0..seconds {
        let decay = if second < truth.fresh_s { 1.0 } else { truth.lasting_share };
        let cycle = if truth.has_cycle && plan.is_none() { 1.0 - (second % 60) as f64 / 110.0 } else { 1.0 };
        let most = (truth.capacity_per_s * decay * cycle).min(workers_per_s) as u64;
        let sent =
            plan.as_ref().map_or(most, |plan| plan.slots_within(Duration::from_secs(second + 1)) - due);
        let acknowledged = if truth.refuses { sent.min(most) } else { sent };
        let received = most.min(backlog + acknowledged);
        (backlog, due) = (backlog + acknowledged - received, due + sent);
        windows.push(Window {
            start_s: windows.len() as f64,
            sent,
            acknowledged,
            received,
            errors: sent - acknowledged,
            response_p95_us: Some(truth.round_trip_ms * 1e3),
            end_to_end_p95_us: Some(
                truth.round_trip_ms * 1e3 + (work_s + backlog as f64 / most.max(1) as f64) * 1e6,
            ),
            backlog: Some(backlog),
            ..Window::default()
        });
    }
}

fn level(count: u64, us: f64) -> Latency {
    Latency { count, min: us, mean: us, p50: us, p90: us, p95: us, p99: us, p999: us, p9999: us, max: us }
}

fn summary(truth: &Truth, phase: &Phase, windows: &[Window]) -> queuebench_model::Phase {
    let sum = |of: fn(&Window) -> u64| windows.iter().map(of).sum::<u64>();
    let (length_s, acknowledged) = (windows.len() as f64, sum(|it| it.acknowledged));
    let response_us = level(acknowledged, truth.round_trip_ms * 1e3);
    let mut summary = queuebench_model::Phase {
        timeline: phase.rate.as_ref().map(|_| timeline(truth, windows)),
        name: phase.name.clone(),
        model: if phase.rate.is_some() { record::Model::Open } else { record::Model::Closed },
        measured: true,
        start_s: windows[0].start_s,
        end_s: windows[0].start_s + length_s,
        offered_per_s: phase.rate.as_ref().map(|_| sum(|it| it.sent) as f64 / length_s),
        achieved_per_s: acknowledged as f64 / length_s,
        received_per_s: sum(|it| it.received) as f64 / length_s,
        errors: sum(|it| it.errors),
        unknown: 0,
        in_flight: phase.in_flight.map(u64::from),
        response_us,
        service_us: response_us,
        schedule_lag_us: level(acknowledged, 20.0),
        end_to_end_us: level(
            acknowledged,
            windows.iter().filter_map(|it| it.end_to_end_p95_us).fold(0.0, f64::max),
        ),
        ..Default::default()
    };
    if summary.fell_short() {
        summary.load_verdict = LoadVerdict::OfferedRateNotReached;
    }
    summary
}

/// The windows of a phase in twelve slices or more. Within its second, the backlog changes evenly.
fn timeline(truth: &Truth, windows: &[Window]) -> Timeline {
    let round_trip_us = truth.round_trip_ms * 1e3;
    let parts = 12_u64.div_ceil(windows.len() as u64);
    let track = Track { copies: 1, usual_wait_us: round_trip_us, ..Track::default() };
    let mut timeline = Timeline { responses: track.clone(), ..Timeline::default() };
    let mut deliveries = track;
    let mut before = 0;
    for window in windows {
        let after = window.backlog.unwrap_or(0);
        for part in 1..=parts {
            let share = |count: u64| count * part / parts - count * (part - 1) / parts;
            let end_s = (timeline.slices.len() + 1) as f64 / parts as f64;
            let waits = |wait_us: f64, done: u64, backlog: u64| Waits {
                count: share(window.acknowledged),
                min_us: wait_us,
                mean_us: wait_us,
                p95_us: wait_us,
                done: share(done),
                backlog,
                peak: backlog,
                peak_s: end_s,
            };
            let backlog = (before * (parts - part) + after * part) / parts;
            let wait_us = round_trip_us + backlog as f64 / window.received.max(1) as f64 * 1e6;
            timeline.responses.slices.push(waits(round_trip_us, window.acknowledged, 0));
            deliveries.slices.push(waits(wait_us, window.received, backlog));
            timeline.slices.push(Slice { end_s, due: share(window.sent) });
        }
        timeline.responses.done += window.acknowledged;
        deliveries.done += window.received;
        before = after;
    }
    Timeline { deliveries: Some(deliveries), ..timeline }
}

fn paused(truth: &Truth, start_s: f64, end_s: f64) -> Fault {
    let victim = Victim::Servers { names: truth.name.to_owned(), role: None };
    Fault { kind: FaultKind::Pause, victim, start_s, end_s: Some(end_s) }
}

/// The server answers nothing for the length of its outage, and then all at once.
fn pause(truth: &Truth, at: usize, trial: &mut Trial) {
    trial.faults.push(paused(truth, at as f64, at as f64 + 1.0));
    let silent = trial.series.windows.iter_mut().skip(at).take(truth.outage_s);
    let waiting: u64 = silent.map(|window| std::mem::take(&mut window.acknowledged)).sum();
    if let Some(after) = trial.series.windows.get_mut(at + truth.outage_s) {
        after.acknowledged += waiting;
    }
}

/// The subject answers nothing while any of the faults lasts. The trial has the time of each message, as a real one does.
fn pause_each_message(truth: &Truth, faults: &[ScheduledFault], trial: &mut Trial) {
    let periods: Vec<_> =
        faults.iter().map(|fault| fault.at.0..fault.at.0 + fault.duration.unwrap().0).collect();
    let mut times = MessageTimes { groups: 1, ..MessageTimes::default() };
    let parts = PartRecorder::new(vec![Route::Publishing { topic: 0 }], 1);
    let length = Duration::from_secs_f64(trial.phases[0].end_s);
    let messages = u32::try_from(trial.delivery.attempted).unwrap();
    for number in 0..messages {
        let due = length * number / messages;
        let taken = periods.iter().fold(due, |at, period| if period.contains(&at) { period.end } else { at });
        let answered = taken + Duration::from_secs_f64(truth.round_trip_ms / 1e3);
        times.send(nanos(due));
        times.acknowledge(nanos(due), nanos(answered));
        times.deliver(nanos(due), nanos(answered));
        parts.serve(0, None, nanos(due), nanos(answered));
    }
    times.parts = parts.finish();
    trial.faults.extend(
        periods.iter().map(|period| paused(truth, period.start.as_secs_f64(), period.end.as_secs_f64())),
    );
    trial.message_times = Some(times);
    measure_faults(trial);
}

fn strike(truth: &Truth, harm: Harm, trial: &mut Trial) {
    let delivery = &mut trial.delivery;
    match harm {
        Harm::Loss | Harm::Unreadable => {
            (delivery.lost, delivery.received) = (HARMED, delivery.received - HARMED);
            if harm == Harm::Unreadable {
                trial.not_received = std::mem::take(&mut trial.delivery.lost);
                trial.doubt = Some(queuebench_model::Doubt::Unreadable("no answer".to_owned()));
                trial.add_fact(Fact::Unproven("the server did not answer".to_owned()));
            } else if !truth.may_lose {
                trial.add_fact(Fact::anomaly(
                    ViolationKind::Lost,
                    format!("{HARMED} acknowledged messages were lost"),
                ));
            }
        }
        Harm::Duplicates => delivery.duplicated = HARMED,
        Harm::Rejections => {
            delivery.attempted += HARMED;
            delivery.rejected += HARMED;
            trial.phases[0].errors += HARMED;
            trial.add_server_limit(ServerLimit {
                what: "its limit on memory".to_owned(),
                setting: Some(SERVER_SETTING.to_owned()),
                log_lines: vec![SERVER_LOG.to_owned()],
            });
        }
        Harm::CutOff => {
            delivery.attempted += HARMED;
            delivery.unknown += HARMED;
            trial.phases[0].unknown += HARMED;
            trial.faults[0].kind = FaultKind::Kill;
        }
        Harm::Neighbour => {
            for phase in &mut trial.phases {
                phase.end_to_end_us = level(phase.end_to_end_us.count, 5e6);
                phase.schedule_lag_us.max = 5e6;
                phase.disturbance = Some(Metered { disturbed: true, ..Metered::default() });
            }
        }
        Harm::FullMachine => trial.cut_short = Some("the machine's disk was nearly full".to_owned()),
        Harm::Death | Harm::Crash | Harm::CtrlC => {}
    }
}

fn finished(subject: &str, trial: Trial) -> Box<Finished> {
    let result = ShardOutput {
        shard: Shard::WHOLE,
        trial_id: 0,
        subject: subject.to_owned(),
        promise: None,
        store: None,
        groups: 1,
        trial,
        ledger: Default::default(),
        started_ns: 0,
        partial: false,
        durability: Durability::ProcessCrash,
        server_settings: BTreeMap::new(),
        guarded_bytes: 0,
    };
    Box::new(Finished {
        beside: Vec::new(),
        result,
        histograms: Default::default(),
        usage: Default::default(),
        warnings: Vec::new(),
    })
}
