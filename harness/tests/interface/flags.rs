//! What the command line says of itself: its help, its completions and `docs/reference/flags.md`.
//! `QUEUEBENCH_GENERATE=1` writes that page anew.

use std::collections::{BTreeSet, HashSet};
use std::process::Command as Process;

use clap::{Arg, Command, CommandFactory as _, Parser as _};
use queuebench::internal::cli::Cli;

const HEAD: &str = "# Flags and exit codes

<!-- Made by: QUEUEBENCH_GENERATE=1 cargo test --workspace --test interface -->

| exit code | meaning |
|---|---|
| 0 | the run is complete, and nothing failed |
| 1 | the run failed, a system is [not verified](../method.md#delivery), or a history could not be decided |
| 2 | bad usage, profile or configuration |
| 3 | a gate or objective failed |
| 4 | delivery or consistency was violated |
| 5 | a required system could not be started or reached, or its server cannot take the load |
| 130 | interrupted; the run's folder has what was measured until then |

If several apply, the precedence is 130, 4, 3, 5, 1.
";

/// The commands that a user can run, each with its full name.
fn commands<'a>(parent: &'a Command, prefix: &str) -> Vec<(String, &'a Command)> {
    let shown =
        parent.get_subcommands().filter(|command| !command.is_hide_set() && command.get_name() != "help");
    shown
        .flat_map(|command| {
            let name = format!("{prefix}{}", command.get_name());
            if command.has_subcommands() {
                commands(command, &format!("{name} "))
            } else {
                vec![(name, command)]
            }
        })
        .collect()
}

fn row(argument: &Arg) -> String {
    let help = argument.get_long_help().or(argument.get_help());
    let mut meaning = help.unwrap_or_else(|| panic!("{argument} has no help")).to_string();
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values();
        let values: Vec<_> = values.iter().map(|value| format!("`{}`", value.get_name())).collect();
        if !values.is_empty() {
            meaning = format!("{meaning} ({})", values.join(", "));
        }
        for default in argument.get_default_values() {
            meaning = format!("{meaning} [default: {}]", default.display());
        }
    }
    let cells = [format!("`{argument}`"), meaning].map(|cell| cell.replace('|', "\\|").replace('\n', " "));
    format!("| {} |\n", cells.join(" | "))
}

fn listed(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|argument| !argument.is_hide_set() && argument.get_id() != "help")
}

fn program() -> Command {
    let mut program = Cli::command();
    program.build();
    program
}

fn flags<'a>(arguments: impl Iterator<Item = &'a Arg>) -> BTreeSet<String> {
    arguments.filter_map(Arg::get_long).map(|name| format!("`--{name}`")).collect()
}

/// A flag has its row at the first command that takes it. Later commands only name it.
fn page() -> String {
    let mut page = HEAD.to_owned();
    let mut described = HashSet::new();
    let program = program();
    let commands = commands(&program, "");
    let (first_name, first) = &commands[0];
    let of_first = flags(listed(first));
    for (name, command) in &commands {
        page += &format!("\n## {name}\n\n{}.\n", command.get_about().expect("a command says what it does"));
        let (own, shared): (Vec<_>, Vec<_>) =
            listed(command).partition(|argument| described.insert(row(argument)) || argument.is_positional());
        if !own.is_empty() {
            page += "\n| argument | meaning |\n|---|---|\n";
            page.extend(own.into_iter().map(row));
        }
        let shared = flags(shared.into_iter());
        let lacking = Vec::from_iter(&of_first - &flags(listed(command)));
        if shared.is_subset(&of_first) && lacking.len() < shared.len() {
            page += &format!("\nIt also takes the flags of `{first_name}`, except {}.\n", lacking.join(", "));
        } else if !shared.is_empty() {
            page += &format!("\nIt also takes {}.\n", Vec::from_iter(shared).join(", "));
        }
    }
    page
}

