//! The program as a user runs it: exit codes, refusals, an interrupted run, a killed one.

mod backends;
mod ci_job;
mod cluster;
mod comparison;
mod consumers;
mod curve;
mod distance;
mod dual_write;
mod evidence;
mod experiments;
mod faults;
mod folder;
mod gates;
mod hidden_proc;
mod journeys;
mod kafka;
mod kubernetes;
mod machines;
mod many_clients;
mod merging;
mod metrics;
mod nats;
mod objectives;
mod outages;
mod pipelines;
mod private;
mod process;
mod programs;
mod released;
mod requests;
mod requests_turned_away;
mod rounds;
mod schema;
mod series;
mod server_settings;
mod servers;
mod services;
mod shards;
mod sizes;
mod ssh;
mod stores;
mod sweeps;
mod systems;
mod targets;
mod terminal;
mod traces;
mod upgrades;
mod workloads;

use std::path::Path;
use std::process::{Command, Output, Stdio};

use queuebench_waiting::block_until;

use folder::Folder;
use process::{finish, is_running, shards_of, signal, start};

const PROGRAM: &str = env!("CARGO_BIN_EXE_queuebench");

/// Two quick phases over the in-process queue.
const QUICK: &str = r#"
name = "quick"
trials = 3
[workload]
payload = "128B"
[[phase]]
name = "steady"
model = "open"
rate = "1k/s"
duration = "300ms"
[[phase]]
name = "burst"
model = "closed"
in_flight = 64
duration = "100ms"
"#;

fn command(dir: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(PROGRAM);
    command.args(arguments).current_dir(dir).env_remove("QUEUEBENCH_REQUIRE");
    command
}

fn queuebench(dir: &Path, arguments: &[&str]) -> Output {
    // A deployment's setting, which trials must ignore.
    command(dir, arguments).env("API_BEARER_TOKEN", "secret").output().expect("the program starts")
}

/// A temporary directory with `profile` in `quick.toml`.
fn with_profile(profile: &str) -> Folder {
    let dir = Folder::new();
    std::fs::write(dir.path().join("quick.toml"), profile).expect("the file is written");
    dir
}

/// The arguments of a command line without quotes.
fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The record of the latest run in `dir`.
fn record(dir: &Path) -> serde_json::Value {
    let bytes = std::fs::read(dir.join("reports/runs/latest/result.json")).expect("the record exists");
    let record = serde_json::from_slice(&bytes).expect("the record is JSON");
    schema::assert_described(&record);
    record
}

/// The logs of the runs in `dir`, also of one that is still running.
fn logs(dir: &Path) -> String {
    let runs = std::fs::read_dir(dir.join("reports/runs")).into_iter().flatten().flatten();
    runs.filter_map(|run| std::fs::read_to_string(run.path().join("log.txt")).ok()).collect()
}

/// The report of the latest run in `dir`.
fn page(dir: &Path) -> String {
    std::fs::read_to_string(dir.join("reports/runs/latest/index.html")).expect("the page exists")
}

#[track_caller]
fn assert_exit(run: &Output, code: i32) {
    assert_eq!(run.status.code(), Some(code), "{}{}", text(&run.stdout), text(&run.stderr));
}

/// Checks the exit code, and that standard error contains `wanted`.
#[track_caller]
fn assert_fails(run: &Output, code: i32, wanted: &str) {
    let stderr = text(&run.stderr);
    assert_eq!((run.status.code(), stderr.contains(wanted)), (Some(code), true), "{wanted}: {stderr}");
}

const COMPARE: [&str; 6] = ["compare", "queues", "--backends", "memory", "--profile", "quick.toml"];

