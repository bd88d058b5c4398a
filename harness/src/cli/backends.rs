//! `queuebench backends`: lists which backends can start here, with which provisioner, and why others cannot.

use clap::Args;
use queuebench_testcontainers::{Availability, Provisioner, Server, StartOptions, survey};

use super::{print, runtime};
use crate::exit::Exit;
use crate::program::with_own_program;
use crate::subject::Backend;

/// Arguments of `queuebench backends`.
#[derive(Debug, Args)]
pub(super) struct Backends {
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Backends {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let runtime = runtime()?;
        let mut ways = Vec::new();
        for server in Server::ALL {
            let given = StartOptions::from_env(server);
            let is_ours = given.program.is_none();
            let mut options = with_own_program(server, given);
            let is_unbuilt = !cfg!(feature = "servers") && is_ours && options.program.is_some();
            if is_unbuilt {
                // The survey starts the program, and the node's subcommand would start a build.
                options.program_args.clear();
            }
            ways.extend(runtime.block_on(survey(server, &options)).into_iter().map(|mut way| {
                if let Availability::Available { version, .. } = &mut way.availability
                    && is_unbuilt
                    && way.provisioner != Provisioner::External
                {
                    let how = "cargo builds it on first use".to_owned();
                    way.availability = Availability::Obtainable { version: version.take(), how };
                }
                way
            }));
        }
        if self.json {
            print(&serde_json::to_string_pretty(&ways)?);
            return Ok(Exit::Done);
        }
        let row = |subject: &str, way: &str, state: &str, what: &str| {
            print(&format!("{subject:10} {way:9} {state:12} {what}"));
        };
        row("SUBJECT", "WAY", "STATE", "WHAT");
        for backend in [Backend::Memory, Backend::Null] {
            row(backend.name(), "embedded", "available", "in the trial's own process");
        }
        for way in ways {
            let versioned = |version: Option<String>, what: &str| {
                version.map_or_else(|| what.to_owned(), |version| format!("{version}: {what}"))
            };
            let (state, what) = match way.availability {
                Availability::Available { version, what } => ("available", versioned(version, &what)),
                Availability::Obtainable { version, how } => ("obtainable", versioned(version, &how)),
                Availability::Closed { reason } => ("closed", reason),
            };
            row(way.backend.name(), way.provisioner.name(), state, &what);
        }
        row("composite", "", "", "needs nats and kafka");
        for custom in crate::subject::custom::all() {
            row(custom.name, "external", "", &format!("--at {}=ADDRESS", custom.name));
        }
        Ok(Exit::Done)
    }
}
