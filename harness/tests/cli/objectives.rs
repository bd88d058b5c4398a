//! Gates on a new run, baselines, and the search for the highest rate.

mod fairness;

use std::path::Path;
use std::process::Output;

use super::{COMPARE, QUICK, assert_exit, assert_fails, page, queuebench, record, text, with_profile, words};

#[test]
fn a_run_is_checked_against_its_gates_and_a_baseline() {
    let dir = with_profile(QUICK);
    let run = |extra: &[&str]| queuebench(dir.path(), &[&COMPARE[..], &["--trials", "1"], extra].concat());
    let kept = run(&["--gate", "*.delivery.lost == 0", "--gate", "memory.steady.response_p95_us < 1MiB"]);
    assert_eq!(kept.status.code(), Some(2), "a size is no unit of a latency");
    let kept = run(&["--gate", "*.delivery.lost == 0", "--gate", "memory.steady.response_p95_us < 60s"]);
    assert_exit(&kept, 0);
    let first = record(dir.path());
    assert_eq!(first["verdicts"]["gate"], "passed");
    assert_eq!(first["gates"].as_array().expect("a list").len(), 2);
    let id = first["id"].as_str().expect("an id").to_owned();

    let baseline = format!("reports/runs/{id}");
    // A stall can make the throughput of a short phase 0, but its messages still get a latency.
    let wanted = "memory.steady.response_p95_us < 0.000001x baseline";
    assert_fails(&run(&["--baseline", &baseline, "--gate", wanted]), 3, "✗");
    assert_eq!(record(dir.path())["verdicts"]["gate"], "failed");
    assert!(page(dir.path()).contains("0.000001x baseline"), "the report shows the gate");

    let mut other_load = first;
    other_load["profile"]["workload"]["payload"] = "1KiB".into();
    std::fs::write(dir.path().join(&baseline).join("result.json"), other_load.to_string()).expect("written");
    let against = ["--baseline", &baseline, "--gate", "memory.steady.response_p95_us < 100000x baseline"];
    assert_fails(&run(&against), 2, "--any-baseline");
    assert_exit(&run(&[&against[..], &["--any-baseline"]].concat()), 0);
}

#[test]
fn a_gate_that_could_never_match_is_refused_before_the_load() {
    let dir = with_profile(QUICK);
    for (gate, wants) in [
        ("kafka.steady.response_p95_us < 1s", "there are the systems memory"),
        ("memory.stedy.response_p95_us < 1s", "the phases steady, burst"),
        ("memory.steady.response_p95_us < 2x baseline", "--baseline"),
        ("memory.steady", "column"),
    ] {
        assert_fails(&queuebench(dir.path(), &[&COMPARE[..], &["--gate", gate]].concat()), 2, wants);
    }
    assert!(!dir.path().join("reports").exists(), "no run was started");
}

fn capacity(dir: &Path, slo: &str, flags: &str) -> Output {
    let line = format!("capacity --backends memory --profile quick.toml --step 200ms --from 200/s {flags}");
    queuebench(dir, &[&words(&line)[..], &["--slo", slo]].concat())
}

#[test]
fn the_command_of_a_search_keeps_trials_auto() {
    let dir = with_profile(QUICK);
    let search = capacity(dir.path(), "response_p99_us < 1ns", "--trials auto --limit 1s");
    let record = std::fs::read_to_string(dir.path().join("reports/runs/latest/result.json"));
    assert!(record.unwrap().contains("--trials auto"), "{}", text(&search.stderr));
}

#[test]
fn a_search_with_a_wrong_objective_is_refused() {
    let dir = with_profile(QUICK);
    for (slo, wants) in
        [("response_p980_us < 1s", "response_p95_us"), ("response_p99_us < 5 parsecs", "no unit")]
    {
        assert_fails(&capacity(dir.path(), slo, "--trials 1"), 2, wants);
    }
}
