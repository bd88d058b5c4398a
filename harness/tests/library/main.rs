//! The crate as a user's tests see it: under the test harness, without the program.

#![expect(clippy::unwrap_used, reason = "a test's helpers fail as the test does")]

use std::time::Duration;

use queuebench::finding::FindingKind;
use queuebench::{LoadTest, Report};
use tempfile::TempDir;

mod broken;
mod broker;
mod calls;
mod guest;
mod handler;
mod keeping_up;
mod messages;
mod operation;
mod own_client;
mod own_fault;
mod stamp;
mod store;
mod store_zoo;
mod turns;

/// 50 messages.
const LOAD: &str = "name = 'short'\ntrials = 1\n\
    phase = [{ name = 'steady', model = 'open', rate = '500/s', duration = '100ms' }]\n";
const PAYLOAD: &str = "workload.payload = '128B'\n";

/// A broker does not wait for load tests, so it would confuse the test that looks for the one Redis of this process.
static ONLY_REDIS: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// A test that judges no speed.
fn beside(name: &str) -> LoadTest {
    LoadTest::new(name).side_by_side()
}

/// The text of a report, wherever its lines break.
fn words(report: &Report) -> String {
    report.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
}

/// A test of `memory` with [`LOAD`] and further `keys`, and the folder of its profile.
fn short(name: &str, keys: &str) -> (LoadTest, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("short.toml");
    std::fs::write(&path, [LOAD, keys].concat()).unwrap();
    (beside(name).backends(["memory"]).profile(path).flags(["--via", "native"]), folder)
}

#[tokio::test]
#[ignore = "needs Redis from conda-forge"]
async fn long_check_one_child_is_upgraded_under_a_handler() {
    let _turn = ONLY_REDIS.lock().await;
    let (test, _folder) = short("upgrade", PAYLOAD);
    let test = test.backends(["memory+redis@7.2.4"]).rate("100/s").duration("4s");
    let test = test.flags(["--upgrade-to", "valkey"]);
    let report = test.handler(async |_| Ok::<_, String>(())).run().await.unwrap();
    report.assert_passed();
    let page = std::fs::read_to_string(report.page()).unwrap();
    assert!(page.contains("was upgraded from 7.2.4 to Valkey 9.1"), "{}", report.page().display());
}

#[tokio::test]
async fn a_report_has_typed_figures_and_serves_as_a_baseline() {
    let (test, _folder) = short("figures", PAYLOAD);
    let report = tokio::spawn(test.hold("1s").run()).await.unwrap().unwrap();
    report.assert_passed();
    let memory = report.subject("memory").unwrap();
    assert!(memory.acknowledged >= 150 && memory.received == memory.acknowledged, "{memory:?}");
    assert!(Some(Duration::ZERO) < memory.p50 && memory.p50 <= memory.p95 && memory.p95 <= memory.p99);
    assert!(report.folder().parent().unwrap().ends_with("queuebench/figures"));
    let page = std::fs::read_to_string(report.page()).unwrap();
    assert_eq!(page.contains("unoptimised build"), cfg!(debug_assertions));

    let (test, _folder) = short("figures", PAYLOAD);
    // A throughput would not do: a pause as long as the phase leaves a baseline of zero, which any run beats.
    let gate = "memory.steady.response_p50_us <= 0.0000001x baseline";
    let report = test.baseline(report.folder()).flags(["--any-baseline"]).gate(gate).run().await.unwrap();
    let panic = std::panic::catch_unwind(|| report.assert_passed()).unwrap_err();
    let message = panic.downcast_ref::<String>().unwrap();
    assert!(
        message.contains("response_p50_us") && message.contains(report.page().to_str().unwrap()),
        "{message}"
    );
}

#[tokio::test]
async fn a_sweep_has_each_subject_at_each_point() {
    let (test, _folder) = short("sweep", PAYLOAD);
    let report = test.sweep("rate=200/s,400/s").run().await.unwrap();
    let points: Vec<_> = report.subjects().iter().map(|it| (it.point[0].as_str(), it.received)).collect();
    assert_eq!(points, [("200/s", 20), ("400/s", 40)]);
}

#[tokio::test]
async fn a_handler_gets_the_messages_of_every_workload() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("two.toml");
    let profile = "name = 'two'\ntrials = 1\nworkloads.small.payload = '100B'\nworkloads.large.payload = '2KiB'\n\
                   phase = [{ name = 'a', model = 'open', rates = { small = '400/s', large = '100/s' }, duration = '100ms' }]";
    std::fs::write(&path, profile).unwrap();
    let test = beside("workloads").backends(["memory"]).profile(path).gate("*.*.small.p50 > 1ns");
    let report = test.handler(async |_| Ok::<_, String>(())).run().await.unwrap();
    report.assert_passed();
    let received = ["small", "large"].map(|name| report.workload("memory", name).map(|it| it.received));
    assert_eq!(received, [Some(40), Some(10)]);
}

#[tokio::test]
async fn a_search_without_a_rate_fails() {
    let (test, _folder) = short("capacity", PAYLOAD);
    let search = test.capacity("100/s", "200/s").duration("200ms").flags(["--limit", "1s"]);
    let report = search.slo("p50 < 1ns").run().await.unwrap();
    assert!(!report.passed() && report.subjects()[0].highest_per_s.is_none(), "{report}");
    assert!(report.subjects()[0].acknowledged > 0);
}

#[tokio::test]
async fn what_cannot_run_is_an_error_that_says_what_to_change() {
    let test = || LoadTest::new("wrong").backends(["nats"]);
    let (absent, _folder) = short("absent", &format!("{PAYLOAD}subjects.nats.program = 'no-such-server'"));
    for (test, wanted) in [
        (test().rate("fast"), ".rate(): "),
        (test().slo("p50 < 1s"), ".slo() needs your load: give .rate() or .profile()"),
        (test().fault("kill-leder"), "kill-leader"),
        (test().backends(["kv"]), "harness = false"),
        (test().backends(["pipeline-memory"]), "harness = false"),
        (test().fault("kill-consumer"), "harness = false"),
        (test().flags(["--shards", "2"]), "harness = false"),
        (absent.backends(["memory", "nats"]).flags(["--allow-programs"]), "cannot start nats"),
    ] {
        let error = test.run().await.unwrap_err().to_string();
        assert!(error.contains(wanted) && !error.contains("--help"), "{error}");
    }
}

#[tokio::test]
async fn the_gates_of_the_profile_apply() {
    let (test, _folder) = short("gates", &format!("{PAYLOAD}gates = ['*.delivery.lost > 5']\n"));
    let report = test.run().await.unwrap();
    assert_eq!(report.subject("memory").unwrap().received, 50, "{report}");
    assert!(report.findings().iter().any(|finding| finding.kind() == FindingKind::GateFailed), "{report}");
}

#[test]
fn the_readme_shows_the_test_of_the_example() {
    let shown = include_str!("../../../README.md").split("```").find_map(|part| part.strip_prefix("rust\n"));
    assert!(include_str!("../../examples/load-test/tests/orders.rs").contains(shown.unwrap()));
}
