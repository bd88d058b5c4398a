//! Worked examples of the cluster library: three ways to replicate an application's own data, and the
//! library's own small data.
//!
//! - `server-side`: clients ask any node; nodes forward to the key's primary, which replicates.
//! - `sync-replication`: smart clients write to all of a key's nodes and wait for two.
//! - `async-replication`: smart clients wait for the primary and send to the replicas in the background.
//! - `custom-data`: no store, only a few values that the library replicates to every node.
//!
//! Each mode has `serve` (runs a node, configured by environment variables), `load` (writes keys and records the
//! acknowledged ones) and `verify` (reads them back; exit code 1 if one is missing). The scripts beside this file start
//! three nodes, run a load, kill one node and check that no acknowledged write is lost.

mod client;
mod copy;
mod http;
mod route;
mod serve;
mod store;

use std::{io::IsTerminal as _, path::PathBuf, process::ExitCode};

use clap::{Parser, Subcommand, ValueEnum};

/// How data is replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mode {
    /// Any node takes any key; nodes forward and replicate
    ServerSide,
    /// Clients write to all of a key's nodes and wait for two
    SyncReplication,
    /// Clients wait for the primary only
    AsyncReplication,
    /// Values that every node has
    CustomData,
}

/// A node, or a client, of one of the examples.
#[derive(Debug, Parser)]
struct Args {
    /// Which example
    mode: Mode,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Run a node: NODE_ID, HTTP_PORT, KV_PORT, JOIN_ADDR, DATA_DIR, PARTITION_COUNT, REPLICATION_FACTOR
    Serve,
    /// Write keys and record those that were acknowledged
    Load(client::Load),
    /// Read back the recorded keys
    Verify(Common),
}

/// Options shared by `load` and `verify`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Common {
    /// HTTP addresses of nodes
    #[arg(long, value_delimiter = ',', default_value = "localhost:8080,localhost:8081,localhost:8082")]
    servers: Vec<String>,
    /// File of acknowledged writes, one `key value` per line
    #[arg(long)]
    acknowledged: PathBuf,
}

#[tokio::main]
async fn main() -> ExitCode {
    let coloured = std::io::stderr().is_terminal();
    tracing_subscriber::fmt()
        .with_env_filter("info,openraft=warn")
        .with_ansi(coloured)
        .with_writer(std::io::stderr)
        .init();
    let args = Args::parse();
    let done = match args.action {
        Action::Serve => serve::run(args.mode).await,
        Action::Load(load) => client::load(args.mode, &load).await,
        Action::Verify(common) => client::verify(args.mode, &common).await,
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}
