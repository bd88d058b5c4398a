//! `queuebench serve`: runs one pipeline service from this binary.
//!
//! `compare pipeline` starts its services this way. They behave like the standalone programs of the same names.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Args, ValueEnum};
use queuebench_system::pipeline::program::{self, Program};

use crate::exit::Exit;

/// Run one pipeline service, configured by the environment (used by `compare pipeline`)
#[derive(Debug, Args)]
pub(super) struct Serve {
    /// The service to run
    #[arg(value_enum)]
    service: ServiceName,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ServiceName {
    ApiGateway,
    Ingest,
    Processor,
}

impl Serve {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let (name, shutdown_s, run): (_, _, fn(Program, std::iter::Once<OsString>) -> ExitCode) =
            match self.service {
                ServiceName::ApiGateway => ("api-gateway", 5, program::gateway_with),
                ServiceName::Ingest => ("ingest", 5, program::ingest_with),
                ServiceName::Processor => ("processor", 30, program::processor_with),
            };
        let about = "One service of the pipeline";
        let program = Program { name, about, environment: "", shutdown_s };
        let code = run(program, std::iter::once(OsString::from(name)));
        Ok(if code == ExitCode::SUCCESS { Exit::Done } else { Exit::Failed })
    }
}
