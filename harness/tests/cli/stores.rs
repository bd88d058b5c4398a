//! The program with stores: their histories judged, natively and in containers, while members fail.

use std::path::Path;

use serde_json::Value;

use super::{QUICK, assert_exit, assert_fails, page, queuebench, record, text, with_profile, words};

/// Every operation once over three nodes of our own store.
const STORE: &str = r#"
name = "store"
trials = 1
[workload]
payload = "64B"
keys = { kind = "uniform", count = 20 }
[[phase]]
name = "put"
model = "open"
rate = "100/s"
in_flight = 64
duration = "1s"
operation = "put"
[[phase]]
name = "mixed"
model = "closed"
in_flight = 8
duration = "500ms"
operation = "mixed"
[[phase]]
name = "stale"
model = "open"
rate = "100/s"
in_flight = 8
duration = "200ms"
operation = "get-serializable"
[[phase]]
name = "cas"
model = "closed"
in_flight = 8
duration = "500ms"
operation = "cas"
[[phase]]
name = "range"
model = "open"
rate = "100/s"
in_flight = 4
duration = "200ms"
operation = "range"
"#;

#[test]
fn a_run_over_our_store_is_judged_and_a_stale_read_or_a_lost_write_in_its_history_is_4() {
    let dir = with_profile(STORE);
    let arguments = ["compare", "kv", "--backends", "kv", "--profile", "quick.toml", "--via", "native"];
    let run = queuebench(dir.path(), &arguments);
    assert_exit(&run, 0);
    assert!(text(&run.stdout).contains("✓ linearizable"), "{}", text(&run.stdout));
    let record = record(dir.path());
    assert_eq!(record["verdicts"]["consistency"], "linearizable", "{}", record["warnings"]);
    let subject = &record["subjects"][0];
    assert_eq!((&subject["durability"], &subject["provisioner"]), (&"power-loss".into(), &"native".into()));
    for phase in subject["trials"][0]["phases"].as_array().expect("phases are a list") {
        assert!(phase["response_us"]["count"].as_u64() > Some(0), "{phase}");
    }

    // A bare percentile is a store's response time.
    assert_exit(&queuebench(dir.path(), &["report", "reports/runs/latest", "--gate", "kv.put.p95 < 60s"]), 0);

    let history = dir.path().join("reports/runs/latest/histories/kv-0.jsonl");
    let verify = |path: &Path| queuebench(dir.path(), &["verify", path.to_str().expect("a plain path")]);
    assert_exit(&verify(&history), 0);
    let lines = std::fs::read_to_string(&history).expect("the history is there");
    let mut entries: Vec<Value> =
        lines.lines().map(|line| serde_json::from_str(line).expect("a line is JSON")).collect();
    let planted = dir.path().join("planted.jsonl");
    let plant = |entries: &[Value]| {
        let lines: Vec<String> = entries.iter().map(ToString::to_string).collect();
        std::fs::write(&planted, lines.join("\n")).expect("the file is written");
    };

    // A range's pairs are reads of one process at one time.
    let same =
        |left: &Value, right: &Value| ["process", "start"].iter().all(|field| left[field] == right[field]);
    assert!(entries.windows(2).any(|pair| same(&pair[0], &pair[1])), "no range was recorded");

    // The last read of a key shows the key's first value instead.
    let last = entries.len() - 1;
    let key = entries[last]["key"].clone();
    let first = entries.iter().find(|e| e["key"] == key && e["operation"] == "put").expect("a put").clone();
    let original = entries[last].clone();
    assert_eq!(original["operation"], "get");
    entries[last]["value"] = first["argument"].clone();
    entries[last]["revision"] = first["revision"].clone();
    plant(&entries);
    let stale = verify(&planted);
    assert_exit(&stale, 4);
    assert!(text(&stale.stdout).contains("are missing at the end"), "{}", text(&stale.stdout));

    // An acknowledged write that no read ever returns.
    entries[last] = original;
    let (start, revision) = (&entries[last]["start"], &entries[last]["revision"]);
    let at = start.as_u64().expect("a time") - 2;
    let mut lost = first;
    lost["argument"] = "dead".into();
    lost["revision"] = (revision.as_i64().expect("a revision") + 1_000_000).into();
    (lost["start"], lost["end"]) = (at.into(), (at + 1).into());
    entries.push(lost);
    plant(&entries);
    assert_exit(&verify(&planted), 4);

    // A check that runs out of budget is reported as undecided.
    let planted = planted.to_str().expect("a plain path");
    let contested = (0..=30).flat_map(|n| {
        // A value that is written twice needs a search.
        let value = n % 30;
        let write = format!(
            r#"{{"process":{n},"operation":"put","key":"k","argument":"{value}","result":"ok","start":{n},"end":1000}}"#
        );
        let at = 2_000 + n * 10;
        let read = format!(
            r#"{{"process":99,"operation":"get","key":"k","value":"{value}","result":"ok","start":{at},"end":{}}}"#,
            at + 5
        );
        [write, read]
    });
    std::fs::write(planted, contested.collect::<Vec<_>>().join("\n")).expect("the file is written");
    let undecided = queuebench(dir.path(), &["verify", planted, "--steps", "1000"]);
    assert_exit(&undecided, 1);
    assert!(text(&undecided.stdout).starts_with("undecided: "), "{}", text(&undecided.stdout));

    // An invalid history is refused, with its line and field.
    std::fs::write(planted, "{}\n").expect("the file is written");
    let refused = queuebench(dir.path(), &["verify", planted]);
    assert_fails(&refused, 2, "line 1 is not a valid operation: missing field `process`");
}

