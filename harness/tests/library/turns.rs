//! Which load tests wait for each other.

use std::sync::{Arc, Mutex};

use queuebench::{ErrorKind, LoadTest, Report};
use queuebench_waiting::DEADLINE;
use tokio::sync::Barrier;
use tokio_util::sync::CancellationToken;

use super::broken::over_channel;
use super::{PAYLOAD, beside, short};

/// 50 calls of `operation`.
async fn run<Done>(test: LoadTest, operation: impl Fn(u64) -> Done + Send + Sync + 'static) -> Report
where
    Done: Future<Output = ()> + 'static,
{
    let (_, folder) = short("turns", PAYLOAD);
    let test = test.profile(folder.path().join("short.toml")).operation("mine", move |number| {
        let done = operation(number);
        async move {
            done.await;
            Ok::<_, String>(())
        }
    });
    test.handler_timeout(DEADLINE).run().await.unwrap()
}

#[tokio::test]
#[ignore = "needs the other load tests to wait for it"]
async fn a_test_runs_alone_unless_it_says_otherwise() {
    let calls = Arc::new(Mutex::new(Vec::new()));
    let noted = async |test: LoadTest, name: &'static str| {
        let calls = Arc::clone(&calls);
        let note = move |_| {
            calls.lock().unwrap().push(name);
            async {}
        };
        run(test, note).await.assert_passed();
    };
    tokio::join!(
        noted(LoadTest::new("one"), "one"),
        noted(LoadTest::new("other"), "other"),
        noted(beside("third"), "third")
    );
    let in_a_row = Vec::from_iter(calls.lock().unwrap().chunk_by(|a, b| a == b).map(<[_]>::len));
    assert_eq!(in_a_row, [50, 50, 50]);
}

#[tokio::test]
#[ignore = "needs the other load tests to wait for it"]
async fn tests_that_say_so_run_side_by_side_and_their_reports_tell() {
    let both = Arc::new(Barrier::new(2));
    let meets_the_other = move |number| {
        let both = Arc::clone(&both);
        async move {
            if number == 0 {
                both.wait().await;
            }
        }
    };
    let (one, other) =
        tokio::join!(run(beside("twin"), meets_the_other.clone()), run(beside("twin"), meets_the_other));
    for report in [&one, &other] {
        report.assert_passed();
        assert!(report.to_string().contains("Side by side"), "{report}");
    }

    let (_, folder) = short("turns", PAYLOAD);
    let test = beside("twin").profile(folder.path().join("short.toml")).baseline(one.folder());
    let test =
        test.operation("mine", async |_| Ok::<_, String>(())).gate("*.*.response_p50_us <= 9x baseline");
    let error = test.run().await.unwrap_err();
    assert!(error.to_string().contains("it ran side by side"), "{error}");
}

#[tokio::test]
#[ignore = "needs the other load tests to wait for it"]
async fn a_wrong_value_waits_for_no_turn() {
    let has_begun = CancellationToken::new();
    let first_job = has_begun.clone();
    let (test, _folder) = short("running", PAYLOAD);
    let test = test.rate("1/s").duration("10m").handler(move |_| {
        first_job.cancel();
        async { Ok::<_, String>(()) }
    });
    let mut running = Box::pin(test.run());
    assert!(has_begun.run_until_cancelled(&mut running).await.is_none());

    let refusals = async {
        for (test, wanted) in [
            (LoadTest::new("wrong").rate("fast"), ".rate(): "),
            (LoadTest::new("wrong").backends(["memory"]).replicas(3), ".replicas(): no system"),
            (over_channel(LoadTest::new("wrong")).backoff("1s"), "give .handler()"),
            // Other tests may have this client at the moment.
            (LoadTest::new("wrong").backends(["channel"]), ".backends(): "),
        ] {
            let error = test.run().await.unwrap_err();
            assert!(error.kind() == ErrorKind::WrongValue && error.to_string().contains(wanted), "{error}");
        }
    };
    tokio::select! {
        () = refusals => {}
        _ = running => panic!("the refusals waited for the end of another test"),
    }
}
