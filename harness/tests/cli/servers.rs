//! The program with real servers: faults under load, topics, shards, `up` and `backends`.

use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use queuebench_testcontainers::{Server, StartOptions, Via};
use queuebench_waiting::{DEADLINE, block_until};
use serde_json::Value;

use super::nats::Nats;
use super::{
    PROGRAM, assert_exit, assert_fails, command, finish, page, queuebench, record, shards_of, signal, start,
    text, with_profile, words,
};

mod etcd;
mod guest;
mod host;
mod jobs;
mod limits;
mod many_clients;
mod messages;
mod postgres;
mod private;
mod service;
mod service_brokers;
mod service_on_kafka;
mod service_on_nats;
mod service_over_http;
mod service_stages;
mod stages;
mod tokens;

/// What `backends --json` says about starting this server as a child process.
fn native_way(server: &str) -> Value {
    let survey = Command::new(PROGRAM).args(["backends", "--json"]).output().expect("the program starts");
    let ways: Value = serde_json::from_slice(&survey.stdout).expect("nothing but JSON");
    let native = |way: &&Value| way["backend"] == server && way["provisioner"] == "native";
    ways.as_array().expect("a list").iter().find(native).expect("every way is listed").clone()
}

/// A script that looks ten times a second gives up at the deadline.
const LOOKS_OF_A_SCRIPT: u64 = 10 * DEADLINE.as_secs();

const OVER_NATS: [&str; 8] =
    ["compare", "queues", "--backends", "nats", "--via", "native", "--profile", "quick.toml"];

#[test]
#[ignore = "needs NATS and Redis"]
fn a_server_that_is_there_warms_up_while_another_is_installed() {
    let dir = with_profile(&format!("warm_up = '1s'{}", super::QUICK));
    // This builds the server if the cache lacks it.
    drop(Nats::start());
    let nats = native_way("nats");
    std::os::unix::fs::symlink(nats["what"].as_str().expect("a path"), dir.path().join("nats-server"))
        .expect("the link is made");
    // An installer that fails, but not before NATS has carried load.
    let installer = dir.path().join("micromamba");
    let script = format!(
        "#!/bin/sh\nPATH=/usr/bin:/bin\nfor _ in $(seq {LOOKS_OF_A_SCRIPT}); do\n\
         grep -qs 'nats, warming up.*of load' \"${{0%/*}}\"/reports/runs/.*.partial/log.txt && echo 'nats came first' && break\n\
         sleep 0.1\ndone\nexit 1\n"
    );
    std::fs::write(&installer, script).expect("the file is written");
    std::fs::set_permissions(&installer, std::fs::Permissions::from_mode(0o755)).expect("the file is ours");

    let run =
        command(dir.path(), &["compare", "queues", "--backends", "redis,nats", "--profile", "quick.toml"])
            .args(["--via", "native", "--trials", "1"])
            .env("PATH", dir.path())
            .env("XDG_CACHE_HOME", dir.path().join("cache"))
            .output()
            .expect("the program starts");
    assert_exit(&run, 5);
    let record = record(dir.path());
    let reason = record["skipped"][0]["reason"].as_str().expect("redis is skipped");
    assert!(reason.contains("nats came first"), "{reason}");
}