/// All that the program prints on a terminal of 80 columns, as an error if it fails.
fn queuebench(line: &str) -> Result<String, String> {
    let folder = tempfile::tempdir().expect("a folder");
    let mut process = Process::new(env!("CARGO_BIN_EXE_queuebench"));
    process.args(line.split_whitespace()).current_dir(&folder).env_clear().env("COLUMNS", "80");
    let output = process.output().expect("the program starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}

#[test]
fn the_short_help_fits_a_screen_and_its_examples_parse() {
    let program = program();
    let names = commands(&program, "").into_iter().map(|(name, _)| name);
    for name in names.chain(["", "compare", "profiles"].map(String::from)) {
        let help = queuebench(&format!("{name} -h")).unwrap();
        assert!(help.lines().count() <= 31, "{help}");
        let examples: Vec<_> = help.lines().skip_while(|line| *line != "Examples:").skip(1).collect();
        assert!((2..=3).contains(&examples.len()), "{help}");
        for example in examples {
            let words =
                shlex::split(example).unwrap().into_iter().take_while(|word| word != ">" && word != "|");
            Cli::try_parse_from(words).unwrap_or_else(|error| panic!("{example}: {error}"));
        }
    }
}

#[test]
fn the_common_flags_come_first() {
    let help = queuebench("compare queues --help").unwrap();
    let parts = ["--backends <", "--rate <", "--slo <", "\nServers:", "--via <", "--on <", "\nExamples:"];
    assert!(parts.map(|part| help.find(part).expect(part)).is_sorted(), "{help}");
    let help = queuebench("compare queues -h").unwrap();
    assert!(help.contains("--slo <") && !help.contains("--on <"), "{help}");
}

#[test]
fn a_command_lists_a_shared_flag_only_if_it_takes_it() {
    let program = program();
    let commands = commands(&program, "");
    for (name, arguments) in [
        ("compare queues", "--backends nats"),
        ("compare pipeline", "--backends nats"),
        ("compare kv", ""),
        ("capacity", "--backends nats --slo p99<1s"),
    ] {
        let command = commands.iter().find(|(known, _)| known == name).unwrap().1;
        let servers = if name == "compare kv" { ["kv", "etcd"].as_slice() } else { &["nats"] };
        let at: String = servers.iter().map(|server| format!(" --at {server}=127.0.0.1:1")).collect();
        for (flag, value) in [
            ("faults", "kill-leader"),
            ("sweep", "payload=1kb,2kb"),
            ("replicas", "3"),
            ("hold", "5s"),
            ("on", &format!("ssh:127.0.0.1{at}")),
        ] {
            let outcome = queuebench(&format!("{name} {arguments} --dry-run --{flag} {value}"));
            let is_listed = listed(command).any(|argument| argument.get_long() == Some(flag));
            assert_eq!(is_listed, outcome.is_ok(), "{name} --{flag}: {outcome:?}");
        }
    }
}

#[test]
fn flags_take_what_people_type_and_the_run_says_how_it_read_them() {
    let plan = |flags| queuebench(&format!("compare queues --backends memory --dry-run {flags}")).unwrap();
    let typed = plan("--rate 500 --payload 2kb --duration 30sec --slo p99<100ms");
    assert_eq!(typed, plan("--rate 500/s --payload 2000B --duration 30s --slo end_to_end_p99_us<100ms"));
    assert!(typed.contains("objective: end to end p99"), "{typed}");
}

#[test]
fn a_first_guess_works_or_gets_our_word() {
    let plan = |flags: &str| queuebench(&format!("compare {flags} --dry-run")).unwrap();
    for (guess, meant) in [
        ("--backends memory", "queues --backends memory"),
        ("queues --at redis=127.0.0.1:1", "queues --backends redis --at redis=127.0.0.1:1"),
        (
            "queues --at nats=127.0.0.1:1",
            "queues --backends memory,nats,kafka,composite --at nats=127.0.0.1:1",
        ),
        (
            "queues --backends memory --set rate=50 --set groups=2",
            "queues --backends memory --rate 50 --groups 2",
        ),
    ] {
        assert_eq!(plan(guess), plan(meant));
    }
    assert!(queuebench("compare queues --workers 4").unwrap_err().contains("'--consumers'"));
    assert!(!queuebench("runs --workers 4").unwrap_err().contains("'--consumers'"));
}

#[test]
fn a_key_that_cannot_be_set_is_refused_with_the_way_out() {
    for (flags, wanted) in [
        ("--set linger_ms", "want a key and its value"),
        ("--set kafka.lingr_ms=0", "linger_ms"),
        ("--set kafka.linger_ms=0,5", "--sweep tries several"),
        ("--set kafka.linger_ms=0 --sweep linger_ms=1,5", "--set sets the same key"),
        ("--set kafka.linger_ms=0 --set linger_ms=1", "another --set"),
        ("--set workload.consumers=2 --consumers 3", "--consumers sets the same key"),
        ("--set kafka.properties.retries=3", "`retries` is set by this backend"),
        ("--set trials=2", "use --trials"),
        ("--set kafka.sasl.password=hunter2", "would show a secret"),
    ] {
        let refusal = queuebench(&format!("compare queues --backends kafka --dry-run {flags}")).unwrap_err();
        assert!(refusal.contains(wanted) && !refusal.contains("hunter2"), "{flags}: {refusal}");
    }
}

#[test]
fn the_reference_has_every_flag() {
    crate::generated::assert_current("docs/reference/flags.md", &page());
}

#[test]
fn bash_completes_commands_flags_and_names_but_no_hidden_ones() {
    let script = r#"eval "$("$0" completions bash)"
        COMP_WORDS=(queuebench "$@") COMP_CWORD=$#
        _queuebench queuebench "${COMP_WORDS[$#]}" "${COMP_WORDS[$# - 1]}"
        echo -n "${COMPREPLY[@]}""#;
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("spiky day.toml"), "").unwrap();
    for (typed, offered) in [
        ("compare q", "queues"),
        ("compare queues --back", "--backends"),
        ("v", "verify"),
        ("compare queues --backends k", "kafka"),
        ("compare queues --backends kafka,nats,r", "kafka,nats,redis kafka,nats,rabbitmq"),
        ("compare queues --backends sp", ""),
        ("compare pipeline --backends ", "memory nats kafka composite"),
        ("compare kv --backends ", "kv etcd"),
        ("capacity --backends k", "kafka kv"),
        ("compare queues --profile spi", "spike spiky day.toml"),
        ("plan --profile fai", "failover"),
        ("compare --backends k", "kafka"),
        ("up k", "kafka kv"),
        ("profiles show fai", "failover"),
    ] {
        let mut bash = Process::new("bash");
        bash.current_dir(&folder);
        bash.args(["-c", script, env!("CARGO_BIN_EXE_queuebench")]).args(typed.split(' '));
        assert_eq!(String::from_utf8_lossy(&bash.output().unwrap().stdout), offered, "{typed}");
    }
}

/// The names get there by replacing code of the generators, which a new version may change.
#[test]
fn every_shell_gets_names_and_no_placeholder() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = queuebench(&format!("completions {shell}")).unwrap();
        assert!(!script.contains("_NAMES"), "{shell}");
        let has_names = script.contains("postgres-stock") && script.contains("leader-kills");
        assert_eq!(has_names, ["bash", "zsh", "fish"].contains(&shell), "{shell}");
    }
}

#[test]
fn the_lists_of_backends_have_every_name_and_each_cause_once() {
    let refusal = queuebench("compare queues --backends none").unwrap_err();
    let names = refusal.split_once("the backends are ").unwrap().1.lines().next().unwrap();
    let listed = queuebench("backends").unwrap();
    let help = queuebench("compare queues --help").unwrap();
    let of_help = help.split_once("The queues are").unwrap().1.split_once("`queuebench").unwrap().0;
    for name in names.split(", ") {
        assert!(listed.lines().any(|line| line.starts_with(&format!("{name} "))), "{name}: {listed}");
        let is_queue = queuebench(&format!("compare queues --backends {name} --dry-run")).is_ok();
        let is_in_help = of_help.split([',', '.', ' ', '\n']).any(|word| word == name);
        assert!(is_in_help || !is_queue, "{name}: {of_help}");
    }
    assert!(listed.matches("no container engine").count() <= 1, "{listed}");
}
