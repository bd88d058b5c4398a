//! `merge` takes only what was one trial of one plan, and a shard without its runner stops.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Output, Stdio};

use queuebench_waiting::block_until;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::nats::{Nats, complete_phase, has_warning, light_load};
use super::{assert_exit, assert_fails, command, finish, queuebench, signal, start, with_profile, words};
use crate::folder::Folder;

/// A folder with `spec.json`.
fn planned(subject: &str, duration: &str) -> Folder {
    let dir = with_profile(&light_load(duration));
    let plan = queuebench(dir.path(), &words(&format!("plan {subject} --profile quick.toml --seed 7")));
    assert_exit(&plan, 0);
    std::fs::write(dir.path().join("spec.json"), plan.stdout).expect("the file is written");
    dir
}

fn shard(dir: &Path, index: u16, out: &str) -> Child {
    start(dir, &words(&format!("shard spec.json --index {index} --of 2 --out {out}")))
}

fn merge(dir: &Path, folders: &str) -> Output {
    queuebench(dir, &words(&format!("merge {folders} --out whole")))
}

fn json_in(dir: &Path, file: &str) -> Value {
    serde_json::from_slice(&std::fs::read(dir.join(file)).expect("it exists")).expect("it is JSON")
}

#[test]
fn shards_that_ran_one_after_the_other_give_the_rate_that_the_subject_saw() {
    let dir = planned("null", "500ms");
    for (index, out) in [(0, "a"), (1, "b")] {
        assert_exit(&finish(shard(dir.path(), index, out)), 0);
    }
    assert_fails(&merge(dir.path(), "b a"), 0, "s apart");
    let run = json_in(dir.path(), "whole/result.json");
    let phase = complete_phase(&run["subjects"][0], 200);
    assert!(phase["achieved_per_s"].as_f64().unwrap() <= 200.0, "{phase}");
    assert_eq!((&phase["start_s"], &phase["load_verdict"]), (&json!(0.0), &json!("generator-limited")));

    assert_eq!(
        json!([run["profile"]["name"], run["seed"], run["subjects"][0]["backend"]]),
        json!(["light", 7, "null"])
    );
    assert!(run["environment"]["cores"].as_u64() > Some(0) && has_warning(&run, "upper bound"), "{run}");

    // As an earlier release wrote it.
    let mut old = json_in(dir.path(), "b/trial.json");
    old.as_object_mut().unwrap().remove("origin");
    std::fs::write(dir.path().join("b/trial.json"), old.to_string()).unwrap();
    assert_fails(&merge(dir.path(), "a b"), 0, "only if all shards ran at the same time");
}

#[test]
fn shards_of_an_edited_plan_are_refused() {
    let dir = planned("null", "100ms");
    assert_exit(&finish(shard(dir.path(), 0, "a")), 0);
    assert_fails(&merge(dir.path(), "a a"), 1, "shard 0 of 2 was given twice");
    let spec = json_in(dir.path(), "spec.json");
    for (key, value, what) in
        [("/seed", json!(8), "the seed"), ("/profile/phase/0/rate", json!("1k/s"), "the profile")]
    {
        let mut edited = spec.clone();
        *edited.pointer_mut(key).unwrap() = value;
        std::fs::write(dir.path().join("spec.json"), edited.to_string()).unwrap();
        assert_exit(&finish(shard(dir.path(), 1, "b")), 0);
        assert_fails(&merge(dir.path(), "a b"), 1, what);
    }
}

#[test]
#[ignore = "needs NATS"]
fn an_index_that_runs_twice_is_not_blamed_on_the_server() {
    let nats = Nats::start();
    let dir = planned(&format!("nats {}", nats.at()), "2m");
    let first = shard(dir.path(), 1, "first");
    block_until("the first copy sends", || nats.streams().have_load());
    let mut second = shard(dir.path(), 1, "second");
    let mut events = BufReader::new(second.stdout.take().unwrap()).lines();
    events.find(|line| {
        serde_json::from_str::<Value>(line.as_ref().unwrap()).unwrap()["received"].as_u64() > Some(50)
    });
    for (copy, out) in [(second, "second"), (first, "first")] {
        signal(copy.id(), Signal::TERM);
        assert_fails(&finish(copy), 1, "shard 1 ran twice");
        assert_fails(&merge(dir.path(), out), 1, "shard 1 ran twice");
    }
}

#[test]
fn a_shard_whose_orders_end_stops_its_load() {
    let dir = planned("null", "10m");
    for has_begun in [false, true] {
        let mut shard = command(dir.path(), &words("shard spec.json --of 2 --out a --conducted"));
        let mut shard =
            shard.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        if has_begun {
            let order = json!({ "order": "begin", "phase": 0, "at_ns": queuebench_harness::clock::now() });
            writeln!(shard.stdin.as_ref().unwrap(), "{order}").unwrap();
            BufReader::new(shard.stdout.as_mut().unwrap())
                .lines()
                .find(|it| it.as_ref().unwrap().contains("progress"));
        }
        assert_fails(&finish(shard), 130, "closed its channel of commands");
        let record = &json_in(dir.path(), "a/trial.json")["record"];
        assert_eq!(record["partial"], true);
        assert_eq!(record["trial"]["phases"].as_array().unwrap().len(), usize::from(has_begun));
    }
}
