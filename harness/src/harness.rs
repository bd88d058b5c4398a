//! The whole `queuebench` program as a value, to which a user's program can add backends.

use std::process::{ExitCode, Termination};

use queuebench_harness::subject::custom::CustomBackend;

use crate::cli::test_flags::{self, Wanted};
use crate::cli::{Cli, print};
use crate::exit::Exit;
use crate::load_test::{self, LoadTest};
use crate::program::{self, prepare_process};
use crate::queue::client::Client;

/// The command line of `queuebench`, with backends of your own beside the built-in ones.
///
/// ```no_run
/// # type Mine = queuebench_queue::Memory<queuebench_queue::message::Message>;
/// fn main() -> std::process::ExitCode {
///     queuebench::Harness::new().with::<Mine>().main()
/// }
/// ```
///
/// Each trial starts the program again, so `main` should do nothing else.
#[derive(Debug, Default)]
#[must_use]
pub struct Harness {
    backends: Vec<CustomBackend>,
}

impl Harness {
    /// With the built-in backends.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a backend under the name [`Client::NAME`].
    pub fn with<C: Client>(mut self) -> Self {
        crate::victim::add_client::<C>();
        self.backends.push(CustomBackend::for_client::<C>());
        self
    }

    /// Runs your `main`, and lets a [`LoadTest`] in it start this program again.
    ///
    /// Without this, trials run on threads of your test, and `LoadTest::run` refuses whatever needs a process of its own:
    ///
    /// - queuebench's pipeline, store and cluster, which also need the crate's default features
    /// - the faults `kill-consumer` and `kill-producer`
    /// - several shards, simulated users and worker programs
    ///
    /// Call it first in a program, or in a test or bench that has `harness = false` in `Cargo.toml`. In the processes that
    /// a run starts, it skips your `main`.
    ///
    /// Each trial then gets a fresh process, unless the test has a handler, `messages`, an operation, a store or a client.
    /// Such code exists only in your process, so the trials stay on its threads. That limits what you can combine:
    ///
    /// | your test has | `kill-consumer`, `kill-producer` | several shards, simulated users, worker programs |
    /// |---|---|---|
    /// | a handler or `messages` | work | are refused |
    /// | a client from `LoadTest::with` | are refused | are refused |
    ///
    /// For a client, use `Harness::with` instead, which gives it to every process. The consumer that `kill-consumer` kills
    /// is an extra one that never runs your handler, so the fault interrupts none of your code.
    ///
    /// As a test, it has the name of its file, and answers `--list` and the filters of `cargo test` and nextest. Your
    /// `main` may have arguments of its own, as in `cargo test --test store -- 500/s`. A plain word is a filter only in
    /// `cargo test WORD`, or beside a flag of Rust's test harness such as `--exact`.
    ///
    /// ```no_run
    /// fn main() -> std::process::ExitCode {
    ///     queuebench::Harness::new().host(test)
    /// }
    ///
    /// #[tokio::main(flavor = "current_thread")]
    /// async fn test() -> Result<(), queuebench::Error> {
    ///     queuebench::LoadTest::new("store").backends(["kv"]).rate("500/s").run().await?.assert_passed();
    ///     Ok(())
    /// }
    /// ```
    pub fn host<T: Termination>(self, main: impl FnOnce() -> T) -> ExitCode {
        if program::is_started_by_run() {
            return self.main();
        }
        let program = std::env::current_exe().unwrap_or_default();
        let arguments: Vec<_> = std::env::args_os().skip(1).collect();
        match test_flags::wanted(&program, &arguments, &test_flags::parent_command()) {
            Wanted::Run => return self.run_as_host(main),
            Wanted::List(name) => print(&format!("{name}: test")),
            Wanted::Nothing => {}
        }
        ExitCode::SUCCESS
    }

    /// Runs load tests as the `main` of a bench with `harness = false`, and prints the p95 and throughput of each system.
    ///
    /// A bench is called `load/TEST/SYSTEM`. The flags are criterion's: filters, `--list`, `--quick`, `--save-baseline`,
    /// `--baseline` and `--output-format bencher`. Without them, each run is compared with the one before, if that had the
    /// same load. Each point of a sweep gets a line, like `load/orders/nats/work=1ms`. A system that cannot start is
    /// skipped, and a test that does not [pass](crate::Report::passed) fails the bench.
    ///
    /// The baselines are in `target/queuebench/baselines`. The interval of a change does not allow for a machine that was
    /// busier during one of the two runs, so a figure is sometimes called changed although the code is the same. To compare
    /// two versions or settings of a server, put both into one test.
    ///
    /// A test may have a handler, operations, stores or a client of its own, with the same limits as in `Harness::host`.
    ///
    /// If a client needs `await` to connect, call this inside `#[tokio::main]`. It blocks that thread, so the runtime needs
    /// its worker threads. A trial of queuebench's backends starts the program again, and so repeats what `main` does first.
    ///
    /// ```no_run
    /// fn main() -> std::process::ExitCode {
    ///     let orders = queuebench::LoadTest::new("orders").backends(["nats", "redis"]).rate("2k/s");
    ///     queuebench::Harness::new().bench([orders.gate("*.delivery.lost == 0")])
    /// }
    /// ```
    pub fn bench(self, tests: impl IntoIterator<Item = LoadTest>) -> ExitCode {
        if program::is_started_by_run() {
            return self.main();
        }
        self.run_as_host(|| load_test::run_benches(tests.into_iter().collect()))
    }

    fn run_as_host<T: Termination>(self, main: impl FnOnce() -> T) -> ExitCode {
        program::become_host();
        self.register().map_or_else(ExitCode::from, |()| main().report())
    }

    fn register(self) -> Result<(), Exit> {
        for backend in self.backends {
            if let Err(error) = backend.register() {
                crate::ui::say(&format!("error: {error}"));
                return Err(Exit::Usage);
            }
        }
        Ok(())
    }

    /// Reads the process's arguments and does what they say.
    pub fn main(self) -> ExitCode {
        program::outside_runtime(|| self.run_command()).unwrap_or_else(|error| {
            crate::ui::say(&format!("error: cannot start a thread: {error}"));
            Exit::Failed.into()
        })
    }

    fn run_command(self) -> ExitCode {
        if let Err(exit) = self.register() {
            return exit.into();
        }
        let cli = match Cli::of_process().node() {
            Ok(node) => return node.run(),
            Err(cli) => cli,
        };
        if !cli.logs_itself() {
            prepare_process();
        }
        cli.run().into()
    }
}
