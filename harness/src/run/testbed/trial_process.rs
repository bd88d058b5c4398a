//! A *pass* is one go of a profile over one subject: a trial, or a part of a warm-up. This module prepares its processes,
//! runs them and collects their result.
//!
//! A *subject* is a system under test. The *shards* are the processes that generate the load, and the *runner* is this
//! process. *Companions* are processes that live for one pass: the services of a pipeline, or the nodes of a cluster.
//! The *meter* measures how much other work on the machine disturbs the pass.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use futures_util::future::join_all;
use queuebench_harness::plan::mix;
use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{Deployment, SubjectRequest, configure_at};
use queuebench_model::{Fact, Gauge, Obstacle};
use queuebench_queue::Durability;
use queuebench_queue::guest::budget::Room;
use queuebench_testcontainers::{Cores, Provisioner};
use tokio_util::sync::CancellationToken;

use self::companions::Companions;
use super::benchmark::{Benchmark, RunOutput};
use super::{Testbed, external, reserve};
use crate::metrics::TrialMetrics;
use crate::run::trial::extension::LoadExtension;
use crate::run::trial::full_machine;
use crate::run::trial::meter::Meter;
use crate::run::trial::remote::judge_throttling;
use crate::run::trial::sampler::Device;
use crate::run::trial::services::TaskWatch;
use crate::run::trial::shards::{Finished, StoppedAtLimit, TrialContext, run_shards};
use crate::run::trial::timeline::Timeline;
use crate::run::trial::together::Together;
use crate::shard::{ShardOutput, ShardSpec};
use crate::ui::TrialBar;
use crate::victim::Victim;

mod aftermath;
mod companions;

/// The idle rate of the disk is measured only before a load of at least this length.
const LONG_LOAD: Duration = Duration::from_secs(5);

/// The parameters of one pass.
#[derive(Debug)]
pub(crate) struct TrialParams<'a> {
    /// Unique among the passes over this subject; part of the names of what it creates on servers.
    pub(crate) label: String,
    /// The round, from 0.
    pub(crate) index: u32,
    /// Place in the order of the round, from 0.
    pub(crate) position: u32,
    /// Whether the record leaves it out.
    pub(crate) is_warm_up: bool,
    /// The load.
    pub(crate) profile: &'a Profile,
    /// The load of each workload that runs beside it, in the order of the benchmark's.
    pub(crate) beside: &'a [Profile],
}

/// Runs one pass, and notes in its result any server that ended by itself. A load on this machine is ended early if it
/// would fill the disk or the memory. An external server on which a load was stopped at a limit gets no further pass.
pub(crate) async fn run_pass(
    testbed: &Testbed,
    benchmark: &Benchmark,
    pass: &TrialParams<'_>,
    bar: &TrialBar,
) -> anyhow::Result<Finished> {
    let request = &benchmark.request;
    if let Some(earlier) = testbed.stopped_at_limit(request) {
        return Err(StoppedAtLimit(format!("it got no load, since earlier in this run {earlier}")).into());
    }
    // With a token of its own, this pass can be ended without stopping the run.
    let stop = testbed.stop.child_token();
    let queue_name = queue_name(benchmark, pass);
    let load = Box::pin(run_with_companions(testbed, benchmark, pass, bar, &stop));
    let finished = match testbed.machines {
        Some(_) => load.await,
        None => reserve::guard(&testbed.servers, request, pass.profile, load, &stop, bar).await,
    };
    if let Ok(first) = &finished {
        for workload in std::iter::once(first).chain(&first.beside) {
            testbed.sent_bytes.add(request, workload.result.guarded_bytes);
        }
    }
    if finished.is_err() {
        Box::pin(external::clean_up_pipeline(testbed, request, pass.profile, &queue_name)).await;
    }
    if let Err(failure) = &finished
        && let Some(stopped) = external::stop_in(testbed, request, failure)
    {
        testbed.full_servers.add(request, &external::given_kinds(testbed, request), &stopped);
        return Err(stopped.into());
    }
    aftermath::note_ended_servers(finished, testbed.servers.endpoints(request).running).await
}

/// The name of the queues or keys that a pass creates on the servers. The record of each workload has an id of its own.
fn queue_name(benchmark: &Benchmark, pass: &TrialParams<'_>) -> String {
    format!("qb-{}-{}-{}", benchmark.output.short_id, short_name(&benchmark.request), pass.label)
}

