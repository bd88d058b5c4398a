//! A load test leaves the caller's process as it found it.

use queuebench_os::{inspect, process};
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
    let is_server =
        |pid: &i32| process::program(*pid).is_some_and(|file| file.to_string_lossy().contains("bin/redis-"));
    let server = process::descendants(process::own_pid()).into_iter().find(is_server).unwrap();
    drop(run);
    assert!(!process::exists(server));
    for signal in [Signal::INT, Signal::TERM, Signal::HUP] {
        assert_ne!(inspect::catches(process::own_pid(), signal), Some(true), "{signal:?}");
    }
    assert!(!tracing::dispatcher::has_been_set());
}
