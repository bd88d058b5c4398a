//! The command line: its subcommands, options and exit codes.
//!
//! Results go to standard output, progress and logs to standard error.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::OnceLock;

use clap::{CommandFactory as _, Parser, Subcommand};
use queuebench_harness::units::Span;
use queuebench_queue::with_causes;
use tokio_util::sync::CancellationToken;

use crate::exit::Exit;
use crate::own_servers;
use crate::run::testbed::command_folder::CommandFolder;
use crate::ui::{printable, red, say};

mod agent;
mod backends;
mod bench_flags;
mod completions;
pub(crate) mod flags;
mod guesses;
mod help;
mod measure;
mod plan;
mod profiles;
mod remote_run;
mod report;
mod runs;
mod shard;
mod signals;
pub(crate) mod test_flags;
mod up;
mod verify;
mod whole_command;

pub use bench_flags::BenchFlags;
use verify::Verify;

/// Compares message queues: starts real systems, replays load, verifies delivery.
#[derive(Debug, Parser)]
#[command(name = "queuebench", version, max_term_width = 100)]
#[command(mut_subcommands = help::arrange, after_help = help::first_steps())]
pub struct Cli {
    /// The subcommand.
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Measure(Box<flags::Command>),
    /// Draw a report again, compare runs, or check gates
    Report(report::Report),
    /// List the stored runs, the latest first
    Runs(runs::Runs),
    /// Chart a metric over the stored runs, and mark where it changed
    History(runs::History),
    /// List the backends that can start here, and why others cannot
    Backends(backends::Backends),
    /// Start one system's servers and print the address, until Ctrl-C
    Up(up::Up),
    /// Check whether a store's recorded history is linearizable
    Verify(Verify),
    /// List, print and check profiles
    #[command(subcommand)]
    Profiles(profiles::Profiles),
    /// Print the script that completes commands and flags in a shell
    Completions(completions::Completions),
    /// Stop a run that --on has started, from any shell
    Stop(remote_run::Stop),
    /// Wait for a run that --on has started, and get its report
    Fetch(remote_run::Fetch),
    #[command(hide = true)]
    Victim,
    /// Run shards for the runner at the other end of standard input and output (used by `--on`)
    #[command(hide = true)]
    Agent {
        #[arg(long)]
        in_pod: bool,
    },
    /// Run the command of a runner, which is on standard input (used by `--on` with one shard)
    #[command(hide = true, name = "command")]
    Whole {
        folder: PathBuf,
        #[arg(long)]
        in_pod: bool,
    },
    /// Keep a pod alive for its agent (used by `--on kubernetes`)
    #[command(hide = true)]
    Pod { start_timeout: Span },
    /// Print a trial's specification, for your own scheduler
    Plan(plan::Plan),
    /// Run one shard of a trial in this process
    Shard(shard::Shard),
    /// Merge the output of all shards of a trial into one result
    Merge(shard::Merge),
    /// Run one pipeline service, configured by the environment (used by `compare pipeline`)
    #[command(hide = true)]
    Serve(own_servers::Serve),
    /// A node of queuebench's store, for comparisons that start one
    #[command(hide = true)]
    Kvnode(Box<own_servers::KvArgs>),
    /// A node of queuebench's cluster, for runs that start one
    #[command(hide = true)]
    Clusternode(Box<own_servers::ClusterArgs>),
}

impl Cli {
    /// Reads the process's arguments. A usage error is printed, and ends the process with 2.
    pub(crate) fn of_process() -> Self {
        let words = guesses::words_of_process();
        let error = match Self::try_parse_from(&words) {
            Ok(cli) => return cli,
            Err(error) => guesses::with_hint(error, &Self::command(), &words),
        };
        // The help and the version are such errors too, and clap would hide a failure to write them.
        if let Err(failure) = error.print()
            && failure.kind() != io::ErrorKind::BrokenPipe
            && !error.use_stderr()
        {
            say(&format!("error: cannot write to standard output: {failure}"));
            std::process::exit(Exit::Failed.code().into());
        }
        std::process::exit(error.exit_code())
    }

    /// Whether the command sets up its own logging, as a pipeline service does.
    #[must_use]
    pub fn logs_itself(&self) -> bool {
        matches!(self.command, Command::Serve(_))
    }