/// Starts the companions that the pass needs, runs the load of each workload, and stops the companions again. Of the shards'
/// files, it keeps only the evidence about faulty messages and a store's history.
async fn run_with_companions(
    testbed: &Testbed,
    benchmark: &Benchmark,
    pass: &TrialParams<'_>,
    bar: &TrialBar,
    stop: &CancellationToken,
) -> anyhow::Result<Finished> {
    let Benchmark { request, output, .. } = benchmark;
    let file_name = format!("{}-{}", testbed.file_stem(request), pass.label);
    let logs = output.folder.join("logs");
    let name = queue_name(benchmark, pass);
    let (companions, config) =
        Companions::start(testbed, request, pass.profile, &name, &logs, &file_name, bar).await?;

    let seed = load_seed(testbed.seed, pass.index);
    let mut workloads = vec![Workload::new(testbed, benchmark, pass, pass.profile, config, seed, &file_name)];
    // Only queues have several workloads, and they have no companions.
    for ((other, profile), number) in benchmark.beside.iter().zip(pass.beside).zip(1..) {
        let endpoints = testbed.servers.endpoints(&other.request);
        let config = configure_at(&other.request, profile, &endpoints, &queue_name(other, pass))?.json;
        // With one seed, the random arrivals of two workloads would coincide.
        workloads.push(Workload::new(testbed, other, pass, profile, config, mix(seed, number), &file_name));
    }
    let load =
        Load { testbed, request, pass, companions: &companions, shards: pass.profile.shards, bar, stop };
    let finished = Box::pin(load.run(&mut workloads)).await;

    let mut first = companions.stop(finished).await?;
    let mut others = std::mem::take(&mut first.beside);
    for (finished, workload) in std::iter::once(&mut first).chain(&mut others).zip(&workloads) {
        let Workload { spec, scratch, output, .. } = workload;
        aftermath::keep_evidence(finished, spec, pass.profile.shards, &output.folder, &file_name);
        if finished.result.store.is_some() {
            keep_history(output, scratch, &file_name)?;
        }
        // The shards' results are now in the record and the merged histograms.
        let _ = std::fs::remove_dir_all(scratch);
    }
    first.beside = others;
    Ok(first)
}

/// One workload of a pass. Most passes have only one.
struct Workload<'a> {
    spec: ShardSpec,
    /// The name of the queues or keys that it creates on the servers.
    name: String,
    /// Where its shards write.
    scratch: PathBuf,
    output: &'a RunOutput,
}

impl<'a> Workload<'a> {
    fn new(
        testbed: &Testbed,
        benchmark: &'a Benchmark,
        pass: &TrialParams<'_>,
        profile: &Profile,
        config: serde_json::Value,
        seed: u64,
        file_name: &str,
    ) -> Self {
        let Benchmark { request, output, .. } = benchmark;
        let trial_id = trial_id(output, request, &pass.label);
        let mut spec = ShardSpec::new(request, config, profile.clone(), seed, trial_id);
        let room = Room { stated: testbed.stated_room, taken_before: testbed.sent_bytes.most_of(request) };
        spec.guard(request, &external::given_kinds(testbed, request), room);
        spec.index = pass.index;
        spec.position = pass.position;
        if testbed.machines.is_none() {
            // Measure the default pacing slack once here, or each shard would measure its own. Load machines do so
            // themselves.
            spec.profile.fix_pacing_slack();
        }
        let scratch = output.folder.join("shards").join(file_name);
        Self { spec, name: queue_name(benchmark, pass), scratch, output }
    }
}

/// The load of one pass, once all that it needs is running.
struct Load<'a> {
    testbed: &'a Testbed,
    request: &'a SubjectRequest,
    pass: &'a TrialParams<'a>,
    companions: &'a Companions,
    shards: u16,
    bar: &'a TrialBar,
    stop: &'a CancellationToken,
}

/// What all workloads of a pass share.
struct Shared<'a> {
    timeline: Timeline<'a>,
    extension: Option<LoadExtension>,
    device: Option<Device>,
    together: Option<Together>,
}

