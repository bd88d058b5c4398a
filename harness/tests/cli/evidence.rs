//! What a run proves and leaves behind: a fault that happened, the data that a server kept, its limits, and a folder
//! that repeats the run.

use std::fs;
use std::path::Path;

use queuebench_os::IS_PORTABLE;
use serde_json::Value;

use crate::folder::Folder;
use crate::{assert_exit, assert_fails, queuebench, record, text, with_profile, words};

const RUN: &str = "run quick.toml --via native --require all --allow-programs";
const LATEST: &str = "reports/runs/latest";

/// `rest` follows the keys of the only phase.
pub(super) fn load(faults: &str, rate: u32, seconds: u32, rest: &str) -> Folder {
    with_profile(&format!(
        "name = 'evidence'\ntrials = 1\nfault = [{faults}]\nworkload.payload = '8KiB'\n\
         [[phase]]\nname = 'steady'\nmodel = 'open'\nrate = '{rate}/s'\nduration = '{seconds}s'\n{rest}"
    ))
}

/// The first trial of the latest run, and what its last phase notes.
pub(super) fn first_trial(dir: &Folder) -> (Value, Value) {
    let trial = record(dir.path())["subjects"][0]["trials"][0].take();
    let notes =
        trial["phases"].as_array().and_then(|phases| phases.last()).expect("a phase")["extra"].clone();
    (trial, notes)
}

#[test]
fn a_fault_that_no_subject_can_get_is_refused() {
    let dir = load("", 50, 4, "");
    let plan = |flags: &str| queuebench(dir.path(), &words(&format!("compare queues --dry-run {flags}")));
    for (flags, wanted) in [
        ("--backends redis --faults kill-follower", "redis has a single server"),
        ("--backends nats --faults cut-leader", if IS_PORTABLE { "need Linux" } else { "add --replicas 3" }),
        ("--backends memory --profile failover", "memory has no server"),
        ("--backends memory --faults kill-consumer", "memory has no client"),
        ("--backends nats --at nats=127.0.0.1:1 --faults kill-leader", "runs already"),
    ] {
        assert_fails(&plan(flags), 2, wanted);
    }
    assert_exit(&plan("--backends nats --faults kill-follower --sweep replicas=3,5"), 0);
    let of_built_in_list = plan("--faults kill-leader");
    assert!(text(&of_built_in_list.stdout).contains("memory is skipped: cannot get the fault"));
}

#[test]
#[ignore = "needs Redis"]
fn a_fault_that_begins_after_the_load_proves_nothing() {
    // The second waits until the server is back from the first.
    let kills = "{ at = '1s', kind = 'kill', duration = '997ms' }, { at = '1998ms', kind = 'kill', duration = '1ms' }";
    // A message that goes out late prolongs the load, so the last one is due a second before the end.
    let dir = load(kills, 1, 2, "[subjects.redis]");
    let run = queuebench(dir.path(), &words(RUN));
    assert_exit(&run, 1);
    let answer = words(&text(&run.stdout)).join(" ");
    assert!(answer.contains("redis is not verified") && answer.contains("the load"), "{answer}");
}

#[test]
#[ignore = "needs Redis"]
fn a_server_that_comes_back_empty_is_found_although_consumers_kept_up() {
    let kill = "{ at = '1250ms', kind = 'kill', duration = '100ms' }";
    let dir = load(kill, 2, 6, "[subjects.redis]\nserver_settings.appendonly = 'no'");
    let run = queuebench(dir.path(), &words(RUN));
    let (trial, notes) = first_trial(&dir);
    assert!(notes["witness"]["delivery"]["lost"].as_u64() > Some(0), "{notes}");
    assert_eq!(trial["delivery"]["attempted"], 12, "the witness's messages are not the user's");
    assert_eq!(
        trial["delivery"]["verdict"],
        "kept",
        "the class volatile allows the loss: {}",
        text(&run.stdout)
    );
}

#[test]
#[ignore = "needs NATS and FUSE"]
fn long_check_a_power_cut_under_a_pipeline_shows_what_its_broker_had_not_flushed() {
    let dir = load("{ at = '2s', kind = 'power-cut', duration = '100ms' }", 5, 3, "[subjects.pipeline-nats]");
    let output = text(&queuebench(dir.path(), &words(RUN)).stdout);
    let (trial, notes) = first_trial(&dir);
    assert!(notes["witness"]["delivery"]["lost"].as_u64() > Some(0), "{notes}");
    assert!(trial["delivery"]["attempted"].as_u64() <= Some(15), "the witness's messages are not the user's");
    assert_eq!(trial["delivery"]["verdict"], "kept", "the class process-crash allows the loss: {output}");
}

#[test]
#[ignore = "needs NATS"]
fn a_limit_of_the_server_is_not_a_full_disk() {
    let dir = load("", 200, 2, "[subjects.nats]\nserver_settings.'jetstream.max_file_store' = '1MB'");
    let run = queuebench(dir.path(), &words(RUN));
    let (trial, notes) = first_trial(&dir);
    assert_eq!(notes["server_limits"][0]["setting"], "jetstream.max_file_store = 1MB", "{trial}");
    assert!(notes["cut_short"].is_null() && !text(&run.stdout).contains("disk was full"), "{notes}");
}

