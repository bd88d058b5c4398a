//! A broker that is killed, restarts or freezes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use queuebench_queue::kafka::{Kafka, KafkaConfig, KafkaPublisher, KafkaSubscriber};
use queuebench_queue::{Delivery, Outcome, Publisher, Queue, UnknownReason, conformance};
use queuebench_testcontainers::{Running, Server};
use queuebench_waiting::{DEADLINE, until};

use super::common::{
    Outcomes, deadline_ms, fresh, number_of, open, open_publisher, options_as, own_server, receive, send,
    send_and_flush, subscribe,
};
use super::conforms::Topics;

/// A publisher and a subscriber that stay open while their broker suffers faults.
struct Clients<'a> {
    broker: &'a Running,
    queue: Kafka,
    publisher: KafkaPublisher,
    outcomes: Arc<Outcomes>,
    subscriber: KafkaSubscriber,
    sent: usize,
}

impl<'a> Clients<'a> {
    async fn open(broker: &'a Running) -> Self {
        let mut config = fresh(broker.address(), "faults");
        // A message may wait through two restarts.
        config.delivery_timeout_ms = 2 * deadline_ms();
        // After a restart a consumer can get nothing until its former session has timed out.
        config.session_timeout_ms = 6_000;
        let queue = open(config).await;
        let (publisher, outcomes) = open_publisher(&queue).await;
        let subscriber = subscribe(&queue).await;
        Self { broker, queue, publisher, outcomes, subscriber, sent: 0 }
    }

    async fn send(&mut self, count: usize) {
        send(&self.publisher, self.sent..self.sent + count).await;
        self.sent += count;
    }

    async fn send_across_a_kill(&mut self) {
        self.send(500).await;
        self.broker.kill().await.unwrap();
        self.send(200).await;
        self.broker.restart().await.unwrap();
    }

    async fn send_across_a_freeze(&mut self) {
        self.send(500).await;
        self.broker.pause().await.unwrap();
        self.send(200).await;
        assert!(self.publisher.flush(Duration::from_millis(300)).await > 0, "a frozen broker answered");
        self.broker.resume().await.unwrap();
    }

    async fn assert_that_each_message_is_stored_once(&mut self) {
        assert_eq!(self.publisher.flush(DEADLINE).await, 0);
        assert_eq!(self.outcomes.len(), self.sent);
        assert_eq!(
            self.outcomes.count(Outcome::Acknowledged),
            self.sent,
            "each was tried again until it was there"
        );

        // This subscriber gets all. Its session may end after it has fetched some, and then those come again.
        let mut seen = BTreeSet::new();
        while seen.len() < self.sent {
            let delivery = receive(&mut self.subscriber).await;
            seen.insert(number_of(&delivery));
            let _ = delivery.ack().await;
        }
        // The producer is idempotent, so a group that begins after the faults finds each message once.
        let mut later = self.queue.subscriber(options_as("later", self.queue.config())).await.unwrap();
        while !seen.is_empty() {
            let delivery = receive(&mut later).await;
            assert!(seen.remove(&number_of(&delivery)), "a message is in the log twice");
            let _ = delivery.ack().await;
        }
        assert!(self.queue.statistics().reconnects > 0, "{:?}", self.queue.statistics());
    }

    /// Closing ends at its deadline, and leaves no message without an outcome.
    async fn close_without_the_broker(&self) {
        let (publisher, outcomes) = open_publisher(&self.queue).await;
        self.broker.kill().await.unwrap();
        send(&publisher, 0..10).await;
        let error = self.queue.close(Duration::from_secs(1)).await.unwrap_err().to_string();
        assert!(error.contains("10 messages unanswered"), "{error}");
        until("each message has an outcome", async || outcomes.len() == 10).await;
        assert_eq!(outcomes.count(Outcome::Acknowledged), 0);
    }
}

/// A start of Kafka costs more than these checks, so they share one restart.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn kafka_conforms_and_loses_nothing_across_a_kill_and_comes_back_with_tls() {
    let broker = own_server(Server::Kafka).await;
    #[cfg(feature = "kafka-tls")]
    let secured = super::secured::Listener::add_for_the_next_start(&broker);
    let topics = Topics { brokers: broker.address().to_owned(), change: |config| config };
    let mut clients = Clients::open(&broker).await;
    let kill = async || {
        clients.send_across_a_kill().await;
        Ok(())
    };
    Box::pin(conformance::run_all_disturbed(&topics, kill)).await.assert_passed();
    clients.send_across_a_freeze().await;
    clients.assert_that_each_message_is_stored_once().await;
    #[cfg(feature = "kafka-tls")]
    Box::pin(secured.carries_messages_after_a_login_and_names_what_is_wrong()).await;
    clients.close_without_the_broker().await;
    broker.stop(DEADLINE).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn long_check_a_graceful_restart_loses_nothing_and_a_long_freeze_leaves_the_outcome_unknown() {
    let broker = own_server(Server::Kafka).await;
    let mut clients = Clients::open(&broker).await;
    clients.send_across_a_kill().await;
    clients.send(500).await;
    broker.restart().await.unwrap();
    clients.send_across_a_freeze().await;
    clients.assert_that_each_message_is_stored_once().await;

    let impatient = KafkaConfig {
        delivery_timeout_ms: 1_500,
        request_timeout_ms: 1_000,
        ..clients.queue.config().clone()
    };
    let impatient = open(impatient).await;
    let (publisher, outcomes) = open_publisher(&impatient).await;
    send_and_flush(&publisher, [0]).await;
    broker.pause().await.unwrap();
    send(&publisher, [1]).await;
    let outcome = until("the message has an outcome", async || outcomes.for_token(1)).await;
    broker.resume().await.unwrap();
    assert_eq!(outcome, Outcome::Unknown(UnknownReason::TimedOut));
}
