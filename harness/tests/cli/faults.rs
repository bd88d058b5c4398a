//! Replicas, broken links and broken disks, on NATS and our store. `just test-production` does the other servers.

mod verdicts;

use serde_json::Value;

use super::{QUICK, assert_exit, command, queuebench, record, text, with_profile, words};
use crate::folder::Folder;

/// A folder with a profile of one trial at 200 messages/s; `rest` is appended to the phase's table.
fn profile(top: &str, faults: &str, seconds: u32, rest: &str) -> Folder {
    with_profile(&format!(
        "name = 'faults'\ntrials = 1\n{top}\nfault = [{faults}]\n[workload]\npayload = '128B'\n\
         [[phase]]\nname = 'steady'\nmodel = 'open'\nrate = '200/s'\nduration = '{seconds}s'\n{rest}"
    ))
}

fn run(faults: &str, seconds: u32, rest: &str) -> (Value, String) {
    // A warm-up would take as long again, and these tests rank nothing.
    let dir = profile("drain_deadline = '90s'\nwarm_up = '0s'", faults, seconds, rest);
    let run = queuebench(dir.path(), &["run", "quick.toml", "--via", "native", "--require", "all"]);
    assert_exit(&run, 0);
    (record(dir.path()), words(&text(&run.stdout)).join(" "))
}

#[test]
#[ignore = "needs NATS and FUSE"]
fn a_power_cut_takes_what_nats_had_not_flushed_and_that_breaks_no_promise() {
    let subjects = "consumers = 'absent'\n[subjects.nats]\n[subjects.flush]\nbackend = 'nats'\ndurability = 'power-loss'";
    let (record, output) = run("{ at = '1s', kind = 'power-cut', duration = '200ms' }", 3, subjects);
    let lost =
        |subject: usize| record["subjects"][subject]["trials"][0]["delivery"]["lost"].as_u64().unwrap();
    assert!(lost(0) > 0, "the messages until then were only in the page cache: {output}");
    assert_eq!(lost(1), 0);
    assert!(output.contains(&format!("In a power cut, nats lost {} of ", lost(0))), "{output}");
    assert!(output.contains("acknowledged messages, as allowed; flush lost none."), "{output}");
}

/// `QUEUEBENCH_POWER_CUTS` asks for more than one power cut. The two kinds then take turns.
#[test]
#[ignore = "needs FUSE"]
fn our_store_loses_nothing_when_all_members_lose_power() {
    let cuts: u32 = std::env::var("QUEUEBENCH_POWER_CUTS").map_or(1, |cuts| cuts.parse().unwrap());
    let kinds = ["torn-power-cut", "power-cut"].into_iter().cycle();
    let faults = (0..cuts)
        .zip(kinds)
        .map(|(cut, kind)| format!("{{ at = '{}s', kind = '{kind}', duration = '10ms' }},", 4 + 8 * cut));
    // A closed phase always has requests in flight when the power fails, and never overloads a store on a busy machine.
    let dir = with_profile(&format!(
        "name = 'faults'\ntrials = 1\nwarm_up = '0s'\ndrain_deadline = '90s'\nfault = [{}]\nworkload.payload = '128B'\n\
         [[phase]]\nname = 'steady'\nmodel = 'closed'\nin_flight = 4\nduration = '{}s'\n[subjects.kv]",
        faults.collect::<String>(),
        8 * cuts
    ));
    // A start reads and writes a whole segment. With the usual 64 MiB, that takes a busy machine longer than the 8 s.
    let small_segments = [("KV_SEGMENT_BYTES", "262144"), ("QUEUEBENCH_SERVER_ENV", "KV_SEGMENT_BYTES")];
    let run =
        command(dir.path(), &words("run quick.toml --via native")).envs(small_segments).output().unwrap();
    assert_exit(&run, 0);
    let record = record(dir.path());
    let output = text(&run.stdout);
    let trial = &record["subjects"][0]["trials"][0];
    assert_eq!(trial["faults"].as_array().unwrap().len(), cuts as usize, "{output}");
    assert!(trial["delivery"]["acknowledged"].as_u64().unwrap() > 0, "{output}");
    assert_eq!(trial["delivery"]["lost"], 0, "{output}");
    assert_eq!(record["verdicts"]["consistency"], "linearizable", "{output}");
}

#[test]
#[ignore = "needs NATS"]
fn a_slow_link_between_replicas_delays_every_message_that_is_sent_meanwhile() {
    let fault = "{ at = '100ms', kind = 'slow-link', latency = '100ms', duration = '3800ms' }";
    let (record, _) = run(fault, 4, "[subjects.nats]\nreplicas = 3\nack_wait_ms = 3000");
    // Nearly all messages meet the fault. A busy machine only adds to their times, whenever they end.
    let response = &record["subjects"][0]["trials"][0]["phases"][0]["response_us"];
    assert!(response["p50"].as_f64() >= Some(200e3), "there and back: {response}");
    let in_fault_us = &record["subjects"][0]["summary"]["steady"]["fault_p95_us"]["median"];
    assert!(in_fault_us.as_f64() >= Some(200e3), "{in_fault_us}");
}