fn assert_eviction_is_counted(consumers: &str, client: &str) {
    let settings = "server_settings = { maxmemory = '4mb', maxmemory-policy = 'allkeys-lru' }";
    let subject = format!("[subjects.redis]\nclient = '{client}'\n{settings}");
    let dir = load("", 200, 4, &format!("consumers = '{consumers}'\n{subject}"));
    let output = words(&text(&queuebench(dir.path(), &words(RUN)).stdout)).join(" ");
    let (trial, _) = first_trial(&dir);
    // 4 MB hold fewer than 512 of the 800 messages.
    assert_eq!(trial["delivery"]["acknowledged"], 800, "{output}");
    assert!(trial["delivery"]["received"].as_u64() < Some(512), "{output}");
    assert!(output.contains("messages are missing") && output.contains("allkeys-lru"), "{output}");
}

#[test]
#[ignore = "needs Redis"]
fn the_messages_of_an_evicted_stream_are_counted_and_the_policy_is_named() {
    assert_eviction_is_counted("paused", "tuned");
}

#[test]
#[ignore = "needs Redis"]
fn long_check_an_eviction_is_counted_without_consumers_and_with_the_stock_client() {
    assert_eviction_is_counted("absent", "tuned");
    assert_eviction_is_counted("paused", "stock");
}

#[test]
#[ignore = "needs Redis"]
fn a_search_names_the_policy_that_dropped_the_messages_of_a_probe() {
    let settings = "server_settings = { maxmemory = '4mb', maxmemory-policy = 'allkeys-lru' }";
    let dir = load("", 50, 1, &format!("[subjects.redis]\n{settings}"));
    // 4 MB hold four of these messages.
    let search = "capacity --profile quick.toml --backends redis --via native --allow-programs --slo p50<60s --payload 900KiB \
                  --work 20ms --consumers 1 --from 50/s --to 50/s --step 1s --trials 1 --hold 0s --limit 8s";
    let run = queuebench(dir.path(), &words(search));
    let progress = text(&run.stderr);
    let probe = progress.lines().find(|line| line.starts_with("[1] redis")).unwrap_or_default();
    // The probe may still miss the objective: on a slow machine, over half of the messages are evicted.
    let is_blamed_for_loss = probe.contains("it broke its") || probe.contains("it lost");
    assert!(probe.contains("a policy that drops them") && !is_blamed_for_loss, "{progress}");
    assert_ne!(run.status.code(), Some(4), "{}", text(&run.stdout));
}

#[test]
#[ignore = "needs Redis"]
fn each_server_of_a_sweep_has_its_log_and_names_its_limit() {
    // A consumer that joins later could not create its group on the full server.
    let dir = load("", 800, 1, "consumers = 'paused'\n[subjects.redis]");
    queuebench(dir.path(), &words(&format!("{RUN} --sweep redis.server_settings.maxmemory=4mb,400mb")));
    let latest = dir.path().join(LATEST);
    for log in ["redis.maxmemory-4mb.log", "redis.maxmemory-400mb.log"] {
        assert!(latest.join("logs").join(log).is_file(), "{log}");
    }
    let [small, large] =
        [1, 2].map(|point| fs::read_to_string(latest.join(format!("points/{point}/result.json"))).unwrap());
    assert!(small.contains("\"setting\": \"maxmemory") && !large.contains("server_limits"));
}

/// Moves the latest run to `run` in a new directory, and removes all that it was made from.
fn keep_only_the_folder(dir: Folder) -> Folder {
    let elsewhere = Folder::new();
    fs::rename(dir.path().join(LATEST).canonicalize().expect("a run"), elsewhere.path().join("run"))
        .expect("it moves");
    drop(dir);
    elsewhere
}

/// Runs the command in the first lines of the folder's profile.
pub(crate) fn repeat_in(folder: &Path) {
    let profile = fs::read_to_string(folder.join("profile.toml")).expect("a profile");
    let command = profile.lines().find_map(|line| line.strip_prefix("#     queuebench ")).expect("a command");
    let arguments = shlex::split(command).expect("a command for a shell");
    assert_exit(&queuebench(folder, &Vec::from_iter(arguments.iter().map(String::as_str))), 0);
}

/// A load on the memory queue, with these keys of `[workload]` and of its only phase.
fn load_of_files(workload: &str, phase: &str) -> Folder {
    with_profile(&format!(
        "name = 'files'\ntrials = 1\n[workload]\n{workload}\n\
         [[phase]]\nname = 'steady'\nmodel = 'open'\nrate = '100/s'\nduration = '100ms'\n{phase}\n[subjects.memory]"
    ))
}

#[test]
fn the_folder_repeats_a_sweep_over_whole_payloads() {
    let dir = load_of_files("payload = '128B'", "");
    fs::write(dir.path().join("order.json"), "{}".repeat(64)).unwrap();
    let sweep = "workload.payload=256B,{kind='file',path='order.json'}";
    assert_exit(&queuebench(dir.path(), &["run", "quick.toml", "--sweep", sweep, "--keep-inputs"]), 0);
    repeat_in(&keep_only_the_folder(dir).path().join("run"));
}

