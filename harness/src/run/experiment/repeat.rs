//! The commands that repeat a run. They are made of the flags that were given, and of the few values that the run has
//! settled.
//!
//! A flag that is in none of the lists below is left out. That is for flags like `--out`, which change no figure.

use queuebench_harness::subject::SubjectRequest;
use queuebench_testcontainers::{External, Server, Via};

use super::command_line::{Flags, quoted};
use super::draft::Draft;
use super::folder_profile::Repeat;
use super::gate_options::needs_baseline;
use super::key::is_key_of_fault;
use super::key_flags::{KeyFlag, Scope, trials_word};
use super::point::Point;
use super::programs;
use super::request::Request;
use super::servers::Sources;

const FAULTS: &[&str] = &["faults", "upgrade-to"];
/// The flags that no profile can stand in for, in the order in which a command has them.
const OUTSIDE_THE_PROFILE: &[&str] = &[
    "slo",
    "headroom",
    "curve",
    "precision",
    "room",
    "allow-harm",
    "allow-programs",
    "trust-profile",
    "seed",
    "durability",
    "via",
    "at",
    "on",
    "image",
    "context",
    "namespace",
    "pod-template",
    "start-timeout",
    "runner-timeout",
    "ssh-config",
    "remote-program",
    "clock-tolerance",
    "secret",
    "gate",
    "baseline",
    "any-baseline",
    "strict",
];

/// Returns the flags for a command that repeats the run: those that were given, with the values that the run has
/// settled on, such as its seed and trials. Addresses lose their passwords.
pub(super) fn settled_flags(request: &Request, draft: &Draft, has_curve: bool) -> Flags {
    let Request { load, question, servers, .. } = request;
    let mut flags = request.flags.clone();
    // The keys that were set by a flag like `--rate`, by `--set` or by a method of `LoadTest`.
    load.write_into(&mut flags);
    // Without consumers, a bare `p99` in the objective has become the response time's.
    flags.replace("slo", &question.slo);
    // The profile may have asked for the soak test.
    flags.replace("hold", question.hold);
    // The seed may be the default, and the folder may come from a variable.
    flags.replace("seed", [request.seed]);
    flags.replace("data-dir", servers.data_dir.as_ref().map(|folder| folder.display()));
    flags.replace("at", addresses_without_passwords(&servers.sources, &draft.subjects));
    if servers.sources.via == Via::Auto {
        flags.remove("via");
    }
    // A command that names the profile and the trials gets no curve by default, so it must ask for one.
    flags.remove("curve");
    if has_curve {
        flags.add("curve", []);
    }
    if !draft.task.is_rounds() {
        // A capacity search adds `--trials` and `--precision` to its command itself, and has no budget.
        flags.remove("trials");
        flags.remove("precision");
        flags.remove("budget");
    } else if !flags.has("trials") && question.slo.is_empty() {
        // The trials are spelled out only without an objective, whose soak test `--trials` would turn off.
        flags.replace("trials", [trials_word(draft.profile.trials)]);
    }
    flags
}

/// The values of `--at`: first those for single subjects, then those for kinds of servers.
fn addresses_without_passwords(sources: &Sources, subjects: &[SubjectRequest]) -> Vec<String> {
    let mut addresses = Vec::new();
    for subject in subjects {
        // A subject that is named like a server is left out: its `--at` would reach all subjects on that kind of
        // server.
        if subject.name.parse::<Server>().is_err()
            && let Some(address) = subject.overrides.get("at").and_then(toml::Value::as_str)
        {
            addresses.push(format!("{}={}", subject.name, External::at(address).shown()));
        }
    }
    for server in Server::ALL {
        let Some(address) = sources.address_of_kind(server) else { continue };
        if server.address_in_variable().as_deref() == Some(address) {
            // The variable may have a log-in too, and another machine may read it.
            addresses.push(server.to_string());
        } else if let Some(external) = External::at_for(server, address) {
            addresses.push(format!("{server}={}", external.shown()));
        }
    }
    addresses
}

