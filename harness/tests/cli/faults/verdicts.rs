//! Verdicts and their evidence on real servers.

use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use queuebench_testcontainers::{Server, StartOptions, Via};

use super::{profile, run};
use crate::process::{finish, signal, start};
use crate::{assert_exit, assert_fails, page, queuebench, record, text, words};

const RUN: &str = "run quick.toml --via native --allow-programs";
const REMOVE_STREAMS: &str = "find \"${0%/*}\" -type d -name streams -prune -exec rm -r {} +";

/// The first message in the evidence of the latest run.
fn first_evidence(dir: &Path) -> serde_json::Value {
    let lines =
        std::fs::read_to_string(dir.join("reports/runs/latest/evidence/nats-0.jsonl")).expect("it exists");
    serde_json::from_str(lines.lines().nth(1).expect("a message follows the head")).expect("it is JSON")
}

#[test]
#[ignore = "needs NATS and FUSE"]
fn long_check_a_power_cut_is_judged_by_the_disk_while_consumers_run() {
    let subjects = "[subjects.nats]\nack_wait_ms = 2000\n\
                    [subjects.flush]\nbackend = 'nats'\ndurability = 'power-loss'\nack_wait_ms = 2000";
    let (record, output) = run("{ at = '2s', kind = 'power-cut', duration = '200ms' }", 4, subjects);
    assert!(record["subjects"][0]["trials"][0]["delivery"]["lost"].as_u64() > Some(0), "{output}");
    assert!(output.contains("in a control queue, as allowed; flush lost none."), "{output}");
    let notes = &record["subjects"][0]["trials"][0]["phases"][0]["extra"];
    assert!(notes["evidence"]["file"].is_string() && notes["ended_servers"].is_null(), "{notes}");
}

fn assert_pending_ack_wait_is_no_loss(shards: u16) {
    let kill = "{ at = '200ms', kind = 'kill-consumer' }";
    let dir = profile("drain_deadline = '1s'", kill, 5, "[subjects.nats]\nack_wait_ms = 600000");
    let run = queuebench(dir.path(), &words(&format!("{RUN} --shards {shards}")));
    assert_fails(&run, 1, "the queue still had");
    assert!(text(&run.stdout).contains("nats is not verified"));
    let record = record(dir.path());
    assert_eq!(record["subjects"][0]["trials"][0]["delivery"]["lost"], 0);
    assert!(record["subjects"][0]["summary"]["steady"]["recovery_us"].is_null());
    assert!(record["verdicts"]["delivery"].is_null());
    assert!(!page(dir.path()).contains("none lost"));
    let held = first_evidence(dir.path());
    assert!(held["fate"] != "lost" && held["key"].is_string() && held["sent_s"].is_array(), "{held}");
}

#[test]
#[ignore = "needs NATS"]
fn a_pending_ack_wait_is_no_loss() {
    assert_pending_ack_wait_is_no_loss(1);
}

#[test]
#[ignore = "needs NATS"]
fn long_check_a_pending_ack_wait_is_no_loss_in_two_shards() {
    assert_pending_ack_wait_is_no_loss(2);
}

/// A program that runs `script` and then NATS, and its folder.
fn nats_after(script: &str) -> (tempfile::TempDir, PathBuf) {
    let real = tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let options = StartOptions { via: Via::Native, ..Default::default() };
        let server = queuebench_testcontainers::start(Server::Nats, options).await.expect("NATS starts");
        queuebench_os::process::program(server.pids()[0]).expect("it runs")
    });
    let tools = tempfile::tempdir().expect("a folder");
    let program = tools.path().join("nats-server");
    std::fs::write(&program, format!("#!/bin/sh\n{script}\nexec {real:?} \"$@\"")).expect("it is written");
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).expect("it is ours");
    (tools, program)
}

#[test]
#[ignore = "needs NATS"]
fn a_queue_that_is_gone_has_lost_its_messages() {
    assert_gone_queue_lost_all("retry_for_ms = 1000");
}

/// The stock client is a `Driver`, like a user's own backend.
#[test]
#[ignore = "needs NATS"]
fn long_check_a_driver_passes_on_that_its_queue_is_gone() {
    assert_gone_queue_lost_all("client = 'stock'");
}

fn assert_gone_queue_lost_all(setting: &str) {
    let (tools, program) = nats_after(REMOVE_STREAMS);
    let rest = format!("consumers = 'absent'\n[subjects.nats]\n{setting}\nprogram = {program:?}");
    let dir = profile("", "{ at = '1s', kind = 'kill', duration = '100ms' }", 2, &rest);
    let run = queuebench(dir.path(), &words(&format!("{RUN} --data-dir {}", tools.path().display())));
    assert_exit(&run, 4);
    let (record, page) = (record(dir.path()), page(dir.path()));
    let trial = &record["subjects"][0]["trials"][0];
    assert_eq!(trial["delivery"]["lost"], trial["delivery"]["acknowledged"]);
    for wanted in ["came back without its queue", "s before the kill", " lost</text>"] {
        assert!(page.contains(wanted), "{wanted}: {}", text(&run.stdout));
    }
    assert_eq!(first_evidence(dir.path())["fate"], "lost");
}