#[test]
fn the_folder_repeats_a_sweep_after_its_payloads_and_traces_are_gone() {
    let dir = load_of_files(
        "payload = { kind = 'trace' }\ntrace = { path = 'a.jsonl', payload = 'payload' }",
        "payload = { kind = 'file', path = 'my order.json' }",
    );
    for name in ["a.jsonl", "b.jsonl", "my order.json"] {
        fs::write(dir.path().join(name), format!("{{\"payload\":\"{name}\"}}\n")).unwrap();
    }
    let sweep = "run quick.toml --keep-inputs --sweep workload.trace.path=a.jsonl,b.jsonl";
    assert_exit(&queuebench(dir.path(), &words(sweep)), 0);

    let elsewhere = keep_only_the_folder(dir);
    let folder = elsewhere.path().join("run");
    assert_eq!(fs::read_dir(folder.join("inputs")).unwrap().count(), 3, "the points share their copies");
    repeat_in(&folder);
    repeat_in(&folder.join("points/2"));
    let again = record(&folder.join("points/2"));
    assert_eq!(again["profile"]["workload"]["trace"]["path"], "../../inputs/3-b.jsonl");
}

#[test]
fn a_run_is_paced_like_its_baseline_and_its_folder_repeats_it_without_that() {
    let dir = load_of_files("payload = '128B'", "");
    assert_exit(&queuebench(dir.path(), &words("run quick.toml --set pacing_slack=333us")), 0);
    let of_baseline = first_trial(&dir).1["pacing"].take();
    assert_eq!(of_baseline["slack_us"], 333);
    let gate = "*.*.response_p95_us <= 100000x baseline";
    assert_exit(&queuebench(dir.path(), &["run", "quick.toml", "--baseline", LATEST, "--gate", gate]), 0);
    assert_eq!(first_trial(&dir).1["pacing"], of_baseline);
    assert_exit(&queuebench(dir.path(), &["report", "latest"]), 0);
    repeat_in(&keep_only_the_folder(dir).path().join("run"));
}

#[test]
fn only_the_bytes_that_a_load_reads_are_hashed_and_kept() {
    let dir = load_of_files("payload = { kind = 'file', path = 'huge', size = '128B' }", "");
    fs::File::create(dir.path().join("huge")).unwrap().set_len(17 << 20).unwrap();
    assert_exit(&queuebench(dir.path(), &words("run quick.toml --keep-inputs")), 0);
    assert_eq!(record(dir.path())["profile"]["input"][0]["bytes"], 128);
    assert_eq!(fs::metadata(dir.path().join(LATEST).join("inputs/1-huge")).unwrap().len(), 128);
    repeat_in(&keep_only_the_folder(dir).path().join("run"));
}

#[test]
#[ignore = "needs Redis"]
fn the_folder_repeats_a_composite_with_the_server_file_of_its_child() {
    let children =
        "children = { old = { backend = 'redis', server_file = 'a.conf' }, new.backend = 'memory' }";
    let dir = load("", 20, 1, &format!("[subjects.both]\nbackend = 'composite'\n{children}"));
    fs::write(dir.path().join("a.conf"), "appendonly yes\nappendfsync always\n").unwrap();
    assert_exit(&queuebench(dir.path(), &words(RUN)), 0);

    let elsewhere = keep_only_the_folder(dir);
    let folder = elsewhere.path().join("run");
    repeat_in(&folder);
    let again = fs::read_to_string(folder.join(LATEST).join("servers/1-both-1.conf")).unwrap();
    assert!(again.contains("appendfsync always"), "{again}");
}

#[test]
#[ignore = "needs Redis"]
fn the_folder_alone_repeats_the_run_and_has_no_secret() {
    let dir = load("", 20, 1, "[subjects.redis]\nserver_file = 'team.conf'");
    fs::write(dir.path().join("team.conf"), "requirepass hunter2\ninclude more.conf\n").unwrap();
    fs::write(dir.path().join("more.conf"), "appendonly yes\nappendfsync always\n").unwrap();
    assert_exit(&queuebench(dir.path(), &words(&format!("{RUN} --seed 7 --sweep consumers=1,2"))), 0);

    let elsewhere = keep_only_the_folder(dir);
    let folder = elsewhere.path().join("run");
    let profile = fs::read_to_string(folder.join("profile.toml")).unwrap();
    let settings = fs::read_to_string(folder.join("servers/1-redis.conf")).unwrap();
    assert!(!profile.contains("hunter2") && !settings.contains("hunter2"));
    repeat_in(&folder);
    let again = fs::read(folder.join(LATEST).join("points/2/result.json")).unwrap();
    let again: Value = serde_json::from_slice(&again).unwrap();
    assert_eq!(again["seed"], 7);
    assert_eq!(again["profile"]["workload"]["consumers"], 2);
    assert_eq!(again["subjects"][0]["durability"], "power-loss");
}
