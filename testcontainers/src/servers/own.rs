//! The shared recipe of our own nodes, `kvnode` and `clusternode`, whose arguments are kept in a file.

use std::env;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;

use crate::install::{Installer, Program};
use crate::machine::{Invocation, is_executable, on_path};
use crate::recipe::probe::{NotReady, Ready, Target, repeat};
use crate::recipe::{ContainerSpec, Layout, Lookup, MOUNTED_PROGRAM, Members, Readiness, Recipe};
use crate::request::{StartError, StartOptions};

mod clusternode;
mod kv;

pub(super) use clusternode::Clusternode;
pub(super) use kv::Kv;

/// The file of arguments, one per line.
const ARGUMENTS: &str = "node.args";

/// Nodes do not report a version; they come from the same build as this crate.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// What differs between the two programs.
pub(super) trait OwnNode: Members + std::fmt::Debug + Send + Sync + 'static {
    const PROGRAM: &'static str;
    const ADDRESS_VARIABLE: Option<&'static str>;
    /// See [`Recipe::defaults`].
    const DEFAULTS: &'static [(&'static str, &'static str)] = &[];

    async fn check_ready(target: &Target<'_>) -> Result<(), NotReady>;

    fn arguments(layout: &Layout) -> String;
}

impl<N: OwnNode> Recipe for N {
    fn address_variable(&self) -> Option<&'static str> {
        N::ADDRESS_VARIABLE
    }

    fn url(&self, address: &str, _: Option<&str>) -> Option<String> {
        Some(format!("http://{address}"))
    }

    fn members(&self) -> Option<&dyn Members> {
        Some(self)
    }

    fn defaults(&self) -> &'static [(&'static str, &'static str)] {
        N::DEFAULTS
    }

    fn configuration(&self, layout: &Layout) -> Vec<(&'static str, String)> {
        vec![(ARGUMENTS, N::arguments(layout))]
    }

    fn until_ready<'a>(&self, target: &'a Target<'a>, limit: Duration) -> Readiness<'a> {
        Box::pin(repeat(limit, async move |_| {
            N::check_ready(target).await.map(|()| Ready { version: Some(VERSION.to_owned()) })
        }))
    }

    fn given(&self, program: &Path, options: &StartOptions) -> Result<Program, StartError> {
        let mut node = Program::given(program)?;
        node.args.clone_from(&options.program_args);
        Ok(node)
    }

    fn find<'a>(&self, _: &'a StartOptions) -> Lookup<'a> {
        Box::pin(std::future::ready(Ok(find(N::PROGRAM))))
    }

    fn installer(&self) -> &dyn Installer {
        self
    }

    fn version_of<'a>(&'a self, _: &'a Program) -> LocalBoxFuture<'a, Option<String>> {
        Box::pin(std::future::ready(Some(VERSION.to_owned())))
    }

    fn serve(&self, program: &Program, config_dir: &Path) -> Invocation {
        // We have just written this file. If it cannot be read, the node starts without a name, which shows the
        // problem.
        let own = std::fs::read_to_string(config_dir.join(ARGUMENTS)).unwrap_or_default();
        program.call(own.lines().map(str::to_owned))
    }

    fn images(&self) -> &'static [&'static str] {
        &[]
    }

    fn contained(&self, layout: &Layout, program: Option<&Program>) -> ContainerSpec {
        let before = program.map(|program| program.args.clone()).unwrap_or_default();
        ContainerSpec {
            entrypoint: Some(if program.is_some() { MOUNTED_PROGRAM } else { N::PROGRAM }),
            arguments: before.into_iter().chain(N::arguments(layout).lines().map(str::to_owned)).collect(),
            ..ContainerSpec::default()
        }
    }
}

impl<N: OwnNode> Installer for N {
    fn version(&self) -> &'static str {
        VERSION
    }

    fn tool(&self, options: &StartOptions) -> Result<PathBuf, StartError> {
        Err(absent(N::PROGRAM, options))
    }

    fn install<'a>(
        &'a self,
        _: &'a str,
        options: &'a StartOptions,
    ) -> LocalBoxFuture<'a, Result<Program, StartError>> {
        Box::pin(std::future::ready(Err(absent(N::PROGRAM, options))))
    }
}

/// Finds the program beside the current executable, else among the programs of the same cargo build, else on `PATH`.
fn find(name: &str) -> Option<Program> {
    let own = env::current_exe().ok()?;
    // A test, a bench or an example lies some levels below the folder of its profile, like `target/debug`.
    let of_profile = own.ancestors().find(|folder| folder.join(".cargo-lock").exists());
    let mut near = own.parent().into_iter().chain(of_profile).map(|folder| folder.join(name));
    near.find(|path| is_executable(path)).or_else(|| on_path(name)).map(Program::at)
}

/// The error for a missing node program; it is built with the workspace and cannot be fetched.
fn absent(name: &'static str, options: &StartOptions) -> StartError {
    StartError::MissingToolchain {
        program: name,
        tool: name,
        cache: options.cache_dir.clone(),
        hint: "build it with `cargo build -p queuebench-system --bins`",
    }
}

/// Appends the caller's extra arguments and joins everything, one argument per line.
pub(super) fn joined(mut lines: Vec<String>, layout: &Layout) -> String {
    lines.extend(layout.arguments.iter().cloned());
    lines.join("\n") + "\n"
}
