//! What the programs share: flags, settings, runtime, signals, exit codes.
//!
//! Exit codes: 0 ended cleanly; 1 could not start, or something was still open at the deadline; 2 bad flags;
//! 130 a second signal cut the shutdown short.

use std::ffi::OsString;
use std::fmt::Display;
use std::future::Future;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Arg, CommandFactory as _, FromArgMatches as _, Parser};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::config::{Env, ProgramSettings, Settings};
use super::processor::{self, Processor};
use super::{gateway, grpc, ingest};
use queuebench_service::telemetry::logging;

/// Longest wait for the trace collector at exit.
const MAX_EXPORT: Duration = Duration::from_secs(5);

/// What a program is called and how it is used.
#[derive(Clone, Copy, Debug)]
pub struct Program {
    /// Its name.
    pub name: &'static str,
    /// One line on what it does.
    pub about: &'static str,
    /// The variables that it reads, for `--help`.
    pub environment: &'static str,
    /// How long a shutdown may take unless a flag says otherwise.
    pub shutdown_s: u64,
}

#[derive(Debug, Parser)]
struct Arguments {
    /// TOML file with settings; environment variables override it
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Threads that serve requests
    #[arg(long, env = "SERVICE_THREADS", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=512))]
    threads: u16,
    /// Seconds that a shutdown may take [default: depends on the service]
    #[arg(long, env = "SHUTDOWN_DEADLINE_S")]
    shutdown_deadline: Option<u64>,
}

/// A running service.
trait Running {
    /// Where it listens, in words.
    fn listens(&self) -> String;
    /// What unauthenticated clients can do; `None` if the service requires a token.
    fn exposure(&self) -> Option<Exposure>;
    /// Shuts the service down. The error says what was left unfinished.
    fn stop(&self, deadline: Duration) -> impl Future<Output = Result<(), String>>;
}

/// What unauthenticated clients can do at an address, and what prevents it.
struct Exposure {
    address: SocketAddr,
    may: &'static str,
    closed_by: &'static str,
}

impl Exposure {
    /// Logs the exposure: as information for a loopback address, otherwise as a warning.
    fn log(&self) {
        let Self { address, may, closed_by } = self;
        if address.ip().is_loopback() {
            tracing::info!(%address, "without a log-in, any local user can {may}; restrict access with {closed_by}");
        } else {
            tracing::warn!(
                %address,
                "without a log-in, anyone who can reach this port can {may}; restrict access with {closed_by}"
            );
        }
    }
}

/// The setting that turns on authentication in the gateway and the gRPC server.
const TOKEN: &str = "API_BEARER_TOKEN_FILE";
/// The only protection for ingest and the processor, which have no authentication.
const NETWORK: &str = "a firewall or network policy";

fn cut_off(drained: bool) -> Result<(), String> {
    if drained { Ok(()) } else { Err("requests were cut off at the deadline".to_owned()) }
}

impl Running for gateway::Gateway {
    fn listens(&self) -> String {
        let tls = self.tls_address().map(|tls| format!(" and https://{tls}"));
        let metrics = self.metrics_address().map(|metrics| format!(" and, for metrics, http://{metrics}"));
        format!("http://{}{}{}", self.address(), tls.unwrap_or_default(), metrics.unwrap_or_default())
    }
    fn exposure(&self) -> Option<Exposure> {
        let may = "send messages and read status and metrics";
        (!self.asks_for_token()).then(|| Exposure { address: self.address(), may, closed_by: TOKEN })
    }
    async fn stop(&self, deadline: Duration) -> Result<(), String> {
        cut_off(self.shutdown(deadline).await)
    }
}

impl Running for ingest::Ingest {
    fn listens(&self) -> String {
        format!("http://{}", self.address())
    }
    fn exposure(&self) -> Option<Exposure> {
        let may = "send messages and read statistics and metrics";
        Some(Exposure { address: self.address(), may, closed_by: NETWORK })
    }
    async fn stop(&self, deadline: Duration) -> Result<(), String> {
        cut_off(self.shutdown(deadline).await)
    }
}