#[test]
fn a_run_of_the_memory_queue_leaves_a_folder_that_renders() {
    let dir = with_profile(QUICK);
    let run = queuebench(dir.path(), &COMPARE);
    assert_exit(&run, 0);
    let table = text(&run.stdout);
    assert!(table.contains("memory") && table.contains("index.html"), "{table}");

    let folder = dir.path().join("reports/runs/latest");
    for name in ["result.json", "histograms.hlog", "index.html", "summary.md", "summary.csv", "log.txt"] {
        assert!(folder.join(name).is_file(), "{name} is missing");
    }
    let record = record(dir.path());
    assert_eq!(record["format"], "queuebench.run/1");
    assert_eq!(record["partial"], false);
    assert!(!page(dir.path()).contains("Incomplete"), "a whole run does not draw as an incomplete one");
    let trials = record["subjects"][0]["trials"].as_array().expect("trials are a list");
    assert_eq!(trials.len(), 3);
    for trial in trials {
        let delivery = &trial["delivery"];
        assert_eq!((&delivery["lost"], &delivery["unknown"]), (&0.into(), &0.into()), "{delivery}");
        assert_eq!(delivery["received"], delivery["acknowledged"]);
        assert_eq!(trial["phases"][0]["response_us"]["count"], 300);
    }
    assert!(record["calibration"]["cpu_us_per_message"].as_f64().expect("a figure") > 0.0);
    assert!(record["subjects"][0]["summary"]["steady"]["response_p95_us"]["ci95"].is_array());

    // The run is listed among the stored runs.
    let listed = queuebench(dir.path(), &["runs", "--page"]);
    assert!(text(&listed.stdout).contains("✓ done"), "{}", text(&listed.stderr));
    assert!(dir.path().join("reports/runs/index.html").is_file());
    let history = queuebench(dir.path(), &["history", "--phase", "steady"]);
    assert!(
        text(&history.stdout).starts_with("memory in steady, end to end p95"),
        "{}",
        text(&history.stderr)
    );

    // The run is rendered again from its record alone, exported, and checked against gates.
    std::fs::remove_file(folder.join("index.html")).expect("it was there");
    let drawn = queuebench(dir.path(), &["report", "reports/runs/latest"]);
    assert_exit(&drawn, 0);
    assert!(Path::new(text(&drawn.stdout).trim()).is_file(), "the page's path and nothing else");
    assert!(folder.join("index.html").is_file());
    let csv = queuebench(dir.path(), &["report", "reports/runs/latest", "--format", "csv"]);
    assert!(text(&csv.stdout).contains("response_p95_us"), "{}", text(&csv.stdout));
    let gate = |expression| queuebench(dir.path(), &["report", "reports/runs/latest", "--gate", expression]);
    assert_eq!(gate("*.delivery.lost == 0").status.code(), Some(0));
    assert_eq!(gate("memory.steady.response_p95_us < 1ns").status.code(), Some(3));
    assert_exit(&gate("memory.steady.response_p960 < 1ms"), 2);
    // The run did not record this percentile, but its histograms have it.
    let further = gate("memory.steady.response_p96 < 1min");
    assert_exit(&further, 0);
    assert!(!text(&further.stderr).contains("between"), "{}", text(&further.stderr));
    assert_exit(&queuebench(dir.path(), &[&["report"][..], &["reports/runs/latest"; 3]].concat()), 0);
    assert!(dir.path().join("comparison.html").is_file());
    let hgrm = ["report", "reports/runs/latest", "--format", "hgrm", "--out", "plots"];
    assert_exit(&queuebench(dir.path(), &hgrm), 0);
    let plot = std::fs::read_to_string(dir.path().join("plots/memory/steady/response.hgrm")).expect("a file");
    assert!(plot.trim_start().starts_with("Value") && plot.matches("#[Mean").count() == 1, "{plot}");
}

#[test]
fn the_pipeline_is_measured_through_its_gateway_and_every_id_is_matched() {
    let dir = with_profile(&QUICK.replace("1k/s", "100/s"));
    let arguments =
        ["compare", "pipeline", "--backends", "memory", "--profile", "quick.toml", "--trials", "1"];
    assert_exit(&queuebench(dir.path(), &arguments), 0);
    let record = record(dir.path());
    assert_eq!(
        (&record["compared"], &record["warnings"].to_string().contains("ended")),
        (&"pipeline".into(), &false)
    );
    // One trial gets a short calibration, which says so.
    assert!(record["calibration"]["cpu_us_per_message"].as_f64() > Some(0.0), "{}", record["calibration"]);
    assert!(record["warnings"].to_string().contains("short-calibration"), "{}", record["warnings"]);
    let subject = &record["subjects"][0];
    assert_eq!((&subject["name"], &subject["provisioner"]), (&"pipeline-memory".into(), &"native".into()));
    let (trial, settings) = (&subject["trials"][0], &subject["settings"]);
    let delivery = &trial["delivery"];
    assert_eq!((&delivery["lost"], &delivery["corrupted"]), (&0.into(), &0.into()), "{delivery}");
    assert_eq!(delivery["received"], delivery["acknowledged"], "{delivery}");
    assert_eq!(trial["phases"][0]["end_to_end_us"]["count"], 30, "{trial}");
    assert!(trial["resources"]["subject"]["cpu_s"].as_f64().expect("services are observed") > 0.0);
    // Each message was processed under the id that the gateway's response gave.
    let matched = settings["server.ids.matched"].as_str().expect("ids are counted");
    assert_eq!(matched, delivery["acknowledged"].to_string());
    assert_eq!(settings["server.ids.mismatched"], "0");

    assert_exit(&queuebench(dir.path(), &["compare", "pipeline", "--backends", "null"]), 2);
}

