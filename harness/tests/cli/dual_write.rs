//! A dual write to a pair other than NATS and Kafka.

use serde_json::Value;

use crate::{assert_exit, assert_fails, queuebench, record, text, with_profile, words};

const LOAD: &str = "name = 'dual'\ntrials = 1\nwarm_up = '0s'\nworkload.payload = '64B'\n\
                    phase = [{ name = 'steady', model = 'open', rate = '50/s', duration = '4s' }]\n";

#[test]
fn the_plan_names_a_table_without_effect_and_a_child_needs_consent_too() {
    let dir = with_profile(&format!("{LOAD}subjects.composite = {{ redis = {{}}, kafka = {{}} }}"));
    assert_fails(
        &queuebench(dir.path(), &words("run quick.toml --dry-run")),
        0,
        "composite.redis` has no effect",
    );

    let dir = with_profile(&format!(
        "{LOAD}subjects.both = {{ backend = 'redis+nats', redis.server_file = 'mine.conf' }}"
    ));
    std::fs::write(dir.path().join("mine.conf"), "hz 20\n").expect("the file is written");
    assert_fails(&queuebench(dir.path(), &words("run quick.toml")), 2, "--allow-programs");
}

#[test]
#[ignore = "needs NATS and Redis"]
fn a_fault_hits_one_child_and_the_answer_tells_what_each_holds() {
    let dir = with_profile(&format!(
        "{LOAD}fault = [{{ at = '1s', kind = 'kill', child = 'new', duration = '2s' }}]\n\
         [subjects.move]\nbackend = 'composite'\nstrategy = 'best-effort'\nanswer_timeout_ms = 500\n\
         children.old.backend = 'nats'\n\
         children.new = {{ backend = 'redis', answer_timeout_ms = 500, ack_wait_ms = 1000 }}"
    ));
    let run = queuebench(dir.path(), &words("run quick.toml --via native --require all"));
    assert_exit(&run, 0);

    let trial = &record(dir.path())["subjects"][0]["trials"][0];
    let targets: Vec<&Value> =
        trial["faults"].as_array().expect("a list").iter().map(|fault| &fault["target"]).collect();
    assert_eq!(targets, ["new"]);
    let holdings = &trial["phases"][0]["extra"]["holdings"];
    let count = |child: usize, key: &str| holdings[child][key].as_u64().expect("a count");
    let only_in_old = count(0, "alone");
    assert!(only_in_old > 0, "{holdings}");
    assert_eq!(only_in_old + count(1, "holds"), trial["delivery"]["received"], "{holdings}");

    let answer = text(&run.stdout).split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(answer.contains(&format!("{only_in_old} messages are only in old")), "{answer}");
}
