//! The running program: how it starts itself and our own servers.
//!
//! Our servers are subcommands of the program, or programs that cargo builds beside it. Either way a run measures the
//! code that is checked out.

use std::io::IsTerminal as _;
use std::path::PathBuf;

use anyhow::Context as _;
use queuebench_testcontainers::{Server, StartOptions};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing_subscriber::EnvFilter;

use crate::subject::Backend;

/// The programs of a pipeline subject.
const PIPELINE_SERVICES: [&str; 3] = ["api-gateway", "ingest", "processor"];

/// Sets up logging and the limit on open files, for every command that is not a server.
pub(crate) fn prepare_process() {
    // Silence noisy dependencies: client libraries log an error for every unreachable server, and FUSE logs one for
    // every reply to a killed server. Our own errors report what matters.
    let filter = EnvFilter::try_from_env("QUEUEBENCH_LOG").unwrap_or_else(|_| {
        EnvFilter::new("error,rdkafka=off,librdkafka=off,async_nats::connector=off,fuser::reply=off")
    });
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    // A trial's log ends up in the record, so it has no colours. A user's program may have its own subscriber.
    let _ = if std::io::stderr().is_terminal() { log } else { log.with_ansi(false) }.try_init();
    // Hundreds of consumers, or a thousand clients of a store, need more than the usual 1,024 open files. The servers
    // have `open_files::raise_limit`, but its crate would add their telemetry to the first build.
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        tracing::warn!(%error, "limit on open files cannot be raised");
    }
}

/// This program's path. A build may replace the file during a run; the kernel then still has the old one.
pub(crate) fn path() -> std::io::Result<PathBuf> {
    let path = std::env::current_exe()?;
    Ok(if path.exists() { path } else { format!("/proc/{}/exe", std::process::id()).into() })
}

/// The name of the program that `server` is, if it is one of our nodes.
pub(crate) fn node_name(server: Server) -> Option<&'static str> {
    match server {
        Server::Kv => Some("kvnode"),
        Server::Cluster => Some("clusternode"),
        _ => None,
    }
}

/// Builds those of our servers that `backends` need, unless the program contains them.
pub(crate) fn build_servers_for(backends: impl Iterator<Item = Backend>) -> anyhow::Result<()> {
    let mut names = Vec::new();
    for backend in backends {
        match backend {
            Backend::Kv => names.extend(node_name(Server::Kv)),
            Backend::Cluster => names.extend(node_name(Server::Cluster)),
            _ if backend.of_pipeline().is_some() => names.extend(PIPELINE_SERVICES),
            _ => {}
        }
    }
    names.sort_unstable();
    names.dedup();
    if names.is_empty() { Ok(()) } else { crate::own_servers::build(&names) }
}

/// The program and the first arguments that start our server `name`.
pub(crate) fn server_command(name: &str) -> anyhow::Result<(PathBuf, Vec<String>)> {
    const NOT_FOUND: &str = "cannot find the current executable";
    if !cfg!(feature = "servers") {
        return Ok((std::env::current_exe().context(NOT_FOUND)?.with_file_name(name), Vec::new()));
    }
    let serve = PIPELINE_SERVICES.contains(&name).then_some("serve");
    Ok((path().context(NOT_FOUND)?, serve.into_iter().chain([name]).map(str::to_owned).collect()))
}

/// Makes `options` start our own build of `server`, if it is one of our nodes and no other program was given.
pub(crate) fn with_own_program(server: Server, options: StartOptions) -> StartOptions {
    match node_name(server).map(server_command) {
        Some(Ok((program, program_args))) if options.program.is_none() => {
            StartOptions { program: Some(program), program_args, ..options }
        }
        // Without our own path, the provisioner searches for the program as usual.
        _ => options,
    }
}
