//! A function of the test as a fault.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use queuebench::{ErrorKind, LoadTest};
use queuebench_reports::folder::RunFolder;
use queuebench_waiting::{DEADLINE, block_until};

use super::{PAYLOAD, beside, short};

async fn returns() -> Result<(), String> {
    Ok(())
}

#[tokio::test]
async fn it_comes_in_every_trial_after_the_warm_up_and_lasts_until_it_returns() {
    let faults = Arc::new(AtomicU64::new(0));
    let seen = Arc::clone(&faults);
    // A trial has 100 calls to warm up, and 50 that are measured. Its load ends when the last call is sent, so the call
    // before that one holds their thread until the fault has begun.
    let call = move |number: u64| {
        let seen = Arc::clone(&seen);
        async move {
            if number % 150 == 148 {
                block_until("the fault of this trial begins", || seen.load(Relaxed) > number / 150);
            }
            returns().await
        }
    };
    let counter = Arc::clone(&faults);
    let fault = move || {
        counter.fetch_add(1, Relaxed);
        async {
            tokio::time::sleep(Duration::from_millis(300)).await;
            returns().await
        }
    };
    let test = beside("own-fault").operation("mine", call).rate("100/s").duration("500ms").trials(2);
    let report = test.handler_timeout(DEADLINE).fault_with("power-cut", "100ms", fault).run().await.unwrap();
    report.assert_passed();
    assert_eq!(faults.load(Relaxed), 2);
    let run = RunFolder::open(report.folder()).unwrap().record().unwrap();
    for trial in &run.subjects[0].trials {
        let fault = &trial.faults[0];
        assert!(fault.start_s >= 1.1 && fault.end_s >= Some(fault.start_s + 0.3), "{fault:?}");
    }
}

#[tokio::test]
async fn a_queue_gets_it_too_and_the_runs_profile_stays_usable() {
    let (test, _folder) = short("own-fault-queue", PAYLOAD);
    let test = test.rate("100/s").duration("1s").fault_with("drop the cache", "100ms", returns);
    let report = test.fault_with("drop the index", "300ms", returns).run().await.unwrap();
    report.assert_passed();
    let text = report.to_string();
    let run = RunFolder::open(report.folder()).unwrap().record().unwrap();
    let [cache, index] = &run.subjects[0].trials[0].faults[..] else { panic!("{text}") };
    // A busy machine may delay the first fault until the second begins.
    let share_a_row = cache.end_s >= Some(index.start_s);
    assert!(text.contains("memory: drop the cache"), "{text}");
    assert!(share_a_row || text.contains("memory: drop the index"), "{text}");
    let again = beside("own-fault-queue").profile(report.folder().join("profile.toml"));
    again.duration("200ms").run().await.unwrap().assert_passed();
}

#[tokio::test]
#[ignore = "needs a calm machine"]
async fn timed_a_slow_job_after_it_is_no_outage_of_the_queue() {
    let is_next_slow = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_next_slow);
    let (test, _folder) = short("own-fault-slow-job", PAYLOAD);
    let test = test.rate("100/s").duration("2s").consumers(1).handler(move |_| {
        let seconds = if is_next_slow.swap(false, Relaxed) { 1 } else { 0 };
        async move {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            returns().await
        }
    });
    let test = test.fault_with("nothing", "500ms", move || {
        flag.store(true, Relaxed);
        returns()
    });
    test.gate("memory.*.unavailable_us < 750ms").run().await.unwrap().assert_passed();
}

#[tokio::test]
async fn its_error_or_panic_fails_the_test_even_after_the_load() {
    let fails_late = async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        Err::<(), _>("no such node")
    };
    let (test, _folder) = short("own-fault-fails", PAYLOAD);
    let report = test.duration("500ms").fault_with("kill", "10ms", fails_late).run().await.unwrap();
    assert!(
        !report.passed() && report.to_string().contains("the fault `kill` failed: no such node"),
        "{report}"
    );

    async fn panics() -> Result<(), String> {
        panic!("no leader")
    }
    let (test, _folder) = short("own-fault-fails", PAYLOAD);
    let report = test.duration("1m").fault_with("kill", "10ms", panics).run().await.unwrap();
    assert!(
        !report.passed() && report.to_string().contains("the fault `kill` panicked: no leader"),
        "{report}"
    );
}

#[tokio::test]
async fn a_fault_that_could_never_come_is_refused() {
    let test = || LoadTest::new("wrong").backends(["memory"]).rate("10/s").duration("2s");
    let search = test().capacity("10/s", "20/s").slo("p50 < 1s");
    for (test, wanted) in [
        (test().fault_with("kill", "2s", returns), "the measured load lasts 2s"),
        (test().fault_with("kill", "soon", returns), ".fault_with(): "),
        (test().fault_with("", "1s", returns), "is no name"),
        (search.fault_with("kill", "1s", returns), "injects no faults"),
    ] {
        let error = test.run().await.unwrap_err();
        assert!(error.kind() == ErrorKind::WrongValue && error.to_string().contains(wanted), "{error}");
    }
}
