//! Arranges the help. `-h` has a command's common flags in brief and its examples; `--help` adds the rest by topic.
//!
//! The commands that make a run share one set of options, so what differs between their pages is listed here.

use clap::{Arg, Command};

use crate::run::experiment::key_flags::{KEY_FLAGS, KeyFlag, Scope, SystemKind};

/// The headings of the less common flags, in order. Lists of flags are separated by spaces, and `LOAD_KEYS` stands for
/// the flags that set a key of the load.
const TOPICS: [(&str, &str); 9] = [
    ("Service", "key header field expect results-per-message results-key timeout drain-deadline"),
    ("Load", "rate profile LOAD_KEYS faults upgrade-to set sweep shards seed"),
    ("Search", "headroom from to growth precision step limit"),
    ("Trials", "trials budget curve no-curve hold"),
    ("Servers", "at via durability replicas require data-dir room allow-harm allow-programs trust-profile"),
    ("Gates", "gate baseline any-baseline strict"),
    ("Output", "name out json metrics dry-run"),
    (
        "Other machines",
        "on image context namespace secret pod-template start-timeout runner-timeout ssh-config remote-program clock-tolerance",
    ),
    ("Other", ""),
];

/// The flags of a command's `-h`, in order; `None` if all fit.
fn common(command: &str) -> Option<&'static str> {
    Some(match command {
        "compare queues" => "backends rate payload work consumers slo profile durability sweep trials",
        "compare pipeline" => "backends rate slo profile processors soak sweep trials",
        "compare kv" => "backends rate slo profile replicas faults sweep trials",
        "run" => "rate slo sweep trials at gate dry-run",
        "load" => "at to url message group results match rate duration slo dry-run",
        "capacity" => "slo backends payload work consumers profile durability to",
        "backends" => "at json",
        "plan" => "at profile rate durability replicas room seed",
        _ => return None,
    })
}

/// Whether a command has no use for a shared flag. It still parses, so that the error can say why.
fn is_unused(command: &str, flag: &Arg) -> bool {
    let kind = match command {
        "compare pipeline" | "compare kv" => Some(SystemKind::PipelineOrStore),
        "load" => Some(SystemKind::Service),
        _ => None,
    };
    let key_flag = KEY_FLAGS.iter().find(|key_flag| flag.get_long() == Some(key_flag.key));
    let is_useless_key = kind.zip(key_flag).is_some_and(|(kind, key_flag)| key_flag.is_useless_for(kind));
    is_useless_key || other_unused(command).iter().any(|flags| place(flags, flag).is_some())
}

/// The unused flags that [`KEY_FLAGS`] does not tell.
fn other_unused(command: &str) -> &'static [&'static str] {
    match command {
        "compare pipeline" | "compare kv" => &["shards clock-tolerance"],
        "load" => &[
            "groups faults upgrade-to clock-tolerance",
            "via durability replicas require data-dir allow-programs",
        ],
        "capacity" => &["faults upgrade-to sweep budget curve no-curve"],
        "backends" => &["runner-timeout clock-tolerance"],
        "plan" => &["data-dir curve no-curve"],
        _ => &[],
    }
}

