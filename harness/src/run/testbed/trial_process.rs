//! One pass of a profile over one subject: prepares the trial's process, runs it and collects its result.

use std::time::Duration;

use anyhow::Context as _;
use queuebench_model::{Gauge, Obstacle};
use queuebench_queue::Durability;
use queuebench_testcontainers::{Cores, Provisioner};
use tokio_util::sync::CancellationToken;

use super::benchmark::{Benchmark, RunOutput};
use super::{Testbed, external, reserve};
use crate::metrics::Metrics;
use crate::plan::mix;
use crate::profile::Profile;
use crate::run::trial::extension::LoadExtension;
use crate::run::trial::full_machine;
use crate::run::trial::meter::Meter;
use crate::run::trial::nodes::Nodes;
use crate::run::trial::remote::judge_throttling;
use crate::run::trial::services::{Services, TaskWatch};
use crate::run::trial::shards::{Finished, TrialContext, run_shards};
use crate::run::trial::timeline::Timeline;
use crate::shard::ShardSpec;
use crate::subject::pipeline::witness;
use crate::subject::{ClientSettings, Configured, Deployment, SubjectRequest, configure_at};
use crate::ui::TrialBar;
use crate::victim::Victim;

mod aftermath;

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
}

/// Runs one pass to its end.
pub(crate) async fn pass(
    testbed: &Testbed,
    benchmark: &Benchmark,
    pass: &TrialParams<'_>,
    bar: &TrialBar,
) -> anyhow::Result<Finished> {
    let stop = testbed.stop.child_token();
    let load = Box::pin(run(testbed, benchmark, pass, bar, &stop));
    let finished = match testbed.machines {
        Some(_) => load.await,
        None => reserve::guard(&testbed.servers, &benchmark.request, pass.profile, load, &stop, bar).await,
    };
    aftermath::name_ended(finished, testbed.servers.endpoints(&benchmark.request).running).await
}