impl Running for Processor {
    fn listens(&self) -> String {
        format!("http://{}", self.address())
    }
    fn exposure(&self) -> Option<Exposure> {
        let may = "put messages into the queue and read statistics, metrics and the ids of dead letters";
        Some(Exposure { address: self.address(), may, closed_by: NETWORK })
    }
    async fn stop(&self, deadline: Duration) -> Result<(), String> {
        self.shutdown(deadline).await.map_err(|error| error.to_string())
    }
}

impl Running for grpc::GrpcServer {
    fn listens(&self) -> String {
        let tls = self.tls_address().map(|tls| format!(" and grpcs://{tls}")).unwrap_or_default();
        format!("grpc://{}{tls} and http://{}", self.address(), self.http_address())
    }
    fn exposure(&self) -> Option<Exposure> {
        let may = "send messages";
        (!self.asks_for_token()).then(|| Exposure { address: self.address(), may, closed_by: TOKEN })
    }
    async fn stop(&self, deadline: Duration) -> Result<(), String> {
        cut_off(self.shutdown(deadline).await)
    }
}

/// `api-gateway`, with the arguments of this process.
pub fn gateway(program: Program) -> ExitCode {
    gateway_with(program, std::env::args_os())
}

/// `api-gateway`, for a multi-call binary. The first argument is the program name.
pub fn gateway_with(program: Program, arguments: impl Iterator<Item = OsString>) -> ExitCode {
    run_service(ServiceKind::Gateway, program, arguments.collect())
}

/// `ingest`, with the arguments of this process.
pub fn ingest(program: Program) -> ExitCode {
    ingest_with(program, std::env::args_os())
}

/// `ingest`, for a multi-call binary. The first argument is the program name.
pub fn ingest_with(program: Program, arguments: impl Iterator<Item = OsString>) -> ExitCode {
    run_service(ServiceKind::Ingest, program, arguments.collect())
}

/// `processor`, with the arguments of this process.
pub fn processor(program: Program) -> ExitCode {
    processor_with(program, std::env::args_os())
}

/// `processor`, for a multi-call binary. The first argument is the program name.
pub fn processor_with(program: Program, arguments: impl Iterator<Item = OsString>) -> ExitCode {
    run_service(ServiceKind::Processor, program, arguments.collect())
}

/// `grpc-server`, with the arguments of this process.
pub fn grpc_server(program: Program) -> ExitCode {
    run_service(ServiceKind::Grpc, program, std::env::args_os().collect())
}

#[derive(Clone, Copy)]
enum ServiceKind {
    Gateway,
    Ingest,
    Processor,
    Grpc,
}

/// Not generic, so that this crate compiles the services and their callers do not compile them again.
fn run_service(kind: ServiceKind, program: Program, arguments: Vec<OsString>) -> ExitCode {
    match kind {
        ServiceKind::Gateway => run(program, arguments, gateway::start),
        ServiceKind::Ingest => run(program, arguments, ingest::start),
        ServiceKind::Processor => run(program, arguments, processor::start),
        ServiceKind::Grpc => run(program, arguments, grpc::start),
    }
}

fn run<C: ProgramSettings, R: Running, E: Display>(
    program: Program,
    arguments: Vec<OsString>,
    start: impl AsyncFnOnce(C) -> Result<R, E>,
) -> ExitCode {
    // An empty variable counts as unset, here as in the settings.
    let is_empty = |arg: &Arg| arg.get_env().and_then(std::env::var_os).is_some_and(|value| value.is_empty());
    let command = Arguments::command()
        .mut_args(|arg| if is_empty(&arg) { arg.env(None::<&str>) } else { arg })
        .name(program.name)
        .about(program.about)
        .version(env!("CARGO_PKG_VERSION"))
        .after_help(program.environment);
    let arguments = Arguments::from_arg_matches(&command.get_matches_from(arguments))
        .unwrap_or_else(|error| error.exit());
    // A single thread needs no work stealing. Tasks that are ready together run one after another, which lets their
    // frames share one write.
    let runtime = if arguments.threads == 1 {
        tokio::runtime::Builder::new_current_thread().enable_all().build()
    } else {
        tokio::runtime::Builder::new_multi_thread()
            .worker_threads(arguments.threads.into())
            .enable_all()
            .build()
    };
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => return fail(program, &error.to_string()),
    };
    let code = runtime.block_on(serve(program, &arguments, start));
    // Do not wait for tasks that a second signal interrupted.
    runtime.shutdown_background();
    code
}

