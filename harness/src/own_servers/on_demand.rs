//! A program without our servers: cargo builds the full program beside it when a command first needs them.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use anyhow::{Context as _, bail};
use clap::Args;

use crate::cargo;
use crate::exit::Exit;

/// The file name of the full program. It needs one of its own, because cargo gives both programs the same path.
const FULL_NAME: &str = "queuebench-full";

/// The arguments of a command that only the full program can read.
#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
pub struct Unread {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    _arguments: Vec<OsString>,
}

pub(crate) type KvArgs = Unread;
pub(crate) type ClusterArgs = Unread;
pub(crate) type Serve = Unread;
pub(crate) use {hand_over as clusternode, hand_over as kvnode, hand_over as serve};

/// Replaces this process with the full program, with the same command line. Returns only if that fails.
#[expect(clippy::print_stderr, reason = "the error that ends the program")]
pub(crate) fn hand_over<T>(_command: T) -> ExitCode {
    let exec = |path| Command::new(path).args(std::env::args_os().skip(1)).exec().into();
    eprintln!("error: {:#}", full_program().map_or_else(|error| error, exec));
    Exit::Failed.into()
}

/// Builds the full program and returns its path. Cargo shows its own progress, and returns at once if nothing has
/// changed.
#[expect(clippy::print_stderr, reason = "introduces cargo's output")]
pub(crate) fn full_program() -> anyhow::Result<PathBuf> {
    let own = std::env::current_exe().context("cannot find the current executable")?;
    let mut cargo = cargo::build_full(&own)?;
    let full = own.with_file_name(FULL_NAME);
    if !full.exists() {
        eprintln!(
            "building our store, cluster and pipeline; the first time takes about four minutes on two cores"
        );
    }
    if !cargo.status().context("cannot run cargo to build our servers")?.success() {
        bail!("cargo could not build our servers");
    }
    cargo::link(&own, &full).with_context(|| format!("cannot create {}", full.display()))?;
    Ok(full)
}
