//! The command line: its subcommands, options and exit codes.
//!
//! Results go to standard output, progress and logs to standard error.

use clap::{Parser, Subcommand};
use queuebench_harness::program::Build;

use crate::exit::Exit;
use crate::servers;

/// Compares message queues on this machine: starts the real systems, replays load, verifies delivery.
#[derive(Debug, Parser)]
#[command(name = "queuebench", version, max_term_width = 100)]
pub struct Cli {
    /// The subcommand.
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Harness(Box<queuebench_harness::cli::Command>),
    #[command(flatten)]
    Server(ServerCommand),
}

impl Cli {
    /// Whether the command sets up its own logging, as a pipeline service does.
    #[must_use]
    pub fn logs_itself(&self) -> bool {
        matches!(self.command, Command::Server(ServerCommand::Serve(_)))
    }

    /// Returns the node to run if the command is `kvnode` or `clusternode`.
    ///
    /// # Errors
    /// Returns the command line unchanged for any other command.
    pub fn node(self) -> Result<Node, Box<Self>> {
        match self.command {
            Command::Server(ServerCommand::Kvnode(args)) => Ok(Node::Store(args)),
            Command::Server(ServerCommand::Clusternode(args)) => Ok(Node::Cluster(args)),
            command => Err(Box::new(Self { command })),
        }
    }

    /// Runs the command. Errors are printed here, so that the program has one exit path.
    #[must_use]
    pub fn run(self) -> Exit {
        Build { commit: option_env!("QUEUEBENCH_COMMIT"), build_servers: servers::BUILD }.install();
        let code = match self.command {
            Command::Harness(command) => return command.run(),
            Command::Server(ServerCommand::Serve(service)) => service.run(),
            Command::Server(ServerCommand::Kvnode(args)) => Node::Store(args).run(),
            Command::Server(ServerCommand::Clusternode(args)) => Node::Cluster(args).run(),
        };
        if code == std::process::ExitCode::SUCCESS { Exit::Done } else { Exit::Failed }
    }
}

#[derive(Debug, Subcommand)]
enum ServerCommand {
    /// Run one pipeline service, configured by the environment (used by `compare pipeline`)
    #[command(hide = true)]
    Serve(servers::Serve),
    /// A node of our own store, for comparisons that start one
    #[command(hide = true)]
    Kvnode(Box<servers::KvArgs>),
    /// A node of our own cluster, for runs that start one
    #[command(hide = true)]
    Clusternode(Box<servers::ClusterArgs>),
}

/// A node of our own store or cluster. It sets up its own logging and returns its own exit code.
#[derive(Debug)]
pub enum Node {
    /// A node of the key-value store.
    Store(Box<servers::KvArgs>),
    /// A node of a coordination cluster.
    Cluster(Box<servers::ClusterArgs>),
}

impl Node {
    /// Runs the node until it is asked to stop or fails.
    pub fn run(self) -> std::process::ExitCode {
        match self {
            Self::Store(args) => servers::kvnode(*args),
            Self::Cluster(args) => servers::clusternode(*args),
        }
    }
}
