//! The running program: how it starts itself and our own servers.
//!
//! Our servers are subcommands of the program, so a run measures the code that is checked out.

use std::io::IsTerminal as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use queuebench_harness::runtime::text_of_panic;
use queuebench_testcontainers::{Server, StartOptions, engine_socket};
use tracing_subscriber::EnvFilter;

/// The subcommands with which a run starts this program again.
const OF_A_RUN: [&str; 5] = ["shard", "victim", "serve", "kvnode", "clusternode"];
const MAIN_STACK_BYTES: usize = 8 << 20;

static IS_HOST: AtomicBool = AtomicBool::new(false);

/// Notes that a user's `main` hands the subcommands of a run to us.
pub(crate) fn become_host() {
    IS_HOST.store(true, Ordering::Relaxed);
}

pub(crate) fn is_host() -> bool {
    IS_HOST.load(Ordering::Relaxed)
}

pub(crate) fn is_started_by_run() -> bool {
    // `cargo bench shard` is a filter.
    std::env::args_os().nth(1).is_some_and(|first| OF_A_RUN.iter().any(|it| first == *it))
        && std::env::args_os().all(|word| word != "--bench")
}

/// Starts a thread with the stack of a main thread, which the futures of an unoptimised run need.
pub(crate) fn spawn_main_thread(
    name: &str,
    work: impl FnOnce() + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name(name.to_owned()).stack_size(MAIN_STACK_BYTES).spawn(work)
}

/// Runs `work` where it can block on a runtime of its own. Within `#[tokio::main]` that takes another thread.
pub(crate) fn outside_runtime<T: Send>(work: impl FnOnce() -> T + Send) -> anyhow::Result<T> {
    if tokio::runtime::Handle::try_current().is_err() {
        return Ok(work());
    }
    // A report takes any other name of a thread for the name of a test.
    let builder = std::thread::Builder::new().name("main".to_owned()).stack_size(MAIN_STACK_BYTES);
    std::thread::scope(|scope| {
        let ended = builder.spawn_scoped(scope, work)?.join();
        Ok(ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// Turns a panic into an error with its message, since it may come from a user's client.
pub(crate) fn catch_panic<T>(work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
    result.map_err(|panic| anyhow::anyhow!("a panic ended it: {}", text_of_panic(&*panic)))?
}

/// Sets up the container engine, logging and the limit on open files, for every command that is not a server.
pub(crate) fn prepare_process() {
    // Setting a variable is unsound if a user's program has threads by now. So the program starts again with it.
    if let (Some(socket), Ok(program)) = (engine_socket(), path()) {
        let mut words = std::env::args_os();
        // If that fails, the engine's error names the variable.
        let _ = Command::new(program)
            .arg0(words.next().unwrap_or_default())
            .args(words)
            .env("DOCKER_HOST", socket)
            .exec();
    }
    // Silence noisy dependencies: client libraries log an error for every unreachable server, and FUSE logs one for
    // every reply to a killed server. Our own errors report what matters.
    let filter = EnvFilter::try_from_env("QUEUEBENCH_LOG").unwrap_or_else(|_| {
        EnvFilter::new("error,rdkafka=off,librdkafka=off,async_nats::connector=off,fuser::reply=off")
    });
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| crate::ui::terminal::Stderr);
    // A trial's log ends up in the record, so it has no colours. A user's program may have its own subscriber.
    let _ = if std::io::stderr().is_terminal() { log } else { log.with_ansi(false) }.try_init();
    // Hundreds of consumers, or a thousand clients of a store, need more than the usual 1,024 open files.
    if let Err(error) = queuebench_os::machine::raise_open_files() {
        tracing::warn!(%error, "limit on open files cannot be raised");
    }
}

/// The program that runs trials and our servers. A build may replace this program's file during a run; Linux then
/// still has the old one.
pub(crate) fn path() -> std::io::Result<PathBuf> {
    let path = std::env::current_exe()?;
    Ok(if path.exists() { path } else { queuebench_os::process::replaced_program().unwrap_or(path) })
}

/// The subcommand that runs `server`, if it is one of our nodes.
fn node_name(server: Server) -> Option<&'static str> {
    match server {
        Server::Kv => Some("kvnode"),
        Server::Cluster => Some("clusternode"),
        _ => None,
    }
}

/// Makes `options` start our own build of `server`, if it is one of our nodes and no other program was given.
pub(crate) fn with_own_program(server: Server, options: StartOptions) -> StartOptions {
    match (node_name(server), path()) {
        (Some(name), Ok(program)) if options.program.is_none() => {
            StartOptions { program: Some(program), program_args: vec![name.to_owned()], ..options }
        }
        // Without our own path, the provisioner searches for the program as usual.
        _ => options,
    }
}

/// A runtime for everything except load generation.
pub(crate) fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    Ok(tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?)
}
