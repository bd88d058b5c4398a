//! `--on` and its options: the machines that generate the load.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use queuebench_testcontainers::{External, Server, Via};
use serde::{Deserialize, Serialize};

use super::options::RunOptions;
use super::record::uuid_seed;
use super::{Experiment, Point, Task, Usage, quoted};
use crate::profile::Profile;
use crate::program::runtime;
use crate::run::trial::remote::protocol::command::{KEEPING, NAME_PREFIX};
use crate::shard::files_of;
use crate::subject::{Deployment, Part, Replicas, SubjectRequest};
use crate::units::Span;
use kubectl::Kubectl;
use manifest::JobOptions;
use ssh::Ssh;

pub(crate) mod kubectl;
mod left_behind;
pub(crate) mod manifest;
pub(crate) mod ssh;

/// Where a run's shards go.
pub(crate) struct Placement {
    pub(crate) platform: Platform,
    /// That of its Job, and of a whole command's folder.
    pub(crate) name: String,
    pub(crate) shards: u16,
    /// The program on those machines.
    pub(crate) program: String,
    /// The servers' addresses as the user wrote them.
    pub(crate) addresses: Vec<(Server, String)>,
    pub(crate) start_timeout: Duration,
    pub(crate) runner_timeout: Duration,
    pub(crate) clock_tolerance: Option<Duration>,
    /// Present if one machine runs all of it.
    pub(crate) whole: Option<WholeCommand>,
    /// Names the credentials that those machines do not get.
    pub(crate) warning: Option<String>,
}

impl Placement {
    /// How long the runner tries to reach a machine again. A run that has stopped meanwhile is still worth fetching.
    pub(crate) fn return_limit(&self) -> Duration {
        self.runner_timeout.max(RUNNER_TIMEOUT)
    }
}

/// A command line, with the files that it reads and the most bytes that it takes of each.
pub(crate) struct WholeCommand {
    pub(crate) words: Vec<OsString>,
    pub(crate) files: Vec<(PathBuf, u64)>,
}

/// Where a command runs, as its runner knows it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Whereabouts {
    /// Like `ssh`.
    pub(crate) platform: String,
    /// Like `host load1`.
    pub(crate) machine: String,
}

pub(crate) enum Platform {
    Kubernetes { kubectl: Kubectl, manifest: serde_json::Value },
    Ssh(Ssh),
}

const START_TIMEOUT: Duration = Duration::from_secs(120);
const RUNNER_TIMEOUT: Duration = Duration::from_secs(120);
/// A shorter one would end a run whose runner is only busy.
const RUNNER_TIMEOUT_MIN: Duration = Duration::from_secs(5);
const LONGEST_EXAMINING: Duration = Duration::from_secs(600);
/// The workflow of a release sets it.
const RELEASED_IMAGE: Option<&str> = option_env!("QUEUEBENCH_IMAGE");

#[derive(Debug, Default)]
pub(crate) struct PlacementOptions {
    pub(crate) on: Option<On>,
    pub(crate) image: Option<String>,
    pub(crate) context: Option<String>,
    pub(crate) namespace: Option<String>,
    pub(crate) secret: Vec<String>,
    pub(crate) pod_template: Option<PathBuf>,
    pub(crate) start_timeout: Option<Span>,
    pub(crate) runner_timeout: Option<Span>,
    pub(crate) ssh_config: Option<PathBuf>,
    pub(crate) remote_program: Option<String>,
    pub(crate) clock_tolerance: Option<Span>,
    /// The words of the request, if it is this process's command line. No flag sets this, nor the two that follow.
    pub(crate) command_line: Option<Vec<OsString>>,
    pub(super) profile_file: Option<PathBuf>,
    /// Present on the machine that runs a runner's whole command.
    pub(crate) whereabouts: Option<Whereabouts>,
}

#[derive(Clone, Debug)]
pub(crate) enum On {
    Kubernetes,
    Ssh(Vec<String>),
}

pub(crate) fn parse_on(text: &str) -> Result<On, String> {
    if text == "kubernetes" {
        return Ok(On::Kubernetes);
    }
    let hosts = text.strip_prefix("ssh:").ok_or("want `kubernetes` or `ssh:HOST,HOST`")?.split(',');
    let is_plain = |c: char| c.is_alphanumeric() || "-_.@:[]%".contains(c);
    match hosts.clone().find(|host| host.is_empty() || host.starts_with('-') || !host.chars().all(is_plain)) {
        Some(host) => Err(format!("`{host}` is not a host; want HOST, USER@HOST or USER@HOST:PORT")),
        None => Ok(On::Ssh(hosts.map(str::to_owned).collect())),
    }
}

