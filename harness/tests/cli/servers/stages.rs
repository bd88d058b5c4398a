//! A hold on a real server. The model (`src/run/model.rs`) has the verdicts of all stages.

use serde_json::Value;

use crate::{assert_exit, queuebench, with_profile, words};

#[test]
#[ignore = "needs NATS"]
fn a_hold_gets_a_fresh_server_and_its_messages_count() {
    let line =
        "compare queues --backends nats --via native --rate 20/s --duration 1s --trials 1 --hold 1s --json";
    let dir = with_profile("");
    let output = queuebench(dir.path(), &words(line));
    assert_exit(&output, 0);
    let log = std::fs::read_to_string(dir.path().join("reports/runs/latest/log.txt")).expect("a log");
    assert!(log.contains("starting fresh servers"), "{log}");
    let summary: Value = serde_json::from_slice(&output.stdout).expect("the summary is JSON");
    let received = |counts: &Value| counts["received"].as_u64().expect("a count");
    let [rounds, hold] = [0, 1].map(|at| received(&summary["conclusion"]["subjects"][0]["stages"][at]));
    assert!(hold >= 20 && received(&summary["subjects"][0]["delivery"]) == rounds + hold, "{summary}");
}
