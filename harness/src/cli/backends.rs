//! `queuebench backends`: lists which backends can start here, with which provisioner, and why others cannot.

use std::collections::HashMap;

use clap::Args;
use queuebench_harness::subject::{Backend, BackendName};
use queuebench_testcontainers::{
    Availability, Extension, Provisioner, ProvisionerStatus, Server, StartOptions, survey,
};

use super::flags::PlacementFlags;
use super::print;
use crate::exit::Exit;
use crate::own_servers;
use crate::program::runtime;
use crate::program::with_own_program;
use crate::run::experiment::Usage;
use crate::run::experiment::placement::PlacementOptions;

mod findings;
pub(super) mod missing;

/// Arguments of `queuebench backends`.
#[derive(Debug, Args)]
pub(super) struct Backends {
    /// Ask a running server, like `redis=host:6379`, for its version, durability, limits and rights, and say whether a
    /// run would refuse it. `redis` alone means the address in `REDIS_URL`. Sends no load; may be given more than once
    #[arg(long, value_name = "SERVER[=ADDRESS]")]
    at: Vec<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    placement: PlacementFlags,
}

/// One way of starting a server, or a server with an extension.
#[derive(serde::Serialize)]
struct Way {
    backend: &'static str,
    provisioner: Provisioner,
    #[serde(flatten)]
    availability: Availability,
}

impl Way {
    fn new(backend: &'static str, server: &ProvisionerStatus, availability: Availability) -> Self {
        Self { backend, provisioner: server.provisioner, availability }
    }
}

impl Backends {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let mut placement = PlacementOptions::default();
        self.placement.fill(&mut placement);
        if !self.at.is_empty() {
            return findings::show(&self.at, &placement, self.json);
        }
        if placement.is_remote() {
            return Err(
                Usage::new("--on starts no servers: say which to examine, with --at SERVER=ADDRESS").into()
            );
        }
        let runtime = runtime()?;
        let mut ways = Vec::new();
        for server in Server::ALL {
            let options = with_own_program(server, StartOptions::from_env(server));
            let mut found = runtime.block_on(survey(server, &options));
            if let Err(error) = own_servers::require(server.name().parse().ok()) {
                for way in &mut found {
                    way.availability = Availability::Closed { reason: error.to_string() };
                }
            }
            ways.extend(found.iter().map(|way| Way::new(server.name(), way, way.availability.clone())));
            for extension in Extension::ALL.iter().filter(|extension| extension.server == server) {
                // Only a server that we start gets an extension installed.
                for way in found.iter().filter(|way| way.provisioner != Provisioner::External) {
                    let availability = match way.availability.is_open() {
                        true => extension.availability(&options),
                        false => Availability::Closed { reason: format!("needs {server}") },
                    };
                    ways.push(Way::new(extension.name, way, availability));
                }
            }
        }
        if self.json {
            print(&serde_json::to_string_pretty(&ways)?);
            return Ok(Exit::Done);
        }
        let row = |subject: &str, way: &str, state: &str, what: &str| {
            print(&format!("{subject:18} {way:9} {state:11} {what}"));
        };
        row("SUBJECT", "WAY", "STATE", "WHAT");
        for backend in [Backend::Memory, Backend::Null] {
            row(backend.name(), "embedded", "available", "in the trial's own process");
        }
        // The first subject that each cause has closed.
        let mut causes: HashMap<String, &str> = HashMap::new();
        for way in &ways {
            let versioned = |version: &Option<String>, what: &str| {
                version.as_ref().map_or_else(|| what.to_owned(), |version| format!("{version}: {what}"))
            };
            let (state, what) = match &way.availability {
                Availability::Available { version, what } => ("available", versioned(version, what)),
                Availability::Obtainable { version, how } => ("obtainable", versioned(version, how)),
                Availability::Closed { reason } => {
                    let cause = reason.strip_prefix(&format!("{}: ", way.backend)).unwrap_or(reason);
                    match causes.get(cause) {
                        Some(first) if *first == way.backend => ("closed", "as above".to_owned()),
                        Some(first) => ("closed", format!("as for {first}")),
                        None => {
                            causes.insert(cause.to_owned(), way.backend);
                            ("closed", cause.to_owned())
                        }
                    }
                }
            };
            row(way.backend, way.provisioner.name(), state, &what);
        }
        let is_listed = |name: &BackendName| {
            name.backend.is_custom()
                || [Backend::Memory, Backend::Null].contains(&name.backend)
                || ways.iter().any(|way| way.backend == name.name)
        };
        for name in BackendName::all().filter(|name| !is_listed(name)) {
            let servers: Vec<_> = name.backend.server_kinds().iter().map(|server| server.name()).collect();
            let what = match &servers[..] {
                [] => "needs no server".to_owned(),
                [server] if name.name != name.backend.name() => format!("a variant of {server}"),
                _ => format!("needs {}", servers.join(" and ")),
            };
            row(&name.name, "", "", &what);
        }
        row("program", "", "", "a command that a profile names, on one of these servers or its own");
        row("service", "", "", "your own service, which `queuebench load` reaches through its broker");
        for custom in queuebench_harness::subject::custom::all() {
            row(custom.name, "external", "", &format!("--at {}=ADDRESS", custom.name));
        }
        Ok(Exit::Done)
    }
}
