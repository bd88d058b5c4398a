//! `--on` and its options: the machines that generate the load. The *runner* is the process that the user started,
//! which directs those machines. A shard is one of the processes that send the load.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use queuebench_harness::units::Span;
use queuebench_testcontainers::Server;
use serde::{Deserialize, Serialize};

use super::record::uuid_seed;
use super::usage::Usage;
use crate::program::runtime;
use crate::run::trial::remote::protocol::command::{KEEPING, NAME_PREFIX};
use kubectl::Kubectl;
use manifest::JobOptions;
use ssh::Ssh;

pub(crate) mod kubectl;
pub(super) mod left_behind;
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
    /// Returns how long the runner tries to reach a lost machine again. That is never below the default timeout, since
    /// a run that has stopped meanwhile is still worth fetching.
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
    /// The words of the request, if it is this process's command line. No flag sets this, nor the next field.
    pub(crate) command_line: Option<Vec<OsString>>,
    /// Present on the machine that runs a runner's whole command.
    pub(crate) whereabouts: Option<Whereabouts>,
}

#[derive(Clone, Debug)]
pub(crate) enum On {
    Kubernetes,
    Ssh(Vec<String>),
}

/// Parses the value of `--on`: `kubernetes`, or `ssh:` and a list of hosts.
pub(crate) fn parse_on(text: &str) -> Result<On, String> {
    if text == "kubernetes" {
        return Ok(On::Kubernetes);
    }
    let list = text.strip_prefix("ssh:").ok_or("want `kubernetes` or `ssh:HOST,HOST`")?;
    let mut hosts = Vec::new();
    for host in list.split(',') {
        let is_plain = host.chars().all(|c| c.is_alphanumeric() || "-_.@:[]%".contains(c));
        // `ssh` would take a word with a dash in front for an option.
        if host.is_empty() || host.starts_with('-') || !is_plain {
            return Err(format!("`{host}` is not a host; want HOST, USER@HOST or USER@HOST:PORT"));
        }
        hosts.push(host.to_owned());
    }
    Ok(On::Ssh(hosts))
}

impl PlacementOptions {
    /// Returns the name of each option of `--on` that was given, with the platform that it is for. `None` stands for
    /// all platforms.
    fn given(&self) -> impl Iterator<Item = (&'static str, Option<&'static str>)> {
        let kubernetes = Some("kubernetes");
        let flags = [
            (self.image.is_some(), "image", kubernetes),
            (self.context.is_some(), "context", kubernetes),
            (self.namespace.is_some(), "namespace", kubernetes),
            (self.pod_template.is_some(), "pod-template", kubernetes),
            (self.start_timeout.is_some(), "start-timeout", kubernetes),
            (self.runner_timeout.is_some(), "runner-timeout", None),
            (self.ssh_config.is_some(), "ssh-config", Some("ssh")),
            (self.remote_program.is_some(), "remote-program", None),
            (self.clock_tolerance.is_some(), "clock-tolerance", None),
            (!self.secret.is_empty(), "secret", kubernetes),
        ];
        flags.into_iter().filter(|(is_given, ..)| *is_given).map(|(_, flag, platform)| (flag, platform))
    }

    pub(crate) fn is_remote(&self) -> bool {
        self.on.is_some()
    }

    /// Whether this machine sends the load, so that its variables are those that count.
    pub(super) fn sends_load_from_here(&self) -> bool {
        !self.is_remote() || self.whereabouts.is_some()
    }

    /// Returns the command line for the other machine, if that machine runs the whole command. Returns `None` without
    /// `--on`, with several shards, and for a request that is not this process's command line.
    pub(super) fn whole_command_line(&self, shards: u16) -> Option<&[OsString]> {
        if self.is_remote() && shards == 1 { self.command_line.as_deref() } else { None }
    }

    /// Refuses an option that lacks `--on` or is for the other platform, and a `--runner-timeout` out of range.
    pub(super) fn check(&self) -> Result<(), Usage> {
        let Some(on) = &self.on else {
            return match self.given().next() {
                Some((flag, _)) => Err(Usage::new(format!("--{flag} needs --on"))),
                None => Ok(()),
            };
        };
        if self.runner_timeout.is_some_and(|span| !(RUNNER_TIMEOUT_MIN..=KEEPING).contains(&span.0)) {
            return Err(Usage::new("--runner-timeout must be 5s to 24h"));
        }
        let other = if matches!(on, On::Kubernetes) { "ssh" } else { "kubernetes" };
        match self.given().find(|(_, platform)| *platform == Some(other)) {
            Some((flag, _)) => Err(Usage::new(format!("--{flag} is for --on {other}"))),
            None => Ok(()),
        }
    }

    /// Describes one machine of `--on` that examines these servers and sends no load. Returns `None` without `--on`.
    pub(crate) fn for_examining(&self, servers: &[(Server, String)]) -> anyhow::Result<Option<Placement>> {
        self.check()?;
        let Some(on) = &self.on else { return Ok(None) };
        Ok(Some(Placement {
            warning: left_behind::warning(on, servers, &[]),
            ..self.new_machines(on, 1, LONGEST_EXAMINING)?
        }))
    }

    /// Describes the machine on which an earlier runner has started the run `name`, so that this runner can reach it.
    pub(crate) fn for_started_run(&self, on: &On, name: &str) -> Result<Placement, Usage> {
        self.check()?;
        if !name.strip_prefix(NAME_PREFIX).is_some_and(|rest| rest.chars().all(|c| c.is_ascii_hexdigit())) {
            return Err(Usage::new(format!(
                "`{name}` is not the name of a run; want one like queuebench-1a2b3c4d, which its runner printed"
            )));
        }
        if matches!(on, On::Ssh(hosts) if hosts.len() > 1) {
            return Err(Usage::new(
                "--on: want one host; a run on several hosts stops when the queuebench that started it ends",
            ));
        }
        Ok(self.without_manifest(on, name.to_owned(), 1))
    }

    /// Describes the machines of a new run under a fresh name, and starts nothing. For Kubernetes it builds the
    /// manifest of a Job that is ended after `deadline`.
    pub(super) fn new_machines(&self, on: &On, shards: u16, deadline: Duration) -> anyhow::Result<Placement> {
        let name = format!("{NAME_PREFIX}{:08x}", uuid_seed() >> 32);
        let mut placement = self.without_manifest(on, name, shards);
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

    /// Describes the machines of the run `name`, without addresses or a command. For Kubernetes, the manifest is null.
    fn without_manifest(&self, on: &On, name: String, shards: u16) -> Placement {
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
}

/// Returns what `--dry-run` prints about the machines: the Job's manifest, or the host of each shard.
pub(crate) fn preview(placement: &Placement) -> String {
    match &placement.platform {
        Platform::Kubernetes { manifest, .. } => format!("{manifest:#}"),
        Platform::Ssh(ssh) => {
            (0..placement.shards).map(|it| format!("shard {it}: {}\n", ssh.host(it))).collect()
        }
    }
}
