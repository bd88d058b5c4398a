//! `queuebench completions`: prints a shell's completion script.

use clap::builder::PossibleValuesParser;
use clap::{Args, Command, CommandFactory as _};
use clap_complete::Shell;
use queuebench_harness::profile::builtin;
use queuebench_harness::subject::BackendName;

use super::{Cli, print};
use crate::exit::Exit;

/// Arguments of `queuebench completions`.
#[derive(Debug, Args)]
pub(super) struct Completions {
    /// The shell that reads the script
    #[arg(value_enum)]
    shell: Shell,
}

/// What a shell offers as the value of a flag. The generators know only a choice of one word, so each offer is given to
/// them as a placeholder, whose code is then replaced.
#[derive(Debug)]
struct Offer {
    placeholder: &'static str,
    names: Vec<String>,
    /// A list has commas between its names. Any other value may also be a file.
    is_list: bool,
}

const QUEUES: &str = "QUEUE_NAMES";
const PIPELINE_QUEUES: &str = "PIPELINE_NAMES";
const STORES: &str = "STORE_NAMES";
const BACKENDS: &str = "BACKEND_NAMES";
const SERVERS: &str = "SERVER_NAMES";
const PROFILES: &str = "PROFILE_NAMES";

/// Adds the files that begin like the current word. The bash of macOS has neither `compopt` nor `mapfile`.
const BASH_FILES: &str = r#"compopt -o filenames 2>/dev/null
                    while IFS= read -r i; do COMPREPLY+=("$i"); done < <(compgen -f -- "${cur}")"#;

impl Completions {
    pub(super) fn run(self) -> Exit {
        // The generators would offer hidden commands too.
        let all = Cli::command();
        let shown = all.get_subcommands().filter(|command| !command.is_hide_set()).cloned();
        let mut program = Command::new("queuebench")
            .version(env!("CARGO_PKG_VERSION"))
            .subcommands(shown.map(with_placeholders));
        // Into a buffer, because the generators panic on a closed pipe.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut program, "queuebench", &mut script);
        let script = String::from_utf8_lossy(&script).into_owned();
        let mut script = offers().iter().fold(script, |script, offer| offer.fill_in(&script, self.shell));
        if self.shell == Shell::Fish {
            // Its generator offers nothing for an argument without a flag.
            for (command, names) in [("up", servers()), ("show", profiles()), ("run", profiles())] {
                let names = names.join(" ");
                script += &format!(
                    "complete -c queuebench -n \"__fish_seen_subcommand_from {command}\" -a \"{names}\"\n"
                );
            }
        }
        print(&script);
        Exit::Done
    }
}

/// This copy of the command parses nothing, so the flags still take any value.
fn with_placeholders(command: Command) -> Command {
    let backends = match command.get_name() {
        "compare" | "queues" => QUEUES,
        "pipeline" => PIPELINE_QUEUES,
        "kv" => STORES,
        _ => BACKENDS,
    };
    let name = command.get_name().to_owned();
    // `compare` with flags compares queues.
    let of_queues = Vec::from_iter(
        command.find_subcommand("queues").into_iter().flat_map(Command::get_arguments).cloned(),
    );
    command.args(of_queues).mut_subcommands(with_placeholders).mut_args(|flag| {
        let placeholder = match flag.get_long() {
            None if flag.is_positional() && name == "up" => SERVERS,
            None if flag.is_positional() && ["show", "run"].contains(&name.as_str()) => PROFILES,
            Some("backends") => backends,
            Some("profile") => PROFILES,
            _ => return flag,
        };
        flag.value_parser(PossibleValuesParser::new([placeholder])).default_value(None)
    })
}

/// The subjects that `up` can start.
fn servers() -> Vec<String> {
    let has_servers =
        |word: &BackendName| !word.backend.server_kinds().is_empty() && !word.name.starts_with("pipeline-");
    BackendName::all().filter(has_servers).map(|word| word.name).collect()
}

fn profiles() -> Vec<String> {
    builtin::names().map(str::to_owned).collect()
}

fn offers() -> [Offer; 6] {
    let backends = |placeholder, is_offered: fn(&BackendName) -> bool| Offer {
        placeholder,
        names: BackendName::all().filter(is_offered).map(|word| word.name).collect(),
        is_list: true,
    };
    [
        backends(QUEUES, |word| word.backend.traits().has_consumers),
        backends(PIPELINE_QUEUES, |word| word.backend.under_pipeline().is_some()),
        backends(STORES, |word| word.backend.is_store()),
        backends(BACKENDS, |_| true),
        Offer { placeholder: PROFILES, names: profiles(), is_list: false },
        Offer { placeholder: SERVERS, names: servers(), is_list: false },
    ]
}

impl Offer {
    /// The generators for other shells offer no values.
    fn fill_in(&self, script: &str, shell: Shell) -> String {
        let placeholder = self.placeholder;
        let names = self.names.join(" ");
        let (generated, code) = match shell {
            Shell::Bash => (
                format!(r#"COMPREPLY=($(compgen -W "{placeholder}" -- "${{cur}}"))"#),
                if self.is_list {
                    // No space follows a name, since a comma or a version may.
                    format!(
                        r#"compopt -o nospace +o default +o bashdefault 2>/dev/null
                    COMPREPLY=($(compgen -P "${{cur%"${{cur##*,}}"}}" -W "{names}" -- "${{cur##*,}}"))"#
                    )
                } else {
                    format!(
                        r#"COMPREPLY=($(compgen -W "{names}" -- "${{cur}}"))
                    {BASH_FILES}"#
                    )
                },
            ),
            Shell::Zsh => (
                format!("({placeholder})"),
                if self.is_list {
                    format!("_sequence compadd - {names}")
                } else {
                    format!(r#" _alternative "names\:name\:({names})" files\:file\:_files"#)
                },
            ),
            Shell::Fish => (
                format!(r#"-f -a "{placeholder}\t''""#),
                if self.is_list {
                    format!(
                        r#"-f -a "(string match -r -- '[^=]*,|\$' (commandline -ct)){{{}}}\t''""#,
                        self.names.join(",")
                    )
                } else {
                    format!(r#"-F -a "{{{}}}\t''""#, self.names.join(","))
                },
            ),
            _ => return script.to_owned(),
        };
        // In bash, the names for an argument without a flag stand among the flags.
        script.replace(&generated, &code).replace(placeholder, &names)
    }
}