#[test]
fn queues_and_stores_are_not_compared_with_each_other() {
    let dir = with_profile(QUICK);
    assert_exit(&queuebench(dir.path(), &["compare", "queues", "--backends", "kv"]), 2);
    assert_exit(&queuebench(dir.path(), &["compare", "kv", "--backends", "memory"]), 2);
}

/// A load under which the leader is cut off, then a follower is killed.
const BROKEN: &str = r#"
name = "broken"
trials = 1
warm_up = "0s"
[workload]
payload = "64B"
keys = { kind = "uniform", count = 20 }
[[phase]]
name = "mixed"
model = "open"
rate = "100/s"
in_flight = 256
duration = "10s"
operation = "mixed"
[[fault]]
at = "1s"
kind = "cut"
target = "leader"
duration = "3s"
[[fault]]
at = "6s"
kind = "kill"
target = "follower"
duration = "1s"
"#;

/// The stores stay linearizable under those faults, and the record and the page show it.
fn holds_while_members_fail(stores: &str, via: &str) {
    // The portable side cannot cut links.
    let of_leader = if queuebench_os::IS_PORTABLE { "pause" } else { "cut" };
    let dir = with_profile(&BROKEN.replace("cut", of_leader));
    let line = format!("compare kv --profile quick.toml --backends {stores} --via {via} --require all");
    assert_exit(&queuebench(dir.path(), &words(&line)), 0);
    let record = record(dir.path());
    assert_eq!(record["verdicts"]["consistency"], "linearizable", "{}", record["warnings"]);
    let subjects = record["subjects"].as_array().expect("a list");
    assert_eq!(subjects.len(), stores.split(',').count());
    for subject in subjects {
        assert_eq!(subject["provisioner"], via);
        let trial = &subject["trials"][0];
        let faults = trial["faults"].as_array().expect("a list");
        let kinds: Vec<_> = faults.iter().map(|fault| fault["kind"].as_str().expect("a word")).collect();
        assert_eq!(kinds, [of_leader, "kill"], "both faults were applied");
        assert!(faults[0]["target"].as_str().expect("a name").ends_with("(leader)"), "{faults:?}");
        assert!(faults[1]["target"].as_str().expect("a name").ends_with("(follower)"), "{faults:?}");
        // The leader's clients had to find the next one: they waited, or were refused until there was one.
        let phase = &trial["phases"][0];
        let refused = phase["errors"].as_u64().expect("a count") > 0;
        assert_eq!(phase["extra"].to_string().contains("rejected: "), refused, "{phase}");
        assert!(refused || phase["response_us"]["max"].as_f64().expect("µs") > 100_000.0, "{phase}");
        assert_eq!(trial["delivery"]["lost"], 0);
    }
    let page = page(dir.path());
    assert!(
        stores.split(',').all(|store| page.contains(&format!("{of_leader} of {store} node-"))),
        "the chart marks and names the fault"
    );
    // A slash is escaped.
    assert!(
        page.contains("Operations offered and completed") && !page.contains("messages&#x2f;s"),
        "it uses a store's units"
    );
}

#[test]
#[ignore = "needs etcd"]
fn long_check_etcd_as_child_processes_stays_linearizable_while_members_fail() {
    holds_while_members_fail("etcd", "native");
}

#[test]
#[ignore = "needs etcd"]
fn long_check_no_connection_of_ours_delays_an_orderly_stop_of_etcd() {
    let dir = with_profile(
        "name = 'restart'\ntrials = 1\nwarm_up = '0s'\nworkload.payload = '256B'\n\
         phase = [{ name = 'steady', model = 'open', rate = '100/s', duration = '9s' }]\n\
         fault = [{ at = '2s', kind = 'restart', target = 'leader' }]",
    );
    let line =
        "compare kv --profile quick.toml --backends etcd --via native --require all --gate unavailable<4s";
    assert_exit(&queuebench(dir.path(), &words(line)), 0);
}

/// The load leaves hundreds of megabytes of history, which no member hashes within the timeout of a request.
#[test]
#[ignore = "needs etcd"]
fn long_check_a_hash_may_take_longer_than_a_request() {
    let dir = with_profile(
        "name = 'large'\ntrials = 1\nwarm_up = '0s'\nsubjects.etcd.timeout_ms = 100\n\
         workload = { payload = '64KiB', keys = { kind = 'uniform', count = 100 } }\n\
         phase = [{ name = 'put', model = 'open', rate = '300/s', duration = '25s', operation = 'put' }]",
    );
    let line = "compare kv --profile quick.toml --backends etcd --via native --require all";
    assert_exit(&queuebench(dir.path(), &words(line)), 0);
}

#[test]
#[ignore = "needs more than ten seconds"]
fn our_store_as_child_processes_stays_linearizable_while_members_fail() {
    holds_while_members_fail("kv", "native");
}

#[test]
#[ignore = "needs a container engine"]
fn long_check_stores_in_containers_stay_linearizable_while_members_fail() {
    holds_while_members_fail("kv,etcd", "docker");
}
