//! Several workloads that run at the same time on one system. The model (`src/run/model/workloads.rs`) has the verdicts.

use std::fs;

use serde_json::Value;

use super::{Folder, assert_exit, assert_fails, page, queuebench, text, with_profile, words};

const RUN: &str = "compare queues --profile quick.toml";

/// One worker of the export finishes 50 messages a second, and gets 100.
const PLATFORM: &str = "name = 'platform'\ntrials = 1\n\
    workloads.payments = { payload = '300B' }\n\
    workloads.export = { payload = '10KiB', consumer = { work = '20ms' } }\n\
    [[phase]]\nname = 'calm'\nmodel = 'open'\nrates = { payments = '200/s' }\nduration = '500ms'\n\
    [[phase]]\nname = 'bulk'\nmodel = 'open'\nrates = { payments = '200/s', export = '100/s' }\nduration = '1s'\n";

fn point(dir: &Folder, number: u32) -> Value {
    let path = dir.path().join(format!("reports/runs/latest/points/{number}/result.json"));
    serde_json::from_slice(&fs::read(path).expect("a record")).expect("JSON")
}

fn received(dir: &Folder, number: u32) -> Option<u64> {
    point(dir, number)["subjects"][0]["trials"][0]["delivery"]["received"].as_u64()
}

fn in_one_line(output: &[u8]) -> String {
    Vec::from_iter(text(output).split_whitespace()).join(" ")
}

#[test]
fn each_workload_has_its_own_messages_charts_and_gates() {
    let dir = with_profile(PLATFORM);
    let gate = "--gate *.*.export.p50<250ms";
    assert_exit(&queuebench(dir.path(), &words(&format!("{RUN} --backends memory {gate}"))), 3);
    assert_eq!([received(&dir, 1), received(&dir, 2)], [Some(300), Some(100)]);
    let page = page(dir.path());
    assert!(page.contains("payments: end-to-end p95") && page.contains("export: end-to-end p95"));
    let later =
        |point| queuebench(dir.path(), &words(&format!("report reports/runs/latest/points/{point} {gate}")));
    assert_fails(&later(1), 2, "matches nothing");
    assert_exit(&later(2), 3);
}

#[test]
fn a_limit_on_the_lag_counts_a_backlog_in_an_idle_phase_and_no_workload_that_only_publishes() {
    let after =
        "[[phase]]\nname = 'after'\nmodel = 'open'\nrates = { payments = '200/s' }\nduration = '500ms'";
    let dir = with_profile(&(PLATFORM.replace("'300B'", "'300B', groups = 0") + after));
    assert_exit(&queuebench(dir.path(), &words(&format!("{RUN} --backends memory --gate *.after.lag<5"))), 3);
    let asked = [1, 2].map(|number| point(&dir, number)["asked"].as_array().map(Vec::len));
    assert_eq!(asked, [None, Some(1)]);
}

#[test]
fn what_names_no_workload_is_refused_before_anything_starts() {
    let dir = with_profile(PLATFORM);
    for (flags, wanted) in [
        ("--gate *.*.payment.p99<1s", "the workloads payments, export"),
        ("--gate *.calm.export.p99<1s", "matches nothing that is measured"),
        ("--gate recovery<1s", "matches nothing that is measured"),
        ("--payload 1KiB", "workloads.payments.payload"),
        ("--rate 5/s", "phase.NAME.rates.payments"),
        ("--curve", "`queuebench capacity` scales"),
        ("--sweep workloads.export.consumers=1,2 --sweep workloads.export.topics=1,2", "one key"),
    ] {
        let run = queuebench(dir.path(), &words(&format!("{RUN} --backends memory {flags}")));
        assert_fails(&run, 2, wanted);
    }
    let with_fault = format!("{RUN} --backends nats --faults kill-consumer --gate recovery<1s --dry-run");
    assert_exit(&queuebench(dir.path(), &words(&with_fault)), 0);
    let plan = text(&queuebench(dir.path(), &words(&format!("{RUN} --backends memory --dry-run"))).stdout);
    assert!(plan.contains("200/s of payments and 100/s of export for 1s"), "{plan}");
}

#[test]
fn a_sweep_reaches_the_key_of_one_workload() {
    let dir = with_profile(PLATFORM);
    let run = queuebench(
        dir.path(),
        &words(&format!("{RUN} --backends null --sweep phase.bulk.rates.export=10/s,30/s")),
    );
    assert_exit(&run, 0);
    assert_eq!([1, 2, 3, 4].map(|number| received(&dir, number)), [300, 300, 10, 30].map(Some));
    let repeated = fs::read_to_string(dir.path().join("reports/runs/latest/points/4/profile.toml")).unwrap();
    assert!(repeated.contains("[workloads.payments") && repeated.contains("\"30/s\""), "{repeated}");
}

