//! The pipeline's services as the subcommand `serve`.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Args, ValueEnum};
use queuebench_pipeline::program::{self, Program};

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Serve {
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

pub(crate) fn serve(args: Serve) -> ExitCode {
    let (name, shutdown_s, run): (_, _, fn(Program, std::iter::Once<OsString>) -> ExitCode) =
        match args.service {
            ServiceName::ApiGateway => ("api-gateway", 5, program::gateway_with),
            ServiceName::Ingest => ("ingest", 5, program::ingest_with),
            ServiceName::Processor => ("processor", 30, program::processor_with),
        };
    let about = "One service of the pipeline";
    let program = Program { name, about, environment: "", shutdown_s };
    run(program, std::iter::once(OsString::from(name)))
}