#[test]
fn a_load_may_have_more_files_open_than_the_soft_limit_allows() {
    // Each of the eight threads has a runtime of its own, which takes two files or more.
    let dir = with_profile(&QUICK.replace("[workload]", "[workload]\nconsumers = 64"));
    let run = Command::new("sh")
        .args(["-c", r#"ulimit -S -n 24 && exec "$0" "$@""#, PROGRAM])
        .args(COMPARE)
        .args(["--trials", "1"])
        .current_dir(dir.path())
        .env_remove("QUEUEBENCH_REQUIRE")
        .output()
        .expect("there is a shell");
    assert_exit(&run, 0);
}

#[test]
fn bad_input_is_refused_with_2_and_the_reason() {
    let dir = with_profile(&QUICK.replace("rate =", "rtae ="));
    for (arguments, wants) in [
        (&COMPARE[..], "line 9: unknown field `rtae`"),
        (&COMPARE[..], "did you mean `rate`?"),
        (&["compare", "queues", "--profile", "nowhere"][..], "smoke, standard"),
        (&["compare", "queues", "--backends", "zeromq"][..], "memory, nats, kafka, composite"),
        (&["compare", "queues", "--backends", "memory,memory"][..], "memory twice"),
        (&["compare", "queues", "--via", "magic"][..], "docker"),
        (&["profiles", "show", "smok"][..], "smoke"),
        (&["up", "composite", "--port", "4222"][..], "composite has nats and kafka: start each by itself"),
        (&["shard", "nowhere.json", "--out", "x", "--index", "3"][..], "--index 3 is not below --of 1"),
        (&["shard", "nowhere.json", "--out", "x"][..], "cannot read nowhere.json"),
        (&["plan", "kv", "--profile", "kv"][..], "kv is loaded by one process"),
        (&["report", "nowhere"][..], "nowhere does not exist"),
        (&["report", "."][..], "has no result.json"),
        (&["report", ".", "--format", "pdf"][..], "html, md, csv, json, hgrm"),
    ] {
        let run = queuebench(dir.path(), arguments);
        assert_fails(&run, 2, wants);
        assert!(run.stdout.is_empty(), "errors go to standard error");
    }
    assert!(!dir.path().join("reports").exists(), "no run was started");
}

#[test]
fn an_openmessaging_workload_is_shown_as_the_profile_that_it_becomes() {
    let workload = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/omb-workload.yaml");
    let run = queuebench(Path::new("."), &["profiles", "show", &workload.to_string_lossy()]);
    let output = text(&run.stderr);
    assert_eq!(run.status.code(), Some(0), "{output}");
    assert_eq!(output, "", "all of it is kept");
    let profile =
        queuebench_harness::profile::Profile::parse(&text(&run.stdout), "shown").expect("it can be run");
    assert_eq!(profile.name, "Orders-2-topics-512b");
}

#[test]
fn options_of_k6_are_run_and_their_thresholds_judged() {
    let dir = with_profile(QUICK);
    let options = r#"{
        "scenarios": { "steady": { "executor": "constant-arrival-rate", "rate": 500, "duration": "400ms",
                                   "preAllocatedVUs": 100 } },
        "thresholds": { "http_req_failed": ["rate==0"], "http_req_duration": ["p(95)<0"] } }"#;
    std::fs::write(dir.path().join("load.json"), options).expect("the file is written");
    let run =
        queuebench(dir.path(), &["compare", "queues", "--backends", "memory", "--profile", "load.json"]);
    assert_fails(&run, 3, "✓ *.steady.error_share == 0");
    assert_fails(&run, 3, "✗ *.steady.response_p95_us < 0ms");
    assert_eq!(record(dir.path())["subjects"][0]["trials"][0]["phases"][0]["response_us"]["count"], 200);
}

#[test]
fn impossible_settings_of_a_subject_are_refused_with_their_line_before_anything_starts() {
    let line = QUICK.lines().count() + 2;
    for (backends, settings, wants) in [
        ("memory", "[subjects.memory]\ncapacty = 3", "`subjects.memory.capacty`: unknown field"),
        ("memory", "[subjects.memory]\ncapacty = 3", "did you mean `capacity`?"),
        ("memory", "[subjects.memory]\ncapacity = \"3\"", "`subjects.memory.capacity`: invalid type"),
        (
            "kafka",
            "[subjects.kafka]\nsession_timeout_ms = 1",
            "`subjects.kafka.session_timeout_ms`: brokers accept",
        ),
        (
            "kafka",
            "[subjects.kafka]\nproperties = { acks = \"0\" }",
            "`subjects.kafka.properties`: `acks` is set by",
        ),
        (
            "composite",
            "[subjects.composite]\nkafka = { session_timeout_ms = 1 }",
            "`subjects.composite.kafka.session_timeout_ms`: brokers accept",
        ),
        (
            "nats",
            "[subjects.nats]\nbackend = \"natz\"",
            "`subjects.nats.backend`: `natz` is not a backend (did you mean `nats`?)",
        ),
    ] {
        let dir = with_profile(&format!("{QUICK}{settings}\n"));
        let run =
            queuebench(dir.path(), &["compare", "queues", "--backends", backends, "--profile", "quick.toml"]);
        assert_fails(&run, 2, &format!("quick.toml, line {line}: "));
        assert_fails(&run, 2, wants);
        assert!(!dir.path().join("reports").exists(), "no run was started");
    }
}

/// Every file below `folder` that holds `word`.
fn files_with(folder: &Path, word: &str) -> Vec<std::path::PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).expect("a folder").flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(files_with(&path, word));
        } else if text(&std::fs::read(&path).expect("a file")).contains(word) {
            found.push(path);
        }
    }
    found
}