#[test]
#[ignore = "needs NATS"]
fn a_server_killed_paused_and_restarted_under_load_loses_nothing() {
    let dir = with_profile(
        r#"
name = "faults"
trials = 1
drain_deadline = "60s"
[workload]
payload = "128B"
producers = 2
consumers = 2
keys = { kind = "uniform", count = 50 }
[[phase]]
name = "steady"
model = "open"
rate = "200/s"
duration = "5s"
[[fault]]
at = "1s"
kind = "kill"
target = "nats"
duration = "500ms"
[[fault]]
at = "3s"
kind = "pause"
duration = "300ms"
[[fault]]
at = "4200ms"
kind = "restart"
target = "kafka"
"#,
    );
    let run = queuebench(dir.path(), &OVER_NATS);
    // Messages that a broken connection left unacknowledged are redelivered after later ones of their key. That is
    // counted, but violates no guarantee.
    assert_exit(&run, 0);
    let record = record(dir.path());
    let trial = &record["subjects"][0]["trials"][0];
    let delivery = &trial["delivery"];
    for key in ["lost", "corrupted", "stray", "resurrected"] {
        assert_eq!(delivery.get(key).and_then(Value::as_u64).unwrap_or(0), 0, "{key}: {delivery}");
    }
    let redelivered = delivery.get("reordered_redelivered").and_then(Value::as_u64).unwrap_or(0);
    assert_eq!(delivery["reordered"], redelivered, "{delivery}");
    assert_eq!(delivery["attempted"], 1_000, "the load went on");
    assert!(delivery["acknowledged"].as_u64().expect("a count") > 800, "{delivery}");
    let faults = trial["faults"].as_array().expect("a list");
    let applied: Vec<_> = faults.iter().map(|f| (f["kind"].as_str(), f["target"].as_str())).collect();
    assert_eq!(applied, [(Some("kill"), Some("nats")), (Some("pause"), Some("nats"))]);
    for (fault, [from, least]) in faults.iter().zip([[1.0, 0.5], [3.0, 0.3]]) {
        let at = |key: &str| fault[key].as_f64().expect("seconds");
        assert!(at("start_s") >= from && at("end_s") - at("start_s") >= least, "{fault}");
    }
    // The one-second outage shows in the response times, since the load does not wait for responses.
    assert!(trial["phases"][0]["response_us"]["max"].as_f64().expect("µs") > 500_000.0);
    let left_out =
        record["warnings"].as_array().expect("a list").iter().any(|w| w["code"] == "fault-not-applied");
    assert!(left_out, "a fault aimed at a server outside the run gives a warning");
    assert!(page(dir.path()).contains("kill of nats"), "the chart marks and names the fault");
}

#[test]
#[ignore = "needs NATS"]
fn a_trial_that_fails_does_not_wait_for_the_faults_that_were_to_come() {
    let dir = with_profile(
        r#"
name = "cut-short"
trials = 1
warm_up = "0s"
[workload]
payload = "128B"
[[phase]]
name = "steady"
model = "open"
rate = "10/s"
duration = "1h"
[[fault]]
at = "50m"
kind = "restart"
"#,
    );
    let run = start(dir.path(), &OVER_NATS);
    let pid = run.id();
    block_until("the trial is under way", || !shards_of(pid).is_empty());
    for shard in shards_of(pid) {
        signal(shard, rustix::process::Signal::KILL);
    }
    assert_fails(&finish(run), 1, "its process ended with signal: 9");
}

#[test]
#[ignore = "needs NATS"]
fn topics_are_streams_of_their_own_and_every_one_is_proven() {
    let dir = with_profile(
        r#"
name = "topics"
trials = 1
[workload]
payload = "128B"
topics = 3
producers = 2
consumers = 1
groups = 2
keys = { kind = "uniform", count = 20 }
[[phase]]
name = "steady"
model = "open"
rate = "90/s"
duration = "1s"
"#,
    );
    assert_exit(&queuebench(dir.path(), &OVER_NATS), 0);
    let record = record(dir.path());
    let delivery = &record["subjects"][0]["trials"][0]["delivery"];
    assert_eq!(delivery["acknowledged"], 90, "{delivery}");
    assert_eq!(delivery["received"], 180, "two groups");
    for key in ["lost", "duplicated", "reordered", "stray"] {
        assert_eq!(delivery[key], 0, "{key}");
    }
    assert_eq!(delivery["promise"]["ordered_per_key"], true, "each consumer is alone in its group and topic");
}

#[test]
fn what_can_be_started_is_listed_as_text_and_as_json() {
    let dir = with_profile("");
    let table = queuebench(dir.path(), &["backends"]);
    assert_exit(&table, 0);
    let output = text(&table.stdout);
    for word in words("memory embedded nats kafka etcd cluster docker native external composite pgmq") {
        assert!(output.contains(word), "{word}: {output}");
    }
    let closed = Command::new(PROGRAM)
        .args(["backends", "--json"])
        .env("PATH", "")
        .env("HOME", dir.path())
        .env("XDG_CACHE_HOME", dir.path())
        .env("DOCKER_HOST", "tcp://127.0.0.1:1")
        .output()
        .expect("the program starts");
    let ways: Value = serde_json::from_slice(&closed.stdout).expect("nothing but JSON");
    let ways = ways.as_array().expect("a list");
    assert!(ways.len() >= 6, "three ways of two servers");
    // Our own nodes run from this executable, so they are always available.
    let mut queues = ways.iter().filter(|way| way["backend"] == "nats" || way["backend"] == "kafka");
    assert!(queues.all(|way| way.to_string().contains("reason")), "each says why not: {ways:?}");
}