#[test]
fn a_workload_at_top_speed_is_the_load_that_another_is_compared_under() {
    let closed = PLATFORM.replace(", export = '100/s' }", " }\nclosed = { export = 1 }");
    let dir = with_profile(&closed.replace(", consumer = { work = '20ms' }", ""));
    let run = queuebench(dir.path(), &words(&format!("{RUN} --backends null")));
    assert_exit(&run, 0);
    assert_eq!(received(&dir, 1), Some(300));
    let export = &point(&dir, 2)["subjects"][0]["trials"][0];
    assert!(export["phases"][1]["offered_per_s"].is_null() && received(&dir, 2) > Some(0), "{export}");
    // The sentence has a capital letter if one on a backlog comes first.
    let summary = in_one_line(&run.stdout).to_lowercase();
    assert!(summary.contains("during bulk, the p99 of payments"), "{summary}");
    let judged = queuebench(dir.path(), &words(&format!("{RUN} --backends null --slo p99<1s")));
    assert_fails(&judged, 2, "workload export has none");
}

#[test]
fn a_latency_does_not_pass_on_the_few_messages_that_were_not_cleared() {
    // The first messages in flight are already two minutes of work.
    let closed = PLATFORM.replace(", export = '100/s' }", " }\nclosed = { export = 256 }");
    let dir = with_profile(&closed.replace("'10KiB'", "'100B'").replace("'20ms'", "'500ms'"));
    let run =
        queuebench(dir.path(), &words(&format!("{RUN} --backends memory --gate *.bulk.export.p99<30s")));
    assert_exit(&run, 3);
    assert!(in_one_line(&run.stdout).contains("was cleared and has no latency"), "{}", text(&run.stdout));
}

#[test]
#[ignore = "needs NATS"]
fn a_killed_consumer_costs_only_its_own_workload_a_redelivery() {
    let profile = PLATFORM.replace("'1s'", "'6s'").replace("/s', export = '100/s'", "/s', export = '20/s'");
    let fault = "[[fault]]\nkind = 'kill-consumer'\nworkload = 'export'\nat = '600ms'\n";
    let dir = with_profile(&format!("{profile}{fault}[subjects.nats]\nack_wait_ms = 3000\n"));
    let run =
        queuebench(dir.path(), &words(&format!("{RUN} --backends nats --via native --gate recovery<1min")));
    assert_exit(&run, 0);
    let asked = [1, 2].map(|number| point(&dir, number)["asked"].as_array().map(Vec::len));
    assert_eq!(asked, [None, Some(1)], "the payments have nothing to recover from");
    assert_eq!([received(&dir, 1), received(&dir, 2)], [Some(1_300), Some(120)]);
    let [payments, export] = [1, 2].map(|number| point(&dir, number)["subjects"][0]["trials"][0].take());
    assert_eq!([&payments, &export].map(|trial| trial["faults"].as_array().map_or(0, Vec::len)), [0, 1]);
    assert!(export["phases"][1]["end_to_end_us"]["max"].as_f64() > Some(2.9e6), "{export}");
    let summary = in_one_line(&run.stdout);
    assert!(summary.contains("export: When a consumer") && !summary.contains("uring bulk"), "{summary}");
}

#[test]
#[ignore = "needs NATS"]
fn one_fault_hits_all_workloads_of_several_shards() {
    let profile = PLATFORM.replace("'1s'", "'3s'").replace(", consumer = { work = '20ms' }", "");
    let dir = with_profile(&format!("{profile}[[fault]]\nkind = 'pause'\nat = '1s'\nduration = '1s'\n"));
    let run = queuebench(dir.path(), &words(&format!("{RUN} --backends nats --via native --shards 2")));
    assert_exit(&run, 0);
    assert_eq!([received(&dir, 1), received(&dir, 2)], [Some(700), Some(300)]);
    for number in [1, 2] {
        let trial = &point(&dir, number)["subjects"][0]["trials"][0];
        assert_eq!(trial["faults"].as_array().map(Vec::len), Some(1));
        assert!(trial["phases"][1]["end_to_end_us"]["max"].as_f64() > Some(0.9e6), "{}", trial["phases"][1]);
    }
    let summary = text(&run.stdout);
    assert!(!summary.contains("During bulk") && summary.contains("pause"), "{summary}");
    let figures = fs::read_to_string(dir.path().join("reports/runs/latest/summary.csv")).unwrap();
    assert!(
        figures.contains("rss_peak") && !figures.contains("cpu_us_per_message"),
        "no cost is one workload's"
    );
}

#[test]
#[ignore = "needs NATS and a calm machine"]
fn timed_a_workload_that_sends_only_during_a_stall_has_no_throughput() {
    let fault = "[[fault]]\nkind = 'pause'\nat = '300ms'\nduration = '2s'\n";
    let after =
        "[[phase]]\nname = 'after'\nmodel = 'open'\nrates = { payments = '200/s' }\nduration = '2s'\n";
    let dir = with_profile(&format!("{PLATFORM}{after}{fault}"));
    let gate = "--gate *.bulk.export.kept_up==1";
    assert_exit(&queuebench(dir.path(), &words(&format!("{RUN} --backends nats --via native {gate}"))), 3);
    let bulk = &point(&dir, 2)["subjects"][0]["trials"][0]["phases"][1];
    assert_eq!([bulk["achieved_per_s"].as_f64(), bulk["received_per_s"].as_f64()], [Some(0.0); 2]);
}
