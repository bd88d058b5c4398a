//! Gates on a run, and those that `report` checks afterwards.

use queuebench_waiting::block_until;

use super::*;

#[test]
fn a_gate_marks_a_stored_run_until_it_is_forgotten() {
    const HOLDS: &str = "*.delivery.lost == 0";
    const FAILS: &str = "*.steady.p99.9 < 1ns";
    let dir = with_profile(QUICK);
    assert_exit(&queuebench(dir.path(), &[&COMPARE[..], &["--trials", "1"]].concat()), 0);
    let before = record(dir.path());
    let report =
        |flags: &[&str]| queuebench(dir.path(), &[&["report", "reports/runs/latest"], flags].concat());
    let listed = || text(&queuebench(dir.path(), &["runs"]).stdout);

    assert_fails(&report(&["--gate", HOLDS, "--gate", FAILS]), 3, &format!(" --forget-gate '{FAILS}'\n"));
    assert!(listed().contains("gate broken") && page(dir.path()).contains("Gate failed"), "{}", listed());
    assert_fails(&report(&["--forget-gate", "other"]), 2, &format!("it has '{HOLDS}', '{FAILS}'"));

    assert_exit(&report(&["--forget-gate", FAILS]), 0);
    assert_eq!(record(dir.path())["verdicts"]["gate"], "passed");
    assert!(listed().contains("✓ done") && !page(dir.path()).contains("Gate failed"), "{}", listed());
    assert_exit(&report(&["--forget-gate", HOLDS]), 0);
    let after = record(dir.path());
    assert_eq!([&after["gates"], &after["verdicts"]], [&before["gates"], &before["verdicts"]]);
}

#[test]
#[ignore = "needs more than ten seconds"]
fn a_gate_that_is_not_decided_gets_more_trials_and_fails_if_it_is_strict() {
    const GATE: &str = "*.steady.p95 <= 1.1x baseline";
    let dir = with_profile(QUICK);
    assert_exit(&queuebench(dir.path(), &[&COMPARE[..], &["--trials", "3", "--out", "base"]].concat()), 0);
    // No trials can decide a gate against these.
    let path = dir.path().join("base/latest/result.json");
    let mut baseline: serde_json::Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    let trials = baseline["subjects"][0]["trials"].as_array_mut().unwrap();
    for (trial, p95_us) in trials.iter_mut().zip([0.01, 1e9, 1e9]) {
        for phase in trial["phases"].as_array_mut().unwrap() {
            phase["end_to_end_us"]["p95"] = p95_us.into();
        }
    }
    std::fs::write(&path, baseline.to_string()).unwrap();

    let against = ["--baseline", "base/latest", "--gate", GATE];
    let run = start(dir.path(), &[&COMPARE[..], &against, &["--trials", "auto", "--budget", "10m"]].concat());
    block_until("the gate gets a further round", || {
        logs(dir.path()).contains("still inconclusive: the gate ")
    });
    signal(run.id(), rustix::process::Signal::INT);
    assert_exit(&finish(run), 130);

    let report =
        |flags: &[&str]| queuebench(dir.path(), &[&["report", "reports/runs/latest"], flags].concat());
    assert_fails(&report(&against), 0, "inconclusive");
    assert_fails(&report(&[&against[..], &["--strict"]].concat()), 3, "--strict fails it");
    assert_fails(&report(&["--strict"]), 2, "it has none");
}