impl PlacementOptions {
    /// The flags that were given, each with its value and the platform that it is for.
    fn given(&self) -> impl Iterator<Item = (&'static str, String, Option<&'static str>)> {
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let on = self.on.as_ref().map(|on| match on {
            On::Kubernetes => "kubernetes".to_owned(),
            On::Ssh(hosts) => format!("ssh:{}", hosts.join(",")),
        });
        let kubernetes = Some("kubernetes");
        let flags = [
            ("on", on, None),
            ("image", self.image.clone(), kubernetes),
            ("context", self.context.clone(), kubernetes),
            ("namespace", self.namespace.clone(), kubernetes),
            ("pod-template", path(&self.pod_template), kubernetes),
            ("start-timeout", self.start_timeout.map(|span| span.to_string()), kubernetes),
            ("runner-timeout", self.runner_timeout.map(|span| span.to_string()), None),
            ("ssh-config", path(&self.ssh_config), Some("ssh")),
            ("remote-program", self.remote_program.clone(), None),
            ("clock-tolerance", self.clock_tolerance.map(|span| span.to_string()), None),
        ];
        let secrets = self.secret.iter().map(move |name| ("secret", name.clone(), kubernetes));
        flags.into_iter().filter_map(|(flag, value, platform)| Some((flag, value?, platform))).chain(secrets)
    }

    pub(crate) fn is_remote(&self) -> bool {
        self.on.is_some()
    }

    fn runs_whole(&self, shards: u16) -> bool {
        self.is_remote() && shards == 1 && self.command_line.is_some()
    }

    fn check(&self) -> Result<(), Usage> {
        let Some(on) = &self.on else {
            return self
                .given()
                .next()
                .map_or(Ok(()), |(flag, ..)| Err(Usage::new(format!("--{flag} needs --on"))));
        };
        if self.runner_timeout.is_some_and(|span| !(RUNNER_TIMEOUT_MIN..=KEEPING).contains(&span.0)) {
            return Err(Usage::new("--runner-timeout must be 5s to 24h"));
        }
        let other = if matches!(on, On::Kubernetes) { "ssh" } else { "kubernetes" };
        let misplaced = self.given().find(|(.., platform)| *platform == Some(other));
        misplaced.map_or(Ok(()), |(flag, ..)| Err(Usage::new(format!("--{flag} is for --on {other}"))))
    }

    /// One machine that only examines these servers; `None` for this machine.
    pub(crate) fn for_examining(&self, servers: &[(Server, External)]) -> anyhow::Result<Option<Placement>> {
        self.check()?;
        let Some(on) = &self.on else { return Ok(None) };
        let addresses = Vec::from_iter(servers.iter().map(|(server, at)| (*server, at.address.clone())));
        Ok(Some(Placement {
            warning: left_behind::warning(on, &addresses, &[]),
            ..self.place(on, 1, LONGEST_EXAMINING)?
        }))
    }

    /// The machine on which an earlier runner has started the run `name`.
    pub(crate) fn of_run(&self, on: &On, name: &str) -> Result<Placement, Usage> {
        self.check()?;
        if !name.strip_prefix(NAME_PREFIX).is_some_and(|rest| rest.chars().all(|c| c.is_ascii_hexdigit())) {
            return Err(Usage::new(format!(
                "`{name}` is not the name of a run; want one like queuebench-1a2b3c4d, which its runner printed"
            )));
        }
        if matches!(on, On::Ssh(hosts) if hosts.len() > 1) {
            return Err(Usage::new("--on: want one host; a run on several ends with its runner"));
        }
        Ok(self.placement(on, name.to_owned(), 1))
    }

    /// Machines without anything to do yet. A Job is ended after `deadline`.
    fn place(&self, on: &On, shards: u16, deadline: Duration) -> anyhow::Result<Placement> {
        let name = format!("{NAME_PREFIX}{:08x}", uuid_seed() >> 32);
        let mut placement = self.placement(on, name, shards);
        if let Platform::Kubernetes { kubectl, manifest } = &mut placement.platform {
            let job = JobOptions {
                name: &placement.name,
                shards,
                image: self.image.as_deref().or(RELEASED_IMAGE),
                program: &placement.program,
                secrets: &self.secret,
                pod_template: self.pod_template.as_deref(),
                start_timeout: placement.start_timeout,
                deadline,
            };
            *manifest = runtime()?
                .block_on(job.manifest(kubectl))
                .map_err(|error| Usage::new(format!("{error:#}")))?;
        }
        Ok(placement)
    }

