//! Our servers as separate programs, which cargo builds beside this one when a command first needs them.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use anyhow::{Context as _, bail};
use clap::Args;

use crate::cargo;
use crate::exit::Exit;

/// The arguments of a server, passed on unread.
#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
pub struct ServerArgs {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

pub(crate) type KvArgs = ServerArgs;
pub(crate) type ClusterArgs = ServerArgs;

#[derive(Debug, Args)]
pub(crate) struct Serve {
    /// The service to run
    #[arg(value_parser = ["api-gateway", "ingest", "processor"])]
    service: String,
}

impl Serve {
    pub(crate) fn run(self) -> ExitCode {
        exec(&self.service, Vec::new())
    }
}

pub(crate) fn kvnode(args: KvArgs) -> ExitCode {
    exec("kvnode", args.arguments)
}

pub(crate) fn clusternode(args: ClusterArgs) -> ExitCode {
    exec("clusternode", args.arguments)
}

/// Builds the server `name` and replaces this process with it. Returns only if that fails.
#[expect(clippy::print_stderr, reason = "the error that ends the program")]
fn exec(name: &str, arguments: Vec<OsString>) -> ExitCode {
    let built = build(&[name]).and_then(|()| Ok(std::env::current_exe()?.with_file_name(name)));
    let error = built.map_or_else(|error| error, |path| Command::new(path).args(arguments).exec().into());
    eprintln!("error: {error:#}");
    Exit::Failed.into()
}

/// Cargo shows its own progress, and returns at once if nothing has changed.
#[expect(clippy::print_stderr, reason = "introduces cargo's output")]
pub(crate) fn build(names: &[&str]) -> anyhow::Result<()> {
    let list = names.join(", ");
    let own = std::env::current_exe().context("cannot find the current executable")?;
    let mut cargo = cargo::build_beside(&own, names)?;
    if !names.iter().all(|name| own.with_file_name(name).exists()) {
        eprintln!("building {list}; the first time takes about three minutes on two cores");
    }
    if !cargo.status().with_context(|| format!("cannot run cargo to build {list}"))?.success() {
        bail!("cargo could not build {list}");
    }
    Ok(())
}
