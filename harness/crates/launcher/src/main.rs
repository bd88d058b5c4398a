//! The alias `cargo compare-queues`. It says which tool this machine lacks, and then has cargo build and run the comparison.
//!
//! Cargo runs our own build scripts only after minutes of others' crates, and the program looks for brokers later still.

#![expect(clippy::print_stderr, reason = "it talks to the user")]

use std::env;
use std::ffi::OsStr;
use std::io::{self, IsTerminal as _};
use std::process::{Command, ExitCode};
use std::time::Duration;

/// A comparison of queues needs none of our own servers, and no stock client.
const RUN: &str =
    "run --release -p queuebench --no-default-features --features ordered-json -- compare queues";
/// The lines of the build would otherwise push a warning off the screen at once.
const READING_TIME: Duration = Duration::from_secs(5);

/// What librdkafka's build needs. Linking this program has shown that there is a C compiler.
const BUILD_TOOLS: [BuildTool; 2] = [
    BuildTool { name: "a C++ compiler", programs: &["c++", "g++", "clang++"], variable: Some("CXX") },
    BuildTool { name: "make", programs: &["make"], variable: None },
];

const NO_BROKERS: &str = "warning: this machine has no Docker, Podman or micromamba, so the run may have to skip the brokers. \
                          Install one of them while this builds (docs/install.md).";

struct BuildTool {
    name: &'static str,
    programs: &'static [&'static str],
    /// It may name any other program.
    variable: Option<&'static str>,
}

/// What a machine has.
struct Machine<'m> {
    has_program: &'m dyn Fn(&str) -> bool,
    has_variable: &'m dyn Fn(&str) -> bool,
}

impl Machine<'_> {
    fn missing_build_tools(&self) -> Vec<&'static str> {
        let mut missing = Vec::new();
        for tool in BUILD_TOOLS {
            if !self.has_any(tool.programs) && !tool.variable.is_some_and(self.has_variable) {
                missing.push(tool.name);
            }
        }
        missing
    }

    /// Only the program knows every way to a broker, so `false` is a guess.
    fn may_start_brokers(&self) -> bool {
        let has_engine = self.has_any(&["docker", "podman"]) || (self.has_variable)("DOCKER_HOST");
        let builds_them = self.has_any(&["go"]) && self.has_any(&["mvn"]);
        has_engine || builds_them || self.has_any(&["micromamba", "mamba", "conda"])
    }

    fn has_any(&self, programs: &[&str]) -> bool {
        programs.iter().any(|program| (self.has_program)(program))
    }
}

fn main() -> ExitCode {
    // Windows gets its own advice from the build.
    let is_first_build =
        cfg!(unix) && env::current_exe().is_ok_and(|own| !own.with_file_name("queuebench").exists());
    if is_first_build {
        let machine = Machine { has_program: &is_on_path, has_variable: &|name| env::var_os(name).is_some() };
        let missing = machine.missing_build_tools();
        if !missing.is_empty() {
            eprintln!(
                "error: the build needs {}. Install `build-essential` on Debian and Ubuntu, `gcc-c++` and `make` on Fedora, or \
                 run `xcode-select --install` on macOS.",
                missing.join(" and ")
            );
            return ExitCode::from(2);
        }
        if !machine.may_start_brokers() {
            eprintln!("{NO_BROKERS}");
            if io::stderr().is_terminal() {
                std::thread::sleep(READING_TIME);
            }
        }
    }
    run(cargo()).unwrap_or_else(|error| {
        eprintln!("error: cannot start cargo: {error}");
        ExitCode::FAILURE
    })
}

fn is_on_path(program: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).any(|folder| folder.join(program).is_file())
}

fn cargo() -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(RUN.split(' ')).args(env::args_os().skip(1));
    // Some build scripts run again when one of these changes, and all that depends on them is then compiled anew.
    for (name, _) in env::vars_os() {
        if describes_this_package(&name) {
            command.env_remove(name);
        }
    }
    command
}

fn describes_this_package(variable: &OsStr) -> bool {
    let name = variable.to_string_lossy();
    name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
}

/// Cargo takes the place of this process, so that signals and the exit code need no passing on.
#[cfg(unix)]
fn run(mut cargo: Command) -> io::Result<ExitCode> {
    use std::os::unix::process::CommandExt as _;
    Err(cargo.exec())
}

#[cfg(not(unix))]
fn run(mut cargo: Command) -> io::Result<ExitCode> {
    Ok(if cargo.status()?.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_names_what_the_build_lacks_and_notices_a_machine_without_brokers() {
        for (has, missing, has_brokers) in [
            ("cc", "a C++ compiler, make", false),
            ("clang++ go", "make", false),
            ("CXX make go mvn", "", true),
            ("g++ make podman", "", true),
            ("c++ make DOCKER_HOST", "", true),
            ("make micromamba", "a C++ compiler", true),
        ] {
            let is_there = |name: &str| has.split(' ').any(|one| one == name);
            let machine = Machine { has_program: &is_there, has_variable: &is_there };
            assert_eq!(machine.missing_build_tools().join(", "), missing, "{has}");
            assert_eq!(machine.may_start_brokers(), has_brokers, "{has}");
        }
    }
}