impl<'a> Load<'a> {
    /// Runs all `workloads` at the same time. Returns the result of the first, which has those of the others.
    async fn run(&self, workloads: &mut [Workload<'_>]) -> anyhow::Result<Finished> {
        let Self { testbed, request, pass, stop, .. } = *self;
        let is_among_others = pass.profile.among.is_some();
        let together = is_among_others.then(|| Together::new(workloads.len(), stop));
        let (timeline, extension) = self.plan_faults(workloads).await?;
        // Measuring how much the idle disk writes takes a second, which is not worth it before a short load.
        let is_long = !pass.is_warm_up && pass.profile.planned_duration() >= LONG_LOAD;
        let is_wanted = is_long && testbed.machines.is_none() && !is_among_others;
        let device = testbed.servers.data_device(request, is_wanted).await;
        let shared = &Shared { timeline, extension, device, together };

        let running = workloads.iter_mut().enumerate().map(|(index, workload)| async move {
            let finished = Box::pin(self.run_workload(workload, shared, index == 0)).await;
            if finished.is_err()
                && let Some(together) = &shared.together
            {
                together.stop.cancel();
            }
            finished
        });
        let mut all = join_all(running).await.into_iter().collect::<anyhow::Result<Vec<_>>>()?;
        let first = all.remove(0);
        Ok(Finished { beside: all, ..first })
    }

    /// Runs the shards of one workload, and watches the servers and the machine meanwhile. The workload that `leads` is the
    /// first or only one.
    async fn run_workload(
        &self,
        workload: &mut Workload<'_>,
        shared: &Shared<'_>,
        leads: bool,
    ) -> anyhow::Result<Finished> {
        let Self { testbed, request, pass, companions, shards, bar, stop } = *self;
        let Workload { spec, name, scratch, .. } = workload;
        let Shared { timeline, extension, device, together } = shared;
        let servers = &testbed.servers;
        let pids = || [servers.pids(request), companions.pids()].concat();
        // Polling the services for their number of tasks costs them a little, so only a soak test (`judge_growth`) does
        // it.
        let watched = if pass.profile.judge_growth { companions.watch_tasks() } else { None };
        let remote = match &testbed.machines {
            Some(machines) => Some(machines.prepare(spec, shards, Some((request, name))).await?),
            None => None,
        };
        let metrics = self.begin_metrics(spec);
        let context = TrialContext {
            bar,
            metrics: metrics.as_ref(),
            pids: &pids,
            tasks: watched.as_ref().map(TaskWatch::count),
            device: device.clone(),
            timeline,
            extension: *extension,
            stop: together.as_ref().map_or(stop, |together| &together.stop),
            remote: remote.as_ref(),
            isolation: testbed.isolation,
            user_code: testbed.user_code.of_trial(&request.name, pass.is_warm_up),
            // If the servers are confined to some cores, the shards get the others.
            cores: Cores::beside(&servers.cores(request)),
            together: together.as_ref(),
            leads,
        };
        // This machine's disturbance says nothing about shards on others.
        let meter = if testbed.machines.is_none() {
            let server_pids = all_server_pids(testbed, request, pass.profile, pids());
            Some(Meter::start(server_pids, spec.profile.window_ns()).context("starting the meter")?)
        } else {
            None
        };
        let mut finished = match run_shards(spec, shards, scratch, &context).await {
            Ok(finished) => finished,
            Err(failure) => {
                external::clean_up(testbed, request, spec, name).await;
                return Err(failure);
            }
        };
        if let Some(metrics) = &metrics {
            metrics.complete(spec.index, &finished.trial().phases, &finished.histograms);
        }
        if let Some(meter) = meter {
            meter.finish(&mut finished.result.trial, finished.result.started_ns);
            if context.cores.is_none() {
                // The shards shared the servers' cores, so mark the phases in which they took CPU that a server needed.
                full_machine::judge(&mut finished.result.trial.phases, spec);
            }
        }
        self.add_usage(&mut finished, spec);
        self.add_promise(&mut finished.result, timeline);
        Ok(finished)
    }

    /// Begins the live metrics of this pass. Returns `None` if the run has no `--metrics`.
    fn begin_metrics(&self, spec: &ShardSpec) -> Option<TrialMetrics> {
        let metrics = self.testbed.ui.metrics()?;
        let has_consumers = self.request.backend.traits().has_consumers;
        Some(if self.pass.is_warm_up {
            metrics.begin_warm_up(&spec.subject, has_consumers, &spec.profile)
        } else {
            metrics.begin_trial(&spec.subject, has_consumers, &spec.profile)
        })
    }

    /// Returns the timeline of the faults that the runner will inject, and an extension of the load if those faults may
    /// outlast it. It also removes from the workloads' profiles the faults that restart a server but cannot hit this
    /// subject.
    async fn plan_faults(
        &self,
        workloads: &mut [Workload<'_>],
    ) -> anyhow::Result<(Timeline<'a>, Option<LoadExtension>)> {
        let Self { testbed, request, pass, companions, stop, .. } = *self;
        let sets = testbed.servers.breakable_children(request);
        // Wait for replicas that the last trial's faults have left behind to catch up.
        for (_, set) in &sets {
            stop.run_until_cancelled(set.until_in_sync()).await.transpose()?;
        }
        let seed = mix(testbed.seed, pass.index.into());
        let timeline =
            Timeline::new(&pass.profile.faults, sets, companions.nodes.as_ref(), &companions.queue, seed)
                .stopped_by(stop);
        let mut extension = None;
        for Workload { spec, .. } in workloads.iter_mut() {
            // For a fault that restarts a server, the shards set up a control queue that shows lost data, and may extend
            // the load. Neither is needed if the fault cannot hit this subject.
            spec.profile.faults.retain(|fault| !fault.can_wipe() || timeline.has(fault));
            extension = LoadExtension::add_to(&mut spec.profile);
        }
        // An extended load goes on undisturbed for the time `calm` after an upgrade and after the last fault.
        let mut timeline = timeline.with_calm(extension.map(|extension| extension.calm).unwrap_or_default());
        // Add the faults that are functions in the user's load test.
        timeline.add_own_faults(&pass.profile.faults, &testbed.user_code.faults);
        // A fault that kills a client hits an extra process, the victim, since the trial's own clients must survive.
        if Victim::is_possible(request.backend) {
            for Workload { spec, .. } in &*workloads {
                let victim = Victim::new(spec.config.clone(), spec.trial_id, &spec.profile);
                timeline.add_client_kills(&spec.profile, &victim);
            }
        }
        Ok((timeline, extension))
    }

    /// Adds to a trial the CPU, memory and disk use that the runner has sampled, and notes what could not be measured.
    fn add_usage(&self, finished: &mut Finished, spec: &ShardSpec) {
        let Finished { result, usage, warnings, .. } = finished;
        // This process runs a command for another machine, perhaps in a pod whose CPU limit has throttled the load.
        if let Some(here) = &self.testbed.whereabouts {
            warnings.extend(judge_throttling(&mut result.trial, &here.machine));
        }
        name_children(&mut result.trial, self.request);
        usage.fill(&mut result.trial, result.started_ns);
        if spec.profile.among.is_some() && !spec.embedded {
            forget_costs(&mut result.trial);
        }
        usage.list_missing(&mut result.trial, spec.embedded);
        let why_no_disk_writes = result.trial.not_measured.obstacle(Gauge::DiskWrites);
        if let Some(obstacle @ (Obstacle::NoDevice | Obstacle::SharedDisk)) = why_no_disk_writes {
            self.bar.note(&format!("the system's disk writes are not known: {}", obstacle.words()));
        }
    }

    /// Corrects the result's durability (what an acknowledged message survives), and notes if the faults went beyond
    /// it. A loss then breaks no guarantee.
    fn add_promise(&self, result: &mut ShardOutput, timeline: &Timeline<'_>) {
        let Self { testbed, request, pass, companions, .. } = *self;
        // A pipeline's client cannot see that the queue behind the gateway is replicated, so take that from the
        // deployment.
        if companions.has_pipeline()
            && Deployment::from_request(request).usual_durability() == Durability::NodeLoss
        {
            result.durability = queuebench_model::Durability::NodeLoss;
        }
        result.durability = testbed.servers.class_with_upgrades(request, pass.profile, result.durability);
        let has_lossy_failover = timeline.hits_replicas() && companions.may_lose_in_failover;
        if timeline.exceeds(result.durability) || has_lossy_failover {
            result.trial.add_fact(Fact::FaultBeyondPromise);
        }
    }
}

/// Takes out what a message costs the server, which has worked for other workloads too. Its memory and its cores stay.
fn forget_costs(trial: &mut queuebench_model::Trial) {
    let usage = &mut trial.resources.subject;
    usage.cpu_us_per_message = None;
    usage.disk_written_bytes = None;
    usage.network_bytes = None;
    for phase in &mut trial.phases {
        phase.cost = queuebench_model::Cost::default();
    }
    for gauge in [Gauge::Cpu, Gauge::DiskWrites, Gauge::NetworkBytes] {
        trial.not_measured.add(gauge, Obstacle::OtherWorkloads);
    }
}

/// Gives the children of a composite (a subject that writes to several queues) the names that the user chose. The trial
/// knows them only by their backends.
fn name_children(trial: &mut queuebench_model::Trial, request: &SubjectRequest) {
    for (holding, child) in trial.holdings.iter_mut().zip(request.children()) {
        holding.child = child.name;
    }
}

/// Returns the process ids of all servers of the run: `of_subject`, and those of the other subjects. The meter counts
/// every other process as a disturbance. So this returns `None` if the subject may have processes that cannot be
/// listed.
fn all_server_pids(
    testbed: &Testbed,
    request: &SubjectRequest,
    profile: &Profile,
    of_subject: Vec<i32>,
) -> Option<Vec<i32>> {
    let running = testbed.servers.endpoints(request).running;
    if request.backend.finds_own_server() || running.iter().any(|server| server.pids().is_empty()) {
        return None;
    }
    // A container that a fault restarts has new processes, which do not descend from this one.
    let is_native =
        !running.is_empty() && running.iter().all(|server| server.provisioner() == Provisioner::Native);
    if !is_native && profile.has_faults() {
        return None;
    }
    let mut pids = of_subject;
    for started in &testbed.started {
        pids.extend(testbed.servers.pids(started));
    }
    Some(pids)
}

/// Moves the history of a store's operations from `scratch` into the run's folder, for `queuebench verify`.
fn keep_history(output: &RunOutput, scratch: &Path, name: &str) -> anyhow::Result<()> {
    let folder = output.folder.join("histories");
    std::fs::create_dir_all(&folder)?;
    std::fs::rename(
        scratch.join(queuebench_stores::store::HISTORY_FILE),
        folder.join(format!("{name}.jsonl")),
    )
    .context("keeping the history")
}

/// An id that differs between the passes of a run, and between runs.
fn trial_id(output: &RunOutput, request: &SubjectRequest, label: &str) -> u64 {
    let of_run = xxhash_rust::xxh3::xxh3_64(output.id.as_bytes());
    let of_subject = mix(of_run, hash_text(&request.name));
    mix(of_subject, hash_text(label))
}

fn hash_text(text: &str) -> u64 {
    text.bytes().fold(0, |hash, byte| mix(hash, u64::from(byte)))
}

/// Returns the subject's name as it appears in the names of its queues. PostgreSQL has the tightest limit on those, so
/// a long name is cut and ends in a hash.
fn short_name(request: &SubjectRequest) -> String {
    const LONGEST: usize = 16;
    const HASH_DIGITS: usize = 6;
    let name = request.plain_name();
    if name.len() <= LONGEST {
        return name;
    }
    let hash = format!("{:016x}", xxhash_rust::xxh3::xxh3_64(name.as_bytes()));
    format!("{}-{}", &name[..LONGEST - HASH_DIGITS - 1], &hash[..HASH_DIGITS])
}

/// Returns the seed of a round's random load, given the run's seed. All subjects of a round get the same load. Each
/// round gets another, so that confidence intervals include the load's own randomness.
fn load_seed(of_run: u64, round: u32) -> u64 {
    if round == 0 { of_run } else { mix(!of_run, round.into()) }
}

#[cfg(test)]
mod tests {
    use queuebench_harness::subject::Endpoints;

    use super::*;

    #[test]
    fn the_first_round_has_the_seed_of_the_run_and_each_later_one_its_own() {
        let seeds = [0, 1, 2].map(|round| load_seed(7, round));
        assert_eq!(seeds[0], 7);
        assert!(seeds[1] != seeds[0] && seeds[2] != seeds[0] && seeds[2] != seeds[1], "{seeds:?}");
    }

    #[test]
    fn long_subject_names_give_distinct_tables_that_postgres_takes() {
        let profile = Profile::load("smoke", |_| ()).unwrap();
        let [a, b] = ["a", "b"].map(|end| {
            let mut request = SubjectRequest::new("postgres", &profile, None).unwrap();
            request.name = "postgres-".repeat(6) + end;
            let name = format!("qb-123456-{}-curve-150", short_name(&request));
            let endpoints = Endpoints { running: Vec::new(), external: Vec::new() };
            configure_at(&request, &profile, &endpoints, &name).unwrap().json
        });
        assert_ne!(a, b);
    }
}