/// The arguments of a command's examples.
fn examples(command: &str) -> &'static [&'static str] {
    match command {
        "compare" => &["queues --backends postgres,kafka", "kv"],
        "compare queues" => &[
            "--backends postgres,rabbitmq,redis,nats,kafka",
            "--rate 500 --payload 2kb --slo 'p99<100ms'",
            "--backends nats --sweep consumers=1..8",
        ],
        "compare pipeline" => &["--backends nats --processors 1,2,4", "--backends memory --soak 10"],
        "compare kv" => &["--rate 500 --slo 'p99<50ms'", "--backends kv --faults kill-leader"],
        "run" => &["jobs", "mine.toml --gate '*.delivery.lost == 0'"],
        "load" => &[
            "--to orders --group billing --message order.json --rate 500",
            "--to in --message a.json --results out --match key --rate 50",
            "--url http://127.0.0.1:8080/orders --message a.json --rate 50",
        ],
        "capacity" => {
            &["--slo 'p99<10ms' --backends nats,kafka", "--slo 'p99<1s' --work 20ms --consumers 16"]
        }
        "report" => &[
            "latest --format csv",
            "OLD NEW --format md",
            "NEW --baseline OLD --gate '*.*.p95 <= 1.1x baseline'",
        ],
        "runs" => &["--subject kafka --limit 5", "--page"],
        "history" => &["--subject nats --metric p99", "--since 2026-01-01 --out history.html"],
        "backends" => &["--json", "--at redis=localhost:6379"],
        "up" => &["postgres --port 5432", "kv --nodes 5"],
        "verify" => &["reports/runs/latest/histories/kv-0.jsonl", "history.jsonl --json"],
        "profiles" => &["list", "show standard > mine.toml", "check mine.toml"],
        "profiles list" => &["", "| grep kv"],
        "profiles show" => &["standard > mine.toml", "workload.yaml"],
        "profiles check" => &["mine.toml", "workload.yaml"],
        "completions" => &["zsh > ~/.zfunc/_queuebench", "fish > ~/.config/fish/completions/queuebench.fish"],
        "stop" => {
            &["queuebench-1a2b3c4d --on ssh:load1", "queuebench-1a2b3c4d --on kubernetes --namespace load"]
        }
        "fetch" => &["queuebench-1a2b3c4d --on ssh:load1", "queuebench-1a2b3c4d --on kubernetes --json"],
        "plan" => &["kafka --at kafka=broker:9092 > trial.json", "memory --profile smoke > trial.json"],
        "shard" => &["trial.json --out shard-0", "trial.json --index 1 --of 4 --out shard-1"],
        "merge" => &["shard-0 shard-1 --out trial", "shard-* --out trial"],
        _ => &[],
    }
}

/// The end of the program's own page.
pub(super) fn first_steps() -> String {
    listed("queuebench", &["backends", "compare queues --backends postgres,kafka"])
}

fn listed(command: &str, examples: &[&str]) -> String {
    let lines = examples.iter().map(|arguments| format!("\n  {command} {arguments}").trim_end().to_owned());
    format!("Examples:{}", lines.collect::<String>())
}

/// Arranges the pages of a command of the program, and of those below it.
pub(super) fn arrange(command: Command) -> Command {
    if command.is_hide_set() { command } else { arrange_below("", command) }
}

fn arrange_below(parents: &str, command: Command) -> Command {
    let name = format!("{parents}{}", command.get_name());
    let command = command
        .after_help(listed(&format!("queuebench {name}"), examples(&name)))
        .mut_subcommands(|below| arrange_below(&format!("{name} "), below))
        .mut_args(|flag| if is_unused(&name, &flag) { flag.hide(true) } else { with_brief(flag) });
    match common(&name) {
        Some(common) => by_topic(command, common),
        None => command,
    }
}

/// The index of `flag` in a list of flags.
fn place(flags: &str, flag: &Arg) -> Option<usize> {
    let mut names = Vec::new();
    for word in flags.split(' ') {
        match word {
            "LOAD_KEYS" => names.extend(KeyFlag::in_scope(Scope::Load).map(|key_flag| key_flag.key)),
            name => names.push(name),
        }
    }
    names.into_iter().position(|name| flag.get_long() == Some(name))
}

/// Gives `-h` the first clause of a flag's text, and `--help` all of it.
fn with_brief(flag: Arg) -> Arg {
    let text = flag.get_long_help().or(flag.get_help()).map(ToString::to_string).unwrap_or_default();
    match ["; ", ". ", " [default"].iter().filter_map(|end| text.find(end)).min() {
        Some(end) => flag.help(text[..end].to_owned()).long_help(text),
        None => flag,
    }
}

/// Puts the `common` flags first, and the others below the headings of their topics.
fn by_topic(mut command: Command, common: &str) -> Command {
    let flags = command.get_arguments().filter(|flag| !flag.is_positional());
    let mut flags: Vec<_> = flags.map(|flag| (rank(flag, common), flag.get_id().clone())).collect();
    flags.sort();
    // clap lists headings in the order of their first flags, and `mut_arg` moves a flag to the end.
    for ((topic, at), id) in flags {
        let heading = topic.map(|topic| TOPICS[topic].0);
        command = command.mut_arg(id, |flag| {
            flag.help_heading(heading).hide_short_help(topic.is_some()).display_order(at)
        });
    }
    command
}

/// The index of a flag's topic, which a common flag lacks, and its place there.
fn rank(flag: &Arg, common: &str) -> (Option<usize>, usize) {
    if let Some(at) = place(common, flag) {
        return (None, at);
    }
    for (topic, (_, flags)) in TOPICS.iter().enumerate() {
        if let Some(at) = place(flags, flag) {
            return (Some(topic), at);
        }
    }
    (Some(TOPICS.len() - 1), 0)
}
