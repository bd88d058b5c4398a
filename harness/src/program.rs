//! The whole `queuebench` program as a value, to which a user's program can add backends.

use std::io::IsTerminal as _;
use std::process::ExitCode;

use clap::Parser as _;
use queuebench_system::queue::Client;
use tracing_subscriber::EnvFilter;

use crate::cli::Cli;
use crate::exit::Exit;
use crate::subject::Backend;
use crate::subject::custom::Custom;

/// The command line of `queuebench`, with backends of your own beside the built-in ones.
///
/// ```no_run
/// # type Mine = queuebench::queue::Memory<queuebench::queue::message::Message>;
/// fn main() -> std::process::ExitCode {
///     queuebench::Harness::new().with::<Mine>().main()
/// }
/// ```
///
/// Each trial starts the program again, so `main` should do nothing else.
#[derive(Debug, Default)]
#[must_use]
pub struct Harness {
    backends: Vec<Custom>,
}

impl Harness {
    /// With the built-in backends.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a backend under the name [`Client::NAME`].
    pub fn with<C: Client>(mut self) -> Self {
        self.backends.push(Custom::of::<C>());
        self
    }

    /// Reads the process's arguments and does what they say.
    pub fn main(self) -> ExitCode {
        for backend in self.backends {
            if backend.name.parse::<Backend>().is_ok() || ["store", "pipeline"].contains(&backend.name) {
                crate::ui::plain(&format!(
                    "error: the name `{}` is taken: give the backend another",
                    backend.name
                ));
                return Exit::Usage.into();
            }
            backend.register();
        }
        // `cargo bench` adds this flag. Clap prints usage errors itself and ends with 2.
        let cli = match Cli::parse_from(std::env::args_os().filter(|word| word != "--bench")).node() {
            Ok(node) => return node.run(),
            Err(cli) => cli,
        };
        if !cli.logs_itself() {
            // Silence noisy dependencies: client libraries log an error for every unreachable server, and FUSE logs one
            // for every reply to a killed server. Our own errors report what matters.
            let filter = EnvFilter::try_from_env("QUEUEBENCH_LOG").unwrap_or_else(|_| {
                EnvFilter::new("error,rdkafka=off,librdkafka=off,async_nats::connector=off,fuser::reply=off")
            });
            // A user's program may have installed its own subscriber.
            let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
            // A trial's log ends up in its error, and so in the record.
            let _ = if std::io::stderr().is_terminal() { log } else { log.with_ansi(false) }.try_init();
            // Hundreds of consumers, or a thousand clients of a store, need more than the usual 1,024 open files.
            queuebench_system::open_files::raise_limit();
        }
        cli.run().into()
    }
}
