//! A load test leaves the caller's process as it found it.

use procfs::process::{Process, all_processes};
use rustix::process::Signal;
use tokio_util::sync::CancellationToken;

use super::{PAYLOAD, short};

#[tokio::test]
#[ignore = "needs Redis"]
async fn a_dropped_future_leaves_no_server_and_no_signal_handler() {
    let _alone = super::ONLY_REDIS.lock().await;
    let ((test, _folder), is_loaded) = (short("dropped", PAYLOAD), CancellationToken::new());
    let first_job = is_loaded.clone();
    let test = test.backends(["redis"]).duration("10m").handler(move |_| {
        first_job.cancel();
        async { Ok::<_, String>(()) }
    });
    let mut run = Box::pin(test.run());
    assert!(is_loaded.run_until_cancelled(&mut run).await.is_none());
    let own = Process::myself().unwrap();
    let is_server = |it: &Process| it.stat().is_ok_and(|it| it.ppid == own.pid && it.comm == "redis-server");
    let server = all_processes().unwrap().flatten().find(is_server).unwrap();
    drop(run);
    assert!(!server.is_alive());
    for signal in [Signal::INT, Signal::TERM, Signal::HUP] {
        assert_eq!(own.status().unwrap().sigcgt & 1 << (signal.as_raw() - 1), 0, "{signal:?}");
    }
    assert!(!tracing::dispatcher::has_been_set());
}
