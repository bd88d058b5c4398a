//! What a handler gets, and what becomes of its errors.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use queuebench::{Job, LoadTest};

use super::{PAYLOAD, short};

#[tokio::test]
async fn it_gets_the_payload_the_key_and_each_attempt() {
    let keys = "workload.payload = { kind = 'file', path = 'order.json' }\n\
        workload.keys = { kind = 'uniform', count = 3 }\nconsumer = { concurrency = 4, work = '20s' }";
    let (test, folder) = short("attempts", keys);
    std::fs::write(folder.path().join("order.json"), "{}").unwrap();
    let seen = Arc::new(Mutex::new(Vec::new()));
    let jobs = Arc::clone(&seen);
    let handler = move |job: Job| {
        jobs.lock().unwrap().push(job.clone());
        async move {
            tokio::time::sleep(Duration::from_millis(5)).await;
            if job.attempt() < 3 { Err("not yet") } else { Ok(()) }
        }
    };
    let report = test.handler(handler).run().await.unwrap();
    report.assert_passed();
    let seen = Arc::into_inner(seen).expect("the run has dropped the handler").into_inner().unwrap();
    assert!(seen.iter().all(|job| job.body() == b"{}" && job.key().is_some()));
    assert_eq!(
        [1, 2, 3, 4].map(|number| seen.iter().filter(|it| it.attempt() == number).count()),
        [50, 50, 50, 0]
    );
    let memory = &report.subjects()[0];
    assert_eq!((memory.received, memory.duplicated), (50, 0));
    assert!(memory.p50 >= Some(Duration::from_millis(15)), "{memory:?}");
}

#[tokio::test]
async fn a_task_that_it_spawns_outlives_the_run() {
    static CONNECTION: OnceLock<tokio::task::JoinHandle<()>> = OnceLock::new();
    let (test, _folder) = short("pool", PAYLOAD);
    let connect = |_| async {
        CONNECTION.get_or_init(|| tokio::spawn(std::future::pending()));
        Ok::<_, String>(())
    };
    test.handler(connect).run().await.unwrap().assert_passed();
    assert!(!CONNECTION.get().unwrap().is_finished());
}

async fn fails_with(wanted: &str, add_handler: impl FnOnce(LoadTest) -> LoadTest) {
    let (test, _folder) = short("failing", &format!("{PAYLOAD}consumer.max_attempts = 2"));
    let report = add_handler(test.duration("10m").trials(2)).run().await.unwrap();
    assert!(!report.passed() && report.to_string().contains(wanted), "{report}");
    assert!(std::fs::read_to_string(report.page()).unwrap().contains(wanted));
    assert_eq!(report.subjects()[0].lost, 0);
}

#[tokio::test]
async fn a_job_that_never_succeeds_ends_the_test() {
    fails_with("attempt 2, its last: no such table", |test| test.handler(|_| async { Err("no such table") }))
        .await;
}

#[tokio::test]
async fn a_panic_ends_the_test() {
    async fn panics(job: Job) -> Result<(), String> {
        panic!("bad order in attempt {}", job.attempt())
    }
    fails_with("panicked: bad order in attempt 1", |test| test.handler(panics)).await;
}

#[tokio::test]
async fn a_hang_ends_the_test_even_if_it_blocks_its_thread() {
    async fn blocks(_: Job) -> Result<(), String> {
        loop {
            std::thread::park();
        }
    }
    fails_with("not done within 200ms", |test| {
        test.handler(blocks).handler_timeout(Duration::from_millis(200))
    })
    .await;
}