#[test]
fn json_stands_alone_on_standard_output_and_no_password_gets_into_it_or_the_folder() {
    let dir = with_profile(&format!(
        "{QUICK}
[subjects.memory]
[subjects.kafka]
sasl = {{ mechanism = \"PLAIN\", username = \"me\", password = \"hunter2\" }}
properties = {{ \"ssl.key.password\" = \"hunter2\" }}
[subjects.nats]
servers = [\"nats://me:hunter2@127.0.0.1:4222\"]
auth = {{ token = \"hunter2\" }}
"
    ));
    let run = queuebench(dir.path(), &[&COMPARE[..], &["--json", "--trials", "1"]].concat());
    assert_exit(&run, 0);
    let summary: serde_json::Value = serde_json::from_slice(&run.stdout).expect("nothing but JSON");
    assert!(summary.to_string().contains("memory") && !summary.to_string().contains("hunter2"));
    let folder = dir.path().join("reports/runs/latest").canonicalize().expect("a folder");
    assert!(!files_with(&folder, "ssl.key.password").is_empty(), "the settings are there");
    assert_eq!(files_with(&folder, "hunter2"), Vec::<std::path::PathBuf>::new());
}

#[test]
fn messages_that_a_subject_does_not_take_are_refused_before_anything_starts() {
    let dir =
        with_profile(&(QUICK.replace("128B", "2MiB") + "[subjects.kafka]\nmax_payload_bytes = 1048576"));
    for (what, backends, wants) in [
        ("queues", "memory,kafka", "profile quick has messages of 2MiB, and kafka takes at most 1MiB"),
        ("pipeline", "memory", "pipeline-memory takes at most 700KiB"),
    ] {
        let run = command(dir.path(), &["compare", what, "--backends", backends, "--profile", "quick.toml"])
            .output()
            .expect("the program starts");
        assert_fails(&run, 2, wants);
    }
    assert!(!dir.path().join("reports").exists(), "no run was started");
}

#[test]
#[ignore = "needs more than ten seconds"]
fn a_named_subject_that_cannot_be_started_is_5() {
    let dir = with_profile(QUICK);
    let compare_among = |backends: &str, require: &[&str]| {
        command(dir.path(), &["compare", "queues", "--backends", backends, "--profile", "quick.toml"])
            .args(["--trials", "1"])
            .args(require)
            // Nothing listens on this port.
            .args(if backends.contains("nats") {
                &["--at", "nats=nats://me:secret@127.0.0.1:1"][..]
            } else {
                &[]
            })
            .env("CARGO", "cargo")
            .output()
            .expect("the program starts")
    };
    let compare = |require: &[&str]| compare_among("memory,nats", require);
    assert_fails(&compare(&["--require", "nats"]), 5, "nats is required");
    assert_fails(&compare(&["--require", "natz"]), 2, "`natz` is not a backend");
    assert_exit(&compare_among("memory,memory+nats", &["--require", "nats"]), 5);
    let left_out = compare_among("memory", &["--require", "nats"]);
    assert_fails(&left_out, 2, "--require names nats");
    assert_fails(&left_out, 2, "--backends");
    assert_fails(&compare(&[]), 5, "nats is required");
    // The command that repeats the run works from a clone and in another shell, and contains no password.
    assert_eq!(
        record(dir.path())["command"],
        "cargo queuebench compare queues --backends memory,nats --profile quick.toml --trials 1 --seed 1 \
         --at nats=nats://127.0.0.1:1"
    );
}

#[test]
fn a_signal_ends_a_run_with_130_and_keeps_what_was_measured() {
    let dir = with_profile(&QUICK.replace("300ms", "1h"));
    let run = start(dir.path(), &[&COMPARE[..], &["--trials", "2"]].concat());
    let pid = run.id();
    block_until("the load has begun", || !shards_of(pid).is_empty());
    signal(pid, rustix::process::Signal::INT);
    assert_exit(&finish(run), 130);
    assert_eq!(record(dir.path())["partial"], true);
}

#[test]
fn a_trial_that_somebody_else_stops_passes_no_gate() {
    let dir = with_profile(&QUICK.replace("300ms", "1h"));
    let flags = format!("--trials 1 --gate p95<60s {}", metrics::FLAG);
    let mut run = start(dir.path(), &[&COMPARE[..], &words(&flags)].concat());
    // Before the shard catches signals, this one would kill it.
    metrics::await_growth(&metrics::address_of(&mut run), "memory", &metrics::OF_A_QUEUE);
    signal(shards_of(run.id())[0], rustix::process::Signal::TERM);
    assert_exit(&finish(run), 1);
}

#[test]
fn under_nohup_a_run_outlives_its_terminal() {
    let dir = with_profile(&QUICK.replace("trials = 3", "trials = 1"));
    let mut nohup = Command::new("nohup");
    nohup.arg(PROGRAM).args(COMPARE).current_dir(dir.path()).env_remove("QUEUEBENCH_REQUIRE");
    let run = nohup.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    block_until("the run has begun", || dir.path().join("reports/runs").exists());
    signal(run.id(), rustix::process::Signal::HUP);
    assert_exit(&finish(run), 0);
}

#[test]
fn a_killed_run_ends_its_shards_and_its_folder_still_renders() {
    let dir = with_profile(&QUICK.replace("300ms", "3s"));
    let mut run = start(dir.path(), &[&COMPARE[..], &["--trials", "2"]].concat());
    let pid = run.id();
    let runs = dir.path().join("reports/runs");
    // The record is written after every trial; a second shard means that the first trial is in it.
    let partial = || {
        let entries = std::fs::read_dir(&runs).into_iter().flatten().flatten();
        let mut folders = entries.map(|e| e.path()).filter(|p| p.join("result.json").is_file());
        folders.next()
    };
    block_until("a trial is recorded", || partial().is_some() && !shards_of(pid).is_empty());
    let shards = shards_of(pid);
    run.kill().expect("the child is killed");
    run.wait().expect("it ends");
    block_until("no shard is left", || shards.iter().all(|&shard| !is_running(shard)));
    let folder = partial().expect("the partial folder is there");
    assert!(folder.to_string_lossy().ends_with(".partial"), "{}", folder.display());
    assert_exit(&queuebench(dir.path(), &["report", &folder.to_string_lossy()]), 0);
    assert!(folder.join("index.html").is_file());
    assert!(text(&queuebench(dir.path(), &["runs"]).stdout).contains("incomplete  ."));
}

#[test]
fn output_that_cannot_be_written_is_an_error_unless_its_reader_has_gone() {
    // Only Linux has a device that is always full.
    if queuebench_os::IS_PORTABLE {
        return;
    }
    for line in ["profiles show smoke", "--version", "--help"] {
        let show = |output: Stdio| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_queuebench"));
            command.args(words(line)).stdout(output).output().expect("the program runs")
        };
        let full = std::fs::File::options().write(true).open("/dev/full").expect("Linux has it");
        assert_fails(&show(full.into()), 1, "cannot write to standard output");
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        assert_exit(&show(writer.into()), 0);
    }
}

#[test]
fn a_run_goes_on_when_a_build_replaces_its_program() {
    // Only Linux can start a file that has been removed.
    if queuebench_os::IS_PORTABLE {
        return;
    }
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let program = dir.path().join("queuebench");
    std::fs::hard_link(PROGRAM, &program).unwrap();
    let child = Command::new(&program)
        .args(words("compare queues --rate 100/s --duration 100ms --trials 1 --backends memory"))
        .current_dir(dir.path())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    std::fs::remove_file(&program).unwrap();
    assert_exit(&child.wait_with_output().unwrap(), 0);
}
