//! The commands that repeat a run. They are made of the flags that were given, and of the few values that the run has settled.
//!
//! A flag that is in none of the lists below is left out. That is for flags like `--out`, which change no figure.

use queuebench_harness::subject::{Deployment, SubjectRequest};
use queuebench_testcontainers::{External, Server, Via};

use super::assignment::Assignment;
use super::command_line::{Flags, quoted};
use super::draft::Draft;
use super::folder_profile::Repeat;
use super::gate_options::needs_baseline;
use super::key::is_key_of_fault;
use super::key_flags::{KeyFlag, Scope, trials_word};
use super::request::Request;
use super::servers::Sources;

const FAULTS: &[&str] = &["faults", "upgrade-to"];
/// What no profile can say, in the order of the command.
const OUTSIDE_THE_PROFILE: &[&str] = &[
    "slo",
    "headroom",
    "curve",
    "allow-harm",
    "allow-programs",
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

/// The given flags, with the values that the run has settled: its keys, its defaults, and addresses without their passwords.
pub(super) fn settled_flags(request: &Request, draft: &Draft, has_curve: bool) -> Flags {
    let Request { load, question, servers, .. } = request;
    let mut flags = request.flags.clone();
    for assignment in [load.flags(Scope::Load), load.flags(Scope::Run)].concat() {
        flags.replace(&assignment.key, [&assignment.text]);
    }
    flags.replace("set", load.set.iter().map(Assignment::word));
    flags.replace("slo", &question.slo);
    flags.replace("headroom", question.headroom);
    flags.replace("hold", question.hold);
    flags.replace("seed", [request.seed]);
    flags.replace("data-dir", servers.data_dir.as_ref().map(|folder| folder.display()));
    flags.replace("at", addresses_without_passwords(&servers.sources, &draft.subjects));
    if servers.sources.via == Via::Auto {
        flags.remove("via");
    }
    // The command names the profile and the trials, which turns the curve off by default.
    flags.remove("curve");
    if has_curve {
        flags.add("curve", []);
    }
    if !draft.task.is_rounds() {
        // The search's own words have its trials, and it has no budget.
        flags.remove("trials");
        flags.remove("budget");
    } else if !flags.has("trials") && question.slo.is_empty() {
        // With an objective, this flag would turn off the soak test.
        flags.replace("trials", [trials_word(draft.profile.trials)]);
    }
    flags
}

/// The values of `--at`: first those for single subjects, then those for kinds of servers.
fn addresses_without_passwords(sources: &Sources, subjects: &[SubjectRequest]) -> Vec<String> {
    let mut addresses = Vec::new();
    for subject in subjects {
        // With the name of a server, the flag would reach all subjects on that kind of server.
        if subject.name.parse::<Server>().is_err()
            && let Some(address) = Deployment::from_request(subject).at
        {
            addresses.push(format!("{}={}", subject.name, External::at(address).shown()));
        }
    }
    for (server, external) in sources.used_by(subjects) {
        addresses.push(format!("{server}={}", external.shown()));
    }
    addresses
}

/// The flags that all kinds of run share, but for `--sweep`.
fn shared_words(flags: &Flags) -> String {
    let mut names: Vec<&str> = KeyFlag::in_scope(Scope::Load).map(|flag| flag.key).collect();
    names.extend(FAULTS);
    names.extend(["set", "replicas"]);
    names.extend(KeyFlag::in_scope(Scope::Run).map(|flag| flag.key));
    names.extend(["hold", "data-dir"]);
    names.extend(OUTSIDE_THE_PROFILE);
    flags.words(&names)
}

/// The whole command, but for `--sweep`.
pub(super) fn command(request: &Request, draft: &Draft, flags: &Flags) -> String {
    let start = match request.caller {
        Some(_) => format!("queuebench {}", draft.command),
        None => with_program(draft),
    };
    start + &shared_words(flags)
}

/// Names the program that runs. Under cargo that is the alias of this build, since another alias would compile again.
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
pub(super) fn in_folder(draft: &Draft, settled: &Flags) -> Repeat {
    let mut flags = settled.clone();
    // The profile has these two, but only as flags do they turn off the soak test of an objective.
    let has_own_length = flags.has("trials") || flags.has("duration");
    if has_own_length && flags.has("slo") && !flags.has("hold") {
        flags.replace("hold", ["0s"]);
    }
    leave_out_baseline(&mut flags);

    let mut point = draft.folder_command.clone();
    if !draft.task.is_rounds() {
        // It sets the length of a search's step.
        point += &flags.words(&["duration"]);
    }
    point += &flags.words(&["hold"]);
    point += &flags.words(OUTSIDE_THE_PROFILE);

    // A named fault moves with a swept duration, so a sweep places it anew.
    flags.replace("set", settled.values("set").iter().filter(|word| is_key_of_fault(word)));
    let sweep = format!("{point}{}{}", flags.words(FAULTS), flags.words(&["set"]));
    Repeat { point, sweep, has_baseline: settled.has("baseline") }
}

/// Keeps what can be judged where the baseline is not at hand.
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
