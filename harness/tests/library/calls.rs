//! How the calls of a load test combine, and what it says when it cannot judge.

use std::process::Command;
use std::time::Duration;

use queuebench::{ErrorKind, Job, LoadTest};
use queuebench_reports::folder::RunFolder;

use super::{PAYLOAD, beside, short};

#[tokio::test]
async fn a_later_call_overrides_an_earlier_one() {
    let (test, _folder) = short("base", PAYLOAD);
    let base = test.backends(["nats"]).rate("10/s").trials(3).flags(["--duration", "9s", "--seed=7"]);
    let report = base.backends(["memory"]).trials(1).duration("100ms").rate("20/s").flags(["--rate=200/s"]);
    let report = report.run().await.unwrap();
    let memory = report.subject("memory").unwrap();
    assert_eq!((report.subjects().len(), memory.acknowledged), (1, 20));
    assert_eq!(RunFolder::open(report.folder()).unwrap().record().unwrap().seed, 7);
    assert!(memory.p95.is_some() && memory.phase("steady").unwrap().p95 == memory.p95, "{memory:?}");
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn faults_follow_one_another() {
    let (test, _folder) = short("faults", PAYLOAD);
    let test = test.backends(["redis"]).rate("100/s").duration("4s");
    let test = test.fault("pause-leader").fault("kill-leader");
    let report = test.run().await.unwrap();
    let run = RunFolder::open(report.folder()).unwrap().record().unwrap();
    let [pause, kill] = &run.subjects[0].trials[0].faults[..] else { panic!("{report}") };
    assert_eq!([&pause.kind, &kill.kind], ["pause", "kill"]);
    assert!(pause.end_s <= Some(kill.start_s), "{pause:?} {kill:?}");
}

#[tokio::test]
async fn an_error_has_a_kind_and_names_the_method() {
    let test = || LoadTest::new("wrong").backends(["memory"]);
    for (test, wanted) in [
        (test().consumers(0), ".consumers(): 0 is not a number from 1 to 65535"),
        (test().backends(["natz"]), ".backends(): "),
        (test().flags(["--rat", "5"]), ".flags(): unexpected argument '--rat'"),
        (test().flags(["--headroom=2"]), "--headroom needs an objective: give .slo()"),
        (test().flags(["--step=1s"]), "are for a capacity search"),
        (
            test().capacity("2/s", "1/s").slo("p50 < 1s"),
            ".capacity(from, _) must not be over .capacity(_, to)",
        ),
        (test().replicas(3), ".replicas(): no system"),
        (test().backoff("1s"), "give .handler()"),
        (test().dead_letters(true), "give .handler()"),
        (test().backends(["etcd"]).messages(|_| ""), ".messages(): etcd takes operations"),
    ] {
        let error = test.run().await.unwrap_err();
        assert!(error.kind() == ErrorKind::WrongValue && error.to_string().contains(wanted), "{error}");
    }
    let (absent, _folder) = short("absent", &format!("{PAYLOAD}subjects.nats.program = 'no-such-server'"));
    let absent = absent.flags(["--allow-programs"]);
    assert_eq!(absent.backends(["nats"]).run().await.unwrap_err().kind(), ErrorKind::MissingServer);
}

#[tokio::test(start_paused = true)]
async fn a_handler_on_a_paused_clock_meets_no_condition_on_latency() {
    let (test, folder) = short("paused", PAYLOAD);
    let sleep = async |_: Job| {
        tokio::time::sleep(Duration::from_millis(80)).await;
        Ok::<_, String>(())
    };
    let other = || beside("paused").backends(["memory"]).profile(folder.path().join("short.toml"));
    for test in [other().slo("p50 < 30ms"), other().gate("*.*.end_to_end_p50_us < 30ms")] {
        let error = test.handler(sleep).run().await.unwrap_err();
        assert!(error.to_string().contains("paused clock"), "{error}");
    }
    let report = test.handler(sleep).gate("*.delivery.lost == 0").run().await.unwrap();
    report.assert_passed();
    assert!(std::fs::read_to_string(report.page()).unwrap().contains("paused clock"));
}

/// It is set for a test that another has started, to read what it prints.
const INNER: &str = "IS_THE_CAPTURED_TEST";

/// Runs the test of this name in a process of its own, and returns what it prints past the test harness's capture.
fn printed_by(test: &str) -> String {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--include-ignored", "--exact", test]);
    let output = command.env(INNER, "1").env_remove("RUST_TEST_NOCAPTURE").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[tokio::test]
async fn an_undecided_gate_is_printed_past_the_capture() {
    if std::env::var_os(INNER).is_some() {
        let (_, folder) = short("undecided", PAYLOAD);
        let call = async |_| Ok::<_, String>(());
        let test = || {
            beside("undecided").profile(folder.path().join("short.toml")).trials(3).operation("mine", call)
        };
        let baseline = test().run().await.unwrap();
        // No trials can decide a gate against these.
        let path = baseline.folder().join("result.json");
        let mut record: serde_json::Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        let trials = record["subjects"][0]["trials"].as_array_mut().unwrap();
        for (trial, p50_us) in trials.iter_mut().zip([0.01, 1e9, 1e9]) {
            trial["phases"][0]["response_us"]["p50"] = p50_us.into();
        }
        std::fs::write(&path, record.to_string()).unwrap();
        let test = test()
            .baseline(baseline.folder())
            .flags(["--any-baseline"])
            .gate("*.*.response_p50_us <= 1.1x baseline");
        return test.run().await.unwrap().assert_passed();
    }
    let printed = printed_by("calls::an_undecided_gate_is_printed_past_the_capture");
    assert!(printed.contains("load test `undecided`: ") && printed.contains("1.1x baseline"), "{printed}");
}

#[tokio::test]
#[ignore = "needs a calm machine"]
async fn timed_a_gate_that_passes_warns_of_the_trial_that_it_sets_aside() {
    if std::env::var_os(INNER).is_some() {
        let slow_in_first_trial = async |number: u64| {
            tokio::time::sleep(Duration::from_millis(if number < 50 { 600 } else { 0 })).await;
            Ok::<_, String>(())
        };
        let (_, folder) = short("cold", PAYLOAD);
        let test = beside("cold").profile(folder.path().join("short.toml")).trials(3);
        let test = test.operation("mine", slow_in_first_trial).gate("*.steady.response_p50_us < 500ms");
        return test.run().await.unwrap().assert_passed();
    }
    let printed = printed_by("calls::timed_a_gate_that_passes_warns_of_the_trial_that_it_sets_aside");
    let of_gate = printed.lines().find(|line| line.starts_with("warning: load test `cold`: "));
    assert!(of_gate.is_some_and(|line| line.contains("it sets aside")), "{printed}");
}