/// Formats the flags that all kinds of run share, except `--sweep`, in a fixed order.
fn shared_words(flags: &Flags) -> String {
    let mut names: Vec<&str> = KeyFlag::in_scope(Scope::Load).map(|flag| flag.key).collect();
    names.extend(FAULTS);
    names.extend(["set", "replicas"]);
    names.extend(KeyFlag::in_scope(Scope::Run).map(|flag| flag.key));
    names.extend(["hold", "data-dir", "input-hash"]);
    names.extend(OUTSIDE_THE_PROFILE);
    flags.words(&names)
}

/// Returns the whole command that repeats the run, without its `--sweep` flags.
pub(super) fn command(request: &Request, draft: &Draft, flags: &Flags) -> String {
    let start = match request.caller {
        // The running program is a load test, which does not take this command.
        Some(_) => format!("queuebench {}", draft.command),
        None => with_program(draft),
    };
    start + &shared_words(flags)
}

/// Returns the draft's command with the program in front, as the user would call it. Under cargo that is the alias that
/// matches this build, since another alias would compile again.
fn with_program(Draft { command, subjects, profile, .. }: &Draft) -> String {
    if std::env::var_os("CARGO").is_none() {
        let called = std::env::args_os().next().unwrap_or_else(|| "queuebench".into());
        format!("{} {command}", quoted(&called.to_string_lossy()))
    } else if subjects.iter().any(|subject| subject.backend.is_custom()) {
        format!("cargo run --release -- {command}")
    } else if !profile.users.is_empty() {
        format!("cargo journeys {command}")
    } else if cfg!(not(feature = "servers"))
        && let Some(flags) = command.strip_prefix("compare queues")
    {
        format!("cargo compare-queues{flags}")
    } else {
        format!("cargo queuebench {command}")
    }
}

/// The commands that repeat the run from the profiles in its folder.
pub(super) fn in_folder(draft: &Draft, settled: &Flags, points: &[Point], is_trusted: bool) -> Repeat {
    let mut flags = settled.clone();
    // A program that `--set` or `--sweep` names is then in a profile, where it needs the flag.
    if points.iter().flat_map(|point| &point.subjects).any(|subject| !programs::code(subject).is_empty()) {
        flags.add("allow-programs", []);
    }
    // As flags, `--trials` and `--duration` turn off the soak test of an objective. The folder's profile holds their
    // values but has no such effect, so the command needs `--hold 0s`.
    let has_own_length = flags.has("trials") || flags.has("duration");
    if has_own_length && flags.has("slo") && !flags.has("hold") {
        flags.replace("hold", ["0s"]);
    }
    leave_out_baseline(&mut flags);

    let mut point = draft.folder_command.clone();
    if !draft.task.is_rounds() {
        // For a search, `--duration` is the length of a step, which the profile does not hold.
        point += &flags.words(&["duration"]);
    }
    point += &flags.words(&["hold"]);
    point += &flags.words(OUTSIDE_THE_PROFILE);

    let sweep = if points.iter().any(|point| point.has_own_defaults) {
        // Defaults like `--partitions` follow from a swept value only without a profile, so the flags describe the load.
        flags.remove("data-dir");
        draft.command.clone() + &shared_words(&flags)
    } else {
        // The times of `--faults` depend on the phases, which a sweep may change. So a sweep's command places those
        // faults anew, and repeats each `--set` that changes a fault.
        flags.replace("set", settled.values("set").iter().filter(|word| is_key_of_fault(word)));
        format!("{point}{}{}", flags.words(FAULTS), flags.words(&["set"]))
    };
    Repeat { point, sweep, has_baseline: settled.has("baseline"), is_trusted }
}

/// Removes `--baseline`, and the gates and flags that need it, since the baseline is not in the run's folder.
fn leave_out_baseline(flags: &mut Flags) {
    flags.remove("baseline");
    flags.remove("any-baseline");
    let mut gates = flags.values("gate").to_vec();
    gates.retain(|gate| !needs_baseline(gate));
    if gates.is_empty() {
        flags.remove("strict");
    }
    flags.replace("gate", gates);
}
