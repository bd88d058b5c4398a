//! The verdicts on a load and an objective that flags give, alone and in a sweep.

use queuebench_model::Stage;
use queuebench_reports::export::{self, Format};
use queuebench_reports::histograms::Histograms;
use serde_json::Value;

use super::Played;

const STEADY: &str = "name = 'steady'\ntrials = 1\nworkload.payload = '128B'\n\
    phase = [{ name = 'steady', model = 'open', rate = '100/s', duration = '2s' }]";
const JOBS: &str = "compare queues --rate 10/s --payload 2KiB --work 20ms --consumers 6";

fn play(line: &str) -> Played {
    Played::from_files(&[("load.toml", STEADY)], line)
}

/// What `--json` says of the subject's objective.
fn objective(played: &Played) -> Value {
    let json = export::to_string(&played.report.run, &Histograms::default(), Format::Json).unwrap();
    serde_json::from_str::<Value>(&json).unwrap()["objective"]["subjects"][0].take()
}

#[test]
fn an_objective_that_is_met_gets_a_search_for_its_headroom() {
    let played = play(&format!("{JOBS} --slo end_to_end_p99_us<1s --headroom 2"));
    assert_eq!(played.exit_code(), 0, "{}", played.summary());
    let memory = objective(&played);
    assert!(memory["verdict"] == "met" && memory["limited_by"].is_string(), "{memory}");
    let probe = played.tried.iter().find(|tried| tried.stage == Stage::Probes).expect("a search");
    assert_eq!(probe.rate_per_s, Some(20.0));
}

#[test]
fn an_objective_that_is_missed_names_its_condition_first() {
    let played = play(&format!("{JOBS} --slo response_p99_us<1ns"));
    assert_eq!(played.exit_code(), 3, "{}", played.summary());
    let memory = objective(&played);
    assert!(memory["reasons"][0].as_str().unwrap().starts_with("response p99 is"), "{memory}");
}

#[test]
fn each_point_of_a_sweep_has_its_own_gate_and_the_answer_says_who_meets_the_objective() {
    let played = play(
        "compare queues --sweep rate=1k/s,100/s --gate *.steady.throughput_per_s<150/s --slo response_p99_us<1s",
    );
    let summary = played.summary();
    assert_eq!(played.exit_code(), 3, "{summary}");
    let records = played.records();
    assert_eq!([0, 1].map(|point| &records[point]["verdicts"]["gate"]), ["passed", "failed"]);
    assert!(summary.contains("is met by memory"), "{summary}");
}
