//! A real NATS goes away, and comes back.

use queuebench_waiting::{DEADLINE, until};

use crate::client::Http;
use crate::nats_server::Server;
use crate::programs::Running;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn without_its_queue_a_processor_fails_fast_logs_once_and_exits_promptly() {
    let mut nats = Server::start("");
    let environment = [
        ("PROCESSOR_PORT", "0"),
        ("QUEUE_TYPE", "nats"),
        ("NATS_URL", &nats.url()),
        // An exit that waits for this misses the test's deadline.
        ("SHUTDOWN_DEADLINE_S", &(2 * DEADLINE.as_secs()).to_string()),
    ];
    let mut processor = Running::program("processor", &environment);
    let http = Http::new();
    let post = || http.post(processor.address(), "/enqueue", "{}");
    assert_eq!(post().await.status, 202);
    nats.kill();
    let refused = until("a refusal at once", async || {
        let answer = post().await;
        if answer.headers.contains_key("retry-after") { Ok(answer) } else { Err(answer) }
    });
    refused.await.assert_plain(500, "Failed to enqueue message");
    let lines = |text: &str| processor.log().matches(text).count();
    until("a line", async || lines("the queue is lost") == 1).await;
    let to_processor = processor.url();
    let environment = [("API_PORT", "0"), ("PROCESSOR_URL", &*to_processor), ("INGEST_URL", &*to_processor)];
    let gateway = Running::program("api-gateway", &environment);
    let status = http.json(gateway.address(), "/api/v1/status").await;
    assert_eq!(status["processor"]["ready"], false, "{status}");
    assert!(status["processor"]["reason"].as_str().unwrap().contains("nats"), "{status}");
    tokio::task::block_in_place(|| nats.run());
    until("its return", async || post().await.status == 202).await;
    until("another line", async || lines("the queue is found again") == 1).await;
    assert_eq!(lines("the queue is lost"), 1);
    nats.kill();

    processor.stop().await;
}
