//! Runs a node as a process: logging, runtime and exit code, shared by all programs built on Raft.

use std::error::Error;
use std::future::Future;
use std::io::IsTerminal as _;
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::time::Duration;

use queuebench_service::open_files;
use queuebench_service::telemetry::logging::filter::Asked;
use queuebench_service::telemetry::throttle;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;

/// How long remaining tasks may run after the node has stopped. A hung hook or disk must not keep the process alive.
const ABANDON_AFTER: Duration = Duration::from_millis(100);

/// Default number of runtime threads: half the cores, because several nodes, or a node and its clients, often share a
/// machine.
#[must_use]
pub fn threads() -> NonZeroUsize {
    let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    NonZeroUsize::new(cores / 2).unwrap_or(NonZeroUsize::MIN)
}

/// Runs `serve` to completion on a new runtime with `threads` threads. Logs to standard error according to `filter`
/// (`RUST_LOG` syntax; `info` if it does not parse), unless the program has already set up logging.
pub fn run(
    filter: &str,
    threads: NonZeroUsize,
    serve: impl Future<Output = Result<(), Box<dyn Error>>>,
) -> ExitCode {
    let Asked { filter, complaint } = Asked::from_text("the log filter", filter);
    let _ = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr)
        .finish()
        .with(QuietRetries)
        .try_init();
    if let Some(complaint) = complaint {
        tracing::warn!("{complaint}");
    }
    open_files::raise_limit();
    queuebench_service::heap::trim_periodically();
    let mut runtime = match threads.get() {
        // A single-threaded runtime avoids hand-overs and wake-ups between threads.
        1 => tokio::runtime::Builder::new_current_thread(),
        threads => {
            let mut runtime = tokio::runtime::Builder::new_multi_thread();
            runtime.worker_threads(threads);
            runtime
        }
    };
    let runtime = match runtime.enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            tracing::error!(%error, "cannot start the runtime");
            return ExitCode::FAILURE;
        }
    };
    let outcome = runtime.block_on(serve);
    runtime.shutdown_timeout(ABANDON_AFTER);
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(error = reason(&*error), "this node exits");
            ExitCode::FAILURE
        }
    }
}

/// Limits each openraft warning to once a minute, since it warns of an unreachable peer at every heartbeat.
struct QuietRetries;

impl<S: tracing::Subscriber> Layer<S> for QuietRetries {
    fn event_enabled(&self, event: &tracing::Event<'_>, _: Context<'_, S>) -> bool {
        let about = event.metadata();
        *about.level() != tracing::Level::WARN
            || !about.target().starts_with("openraft")
            || throttle::allows(about.callsite())
    }
}

/// Formats an error with its causes, without repeats. A full disk, for example, appears only in the last cause.
pub fn reason(error: &dyn Error) -> String {
    let mut reason = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let text = error.to_string();
        if !reason.contains(&text) {
            reason = format!("{reason}: {text}");
        }
        cause = error.source();
    }
    reason
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;
    use crate::{log::OpenError, node::StartError};

    #[test]
    fn a_full_disk_is_named() {
        let full = io::Error::from(io::ErrorKind::StorageFull);
        let error =
            StartError::Log(OpenError::Io { what: "making a segment in /data/wal".into(), source: full });
        assert_eq!(reason(&error), "making a segment in /data/wal failed: no storage space");
    }
}
