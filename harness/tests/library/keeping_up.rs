//! Curves and timeouts, with the real engine. Who keeps up is tested in simulated time: the rule in the core's
//! `trial::simulation`, and the curve in `run::model`.

use std::sync::Mutex;
use std::time::Duration;

use queuebench::{LoadTest, Report};
use serde_json::Value;
use tokio::time::{Instant, sleep_until};

use super::{PAYLOAD, beside, short, words};

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// A service that works on `slots` calls at once. `work` gets the number of a call, and gives its time and its error.
/// It books its work by the clock, so a busy machine does not lower its capacity.
fn pool(slots: usize, name: &str, work: fn(u64) -> (Duration, Option<&'static str>)) -> LoadTest {
    let free = Mutex::new(vec![Instant::now(); slots]);
    let call = move |number| {
        let mut free = free.lock().expect("no call panics");
        let slot = free.iter_mut().min().expect("it has a slot");
        let (time, error) = work(number);
        *slot = Instant::now().max(*slot) + time;
        let end = *slot;
        async move {
            sleep_until(end).await;
            error.map_or(Ok(()), Err)
        }
    };
    LoadTest::new(name).operation("service", call).trials(1)
}

fn conclusion(report: &Report) -> Value {
    let record = std::fs::read(report.folder().join("result.json")).expect("the run has a record");
    serde_json::from_slice::<Value>(&record).expect("it is JSON")["conclusion"].take()
}

#[tokio::test]
async fn a_call_that_times_out_counts_in_the_latency_and_once_among_the_errors() {
    let hangs = async |number: u64| {
        if number.is_multiple_of(25) {
            std::future::pending::<()>().await;
        }
        Ok::<_, String>(())
    };
    let (_, folder) = short("hangs", PAYLOAD);
    let test = beside("hangs").profile(folder.path().join("short.toml")).operation("service", hangs);
    let test = test.handler_timeout(ms(1_000));
    let test = test.gate("*.steady.error_share == 4%").gate("*.steady.response_max_us >= 1s");
    test.run().await.unwrap().assert_passed();
}

#[tokio::test]
#[ignore = "needs half a minute of a calm machine"]
async fn long_check_the_curve_of_fast_and_slow_calls_ends_at_its_capacity_and_tells_its_errors() {
    // These slots carry 615 calls a second. The rounds make fewer than 400 calls, so only the curve has errors.
    let test = pool(64, "curve", |number| {
        let error = (number > 400 && number % 201 == 0).then_some("wrong balance");
        (ms(if number % 5 == 0 { 500 } else { 5 }), error)
    });
    let report = test.rate("200/s").duration("1s").curve().run().await.unwrap();
    let curve = &conclusion(&report)["curve"]["subjects"][0];
    assert!((400.0..615.0).contains(&curve["kept_up_to_per_s"].as_f64().unwrap()), "{report}\n{curve}");
    assert!(curve["kept_up_for_s"].as_f64() > Some(9.9), "{curve}");
    let text = words(&report);
    assert!(!report.passed() && text.contains("wrong balance") && !text.contains("none failed"), "{text}");
}

#[tokio::test]
#[ignore = "needs a quarter of a minute of a calm machine"]
async fn long_check_a_curve_ends_at_a_service_that_has_died() {
    let test = pool(1_000, "dead", |number| (ms(1), (number > 2_000).then_some("connection refused")));
    let report = test.rate("200/s").duration("1s").curve().run().await.unwrap();
    let text = words(&report);
    assert!(text.contains("connection refused") && !text.contains("none failed"), "{text}");
    let found = conclusion(&report);
    assert!(found["curve"]["subjects"][0]["ended_early"].as_str().unwrap().contains("every request failed"));
    let failed = |stage: &Value| stage["rejected"].as_u64().unwrap();
    let all: u64 = found["subjects"][0]["stages"].as_array().unwrap().iter().map(failed).sum();
    assert!(all < 10_000, "no climb goes on at a dead service, but {all} calls failed");
}