async fn run(
    testbed: &Testbed,
    Benchmark { request, output, .. }: &Benchmark,
    pass: &TrialParams<'_>,
    bar: &TrialBar,
    stop: &CancellationToken,
) -> anyhow::Result<Finished> {
    let servers = &testbed.servers;
    let name = format!("qb-{}-{}-{}", output.short_id, short_name(request), pass.label);
    let Configured { mut client, json: mut config } =
        configure_at(request, pass.profile, &servers.endpoints(request), &name)?;
    let folder = format!("{}-{}", testbed.file_stem(request), pass.label);
    let logs = output.folder.join("logs");
    let mut services = None;
    let mut nodes = None;
    let mut queue = name.clone();
    match &mut client {
        ClientSettings::Pipeline { config: pipeline, strategy, witnesses } => {
            let endpoints = servers.endpoints(request);
            services = Some(Services::start(pipeline, *strategy, &endpoints, &name, &logs).await?);
            *witnesses = witness::queues(pipeline.queue, &endpoints, &name);
            config = client.to_json();
        }
        ClientSettings::Cluster(cluster) => {
            bar.remark(&format!("starting {} nodes", cluster.nodes));
            nodes = Some(Nodes::start(cluster, &name, servers.node_options(&name), servers.needs()).await?);
            config = client.to_json();
        }
        ClientSettings::Program(program) => {
            program.logs = Some(logs.join(&folder));
            queue.clone_from(&program.queue);
            config = client.to_json();
        }
        _ => {}
    }
    let trial_id = trial_id(output, request, &pass.label);
    let mut spec = ShardSpec {
        index: pass.index,
        position: pass.position,
        ..ShardSpec::new(request, config, pass.profile.clone(), load_seed(testbed.seed, pass.index), trial_id)
    };
    if testbed.machines.is_none() {
        spec.profile.fix_pacing_slack();
    }
    let scratch = output.folder.join("shards").join(&folder);
    let shards = if request.backend.takes_one_shard() { 1 } else { pass.profile.shards };
    if shards == 1 {
        spec.profile.gather_workers();
    }
    let sets = servers.breakable_children(request);
    // The last trial's faults may have left a replica behind.
    for (_, set) in &sets {
        stop.run_until_cancelled(set.until_in_sync()).await.transpose()?;
    }
    let seed = mix(testbed.seed, pass.index.into());
    let mut faults = pass.profile.timeline();
    let timeline = Timeline::new(&faults, sets, nodes.as_ref(), &queue, seed).stopped_by(stop);
    // A subject that is spared needs no witness queue and no extension.
    faults.retain(|fault| !fault.can_wipe() || timeline.has(fault));
    spec.profile.set_timeline(faults);
    let extension = LoadExtension::add_to(&mut spec.profile);
    let mut timeline = timeline.with_calm(extension.map(|extension| extension.calm).unwrap_or_default());
    timeline.add_own_faults(&pass.profile.timeline(), &testbed.user_code.faults);
    if Victim::is_possible(request.backend) {
        timeline.kill_clients(
            &pass.profile.timeline(),
            &Victim::new(spec.config.clone(), trial_id, pass.profile),
        );
    }
    let pids = || {
        let mut pids = servers.pids(request);
        pids.extend(services.iter().flat_map(Services::pids));
        pids.extend(nodes.iter().flat_map(Nodes::pids));
        pids
    };
    // Polling the services costs them a little, so only a soak test does it.
    let watched = pass.profile.judge_growth.then(|| services.as_ref().map(Services::watch_tasks)).flatten();
    let tasks = watched.as_ref().map(TaskWatch::count);
    let remote = match &testbed.machines {
        Some(machines) => Some(machines.prepare(&spec, shards, Some((request, &name))).await?),
        None => None,
    };
    // A short load is not worth the second that the idle rate takes.
    let is_long = !pass.is_warm_up && pass.profile.planned_duration() >= LONG_LOAD;
    let device = servers.data_device(request, is_long && remote.is_none()).await;
    let begin = if pass.is_warm_up { Metrics::begin_warm_up } else { Metrics::begin_trial };
    let has_consumers = request.backend.traits().has_consumers;
    let metrics = testbed.ui.metrics().map(|all| begin(all, &spec.subject, has_consumers, &spec.profile));
    let trial_context = TrialContext {
        bar,
        metrics: metrics.as_ref(),
        pids: &pids,
        tasks,
        device,
        timeline: &timeline,
        extension,
        stop,
        remote: remote.as_ref(),
        isolation: testbed.isolation,
        user_code: testbed.user_code.of_trial(&request.name, pass.is_warm_up),
        cores: Cores::beside(&servers.cores(request)),
    };
    // This machine's disturbance says nothing about shards on others.
    let start_meter =
        || Meter::start(own_servers(testbed, request, pass.profile, pids()), spec.profile.window_ns());
    let meter = testbed.machines.is_none().then(start_meter).transpose().context("starting the meter")?;
    let mut finished = run_shards(&spec, shards, &scratch, &trial_context).await;
    if let (Some(metrics), Ok(finished)) = (&metrics, &finished) {
        metrics.complete(spec.index, &finished.trial().phases, &finished.histograms);
    }
    if finished.is_err() {
        external::clean_up(testbed, request, &spec, &name).await;
    }
    if let Ok(Finished { result, usage, warnings, .. }) = &mut finished {
        if let Some(meter) = meter {
            meter.finish(&mut result.trial, result.started_ns);
            if trial_context.cores.is_none() {
                full_machine::judge(&mut result.trial.phases, &spec);
            }
        }
        if let Some(here) = &testbed.whereabouts {
            warnings.extend(judge_throttling(&mut result.trial, &here.machine));
        }
        name_children(&mut result.trial, request);
        usage.fill(&mut result.trial, result.started_ns);
        usage.list_missing(&mut result.trial, spec.embedded);
        let of_disk = result.trial.not_measured.obstacle(Gauge::DiskWrites);
        if let Some(obstacle @ (Obstacle::NoDevice | Obstacle::SharedDisk)) = of_disk {
            bar.note(&format!("the subject's disk writes are not known: {}", obstacle.words()));
        }
        // A pipeline's client cannot see the queue behind the gateway.
        if services.is_some() && Deployment::of(request).usual_durability() == Durability::NodeLoss {
            result.durability = queuebench_model::Durability::NodeLoss;
        }
        result.durability = servers.class_with_upgrades(request, pass.profile, result.durability);
        let may_lose = timeline.hits_replicas()
            && client.into_queue().is_some_and(|queue| queue.abilities().may_lose_in_failover);
        if timeline.exceeds(result.durability) || may_lose {
            crate::ledger::allow_loss(&mut result.trial);
        }
    }
    drop(watched);
    // Stop services and nodes cleanly, also when the trial failed.
    let mut problems = match services {
        Some(services) => services.stop().await,
        None => Vec::new(),
    };
    drop(timeline);
    // A service that has died explains the failure better than its client can.
    if let Some(problem) = problems.first() {
        finished = finished.context(problem.clone());
    }
    if let Some(nodes) = nodes {
        finished = aftermath::name_ended(finished, nodes.cluster().members().iter().collect()).await;
        problems.extend(nodes.stop().await);
    }
    let mut finished = finished?;
    finished.warnings.extend(problems);
    aftermath::keep_evidence(&mut finished, &spec, shards, &output.folder, &folder);
    if finished.result.store.is_some() {
        keep_history(output, &scratch, &folder)?;
    }
    // The shards' results are now in the record and the merged histograms.
    let _ = std::fs::remove_dir_all(&scratch);
    Ok(finished)
}

