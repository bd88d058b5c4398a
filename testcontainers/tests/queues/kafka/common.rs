//! The shared broker, and helpers to publish and receive.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::time::Duration;

use queuebench_queue::kafka::{Kafka, KafkaConfig, KafkaDelivery, KafkaPublisher, KafkaSubscriber};
use queuebench_queue::message::Message;
use queuebench_queue::{
    Acknowledge, Completions, Delivery, Outcome, Publisher, Queue, SubscribeOptions, Subscriber, Token,
};
use queuebench_testcontainers::{Running, Server, StartOptions, Via, start};
use queuebench_waiting::{DEADLINE, in_time};

/// The deadline, as the client's settings take it.
pub(crate) fn deadline_ms() -> u32 {
    DEADLINE.as_millis().try_into().unwrap()
}

/// The address of the broker that the tests share.
fn shared_broker() -> &'static str {
    static BROKER: OnceLock<Result<String, String>> = OnceLock::new();
    let started = BROKER.get_or_init(|| {
        let (sender, receiver) = mpsc::channel();
        // A native broker dies with the thread that started it, so that thread stays until the end.
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
            runtime.expect("a runtime starts").block_on(async move {
                let options = StartOptions { time_limit: DEADLINE, ..StartOptions::from_env(Server::Kafka) };
                match start(Server::Kafka, options).await {
                    Ok(running) => {
                        sender.send(Ok(running.address().to_owned())).unwrap();
                        std::future::pending::<()>().await;
                    }
                    Err(error) => sender.send(Err(error.to_string())).unwrap(),
                }
            });
        });
        receiver.recv().unwrap()
    });
    started.as_ref().unwrap()
}

/// A dedicated server for fault injection. It is a native process where possible, because that is the quickest to
/// restart.
pub(crate) async fn own_server(backend: Server) -> Running {
    let options = StartOptions { external: None, time_limit: DEADLINE, ..StartOptions::from_env(backend) };
    match start(backend, StartOptions { via: Via::Native, ..options.clone() }).await {
        Err(error) if error.is_unavailable() => start(backend, options).await.unwrap(),
        started => started.unwrap(),
    }
}

/// Settings for a topic that no other test has.
pub(crate) fn fresh(brokers: &str, name: &str) -> KafkaConfig {
    static NUMBER: AtomicUsize = AtomicUsize::new(0);
    let number = NUMBER.fetch_add(1, SeqCst);
    KafkaConfig {
        connect_timeout_ms: deadline_ms(),
        delivery_timeout_ms: deadline_ms(),
        ..KafkaConfig::new(brokers, format!("{name}-{}-{number}", std::process::id()))
    }
}

/// Settings for a new topic on the shared broker.
pub(crate) fn shared_topic(name: &str) -> KafkaConfig {
    fresh(shared_broker(), name)
}

pub(crate) async fn close_and_remove(queue: &Kafka) {
    queue.close(DEADLINE).await.unwrap();
    queue.remove().await.unwrap();
}

pub(crate) async fn open(config: KafkaConfig) -> Kafka {
    Kafka::open(config).await.unwrap()
}

/// A group that no other topic's test is in.
pub(crate) fn options(config: &KafkaConfig) -> SubscribeOptions {
    options_as("g", config)
}

pub(crate) fn options_as(name: &str, config: &KafkaConfig) -> SubscribeOptions {
    let group = format!("{}-{name}", config.topic);
    SubscribeOptions { group, prefetch: 100, acknowledge: Acknowledge::Explicit }
}

/// Keeps every outcome, and checks that each token has exactly one.
#[derive(Default)]
pub(crate) struct Outcomes(Mutex<HashMap<u64, Outcome>>);

impl Completions for Outcomes {
    fn complete(&self, token: Token, outcome: Outcome) {
        let twice = self.0.lock().unwrap().insert(token.0, outcome);
        assert_eq!(twice, None, "token {} completed twice", token.0);
    }
}

impl Outcomes {
    pub(crate) fn for_token(&self, token: u64) -> Option<Outcome> {
        self.0.lock().unwrap().get(&token).copied()
    }

    pub(crate) fn count(&self, outcome: Outcome) -> usize {
        self.0.lock().unwrap().values().filter(|other| **other == outcome).count()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.lock().unwrap().len()
    }
}

/// A message named and keyed by its number.
pub(crate) fn numbered(number: usize) -> Message {
    Message::new(format!("payload-{number}"))
        .with_id(format!("id-{number}"))
        .with_key(format!("key-{}", number % 16))
}

pub(crate) async fn open_publisher(queue: &Kafka) -> (KafkaPublisher, Arc<Outcomes>) {
    let outcomes = Arc::new(Outcomes::default());
    (queue.publisher(outcomes.clone()).await.unwrap(), outcomes)
}

/// Publishes `numbers`, each with its number as the token, without waiting for the outcomes.
pub(crate) async fn send(publisher: &KafkaPublisher, numbers: impl IntoIterator<Item = usize>) {
    for number in numbers {
        let _ = publisher.publish(numbered(number), Token(number as u64)).await.unwrap();
    }
}

/// Publishes `numbers` and waits until each has an outcome.
pub(crate) async fn send_and_flush(publisher: &KafkaPublisher, numbers: impl IntoIterator<Item = usize>) {
    send(publisher, numbers).await;
    assert_eq!(publisher.flush(DEADLINE).await, 0);
}

/// Publishes `numbers` and waits until each is acknowledged.
pub(crate) async fn publish_all(queue: &Kafka, numbers: std::ops::Range<usize>) {
    let (publisher, outcomes) = open_publisher(queue).await;
    send_and_flush(&publisher, numbers.clone()).await;
    assert_eq!(outcomes.count(Outcome::Acknowledged), numbers.len());
}

pub(crate) async fn subscribe(queue: &Kafka) -> KafkaSubscriber {
    queue.subscriber(options(queue.config())).await.unwrap()
}

/// Receives and acknowledges one message, and returns its number.
pub(crate) async fn take(subscriber: &mut KafkaSubscriber) -> usize {
    let delivery = receive(subscriber).await;
    let number = number_of(&delivery);
    delivery.ack().await.unwrap();
    number
}

pub(crate) async fn receive(subscriber: &mut KafkaSubscriber) -> KafkaDelivery {
    in_time("a message", subscriber.recv()).await.unwrap()
}

/// The number of a message made by [`numbered`], after checking that it is whole.
pub(crate) fn number_of(delivery: &KafkaDelivery) -> usize {
    let message = delivery.message();
    let number = message.id.as_str().strip_prefix("id-").unwrap().parse().unwrap();
    assert_eq!(*message, numbered(number));
    number
}

/// Whether no message arrives for a while. Use it only to assert absence, never to synchronise.
pub(crate) async fn stays_silent(subscriber: &mut KafkaSubscriber) -> bool {
    tokio::time::timeout(Duration::from_millis(700), subscriber.recv()).await.is_err()
}
