//! A test's own messages, their ids, and the check that each took effect once.

use std::sync::{Arc, Mutex};

use queuebench::{Job, LoadTest, Report};

use super::{PAYLOAD, short};

/// Runs the test with a handler that fails the jobs that `fails` picks. Returns every job that it got.
async fn run(test: LoadTest, fails: fn(&Job) -> bool) -> (Report, Vec<Job>) {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let jobs = Arc::clone(&seen);
    let handler = move |job: Job| {
        let result = if fails(&job) { Err("bad order") } else { Ok(()) };
        jobs.lock().unwrap().push(job);
        async move { result }
    };
    let report = test.messages(|n| format!("order {n}")).handler(handler).run().await.unwrap();
    let jobs = seen.lock().unwrap().clone();
    (report, jobs)
}

fn complaint(report: &Report, ids: Vec<u64>) -> String {
    *std::panic::catch_unwind(|| report.assert_exactly_once(ids)).unwrap_err().downcast().unwrap()
}

#[tokio::test]
async fn ids_count_through_all_producers_and_trials() {
    let (test, _folder) = short("ids", &format!("{PAYLOAD}workload.producers = 3"));
    let (report, jobs) = run(test.trials(2), |_| false).await;
    report.assert_passed();
    for job in &jobs {
        assert_eq!(job.body(), format!("order {}", job.id()).as_bytes());
        assert_eq!((job.subject(), job.is_warm_up()), ("memory", false));
    }
    report.assert_exactly_once(jobs.iter().map(Job::id));
    report.assert_exactly_once(0..100);
    let complaint = complaint(&report, (1..100).chain([7, 7, 100]).collect());
    for wanted in
        ["missing: 1 (ids 0)", "more than once: 1 (ids 7)", "never returned Ok for them: 1 (ids 100)"]
    {
        assert!(complaint.contains(wanted), "{complaint}");
    }
}

#[tokio::test]
async fn retries_and_dead_letters_need_no_profile() {
    let (test, _folder) = short("dead letters", PAYLOAD);
    let test = test.max_attempts(3).backoff("10ms").dead_letters(true);
    let (report, jobs) = run(test, |job| job.id() < 5 || job.id() < 10 && job.attempt() == 1).await;
    report.assert_passed();
    let memory = &report.subjects()[0];
    assert_eq!((memory.retries, memory.dead_letters, memory.lost, jobs.len()), (15, 5, 0, 65));
    report.assert_exactly_once(5..50);
}

#[tokio::test]
async fn a_panic_of_the_function_ends_the_test() {
    let (test, _folder) = short("no message", PAYLOAD);
    let report = test.duration("10m").messages(|n| if n < 3 { "order" } else { panic!("sold out") });
    let report = report.run().await.unwrap();
    assert!(!report.passed() && report.to_string().contains("at message 3: sold out"), "{report}");
    assert!(complaint(&report, Vec::new()).contains("no handler has finished a job"));
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn the_jobs_of_a_warm_up_are_marked_and_not_counted() {
    let (test, _folder) = short("warm-up", &format!("{PAYLOAD}warm_up = '100ms'"));
    let (report, jobs) = run(test.backends(["redis"]), |_| false).await;
    let counted = jobs.iter().filter(|job| !job.is_warm_up()).count();
    assert_eq!((counted, report.subjects()[0].received), (50, 50));
    assert!(jobs.len() > counted);
    report.assert_exactly_once(jobs.iter().map(Job::id));
}

#[tokio::test]
#[ignore = "needs Redis and FUSE"]
async fn the_counts_of_a_power_cut_can_leave_out_the_witness() {
    let (test, _folder) = short("witness", PAYLOAD);
    let test = test.backends(["redis"]).rate("100/s").duration("3s").fault("power-cut");
    let (report, _) = run(test, |_| false).await;
    let (all, own) = (&report.subjects()[0], report.subjects()[0].without_witness());
    assert_eq!(own.acknowledged + own.rejected + own.unknown, 300, "{own:?}");
    assert!(all.acknowledged > own.acknowledged, "{all:?}");
}