    /// Returns the node to run if the command is `kvnode` or `clusternode`.
    ///
    /// # Errors
    /// Returns the command line unchanged for any other command.
    pub fn node(self) -> Result<Node, Box<Self>> {
        match self.command {
            Command::Kvnode(args) => Ok(Node::Store(args)),
            Command::Clusternode(args) => Ok(Node::Cluster(args)),
            command => Err(Box::new(Self { command })),
        }
    }

    /// Runs the command. Errors are printed here, so that the program has one exit path.
    #[must_use]
    pub fn run(self) -> Exit {
        crate::ui::IS_COMMAND.store(true, std::sync::atomic::Ordering::Relaxed);
        let _terminal = crate::ui::terminal::CloseOnDrop;
        let result = match self.command {
            Command::Measure(command) => measure::run(*command),
            Command::Verify(verify) => verify.run(),
            Command::Report(report) => report.run(),
            Command::Runs(runs) => runs.run(),
            Command::History(history) => history.run(),
            Command::Backends(backends) => backends.run(),
            Command::Up(up) => up.run(),
            Command::Profiles(profiles) => profiles.run(),
            Command::Completions(completions) => Ok(completions.run()),
            Command::Stop(stop) => stop.run(),
            Command::Fetch(fetch) => fetch.run(),
            Command::Victim => shard::victim(),
            Command::Agent { in_pod } => agent::serve(in_pod),
            Command::Whole { folder, in_pod } => whole_command::run(&CommandFolder(folder), in_pod),
            Command::Pod { start_timeout } => agent::pod(start_timeout),
            Command::Plan(plan) => plan.run(),
            Command::Shard(shard) => shard.run(),
            Command::Merge(merge) => merge.run(),
            Command::Serve(service) => Ok(exit_of_server(own_servers::serve(service))),
            Command::Kvnode(args) => Ok(exit_of_server(Node::Store(args).run())),
            Command::Clusternode(args) => Ok(exit_of_server(Node::Cluster(args).run())),
        };
        let exit = result.unwrap_or_else(|error| {
            say(&format!("error: {}", with_causes(&*error)));
            Exit::of_error(&error)
        });
        let Some(error) = OUTPUT_ERROR.get() else { return exit };
        say(&format!("error: cannot write to standard output: {error}"));
        Exit::worst([exit, Exit::Failed])
    }
}

/// A node of queuebench's store or cluster. It sets up its own logging and returns its own exit code.
#[derive(Debug)]
pub enum Node {
    /// A node of the key-value store.
    Store(Box<own_servers::KvArgs>),
    /// A node of a coordination cluster.
    Cluster(Box<own_servers::ClusterArgs>),
}

impl Node {
    /// Runs the node until it is asked to stop or fails.
    pub fn run(self) -> std::process::ExitCode {
        match self {
            Self::Store(args) => own_servers::kvnode(*args),
            Self::Cluster(args) => own_servers::clusternode(*args),
        }
    }
}

fn exit_of_server(code: std::process::ExitCode) -> Exit {
    if code == std::process::ExitCode::SUCCESS { Exit::Done } else { Exit::Failed }
}

/// A token that the first Ctrl-C or SIGTERM cancels; the second ends the process.
fn stop_on_signal() -> CancellationToken {
    let stop = CancellationToken::new();
    signals::cancel_on_signal(stop.clone());
    stop
}

pub(crate) fn print(text: &str) {
    print_line(&printable(text.trim_end()));
}

/// Prints the summary of a run, with its failures in red on a terminal.
fn print_summary(text: &str) {
    let text = printable(text.trim_end());
    print_line(&if red::is_wanted() { red::paint(&text) } else { text });
}

/// The first failure to write a result. The command still finishes, so that a run keeps its folder and stops its servers.
static OUTPUT_ERROR: OnceLock<io::Error> = OnceLock::new();

fn print_line(text: &str) {
    // A reader that has closed the pipe, like `head`, has all that it wants.
    if let Err(error) = writeln!(io::stdout(), "{text}")
        && error.kind() != io::ErrorKind::BrokenPipe
    {
        let _ = OUTPUT_ERROR.set(error);
    }
}
