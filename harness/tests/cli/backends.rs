//! What backends state about themselves: their names, their abilities, and the manual's table of those.

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{BackendName, SubjectRequest};

use super::{assert_exit, assert_fails, command, queuebench, record, text, with_profile, words};

const LOAD: &str = "name = 'a'\nphase = [{ name = 'a', model = 'open', rate = '10/s', duration = '9s' }]\nworkload.payload = '64B'\n";

/// The settings that change what a backend can do.
const VARIANTS: [(&str, &str); 5] = [
    ("nats", r#"client = "stock""#),
    ("kafka", r#"client = "stock""#),
    ("kafka", r#"group_type = "share""#),
    ("kafka", r#"transactions.transactional_id = "t""#),
    ("rabbitmq", r#"kind = "stream""#),
];

/// Each column, with a profile's lines that ask for it.
const ASKED: [(&str, &str); 6] = [
    ("several consumers", "workload.consumers = 2\nconsumer = {}"),
    ("`concurrency`", "consumer.concurrency = 2"),
    ("retries", "consumer.fail = '1%'"),
    ("`join`, `leave`", "consumer.event = [{ at = '1s', kind = 'JOIN' }]"),
    ("`delay`", "consumer.delay = '1s'"),
    ("`long-transaction`", "consumer.event = [{ at = '1s', kind = 'long-transaction', duration = '1s' }]"),
];

fn subject(name: &str, lines: &str) -> (SubjectRequest, Profile) {
    let profile: Profile = toml::from_str(&format!("{LOAD}{lines}")).expect("a profile");
    (SubjectRequest::new(name, &profile, None).expect("a subject"), profile)
}

fn row(name: &str, setting: &str) -> String {
    let with = |asked: &str| subject(name, &format!("{asked}\n[subjects.{name}]\n{setting}"));
    let cells = ASKED.map(|(_, asked)| {
        let (subject, profile) = with(asked);
        subject.obstacle(&profile).map_or("yes", |_| "–")
    });
    let (subject, profile) = with("");
    let can = subject.abilities(&profile);
    let limits: String =
        can.delivery_limit.iter().chain(&can.unacknowledged_limit).map(|it| format!("`{it}` ")).collect();
    let replicas = if subject.backend.has_replicas() { "yes" } else { "–" };
    let setting = if setting.is_empty() { String::new() } else { format!(", `{setting}`") };
    format!("| `{name}`{setting} | {} | {replicas} | {limits}|\n", cells.join(" | "))
}

#[test]
fn the_manual_has_the_table_of_what_each_backend_can_do() {
    let heads = ASKED.map(|(head, _)| head).join(" | ");
    let mut table =
        format!("| backend | {heads} | `replicas` | default limits |\n{}|\n", "|---".repeat(ASKED.len() + 3));
    let queues = BackendName::all().filter(|it| !it.backend.is_store() && !it.backend.has_own_processes());
    let queues: Vec<_> = queues.collect();
    let mut rows: Vec<_> = queues.iter().map(|kind| (kind.name.as_str(), "")).chain(VARIANTS).collect();
    rows.sort_unstable();
    table.extend(rows.into_iter().map(|(name, setting)| row(name, setting)));
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/backends.md")).unwrap();
    // The empty line shows that the table has no further rows.
    let page = page + "\n";
    assert!(page.contains(&format!("{table}\n")), "put this into docs/backends.md:\n{table}");
}

#[test]
fn a_delivery_limit_below_the_attempts_is_named() {
    let (nats, profile) = subject("nats", "consumer.fail = '1%'\nsubjects.nats.max_deliver = 9");
    assert!(nats.obstacle(&profile).unwrap().ends_with("max_deliver = 9"));
}

#[test]
fn flags_name_a_subject_with_its_version() {
    let dir = with_profile("");
    for (flags, wanted) in [
        ("--sweep nats@2.11.3.max_deliver=5,6", "sweeping subjects.nats@2.11.3.max_deliver over"),
        ("--sweep nats.max_deliver=5,6", "nats@2.11.1.max_deliver, subjects.nats@2.11.3.max_deliver over"),
        (
            "--sweep valkey.version=9.0,9.1 --require nats --gate nats@2.11.3.delivery.lost==0",
            "over 9.0, 9.1",
        ),
    ] {
        let line = format!("compare queues --dry-run --backends nats@2.11.1,nats@2.11.3,valkey {flags}");
        let run = queuebench(dir.path(), &words(&line));
        assert_exit(&run, 0);
        assert!(text(&run.stderr).contains(wanted), "{}", text(&run.stderr));
    }
}

#[test]
fn a_version_that_cannot_be_had_ends_the_run_before_any_load() {
    let dir = with_profile("");
    let line = words("compare queues --via native --backends memory,nats@2.11.1 --profile smoke");
    let mut without_go = command(dir.path(), &line);
    without_go.env("PATH", "").envs([("HOME", dir.path()), ("XDG_CACHE_HOME", dir.path())]);
    without_go.env_remove("QUEUEBENCH_REQUIRE");
    assert_fails(&without_go.output().unwrap(), 5, "version 2.11.1 cannot be had");
    assert_eq!(record(dir.path())["subjects"], serde_json::json!([]));
}

#[test]
fn a_run_and_its_plan_begin_with_all_that_the_machine_lacks() {
    let dir = with_profile("");
    for more in ["", "--dry-run"] {
        let line = format!("compare queues --rate 50/s --duration 200ms --trials 1 {more}");
        let mut bare = command(dir.path(), &words(&line));
        bare.env_clear().envs([("PATH", dir.path()), ("HOME", dir.path())]);
        bare.env("DOCKER_HOST", format!("unix://{}/none.sock", dir.path().display()));
        let run = bare.output().unwrap();
        assert_exit(&run, 0);
        let said = text(&run.stderr);
        for wanted in
            ["nats needs Go; kafka needs Java and Maven", "no container engine answers", "micro.mamba.pm"]
        {
            assert!(said.contains(wanted), "{said}");
        }
        assert!(!text(&run.stdout).contains("log.txt"), "{}", text(&run.stdout));
    }
}

#[test]
fn everyday_names_mean_their_backend_and_others_get_a_hint() {
    let (postgres, _) = subject("postgres", "subjects.PostgreSQL.partitions = 2");
    assert!(postgres.overrides.contains_key("partitions"));
    assert!(subject("mine", "subjects.mine.backend = 'PGMQ'").0.overrides.contains_key("kind"));
    let dir = with_profile("");
    let compare =
        |list| queuebench(dir.path(), &words(&format!("compare queues --dry-run --backends {list}")));
    assert_exit(&compare("Postgres,rabbit,NATS --require pg --at rabbit=127.0.0.1:1"), 0);
    for (list, wanted) in [
        ("pg,postgresql", "names postgres twice"),
        ("redpanda", "--at kafka=HOST:PORT"),
        ("nats@2.11.1,NATS@2.11.1", "names nats@2.11.1 twice"),
        ("nats@2.11.1 --require nats@2.11.3", "no system"),
        ("nats@2.11.1 --at nats=127.0.0.1:1", "a server that the run starts"),
        ("redis,valkey --at redis=127.0.0.1:1", "--at valkey=ADDRESS"),
        ("all", "list them: nats,kafka,redis,postgres,rabbitmq"),
    ] {
        assert_fails(&compare(list), 2, wanted);
    }
}
