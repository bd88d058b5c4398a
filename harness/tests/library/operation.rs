//! Any async function as a subject.

use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use queuebench::{ErrorKind, LoadTest};
use queuebench_reports::folder::RunFolder;
use queuebench_reports::record::LoadVerdict;
use queuebench_waiting::{DEADLINE, until};
use tempfile::TempDir;
use tokio::sync::{mpsc, oneshot};

use super::{LOAD, PAYLOAD, beside, short};

/// 50 calls in each trial.
fn calls(name: &str) -> (LoadTest, TempDir) {
    let (_, folder) = short(name, PAYLOAD);
    (beside(name).profile(folder.path().join("short.toml")), folder)
}

async fn succeeds(_: u64) -> Result<(), String> {
    Ok(())
}

#[tokio::test]
async fn operations_take_turns_and_may_use_the_tasks_of_the_tests_runtime() {
    let (client, mut requests) = mpsc::channel::<(u64, oneshot::Sender<()>)>(8);
    let served = Arc::new(Mutex::new(Vec::new()));
    let numbers = Arc::clone(&served);
    tokio::spawn(async move {
        while let Some((number, answer)) = requests.recv().await {
            numbers.lock().unwrap().push(number);
            answer.send(()).unwrap();
        }
    });
    let ask = move |number| {
        let client = client.clone();
        async move {
            let (answer, answered) = oneshot::channel();
            client.send((number, answer)).await.unwrap();
            tokio::time::sleep(Duration::from_millis(5)).await;
            answered.await
        }
    };
    let (test, _folder) = calls("operations");
    let test = test.operation("GET /orders", ask).operation("idle", succeeds).trials(2);
    let report = test.gate("*.steady.response_p95_us > 1ns").run().await.unwrap();
    report.assert_passed();
    // The calls of one trial run side by side, so a late one may be overtaken.
    let mut served = served.lock().unwrap().clone();
    for of_trial in served.chunks_mut(50) {
        of_trial.sort_unstable();
    }
    assert_eq!(served, Vec::from_iter((0..50).chain(150..200)));
    let asked = report.subject("GET /orders").unwrap();
    assert!(asked.acknowledged == 100 && asked.p50 >= Some(Duration::from_millis(5)), "{asked:?}");
    let markdown = std::fs::read_to_string(report.folder().join("summary.md")).unwrap();
    for text in [report.to_string(), markdown] {
        assert!(["lost", "deliver", "surviv", "promise"].iter().all(|claim| !text.contains(claim)), "{text}");
    }
    let page = std::fs::read_to_string(report.page()).unwrap();
    assert!(page.contains("no call failed") && !page.contains("acknowledgements survive"));
}

#[tokio::test]
async fn errors_are_counted_by_their_text_and_need_a_limit() {
    let fails = async |number: u64| match number {
        0..3 => Err("busy"),
        3 => Err("sold out"),
        _ => Ok(number),
    };
    let cases = [
        ("*.steady.response_p95_us > 1ns", false),
        ("other.steady.error_share < 10%", false),
        ("*.steady.error_share < 1%", false),
        ("*.steady.error_share < 10%", true),
    ];
    join_all(cases.map(async |(gate, passes)| {
        let (test, _folder) = calls("errors");
        let report =
            test.operation("mine", fails).operation("other", succeeds).gate(gate).run().await.unwrap();
        assert_eq!(report.passed(), passes, "{report}");
        assert_eq!(report.subjects()[0].errors, [("busy".to_owned(), 3), ("sold out".to_owned(), 1)].into());
    }))
    .await;
}

#[tokio::test]
async fn a_limit_on_errors_holds_for_the_warm_up_and_for_the_worst_trial() {
    // Calls 0 to 19 warm up, and the next 10 are measured.
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("limits.toml");
    let profile = "name = 'limits'\ntrials = 1\nworkload.payload = '128B'\nphase = [\
        { name = 'warmup', model = 'open', rate = '200/s', duration = '100ms', measured = false }, \
        { name = 'steady', model = 'open', rate = '200/s', duration = '50ms' }]";
    std::fs::write(&path, profile).unwrap();
    let test = |failing: std::ops::Range<u64>| {
        let fails = move |number| ready(if failing.contains(&number) { Err("busy") } else { Ok(()) });
        beside("limits").operation("mine", fails).profile(&path)
    };
    for (test, passes) in [
        (test(0..3).gate("*.*.errors == 0"), false),
        (test(0..3).gate("*.*.errors <= 3"), true),
        (test(85..90).trials(3).slo("error_share < 1%"), false),
    ] {
        let report = test.run().await.unwrap();
        assert_eq!(report.passed(), passes, "{report}");
    }
}

