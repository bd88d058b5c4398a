//! `queuebench completions`: prints a shell's completion script.

use clap::{Args, Command, CommandFactory as _};
use clap_complete::Shell;

use super::{Cli, print};
use crate::exit::Exit;

/// Arguments of `queuebench completions`.
#[derive(Debug, Args)]
pub(super) struct Completions {
    /// The shell that reads the script
    #[arg(value_enum)]
    shell: Shell,
}

impl Completions {
    pub(super) fn run(self) -> Exit {
        // The generators would offer hidden commands too.
        let all = Cli::command();
        let shown = all.get_subcommands().filter(|command| !command.is_hide_set()).cloned();
        let mut program = Command::new("queuebench").version(env!("CARGO_PKG_VERSION")).subcommands(shown);
        // Into a buffer, because the generators panic on a closed pipe.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut program, "queuebench", &mut script);
        print(&String::from_utf8_lossy(&script));
        Exit::Done
    }
}