    /// A Job has no manifest yet.
    fn placement(&self, on: &On, name: String, shards: u16) -> Placement {
        let platform = match on {
            On::Ssh(hosts) => Platform::Ssh(Ssh { hosts: hosts.clone(), config: self.ssh_config.clone() }),
            On::Kubernetes => Platform::Kubernetes {
                kubectl: Kubectl { context: self.context.clone(), namespace: self.namespace.clone() },
                manifest: serde_json::Value::Null,
            },
        };
        Placement {
            platform,
            name,
            shards,
            program: self.remote_program.as_deref().unwrap_or("queuebench").to_owned(),
            addresses: Vec::new(),
            start_timeout: self.start_timeout.map_or(START_TIMEOUT, |span| span.0),
            runner_timeout: self.runner_timeout.map_or(RUNNER_TIMEOUT, |span| span.0),
            clock_tolerance: self.clock_tolerance.map(|span| span.0),
            whole: None,
            warning: None,
        }
    }

    /// Whether a server's address may be among the pods' variables, which the runner cannot read.
    pub(super) fn may_have_addresses_in_pods(&self) -> bool {
        self.whereabouts.is_none() && (!self.secret.is_empty() || self.pod_template.is_some())
    }

    /// These options in the command that repeats a run.
    pub(crate) fn words(&self) -> String {
        self.given().map(|(flag, value, _)| format!(" --{flag} {}", quoted(&value))).collect()
    }
}

/// Checks the flags against each other. Without a number of shards, each host gets one.
pub(super) fn check_flags(options: &RunOptions, profile: &mut Profile) -> anyhow::Result<()> {
    options.placement.check()?;
    if let Some(On::Ssh(hosts)) = &options.placement.on
        && options.shards.is_none()
        && profile.shards == 1
    {
        profile.shards = hosts.len().try_into().unwrap_or(u16::MAX);
        profile.check()?;
    }
    Ok(())
}

/// The number of machines.
fn most_shards(points: &[Point]) -> u16 {
    points.iter().map(|point| point.profile.shards).max().unwrap_or(1)
}

/// Refuses what the agents of several shards cannot do, and a host without a shard.
pub(super) fn check_shards(options: &RunOptions, points: &[Point], task: &Task) -> Result<(), Usage> {
    let (flags, shards) = (&options.placement, most_shards(points));
    let one = match &flags.on {
        None => return Ok(()),
        Some(On::Ssh(hosts)) if hosts.len() > shards.into() => {
            let (idle, count) = (&hosts[usize::from(shards)], hosts.len());
            return Err(Usage::new(format!("--on: {idle} would get no shard; want --shards {count}")));
        }
        Some(On::Ssh(_)) => "give --on one host",
        Some(On::Kubernetes) => "give --shards 1",
    };
    if flags.whereabouts.is_some() || flags.runs_whole(shards) {
        return Ok(());
    }
    for Point { profile, subjects, .. } in points {
        if let Some(fault) = profile.timeline().first().filter(|_| matches!(task, Task::Rounds)) {
            return Err(Usage::new(format!(
                "--on injects no faults with several shards, and this run has one: {fault}; {one}"
            )));
        }
        let is_shared =
            |it: &&SubjectRequest| it.backend.traits().has_queue_clients || it.backend.is_service();
        if let Some(SubjectRequest { name, .. }) = subjects.iter().find(|it| !is_shared(it)) {
            return Err(Usage::new(format!("one process loads {name}, so it takes one machine; {one}")));
        }
    }
    Ok(())
}

/// The files that a whole command reads. `draft` is the profile before the flags changed it.
pub(super) fn files(options: &RunOptions, draft: &Profile, points: &[Point]) -> Vec<(PathBuf, u64)> {
    if !options.placement.runs_whole(most_shards(points)) {
        return Vec::new();
    }
    let whole = options.placement.profile_file.clone().into_iter().chain(options.gates.files());
    let mut files = Vec::from_iter(whole.map(|path| (path, u64::MAX)));
    for mut profile in points.iter().map(|point| point.profile.clone()) {
        files.extend(files_of(&mut profile).map(|(path, limit)| (path.clone(), limit)));
    }
    // A flag may replace a file that does not exist.
    let mut draft = draft.clone();
    files.extend(
        files_of(&mut draft).filter(|(path, _)| path.is_file()).map(|(path, limit)| (path.clone(), limit)),
    );
    files
}

