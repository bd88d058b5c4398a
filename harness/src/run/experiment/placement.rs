//! `--on` and its options: the machines that generate the load.

use std::path::PathBuf;
use std::time::Duration;

use queuebench_testcontainers::{Server, Via};

use super::options::RunOptions;
use super::{Task, Usage, quoted};
use crate::profile::Profile;
use crate::program::runtime;
use crate::subject::{Deployment, Part, SubjectRequest};
use crate::units::Span;
use kubectl::Kubectl;
use manifest::JobOptions;
use ssh::Ssh;

pub(crate) mod kubectl;
pub(crate) mod manifest;
pub(crate) mod ssh;

/// Where a run's shards go.
pub(crate) struct Placement {
    pub(crate) platform: Platform,
    pub(crate) shards: u16,
    /// The program on those machines.
    pub(crate) program: String,
    /// The servers' addresses as the user wrote them.
    pub(crate) addresses: Vec<(Server, String)>,
    pub(crate) start_timeout: Duration,
    pub(crate) clock_tolerance: Option<Duration>,
}

pub(crate) enum Platform {
    Kubernetes { kubectl: Kubectl, manifest: serde_json::Value },
    Ssh(Ssh),
}

const START_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Default)]
pub(crate) struct PlacementOptions {
    pub(crate) on: Option<On>,
    pub(crate) image: Option<String>,
    pub(crate) context: Option<String>,
    pub(crate) namespace: Option<String>,
    pub(crate) secret: Vec<String>,
    pub(crate) pod_template: Option<PathBuf>,
    pub(crate) start_timeout: Option<Span>,
    pub(crate) ssh_config: Option<PathBuf>,
    pub(crate) remote_program: Option<String>,
    pub(crate) clock_tolerance: Option<Span>,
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

    /// These options in the command that repeats a run.
    pub(crate) fn words(&self) -> String {
        self.given().map(|(flag, value, _)| format!(" --{flag} {}", quoted(&value))).collect()
    }
}

/// Checks `--on` against the run. Without a number of shards, each host gets one.
pub(crate) fn read(
    options: &RunOptions,
    subjects: &[SubjectRequest],
    profile: &mut Profile,
    task: &Task,
) -> anyhow::Result<Option<Placement>> {
    let flags = &options.placement;
    let Some(on) = &flags.on else {
        return match flags.given().next() {
            Some((flag, ..)) => Err(Usage::new(format!("--{flag} needs --on")).into()),
            None => Ok(None),
        };
    };
    let other = if matches!(on, On::Kubernetes) { "ssh" } else { "kubernetes" };
    if let Some((flag, ..)) = flags.given().find(|(.., platform)| *platform == Some(other)) {
        return Err(Usage::new(format!("--{flag} is for --on {other}")).into());
    }
    if let Some(fault) = profile.timeline().first().filter(|_| matches!(task, Task::Rounds)) {
        return Err(Usage::new(format!("--on injects no faults, and this run has one: {fault}")).into());
    }
    let addresses = addresses(options, subjects)?;
    let program = flags.remote_program.as_deref().unwrap_or("queuebench");
    let start_timeout = flags.start_timeout.map_or(START_TIMEOUT, |span| span.0);
    let platform = match on {
        On::Ssh(hosts) => {
            if options.shards.is_none() && profile.shards == 1 {
                profile.shards = hosts.len().try_into().unwrap_or(u16::MAX);
                profile.check()?;
            }
            if let Some(idle) = hosts.get(usize::from(profile.shards)) {
                return Err(Usage::new(format!(
                    "--on: {idle} would get no shard; want --shards {}",
                    hosts.len()
                ))
                .into());
            }
            Platform::Ssh(Ssh { hosts: hosts.clone(), config: flags.ssh_config.clone() })
        }
        On::Kubernetes => {
            let kubectl = Kubectl { context: flags.context.clone(), namespace: flags.namespace.clone() };
            let job = JobOptions {
                shards: profile.shards,
                image: flags.image.as_deref(),
                program,
                secrets: &flags.secret,
                pod_template: flags.pod_template.as_deref(),
                start_timeout,
                deadline: longest_run(profile, subjects.len().try_into()?, task, options.hold),
            };
            let manifest = runtime()?
                .block_on(job.manifest(&kubectl))
                .map_err(|error| Usage::new(format!("{error:#}")))?;
            Platform::Kubernetes { kubectl, manifest }
        }
    };
    let (program, clock_tolerance) = (program.to_owned(), flags.clock_tolerance.map(|span| span.0));
    Ok(Some(Placement {
        platform,
        shards: profile.shards,
        program,
        addresses,
        start_timeout,
        clock_tolerance,
    }))
}

fn addresses(options: &RunOptions, subjects: &[SubjectRequest]) -> Result<Vec<(Server, String)>, Usage> {
    if options.via != Via::Auto {
        return Err(Usage::new("--on starts no servers, so it takes --at and not --via"));
    }
    let mut addresses = Vec::new();
    for subject @ SubjectRequest { name, backend, .. } in subjects {
        if backend.traits().runs_commands {
            return Err(Usage::new(format!("--on does not go with {name}: a program runs on this machine")));
        }
        if !backend.traits().has_queue_clients {
            return Err(Usage::new(format!("--on loads queues only, and {name} is none")));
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
            let address = options.place.address_of(server).or_else(of_environment).ok_or_else(|| {
                Usage::new(format!(
                    "--on starts no servers: say where {server} runs, with --at {server}=ADDRESS"
                ))
            })?;
            addresses.push((server, address));
        }
    }
    Ok(addresses)
}

/// The length of a run whose trials all reach their time limit.
fn longest_run(profile: &Profile, subjects: u32, task: &Task, hold: Option<Span>) -> Duration {
    let trial = super::time_limit(profile);
    // With a time budget, some rounds run beyond it.
    let (budget, rounds, trial) = match task {
        Task::Rounds if profile.trials == Profile::AUTO_TRIALS => (profile.budget.0, 3, trial),
        Task::Rounds => (Duration::ZERO, profile.trials, trial),
        Task::Capacity(search) => {
            (search.time_limit.saturating_mul(2), search.bounds.confirmations + 1, trial + search.step * 2)
        }
    };
    // One more round covers the calibration and the last pass of the warm-up.
    let each = trial.saturating_mul(rounds + 1).saturating_add(profile.warm_up_limit());
    // A subject gets up to four holds, and each may take six times its length with its drain.
    let holds = hold.map(|hold| hold.0.saturating_mul(6).saturating_add(trial).saturating_mul(4));
    each.saturating_add(holds.unwrap_or_default()).saturating_mul(subjects).saturating_add(budget)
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