#[tokio::test]
async fn a_call_that_blocks_delays_the_later_ones_and_is_not_blamed_on_the_harness() {
    let stalls = async |number| {
        std::thread::sleep(Duration::from_millis(if number == 10 { 200 } else { 0 }));
        Ok::<_, String>(())
    };
    let (test, _folder) = calls("stall");
    let report = test.operation("mine", stalls).run().await.unwrap();
    assert!(report.subjects()[0].p95 >= Some(Duration::from_millis(150)), "{report}");
    let run = RunFolder::open(report.folder()).unwrap().record().unwrap();
    let phase = &run.subjects[0].trials[0].phases[0];
    // A call explains a lag of up to twice its length. The machine may have added more.
    let is_explained = phase.schedule_lag_us.p99 <= 400e3;
    assert!(phase.load_verdict != LoadVerdict::GeneratorLimited || !is_explained, "{phase:?}");
}

#[tokio::test]
async fn a_call_that_blocks_for_ever_ends_the_test() {
    async fn blocks(_: u64) -> Result<(), String> {
        loop {
            std::thread::park();
        }
    }
    let (test, _folder) = calls("blocked");
    let test = test.operation("mine", blocks).handler_timeout(Duration::from_millis(200));
    let report = test.duration("10m").run().await.unwrap();
    assert!(!report.passed() && report.to_string().contains("the operation `mine` hangs"), "{report}");
}

#[tokio::test]
async fn each_producer_polls_calls_on_a_thread_of_its_own() {
    let threads = Arc::new(Mutex::new(std::collections::HashSet::new()));
    let seen = Arc::clone(&threads);
    // A producer whose only lane is busy leaves the further calls to the others.
    let meets_the_others = move |_| {
        seen.lock().unwrap().insert(std::thread::current().id());
        let seen = Arc::clone(&seen);
        async move {
            until("three threads have a call", async || seen.lock().unwrap().len() >= 3).await;
            Ok::<_, String>(())
        }
    };
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("producers.toml");
    std::fs::write(&path, LOAD.replace("model =", "in_flight = 3, model =") + PAYLOAD).unwrap();
    let test =
        beside("producers").profile(path).operation("mine", meets_the_others).handler_timeout(DEADLINE);
    test.flags(["--producers=3"]).run().await.unwrap().assert_passed();
    assert_eq!(threads.lock().unwrap().len(), 3);
}

#[tokio::test]
#[ignore = "needs a calm machine"]
async fn timed_an_operation_meets_an_objective_with_headroom() {
    let (test, _folder) = calls("objective");
    let test = test.operation("mine", succeeds).rate("100/s").duration("500ms");
    let report = test.slo("p50 < 1s").flags(["--headroom=2"]).run().await.unwrap();
    report.assert_passed();
    assert_eq!(report.subjects()[0].meets_objective, Some(true));
}

#[tokio::test]
#[ignore = "repeats for an operation what other tests show for a queue"]
async fn long_check_searches_and_baselines_apply() {
    let (_, folder) = calls("baseline");
    let test = || beside("baseline").profile(folder.path().join("short.toml"));
    let baseline = test().operation("mine", succeeds).run().await.unwrap();
    // No call is as fast as these.
    let path = baseline.folder().join("result.json");
    let mut record: serde_json::Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    record["subjects"][0]["trials"][0]["phases"][0]["response_us"]["p50"] = 0.01.into();
    std::fs::write(&path, record.to_string()).unwrap();
    let slow = async |_| {
        tokio::time::sleep(Duration::from_millis(100)).await;
        Ok::<_, String>(())
    };
    let slower = test().operation("mine", slow).baseline(baseline.folder()).flags(["--any-baseline"]);
    let report = slower.gate("*.*.response_p50_us <= 5x baseline").run().await.unwrap();
    assert!(!report.passed(), "{report}");

    let search = test().operation("mine", succeeds).capacity("100/s", "200/s").duration("200ms");
    // Without a limit, the search would go on halving its rate.
    let search = search.flags(["--limit", "1s"]);
    let report = search.slo("p50 < 1ns").run().await.unwrap();
    assert!(!report.passed() && report.subjects()[0].acknowledged > 0, "{report}");
}

#[tokio::test]
async fn what_only_a_queue_can_use_is_refused() {
    let test = || LoadTest::new("wrong").operation("mine", succeeds);
    for (test, wanted) in [
        (test().backends(["memory"]), ".backends() is for queues"),
        (test().fault("kill-leader"), "break your own with .fault_with()"),
        (test().payload("1KiB"), "`payload` is for queues"),
        (test().messages(|_| ""), ".messages() is for queues"),
        (test().operation("mine", succeeds), "is given twice"),
        (test().operation("a < b", succeeds), "is no name"),
        (test().profile("jobs"), "[consumer] is for queues"),
        (test().profile("kv-steady"), "the `operation` of a store"),
        (test().flags(["--shards=2"]), "can be loaded from one process only"),
    ] {
        let error = test.run().await.unwrap_err();
        assert!(error.kind() == ErrorKind::WrongValue && error.to_string().contains(wanted), "{error}");
    }
}