/// Where an experiment runs; `None` for this machine.
pub(super) fn read(
    options: &RunOptions,
    experiment: &Experiment,
    addresses: Vec<(Server, String)>,
    files: Vec<(PathBuf, u64)>,
) -> anyhow::Result<Option<Placement>> {
    let flags = &options.placement;
    let Some(on) = flags.on.as_ref().filter(|_| flags.whereabouts.is_none()) else { return Ok(None) };
    let shards = most_shards(&experiment.points);
    let words = flags.command_line.clone().filter(|_| flags.runs_whole(shards));
    let whole = words.map(|words| WholeCommand { words, files });
    let warning = left_behind::warning(on, &addresses, &experiment.subjects);
    let deadline =
        longest_run(experiment).saturating_add(if whole.is_some() { KEEPING } else { Duration::ZERO });
    Ok(Some(Placement { addresses, whole, warning, ..flags.place(on, shards, deadline)? }))
}

/// The address of each server that the subjects need, unless the pods may have it. Empty without `--on`.
pub(super) fn addresses(
    options: &RunOptions,
    subjects: &[SubjectRequest],
) -> Result<Vec<(Server, String)>, Usage> {
    if !options.placement.is_remote() {
        return Ok(Vec::new());
    }
    if options.via != Via::Auto {
        return Err(Usage::new("--on starts no servers, so it takes --at and not --via"));
    }
    let mut addresses = Vec::new();
    for subject @ SubjectRequest { name, backend, .. } in subjects {
        if backend.traits().replicas == Replicas::Nodes {
            return Err(Usage::new(format!(
                "--on starts no servers, and each trial of {name} needs fresh nodes"
            )));
        }
        for Part { server, deployment, .. } in subject.parts() {
            let Deployment { at: None, image, program, .. } = deployment else { continue };
            if image.is_some() || program.is_some() {
                return Err(Usage::new(format!(
                    "--on starts no servers: give {name} `at`, not `image` or `program`"
                )));
            }
            let of_environment =
                || std::env::var(server.address_variable()?).ok().filter(|it| !it.is_empty());
            match options.place.address_of(server).or_else(of_environment) {
                Some(address) => addresses.push((server, address)),
                None if options.placement.may_have_addresses_in_pods() => {}
                None => {
                    let variable =
                        server.address_variable().map(|name| format!(" or {name}")).unwrap_or_default();
                    return Err(Usage::new(format!(
                        "--on starts no servers: say where {server} runs, with --at {server}=ADDRESS{variable}"
                    )));
                }
            }
        }
    }
    Ok(addresses)
}

/// More than a run takes whose trials all reach their time limit. Only a run that hangs should meet it.
fn longest_run(experiment: &Experiment) -> Duration {
    /// A trial may take twice its plan, a hold with its drain six times, and a disturbed trial is repeated.
    const OF_FORECAST: u32 = 8;
    let [_, forecast] = super::preview::forecast(experiment);
    let of_point = |Point { profile, subjects, headroom, curve, holds, .. }: &Point| {
        let has_stages = headroom.is_some() || curve.is_some() || !holds.is_empty();
        let is_open = has_stages || !matches!(experiment.task, Task::Rounds);
        let rounds = if profile.trials == Profile::AUTO_TRIALS { 3 } else { profile.trials };
        // One more round covers the calibration and the last pass of the warm-up. A search has some dozens of trials.
        let trials = rounds + 1 + if is_open { 32 } else { 0 };
        let each = super::time_limit(profile).saturating_mul(trials).saturating_add(profile.warm_up_limit());
        each.saturating_mul(subjects.len().try_into().unwrap_or(u32::MAX))
    };
    experiment
        .points
        .iter()
        .map(of_point)
        .fold(forecast.saturating_mul(OF_FORECAST), Duration::saturating_add)
}

/// What `--dry-run` prints.
pub(crate) fn preview(placement: &Placement) -> String {
    match &placement.platform {
        Platform::Kubernetes { manifest, .. } => format!("{manifest:#}"),
        Platform::Ssh(ssh) => {
            (0..placement.shards).map(|it| format!("shard {it}: {}\n", ssh.host(it))).collect()
        }
    }
}