/// The trial knows the children of a composite only by their backends.
fn name_children(trial: &mut queuebench_model::Trial, request: &SubjectRequest) {
    for (holding, child) in trial.holdings.iter_mut().zip(request.children()) {
        holding.child = child.name;
    }
}

/// The subject's processes and those of the run's other servers; `None` if the subject may have more than `known`.
fn own_servers(
    testbed: &Testbed,
    request: &SubjectRequest,
    profile: &Profile,
    mut known: Vec<i32>,
) -> Option<Vec<i32>> {
    let running = testbed.servers.endpoints(request).running;
    let is_unseen =
        request.backend.finds_own_server() || running.iter().any(|server| server.pids().is_empty());
    // A container that a fault restarts has new processes, which do not descend from this one.
    let is_native =
        !running.is_empty() && running.iter().all(|server| server.provisioner() == Provisioner::Native);
    if is_unseen || !is_native && profile.has_faults() {
        return None;
    }
    known.extend(testbed.started.iter().flat_map(|other| testbed.servers.pids(other)));
    Some(known)
}

/// The history of a store's trial stays with the run, for `queuebench verify`.
fn keep_history(output: &RunOutput, scratch: &std::path::Path, name: &str) -> anyhow::Result<()> {
    let folder = output.folder.join("histories");
    std::fs::create_dir_all(&folder)?;
    std::fs::rename(scratch.join(crate::store::HISTORY_FILE), folder.join(format!("{name}.jsonl")))
        .context("keeping the history")
}

/// An id that differs between the passes of a run, and between runs.
fn trial_id(output: &RunOutput, request: &SubjectRequest, label: &str) -> u64 {
    let hash = |text: &str| text.bytes().fold(0, |hash, byte| mix(hash, u64::from(byte)));
    mix(mix(xxhash_rust::xxh3::xxh3_64(output.id.as_bytes()), hash(&request.name)), hash(label))
}

/// A subject's part in the names of its queues. PostgreSQL has the tightest limit on those.
fn short_name(request: &SubjectRequest) -> String {
    const LONGEST: usize = 16;
    let name = request.plain_name();
    if name.len() <= LONGEST {
        return name;
    }
    format!("{}-{:06x}", &name[..LONGEST - 7], xxhash_rust::xxh3::xxh3_64(name.as_bytes()) >> 40)
}

/// Each round draws its load anew, alike for all subjects. Otherwise an interval would show none of the load's chance.
fn load_seed(of_run: u64, round: u32) -> u64 {
    if round == 0 { of_run } else { mix(!of_run, round.into()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subject::Endpoints;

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
