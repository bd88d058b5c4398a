//! Shards that a scheduler starts: `plan`, `shard` and `merge`. And the shard of the calibration.

use std::time::Duration;

use queuebench_harness::subject::Backend;
use queuebench_harness::subject::pipeline::PipelineConfig;
use queuebench_reports::histograms::Kind;
use queuebench_waiting::block_until;

use super::process::{finish, keep_pausing, shard_processes, start};
use super::{COMPARE, QUICK, assert_exit, assert_fails, queuebench, record, text, with_profile, words};

#[test]
fn shards_of_a_trial_merge_into_the_whole() {
    let dir = with_profile(QUICK);
    let plan = queuebench(dir.path(), &["plan", "null", "--profile", "quick.toml", "--seed", "5"]);
    assert_exit(&plan, 0);
    std::fs::write(dir.path().join("spec.json"), plan.stdout).expect("the file is written");
    for index in ["0", "1"] {
        let out = format!("shard-{index}");
        let shard =
            queuebench(dir.path(), &["shard", "spec.json", "--index", index, "--of", "2", "--out", &out]);
        assert_exit(&shard, 0);
        let events = text(&shard.stdout);
        assert!(
            events.lines().all(|line| serde_json::from_str::<serde_json::Value>(line).is_ok()),
            "{events}"
        );
    }
    let alone = queuebench(dir.path(), &["merge", "shard-0", "--out", "whole"]);
    assert_eq!(alone.status.code(), Some(1), "a shard is missing");
    assert_exit(&queuebench(dir.path(), &["merge", "shard-1", "shard-0", "--out", "whole"]), 0);
    let (whole, histograms) =
        queuebench::internal::shard::read(&dir.path().join("whole")).expect("it was written");
    assert_eq!(whole.trial.phases[0].response_us.count, 300, "the plan was cut, not copied");
    assert_eq!(whole.trial.delivery.lost, 0);
    assert_exit(&queuebench(dir.path(), &["report", "whole"]), 0);
    let responses = histograms.iter().filter(|(key, ..)| key.kind == Kind::Response);
    assert_eq!(responses.map(|(_, _, h)| h.len()).sum::<u64>(), whole.trial.delivery.acknowledged);
}

#[test]
fn a_shard_that_cannot_open_its_queue_prints_the_cause_once() {
    let dir = with_profile(QUICK);
    let plan = queuebench(dir.path(), &words("plan null --profile quick.toml"));
    let mut spec: serde_json::Value = serde_json::from_slice(&plan.stdout).expect("nothing but JSON");
    // A pipeline without the address of its gateway.
    spec["config"] = serde_json::json!({ "pipeline": PipelineConfig::over(Backend::Memory) });
    std::fs::write(dir.path().join("spec.json"), spec.to_string()).expect("the file is written");
    let shard = queuebench(dir.path(), &words("shard spec.json --out shard"));
    assert_fails(&shard, 2, "system `null`: ");
    assert_eq!(text(&shard.stderr).matches("no address").count(), 1, "{}", text(&shard.stderr));
}

#[test]
#[ignore = "needs more than ten seconds"]
fn a_disturbed_calibration_is_repeated_after_the_warm_up() {
    let dir = with_profile(&format!("warm_up = '1s'{QUICK}"));
    let run = start(dir.path(), &COMPARE);
    block_until("the calibration begins", || !shard_processes(run.id(), true).is_empty());
    keep_pausing(shard_processes(run.id(), true)[0], Duration::from_millis(400));
    let run = finish(run);
    assert_exit(&run, 0);

    let said = text(&run.stderr);
    let lags = said
        .split("queuebench's delay in sending: p99 ")
        .skip(1)
        .map(|rest| words(rest)[0].parse::<f64>().expect("a lag"));
    let lags: Vec<_> = lags.collect();
    assert!(lags.len() >= 2 && said.contains("△ queuebench's delay"), "{said}");
    let recorded = record(dir.path())["calibration"]["schedule_lag_p99_us"].as_f64().expect("a figure");
    assert!((recorded - lags.into_iter().fold(f64::MAX, f64::min)).abs() < 1.0, "{recorded}: {said}");
}