#[test]
fn missing_servers_are_built_side_by_side_and_a_failed_build_is_not_repeated() {
    let dir = with_profile(super::QUICK);
    let root = dir.path().display();
    // Each tool fails once it has seen the other one at work.
    for (tool, other) in [("go", "micromamba"), ("micromamba", "go")] {
        let script = format!(
            "#!/bin/sh\n[ $1 = version ] && exit\nPATH=/usr/bin:/bin\necho called >> {root}/{tool}.calls\n\
             for _ in $(seq {LOOKS_OF_A_SCRIPT}); do [ -e {root}/{other}.calls ] && echo {tool} met {other} && break; sleep 0.1; done\n\
             exit 1\n"
        );
        // A child of another test could inherit a file that this process writes, and then it cannot be executed.
        let written = Command::new("sh")
            .args(["-c", r#"printf %s "$1" >"$0" && chmod +x "$0""#])
            .arg(dir.path().join(tool))
            .arg(script)
            .output()
            .unwrap();
        assert_exit(&written, 0);
    }
    let run = Command::new(PROGRAM)
        .args(["compare", "queues", "--backends", "nats,redis", "--via", "native", "--profile", "quick.toml"])
        .current_dir(dir.path())
        .env_clear()
        .envs([("PATH", dir.path()), ("XDG_CACHE_HOME", dir.path())])
        .output()
        .unwrap();
    let log = text(&run.stderr);
    assert!(log.contains("go met micromamba") && log.contains("micromamba met go"), "{log}");
    assert_eq!(std::fs::read_to_string(dir.path().join("go.calls")).unwrap(), "called\n");
}

#[test]
#[ignore = "needs NATS"]
fn up_runs_a_server_until_a_signal_and_then_removes_it() {
    let dir = with_profile("");
    let alone = queuebench(dir.path(), &["up", "memory"]);
    assert_exit(&alone, 0);
    assert!(text(&alone.stdout).contains("needs no server"));
    let mut run = start(dir.path(), &["up", "nats", "--via", "native"]);
    let mut lines = BufReader::new(run.stdout.take().expect("piped")).lines();
    let line = lines.next().expect("an address").expect("text");
    let address = line.strip_prefix("nats ").expect("the server's name first").to_owned();
    let listening = || std::net::TcpStream::connect(&address).is_ok();
    assert!(listening(), "{address} answers");
    // A second server on the same port fails and reports the conflict.
    let port = address.rsplit(':').next().expect("a port");
    assert_fails(&queuebench(dir.path(), &["up", "nats", "--via", "native", "--port", port]), 5, port);
    signal(run.id(), rustix::process::Signal::INT);
    assert_exit(&finish(run), 0);
    block_until("nobody listens", || !listening());
}

#[test]
#[ignore = "needs NATS"]
fn two_shards_load_one_server_and_join_without_loss() {
    let dir = with_profile(&super::QUICK.replace("1k/s", "100/s"));
    assert_exit(&queuebench(dir.path(), &[&OVER_NATS[..], &["--trials", "1", "--shards", "2"]].concat()), 0);
    let record = record(dir.path());
    let trial = &record["subjects"][0]["trials"][0];
    let delivery = &trial["delivery"];
    assert_eq!(trial["phases"][0]["response_us"]["count"], 30, "the plan was cut, not copied");
    assert_eq!(trial["phases"][0]["offered_per_s"], 100.0);
    assert_eq!(delivery["received"], delivery["acknowledged"], "{delivery}");
    assert_eq!((&delivery["lost"], &delivery["stray"]), (&0.into(), &0.into()), "{delivery}");
    assert_eq!(delivery["drain_deadline_passed"], false);
}

#[test]
#[ignore = "needs NATS"]
fn uncoordinated_shards_load_one_server_side_by_side() {
    let dir = with_profile(&super::QUICK.replace("1k/s", "100/s"));
    let plan = |address: &[&str]| {
        let arguments = [&["plan", "nats", "--profile", "quick.toml"][..], address].concat();
        command(dir.path(), &arguments).env("NATS_URL", "127.0.0.1:1").output().expect("it starts")
    };
    assert_fails(&plan(&[]), 2, "--at nats=ADDRESS");
    assert_eq!(plan(&["--at", "nats=127.0.0.1:1"]).status.code(), Some(5), "nobody listens there");
    let mut server = start(dir.path(), &["up", "nats", "--via", "native"]);
    let mut lines = BufReader::new(server.stdout.take().expect("piped")).lines();
    let line = lines.next().expect("an address").expect("text");
    let spec = plan(&["--at", &line.replace(' ', "=")]);
    assert_exit(&spec, 0);
    std::fs::write(dir.path().join("trial.json"), spec.stdout).expect("the file is written");

    let shard = |index| {
        let out = format!("shard-{index}");
        start(dir.path(), &["shard", "trial.json", "--index", index, "--of", "2", "--out", &out])
    };
    for running in [shard("0"), shard("1")] {
        assert_exit(&finish(running), 0);
    }
    assert_exit(&queuebench(dir.path(), &["merge", "shard-0", "shard-1", "--out", "whole"]), 0);
    let (whole, _) = queuebench::internal::shard::read(&dir.path().join("whole")).expect("it was written");
    let delivery = &whole.trial.delivery;
    assert_eq!(whole.trial.phases[0].response_us.count, 30, "the plan was cut, not copied");
    assert_eq!((delivery.received, delivery.lost, delivery.stray), (delivery.acknowledged, 0, 0));
    signal(server.id(), rustix::process::Signal::INT);
    assert!(finish(server).status.success());
}

#[test]
#[ignore = "needs NATS"]
fn credentials_in_an_address_are_used_and_not_stored() {
    let dir = with_profile(super::QUICK);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let options = StartOptions { via: Via::Native, ..StartOptions::default() };
    let found =
        runtime.block_on(queuebench_testcontainers::start(Server::Nats, options)).expect("the server starts");
    let program = found.facts().command[0].clone();
    runtime.block_on(found.stop(DEADLINE)).expect("it stops");
    let port = host::free_port();
    let mut server = Command::new(program)
        .args(words(&format!("-js -a 127.0.0.1 -p {port} --user me --pass hunter@2 -sd")))
        .arg(dir.path().join("data"))
        .stderr(std::process::Stdio::null())
        .spawn()
        .expect("it starts");
    // The pipeline run passes the address to another process, which reads the credentials from it.
    let runs = ["queues", "pipeline"].map(|compared| {
        command(dir.path(), &["compare", compared, "--backends", "nats", "--profile", "quick.toml"])
            .args(["--trials", "1", "--require", "nats", "--at", "nats"])
            .env("NATS_URL", format!("nats://me:hunter%402@127.0.0.1:{port}"))
            .output()
            .expect("the program starts")
    });
    server.kill().expect("the child is killed");
    server.wait().expect("it ends");
    for run in runs {
        assert_exit(&run, 0);
    }
    for password in ["hunter@2", "hunter%402"] {
        let found = super::files_with(&dir.path().join("reports"), password);
        assert_eq!(found, Vec::<std::path::PathBuf>::new());
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn processes_that_a_server_forks_for_its_connections_count_as_its_cpu() {
    let dir = with_profile(
        "name = 'forks'\ntrials = 1\nwarm_up = '0s'\n[subjects.postgres]\n[workload]\npayload = '128B'\n\
         [[phase]]\nname = 'fill'\nmodel = 'closed'\nin_flight = 500\nduration = '1s'\nconsumers = 'absent'",
    );
    assert_exit(&queuebench(dir.path(), &["run", "quick.toml", "--via", "native"]), 0);
    let used = &record(dir.path())["subjects"][0]["trials"][0]["resources"];
    // An insert, an update and a delete take several times this on any machine. The parent alone shows next to nothing.
    assert!(used["cpu_us_per_message"].as_f64().unwrap() > 1.0, "{used}");
}