#[test]
#[ignore = "needs NATS"]
fn long_check_a_pipeline_passes_on_that_its_queue_is_gone() {
    let (tools, program) = nats_after(REMOVE_STREAMS);
    let subject = format!("[subjects.pipeline-nats]\nprogram = {program:?}");
    let dir = profile("", "{ at = '1s', kind = 'kill', duration = '100ms' }", 2, &subject);
    let run = queuebench(dir.path(), &words(&format!("{RUN} --data-dir {}", tools.path().display())));
    let output = text(&run.stdout) + &text(&run.stderr);
    assert!(output.contains("pipeline-nats came back without its queue"), "{output}");
    assert!(!run.status.success(), "{output}");
}

#[test]
#[ignore = "needs NATS"]
fn a_server_that_ends_by_itself_is_named() {
    let (_tools, program) = nats_after("echo $$ >$0.pid");
    // The second fault finds the server dead, which ends the trial without a drain.
    let faults =
        "{ at = '100ms', kind = 'kill', duration = '100ms' }, { at = '6s', kind = 'pause', duration = '1s' }";
    let dir = profile("", faults, 8, &format!("[subjects.nats]\nprogram = {program:?}"));
    let mut run = start(dir.path(), &words(RUN));
    let mut lines = BufReader::new(run.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("nats answers again")));
    let pid = std::fs::read_to_string(program.with_extension("pid")).unwrap();
    signal(pid.trim().parse().unwrap(), rustix::process::Signal::KILL);
    assert_exit(&finish(run), 1);
    let page = page(dir.path());
    assert!(
        page.contains("the server nats ended with signal: 9 (SIGKILL)")
            && page.contains("nats.log ends with")
    );
}

#[test]
#[ignore = "needs NATS"]
fn a_server_that_does_not_come_back_is_named_and_replaced() {
    // It refuses to start again on its first data, and only on that.
    let (_tools, program) = nats_after(
        "grep -sqxF -- \"$*\" $0.first && exit 1\n[ $# -lt 2 -o -e $0.first ] || echo \"$*\" > $0.first",
    );
    let subject = format!("[subjects.nats]\nack_wait_ms = 1000\nprogram = {program:?}");
    let dir = profile("", "{ at = '500ms', kind = 'restart' }", 3, &subject);
    let run = queuebench(dir.path(), &words(&format!("{RUN} --trials 2")));
    assert_fails(&run, 1, "starting fresh servers");
    assert!(text(&run.stdout).contains("nats is not verified: trial 1 failed"), "{}", text(&run.stdout));
    assert_eq!(record(dir.path())["subjects"][0]["trials"][0]["index"], 1);
}

#[test]
#[ignore = "needs NATS and FUSE"]
fn a_stop_signal_undoes_the_fault_in_progress() {
    let dir = profile("", "{ at = '1s', kind = 'stalled-disk', duration = '500s' }", 600, "[subjects.nats]");
    let mut run = start(dir.path(), &words(RUN));
    let mut lines = BufReader::new(run.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("stalled-disk nats")));
    signal(run.id(), rustix::process::Signal::INT);
    assert_exit(&finish(run), 130);
    assert!(lines.any(|line| line.contains("nats answers again")));
}

#[test]
#[ignore = "needs NATS"]
fn the_server_counts_what_paused_consumers_prefetched() {
    let pause = "name = 'pause'\nmodel = 'open'\nrate = '200/s'\nduration = '1s'\nconsumers = 'paused'";
    let (_, output) = run("", 1, &format!("[[phase]]\n{pause}\n[subjects.nats]"));
    assert!(output.contains("paused consumers had prefetched"), "{output}");
}

#[test]
fn profiles_check_refuses_what_run_refuses() {
    for (top, rest, wanted) in [
        ("", "[subjects.kafka]\nno_such_setting = 1", "no_such_setting"),
        ("", "[subjects.kafak]", "kafak"),
        ("", "[subjects.redis]\nreplicas = 3", "cannot have replicas"),
        ("", "payload = '4MiB'\n[subjects.kafka]\nmax_payload_bytes = 1024", "takes at most"),
        ("", "payload = { kind = 'file', path = '/dev/zero' }", "a message of more than"),
        ("gates = ['*.rush.response_p95_us < 1s']", "", "rush"),
    ] {
        let dir = profile(top, "", 1, rest);
        for command in ["profiles check quick.toml", "run quick.toml --dry-run"] {
            assert_fails(&queuebench(dir.path(), &words(command)), 2, wanted);
        }
    }
    for name in queuebench_harness::profile::builtin::names() {
        assert_exit(&queuebench(&std::env::temp_dir(), &["profiles", "check", name]), 0);
    }
}
