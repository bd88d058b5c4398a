//! `docs/reference/profile.md`: the keys of a profile, the kinds of faults, and the built-in profiles.

use std::fmt::Write as _;

use queuebench_harness::profile::{Profile, builtin};
use queuebench_harness::subject::Deployment;

use super::comments::{Member, listed, members, spelt};
use super::{MADE_BY, assert_current, row, source};

const SOURCE: &str = "harness/crates/profile/src";
const KEYS: &str = "| key | meaning |\n|---|---|\n";

/// Each table of a profile: its heading, the file and the type that read it, and its keys that are tables of their own.
const TABLES: [(&str, &str, &str, &[&str]); 9] = [
    (
        "Top level",
        "profile.rs",
        "Profile",
        &["workload", "consumer", "phase", "user", "fault", "subjects", "input"],
    ),
    ("`[workload]`", "profile/workload.rs", "Workload", &["trace"]),
    ("`[workload.trace]`", "../../messages/src/trace.rs", "Written", &[]),
    ("`[[phase]]`", "profile/phase.rs", "Phase", &[]),
    ("`[consumer]`", "profile/consumer.rs", "Consumer", &["event"]),
    ("`[[consumer.event]]`", "profile/consumer/event.rs", "ConsumerEvent", &[]),
    ("`[[user]]`", "profile/user.rs", "User", &[]),
    ("`[[input]]`", "profile/input.rs", "InputFile", &[]),
    ("`[[fault]]`", "profile/fault/table.rs", "FaultTable", &[]),
];

fn members_of(file: &str, head: &str) -> Vec<Member> {
    let found = members(&source(SOURCE, &[file]), head);
    assert!(!found.is_empty(), "{file} has no {head}");
    found
}

fn explained(key: &str, meaning: &str) -> String {
    assert!(!meaning.is_empty(), "no comment explains `{key}`");
    row(&[&format!("`{key}`"), meaning])
}

fn tables() -> String {
    let mut text = String::new();
    for (heading, file, name, inner_tables) in TABLES {
        let _ = write!(text, "\n## {heading}\n\n{KEYS}");
        for key in members_of(file, &format!("struct {name}")) {
            if !inner_tables.contains(&key.name.as_str()) {
                text += &explained(&key.name, &key.comment);
            }
        }
    }
    text += "\n| kind | effect |\n|---|---|\n";
    for kind in members_of("profile/fault.rs", "enum FaultKind") {
        text += &explained(&spelt(&kind.name, '-'), &kind.comment);
    }
    text
}

fn systems() -> String {
    let mut text = format!(
        "\n## `[subjects.NAME]`\n\nOne table for each system. Any other key is a [setting of its client](settings.md).\n\n{KEYS}"
    );
    let keys = listed(&source(SOURCE, &["description/deployment.rs"]));
    for wanted in Deployment::SETUP_KEYS {
        assert!(keys.iter().any(|(key, _)| key == wanted), "no comment explains `{wanted}`");
    }
    for (key, meaning) in keys {
        text += &explained(&key, &meaning);
    }
    let of_service = members_of("description/service.rs", "struct ServiceConfig");
    let flags: Vec<_> =
        of_service.into_iter().map(|key| key.name).filter(|key| key != "server" && key != "token").collect();
    let _ = write!(
        text,
        "\nWith `backend = \"service\"`, `server` names the broker, if it has one, and these keys are [the flags of `load`](flags.md#load): \
         `{}`.\n\nWith `backend = \"program\"`, for [your workers](../guide/your-workers.md):\n\n{KEYS}",
        flags.join("`, `")
    );
    for key in members_of("description/program/config.rs", "struct ProgramConfig") {
        text += &explained(&key.name, &key.comment);
    }
    text
}

fn built_in() -> String {
    let mut text = "\n## Built-in profiles\n\n`queuebench profiles list` says what each is for, and \
                    `queuebench profiles show NAME` prints it. A gate can name these phases:\n\n\
                    | profile | measured phases |\n|---|---|\n"
        .to_owned();
    for name in builtin::names() {
        let profile = Profile::load(name, |_| ()).expect("a built-in profile loads");
        let measured = profile.phases.iter().filter(|phase| phase.measured);
        let phases: Vec<_> = measured.map(|phase| phase.name.as_str()).collect();
        text += &row(&[&format!("`{name}`"), &phases.join(", ")]);
    }
    text
}

#[test]
fn the_reference_explains_every_key_of_a_profile() {
    let page = format!(
        "# Profile keys\n\n{MADE_BY}\n\n[Describe your load](../guide/load.md) has a whole profile. Write times like `500ms` or \
         `1m30s`, sizes like `2kb` (2,000 bytes) or `2KiB`, and rates like `10k/s` or `2M/hour`.\n{}{}{}",
        tables(),
        systems(),
        built_in()
    );
    assert_current("docs/reference/profile.md", &page);
}