#[test]
#[ignore = "needs NATS"]
fn three_replicas_survive_losing_their_leader() {
    let fault = "{ at = '1s', kind = 'kill', target = 'leader', duration = '1s' }";
    let (record, _) = run(fault, 4, "[subjects.nats]\nreplicas = 3\nack_wait_ms = 3000");
    assert_eq!(record["subjects"][0]["durability"], "node-loss");
    let trial = &record["subjects"][0]["trials"][0];
    assert!(trial["faults"][0]["target"].as_str().unwrap().ends_with("(leader)"));
    assert_eq!(trial["delivery"]["promise"]["ordered_per_key"], false);
    assert_eq!(trial["delivery"]["lost"], 0);
}

#[test]
#[ignore = "needs NATS"]
fn messages_of_a_killed_consumer_are_redelivered_after_the_ack_wait() {
    let faults = "{ at = '500ms', kind = 'kill-consumer' }, { at = '1s', kind = 'kill-producer' }";
    let (record, output) = run(faults, 5, "[subjects.nats]\nack_wait_ms = 2000");
    let trial = &record["subjects"][0]["trials"][0];
    assert_eq!(trial["delivery"]["received"], 1_000);
    assert!(trial["delivery"]["stray"].as_u64() > Some(0), "the killed producer's messages: {output}");
    assert!(trial["phases"][0]["end_to_end_us"]["max"].as_f64() > Some(1.9e6), "{output}");
    let recovery_us = &record["subjects"][0]["summary"]["steady"]["recovery_us"]["median"];
    assert!(recovery_us.as_f64() > Some(1.9e6), "{output}");
    assert!(output.contains("a consumer killed") && output.contains("a producer killed"), "{output}");
}

#[test]
#[ignore = "needs NATS"]
fn long_check_a_pipeline_over_three_replicas_outlives_their_leader() {
    let fault = "{ at = '1s', kind = 'restart', target = 'leader' }";
    let (record, _) = run(fault, 4, "[subjects.pipeline-nats]\nreplicas = 3");
    assert_eq!(record["subjects"][0]["durability"], "node-loss");
    let delivery = &record["subjects"][0]["trials"][0]["delivery"];
    assert!(delivery["acknowledged"].as_u64() > Some(100) && delivery["lost"] == 0, "{delivery}");
    let witness = &record["subjects"][0]["trials"][0]["phases"][0]["extra"]["witness"]["delivery"];
    assert!(witness["received"].as_u64() > Some(0) && witness["lost"] == 0, "{witness}");
}

#[test]
fn a_dry_run_prints_the_timeline_and_starts_nothing() {
    // A dry run refuses what the run would.
    if queuebench_os::IS_PORTABLE {
        return;
    }
    let dir = with_profile(QUICK);
    let command = "compare queues --backends kafka,nats --replicas 3 --faults cut-leader --dry-run";
    let output = text(&queuebench(dir.path(), &words(command)).stdout);
    assert!(
        output.contains("kafka (3 replicas), nats (3 replicas):")
            && output.contains("fault: cut leader for "),
        "{output}"
    );
    assert!(!dir.path().join("reports").exists());
}

#[test]
fn what_cannot_be_deployed_is_refused_by_name_and_shows_no_secret() {
    for (subject, flags, wanted) in [
        ("redis]\nreplicas = 3", "", "`subjects.redis.replicas`: redis cannot have replicas"),
        ("nats]\nreplicas = 9", "", "must be from 1 to 5"),
        ("memory]\nat = '127.0.0.1:1'", "", "needs a system with one kind of server"),
        ("memory]", "--replicas 3", "no system of this run supports replicas"),
        ("kafka]", "--replicas 2 --durability node-loss", "node-loss needs 3 replicas"),
        ("nats]", "--faults power-cut --via docker", "use --via native"),
        ("nats]", "--at nats://me:hunter2=@127.0.0.1:1", "like nats=host:4222"),
        ("nats]\nauth = 'hunter2'", "", "`subjects.nats.auth`: cannot be read"),
        ("\"a\\u001b[2J\"]\nbackend = 'memory'", "", "without control characters"),
    ] {
        let dir = with_profile(&format!("{QUICK}[subjects.{subject}"));
        let command = format!("run quick.toml --dry-run {flags}");
        let run = queuebench(dir.path(), &words(&command));
        let output = text(&run.stderr);
        assert_eq!(run.status.code(), Some(2), "{subject}: {output}");
        assert!(
            output.contains(wanted) && !output.contains("hunter2") && !output.contains('\u{1b}'),
            "{output}"
        );
    }
}

#[test]
#[ignore = "needs NATS"]
fn a_subject_with_its_own_address_and_the_stock_client_stands_beside_ours() {
    use queuebench_testcontainers::{Server, StartOptions, Via, start};
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let theirs = runtime
        .block_on(start(Server::Nats, StartOptions { via: Via::Native, ..Default::default() }))
        .unwrap();
    let at = theirs.address();
    let (record, output) = run(
        "",
        1,
        &format!("[subjects.nats]\n[subjects.theirs]\nbackend = 'nats'\nclient = 'stock'\nat = '{at}'"),
    );
    assert_eq!([0, 1].map(|subject| &record["subjects"][subject]["provisioner"]), ["native", "external"]);
    assert_eq!(record["subjects"][1]["trials"][0]["delivery"]["received"], 200);
    assert!(output.contains("theirs used the stock client library: the load took"), "{output}");
}
