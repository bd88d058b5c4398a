//! `kvctl` as its users see it.

use std::{
    io::Write as _,
    process::{Command, Output, Stdio},
};

use http::StatusCode;
use queuebench_waiting::{DEADLINE, until};
use serde_json::{Value, json};

use crate::kv_cluster::cluster::{Cluster, others};

/// The program, with a time limit that a flag overrides.
pub(crate) fn command() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvctl"));
    command.env("KV_TIMEOUT", DEADLINE.as_secs().to_string());
    command
}

fn kvctl(seeds: &str, args: &[&str]) -> Output {
    command().args(["--seeds", seeds]).args(args).output().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kvctl_prints_and_exits_as_documented() {
    let mut cluster = Cluster::start(3, &[]).await;
    let leader = cluster.leader().await;
    let (dead, alive) = (others(leader)[0], others(leader)[1]);
    cluster.kill(dead);
    let seeds = format!("{},{}", cluster.members[dead].url, cluster.members[alive].url);
    let run = |args: &[&str]| {
        let output = kvctl(&seeds, args);
        (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
    };
    assert_eq!(run(&["put", "k 1", "v/%"]), (0, "OK\n".into()));
    assert_eq!(run(&["get", "k 1"]), (0, "v/%\n".into()));
    assert_eq!(run(&["get", "none"]), (1, String::new()));
    assert_eq!(run(&["del", "k 1"]), (0, "OK\n".into()));
    assert_eq!(run(&["del", "k 1", "--count"]), (0, "0\n".into()));
    // Standard input may hold any bytes, including a dash.
    for (value, length) in [(&b"a\0\xff"[..], 3), (b"-", 1), (b"", 0)] {
        let mut put = command();
        put.args(["--seeds", &seeds, "put", "piped", "-"]).stdin(Stdio::piped()).stdout(Stdio::null());
        let mut put = put.spawn().unwrap();
        put.stdin.take().unwrap().write_all(value).unwrap();
        assert!(put.wait().unwrap().success());
        let stored = cluster.get(alive, "/kv/piped").await.unwrap().body;
        assert_eq!((&stored[..], stored.len()), (value, length));
    }
    assert_eq!(run(&["frobnicate"]).0, 2);
    assert_eq!(run(&["get", ""]), (2, String::new()));
    assert_eq!(run(&["put", "below", "-5"]), (0, "OK\n".into()));
    // The node that is asked may hear of it a moment later.
    let there = || run(&["get", "below", "--serializable", "--timeout", "5s"]).0 == 0;
    until("the node that answers has the key", async || there()).await;
    let nobody = kvctl(&cluster.members[dead].url, &["--timeout", "0.3", "get", "k"]);
    assert_eq!(nobody.status.code(), Some(3));

    let json = |args: &[&str]| -> Value {
        let (code, printed) = run(&[&["--output", "json"], args].concat());
        assert_eq!(code, 0);
        serde_json::from_str(&printed).unwrap()
    };
    let put = json(&["put", "j", "v"]);
    let revision = put["revision"].as_i64().unwrap();
    assert_eq!(put, json!({ "key": "j", "revision": revision, "version": 1, "created": true }));
    assert_eq!(
        json(&["get", "j"]),
        json!({ "key": "j", "value": "dg==", "revision": revision, "mod_revision": revision, "version": 1 })
    );
    assert_eq!(json(&["del", "j"]), json!({ "deleted": 1 }));
    assert_eq!(json(&["del", "j"]), json!({ "deleted": 0 }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_reachable_node_is_enough_for_kvctl() {
    let cluster = Cluster::start_hidden(3, &[]).await;
    let leader = cluster.leader().await;
    let follower = &cluster.members[(leader + 1) % 3].url;
    for (args, printed) in [(&["put", "k", "v"][..], "OK\n"), (&["get", "k"], "v\n"), (&["del", "k"], "OK\n")]
    {
        let output = kvctl(follower, args);
        assert_eq!(String::from_utf8(output.stdout).unwrap(), printed, "{:?}", output.stderr);
    }
    // A client that does not ask for forwarding is redirected to the leader.
    let sent = cluster.put((leader + 1) % 3, "/kv/k", "v").await;
    assert_eq!(sent.status, StatusCode::TEMPORARY_REDIRECT);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kvctl_says_when_a_write_may_have_been_done() {
    let cluster = Cluster::start(3, &[]).await;
    let leader = cluster.leader().await;
    for other in others(leader) {
        cluster.pause(other);
    }
    let log_length = async || cluster.json(leader, "/raft/state").await.unwrap()["last_log_index"].clone();
    let before = log_length().await;
    // A run that ends before it has sent its write rightly says something else.
    let said = until("a write reaches the leader", async || {
        let output = kvctl(&cluster.members[leader].url, &["--timeout", "1", "put", "k", "v"]);
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(3), "{said}");
        if log_length().await == before { Err(said) } else { Ok(said) }
    })
    .await;
    assert!(said.contains("may have been done"), "{said}");
}
