//! Limits and searches over several workloads that run at the same time.

use super::Played;

/// One worker of the export finishes 50 messages a second, and gets 100.
const PLATFORM: &str = "name = 'platform'\ntrials = 1\n\
    workloads.payments = { payload = '300B' }\n\
    workloads.export = { payload = '10KiB', consumer = { work = '20ms' } }\n\
    [[phase]]\nname = 'calm'\nmodel = 'open'\nrates = { payments = '200/s' }\nduration = '2s'\n\
    [[phase]]\nname = 'bulk'\nmodel = 'open'\nrates = { payments = '200/s', export = '100/s' }\nduration = '4s'\n";

fn play(profile: &str, line: &str) -> Played {
    Played::from_files(&[("load.toml", profile)], line)
}

#[test]
fn each_workload_must_meet_a_limit_that_names_none() {
    let played = play(PLATFORM, "compare queues --gate p50<250ms");
    let summary = played.summary();
    assert_eq!(played.exit_code(), 3, "{summary}");
    let records = played.records();
    let gates = [0, 1].map(|point| &records[point]["verdicts"]["gate"]);
    assert_eq!(gates, ["passed", "failed"], "pooled, the median would be that of a payment");
    assert!(summary.contains("in export"), "{summary}");
    assert!(summary.contains("During bulk, the p99 of payments stays level"), "{summary}");
}

#[test]
fn a_limit_that_names_a_workload_leaves_the_others_alone() {
    let gates = "--gate *.*.payments.p50<250ms --gate *.calm.p50<250ms --gate *.export.delivery.lost==0";
    let played = play(PLATFORM, &format!("compare queues {gates}"));
    assert_eq!(played.exit_code(), 0, "{}", played.summary());
    let records = played.records();
    assert_eq!([0, 1].map(|point| records[point]["asked"].as_array().map(Vec::len)), [Some(2), Some(1)]);
}

#[test]
fn an_objective_is_met_only_if_every_workload_meets_it() {
    let played = play(PLATFORM, "compare queues --slo p50<250ms");
    let summary = played.summary();
    assert_eq!(played.exit_code(), 3, "{summary}");
    assert!(summary.contains("memory missed it in export"), "{summary}");
}

#[test]
fn an_objective_judges_a_workload_that_only_publishes_by_its_response_time() {
    let played = play(&PLATFORM.replace("'300B'", "'300B', groups = 0"), "compare queues --slo p50<1us");
    let summary = played.summary();
    assert_eq!(played.exit_code(), 3, "{summary}");
    assert!(summary.contains("missed it in every workload"), "{summary}");
    assert!(played.records()[0].to_string().contains("response_p50_us<1us"));
}

#[test]
fn a_search_scales_all_rates_together_and_ends_where_one_workload_does() {
    let played = play(PLATFORM, "capacity --slo p50<1s --from 100/s --step 4s");
    let summary = played.summary();
    assert_eq!(played.exit_code(), 0, "{summary}");
    let records = played.records();
    let [payments, export] =
        [0, 1].map(|point| records[point]["capacity"]["subjects"][0]["highest_per_s"].as_f64().unwrap());
    assert!((payments / export - 2.0).abs() < 1e-9, "{payments} and {export}");
    assert!((40.0..=50.0 + 1e-9).contains(&export), "{export}");
    assert!(summary.contains("/s of export together"), "{summary}");
}
