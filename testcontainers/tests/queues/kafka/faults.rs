//! A broker that stops, restarts or freezes. One broker for both, one after the other.

use std::collections::BTreeSet;
use std::time::Duration;

use queuebench_queue::{Delivery, Outcome, Publisher, Queue, UnknownReason};
use queuebench_testcontainers::Server;

use super::common::{
    PATIENCE, eventually, fresh, number_of, open, open_publisher, options_as, own_server, receive, send,
    send_and_flush, subscribe,
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn a_broker_that_restarts_or_freezes_loses_nothing_that_was_acknowledged() {
    let broker = own_server(Server::Kafka).await;
    let mut config = fresh(broker.address(), "faults");
    // A message may wait through both restarts, and each may take as long as a start is allowed to.
    config.delivery_timeout_ms = 600_000;
    // After a restart a consumer can get nothing until its former session has timed out.
    config.session_timeout_ms = 6_000;
    let queue = open(config.clone()).await;
    let (publisher, outcomes) = open_publisher(&queue).await;
    let mut subscriber = subscribe(&queue).await;

    // Restarted twice (by SIGKILL, then gracefully) and frozen once while messages go out.
    let mut sent = 0;
    for fault in 0..3 {
        send(&publisher, sent..sent + 500).await;
        sent += 500;
        match fault {
            0 => {
                broker.kill().await.unwrap();
                send(&publisher, sent..sent + 200).await;
                sent += 200;
                broker.restart().await.unwrap();
            }
            1 => broker.restart().await.unwrap(),
            _ => {
                broker.pause().await.unwrap();
                send(&publisher, sent..sent + 200).await;
                sent += 200;
                assert!(publisher.flush(Duration::from_millis(300)).await > 0, "a frozen broker answered");
                broker.resume().await.unwrap();
            }
        }
    }
    assert_eq!(publisher.flush(PATIENCE * 2).await, 0);
    assert_eq!(outcomes.len(), sent);
    assert_eq!(outcomes.count(Outcome::Acknowledged), sent, "each was tried again until it was there");

    // This subscriber gets all. Its session may end after it has fetched some, and then those come again.
    let mut seen = BTreeSet::new();
    while seen.len() < sent {
        let delivery = receive(&mut subscriber).await;
        seen.insert(number_of(&delivery));
        let _ = delivery.ack().await;
    }
    // The producer is idempotent, so a group that begins after the faults finds each message once.
    let mut later = queue.subscriber(options_as("later", queue.config())).await.unwrap();
    while !seen.is_empty() {
        let delivery = receive(&mut later).await;
        assert!(seen.remove(&number_of(&delivery)), "a message is in the log twice");
        let _ = delivery.ack().await;
    }
    drop(later);
    assert!(queue.statistics().reconnects > 0, "{:?}", queue.statistics());

    // Frozen for longer than the delivery timeout, so the outcome of sent messages is unknown.
    config.delivery_timeout_ms = 1_500;
    config.request_timeout_ms = 1_000;
    let impatient = open(config).await;
    let (publisher, outcomes) = open_publisher(&impatient).await;
    send_and_flush(&publisher, [0]).await;
    broker.pause().await.unwrap();
    send(&publisher, [1]).await;
    eventually("an outcome", async || outcomes.len(), |count| *count == 2).await;
    broker.resume().await.unwrap();
    assert_eq!(outcomes.for_token(1), Some(Outcome::Unknown(UnknownReason::TimedOut)));

    // Closing while the broker is gone ends at its deadline and leaves no message without an outcome.
    let (publisher, outcomes) = open_publisher(&queue).await;
    broker.kill().await.unwrap();
    send(&publisher, 0..10).await;
    let error = queue.close(Duration::from_secs(1)).await.unwrap_err().to_string();
    assert!(error.contains("10 messages unanswered"), "{error}");
    eventually("outcomes after close", async || outcomes.len(), |count| *count == 10).await;
    assert_eq!(outcomes.count(Outcome::Acknowledged), 0);
    broker.stop(PATIENCE).await.unwrap();
}