async fn serve<C: ProgramSettings, R: Running, E: Display>(
    program: Program,
    arguments: &Arguments,
    start: impl AsyncFnOnce(C) -> Result<R, E>,
) -> ExitCode {
    let guard = match logging::install(program.name) {
        Ok(guard) => guard,
        Err(error) => return fail(program, &error.to_string()),
    };
    queuebench_service::open_files::raise_limit();
    queuebench_service::heap::trim_periodically();
    let signals = signal(SignalKind::interrupt()).and_then(|int| Ok((int, signal(SignalKind::terminate())?)));
    let (mut interrupt, mut terminate) = match signals {
        Ok(signals) => signals,
        Err(error) => return fail(program, &error.to_string()),
    };
    let config = match Settings::load_part(arguments.config.as_deref(), &Env::of_process()) {
        Ok(config) => config,
        Err(error) => return fail(program, &error.to_string()),
    };
    let started = tokio::select! {
        started = start(config) => started,
        () = next_signal(&mut interrupt, &mut terminate) => {
            tracing::info!(service = program.name, "ended before it was ready");
            return ExitCode::SUCCESS;
        }
    };
    let running = match started {
        Ok(running) => running,
        Err(error) => return fail(program, &error.to_string()),
    };
    if let Some(exposure) = running.exposure() {
        exposure.log();
    }
    announce(program, &running.listens());
    tracing::info!(service = program.name, address = running.listens(), "ready");
    next_signal(&mut interrupt, &mut terminate).await;
    let deadline = Duration::from_secs(arguments.shutdown_deadline.unwrap_or(program.shutdown_s));
    let until = Instant::now() + deadline;
    tracing::info!(service = program.name, ?deadline, "shutting down");
    let code = tokio::select! {
        stopped = running.stop(deadline) => match stopped {
            Ok(()) => {
                tracing::info!(service = program.name, "ended cleanly");
                ExitCode::SUCCESS
            }
            Err(reason) => fail(program, &reason),
        },
        () = next_signal(&mut interrupt, &mut terminate) => return cut_short(program),
    };
    // Trace export gets only the rest of the deadline, so an unreachable collector cannot prolong shutdown.
    let left = until.saturating_duration_since(Instant::now()).min(MAX_EXPORT);
    // The exporter's connection runs on this thread, so the blocking flush must run on another.
    tokio::select! {
        exported = tokio::task::spawn_blocking(move || guard.shutdown(left)) => {
            if let Err(error) = exported {
                tracing::warn!(%error, "traces were not all exported");
            }
            code
        }
        () = next_signal(&mut interrupt, &mut terminate) => cut_short(program),
    }
}

fn cut_short(program: Program) -> ExitCode {
    tracing::warn!(service = program.name, "second signal: shutdown cut short");
    ExitCode::from(130)
}

async fn next_signal(interrupt: &mut Signal, terminate: &mut Signal) {
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
}

/// One line on stdout, for scripts that wait for it and need the port.
#[expect(clippy::print_stdout, reason = "this is the program's output")]
fn announce(program: Program, listens: &str) {
    println!("{} listening on {listens}", program.name);
}

#[expect(clippy::print_stderr, reason = "the reason must show whatever the log filter says")]
fn fail(program: Program, reason: &str) -> ExitCode {
    eprintln!("{}: {reason}", program.name);
    ExitCode::FAILURE
}
