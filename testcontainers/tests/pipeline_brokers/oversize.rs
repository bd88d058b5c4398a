//! Messages that one child of a composite, or a dead-letter queue, can never take.

use std::sync::LazyLock;

use async_nats::jetstream::{self, Context};
use futures_util::future::join_all;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use queuebench_pipeline::config::{ProcessorConfig, ServerConfig};
use queuebench_pipeline::processor::{self, Processing, ProcessingError, Processor};
use queuebench_pipeline::wire::DataMessage;
use queuebench_queue::kafka::{Kafka, KafkaConfig};
use queuebench_queue::{Acknowledge, Delivery, Queue, SubscribeOptions, Subscriber};
use queuebench_testcontainers::Server;
use queuebench_waiting::{DEADLINE, until};
use rand::RngExt as _;
use rand::distr::Alphanumeric;
use rdkafka::ClientConfig;
use rdkafka::admin::{AdminClient, AdminOptions, AlterConfig, ResourceSpecifier};
use rdkafka::client::DefaultClientContext;

use super::PUBLISH_TIMEOUT_MS;
use super::deployment::{Broker, Counts, post};

/// Fails the messages whose id begins with `bad`, and counts the others.
struct Picky(Counts);

impl Processing for Picky {
    async fn process(&self, message: &DataMessage) -> Result<Vec<u8>, ProcessingError> {
        if message.id.starts_with("bad") {
            return Err(ProcessingError::Fatal("bad ".repeat(60)));
        }
        self.0.process(message).await
    }
}

struct Subject {
    processor: Processor,
    counts: Counts,
}

/// `providers` names one queue, or the children of a `fail-fast` composite. Its stream and topic are `name`.
fn config(name: &str, providers: &str, nats: &Broker) -> ProcessorConfig {
    ProcessorConfig {
        server: ServerConfig::loopback(),
        queue_type: "composite".to_owned(),
        composite_providers: providers.to_owned(),
        nats_url: nats.nats_url(),
        nats_stream: name.to_owned(),
        kafka_topic: name.to_owned(),
        kafka_partitions: 1,
        kafka_consumer_group: name.to_owned(),
        publish_timeout_ms: PUBLISH_TIMEOUT_MS,
        ..ProcessorConfig::default()
    }
}

impl Subject {
    async fn start(config: ProcessorConfig) -> Self {
        let counts = Counts::default();
        let processor = processor::start_processing(config, Picky(counts.clone())).await.unwrap();
        Self { processor, counts }
    }

    async fn ask(&self, path: &str, body: String) -> (u16, String) {
        let http = Client::builder(TokioExecutor::new()).build_http();
        let (status, body) = post(&http, self.processor.address(), path, body).await.unwrap();
        (status, String::from_utf8_lossy(&body).into_owned())
    }

    /// The status for a message with so many bytes of data, which Kafka's compression does not shrink.
    async fn send(&self, id: &str, bytes: usize) -> u16 {
        static BLOCK: LazyLock<String> =
            LazyLock::new(|| rand::rng().sample_iter(Alphanumeric).take(70_001).map(char::from).collect());
        let data = &BLOCK.repeat(bytes / BLOCK.len() + 1)[..bytes];
        self.ask("/enqueue", format!(r#"{{"id":"{id}","data":"{data}"}}"#)).await.0
    }

    async fn metric(&self, name: &str) -> String {
        let (_, metrics) = self.ask("/metrics", String::new()).await;
        metrics.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().to_owned()
    }

    async fn until_settled(&self, dead_letters: usize) {
        until("the dead letters", async || self.processor.dead_letters().len() == dead_letters).await;
        let is_empty = async || self.ask("/stats", String::new()).await.1.contains(r#""CurrentSize":0"#);
        until("an empty queue", is_empty).await;
    }

    /// The most data that a message with an id of five characters can have. None that it tries is partly stored.
    async fn most_data(&self) -> usize {
        let mut fits = 785_000;
        let mut refused = 790_000;
        while refused - fits > 1 {
            let bytes = usize::midpoint(fits, refused);
            match self.send(&format!("{:05}", bytes % 100_000), bytes).await {
                202 => fits = bytes,
                413 => refused = bytes,
                other => panic!("{bytes} bytes get {other}"),
            }
        }
        fits
    }
}

async fn limit_stream(js: &Context, name: &str, bytes: i32) {
    let mut config = js.get_stream(name).await.unwrap().cached_info().config.clone();
    config.max_message_size = bytes;
    js.update_stream(config).await.unwrap();
}

async fn limit_topic(kafka: &Broker, topic: &str, bytes: &str) {
    let brokers = kafka.running.address();
    let admin: AdminClient<DefaultClientContext> =
        ClientConfig::new().set("bootstrap.servers", brokers).create().unwrap();
    let change = AlterConfig::new(ResourceSpecifier::Topic(topic)).set("max.message.bytes", bytes);
    admin.alter_configs([&change], &AdminOptions::new()).await.unwrap().remove(0).unwrap();
    let is_shown = async || {
        let shown = admin.describe_configs([&ResourceSpecifier::Topic(topic)], &AdminOptions::new()).await;
        shown.unwrap().remove(0).unwrap().get("max.message.bytes").unwrap().value.as_deref() == Some(bytes)
    };
    until("the new limit", is_shown).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn a_message_that_nats_can_never_take_holds_nobody_up() {
    let nats = Broker::start(Server::Nats).await;
    let js = jetstream::new(async_nats::connect(nats.nats_url()).await.unwrap());
    let subject = Subject::start(config("large", "nats,memory", &nats)).await;

    for _ in 0..6 {
        assert_eq!(subject.send("large", 900_000).await, 413);
        assert_eq!(subject.send(&"long".repeat(10_000), 10).await, 413, "the id is in the headers");
    }
    let most = subject.most_data().await;
    assert_eq!(subject.metric("queue_partial_total").await, "0");

    assert_eq!(subject.send("bad-1", most).await, 202);
    subject.until_settled(1).await;
    limit_stream(&js, "large-dead", 100_000).await;
    assert_eq!(subject.send("bad-2", 200_000).await, 202);
    subject.until_settled(2).await;
    let stream = js.get_stream("large-dead").await.unwrap();
    for ((sequence, letter), least) in (1..).zip(subject.processor.dead_letters()).zip([1_047_000, 50_000]) {
        let kept = stream.get_raw_message(sequence).await.unwrap();
        let header = |name: &str| kept.headers.get(name).unwrap().to_string();
        assert!(letter.message.payload.starts_with(&kept.payload) && kept.payload.len() > least);
        assert_eq!(header("x-dead-letter-original-bytes"), letter.message.payload.len().to_string());
        assert!(header("x-dead-letter-origin").starts_with("nats sequence "));
    }

    limit_stream(&js, "large", 10_000).await;
    until("a refusal", async || subject.send("over", 20_000).await == 413).await;
    // A shutdown reports the standby copies that the memory queue still holds.
    let _ = subject.processor.shutdown(DEADLINE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn a_message_that_only_the_broker_refuses_opens_no_breaker() {
    let nats = Broker::start(Server::Nats).await;
    let js = jetstream::new(async_nats::connect(nats.nats_url()).await.unwrap());
    // Such a processor never learns of its stream's limit. Another one would within a second.
    let ephemeral = ProcessorConfig { ephemeral: true, ..config("unseen", "nats,memory", &nats) };
    let subject = Subject::start(ephemeral).await;
    limit_stream(&js, "unseen", 10_000).await;
    for _ in 0..6 {
        assert_eq!(subject.send("over", 20_000).await, 500, "the memory queue has it");
    }
    assert_eq!(subject.metric("queue_breaker_opened_total").await, "0");
    assert_eq!(subject.send("small", 10).await, 202);
    let _ = subject.processor.shutdown(DEADLINE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS and Kafka"]
async fn long_check_a_message_that_kafka_can_never_take_holds_nobody_up() {
    let (nats, kafka) = tokio::join!(Broker::start(Server::Nats), Broker::start(Server::Kafka));
    let start = async |name, providers| {
        let kafka_brokers = kafka.running.address().to_owned();
        Subject::start(ProcessorConfig { kafka_brokers, ..config(name, providers, &nats) }).await
    };

    let both = start("both", "kafka,nats").await;
    both.most_data().await;
    assert_eq!(both.metric("queue_partial_total").await, "0");
    limit_topic(&kafka, "both", "100000").await;
    until("a refusal", async || both.send("over", 200_000).await == 413).await;
    assert_eq!(both.send("small", 10).await, 202);
    assert_eq!(both.metric("queue_breaker_opened_total").await, "0");
    both.processor.shutdown(DEADLINE).await.unwrap();

    let first = start("alone", "kafka").await;
    limit_topic(&kafka, "alone-dead-letters", "100000").await;
    assert_eq!(first.send("bad-1", 200_000).await, 202);
    limit_topic(&kafka, "alone", "100000").await;
    let ids: Vec<_> = (0..160).map(|number| format!("m{number}")).collect();
    assert_eq!(join_all(ids.iter().map(|id| first.send(id, 30_000))).await, [202; 160]);
    first.until_settled(1).await;
    first.processor.shutdown(DEADLINE).await.unwrap();
    let once = ids.iter().map(|id| (id.clone(), 1)).collect();
    assert_eq!(*first.counts.0.lock(), once);

    let second = start("alone", "kafka").await;
    assert_eq!(second.send("last", 10).await, 202);
    until("the last message", async || second.counts.0.lock().contains_key("last")).await;
    assert_eq!(second.counts.0.lock().len(), 1, "a restart processes nothing again");
    second.processor.shutdown(DEADLINE).await.unwrap();

    let config =
        KafkaConfig { partitions: 1, ..KafkaConfig::new(kafka.running.address(), "alone-dead-letters") };
    let dead_letters = Kafka::open(config).await.unwrap();
    let options = SubscribeOptions { group: "g".to_owned(), prefetch: 1, acknowledge: Acknowledge::Explicit };
    let kept = dead_letters.subscriber(options).await.unwrap().recv().await.unwrap().take_message();
    assert!(first.processor.dead_letters()[0].message.payload.starts_with(&kept.payload));
    assert!(kept.payload.len() > 99_000, "{}", kept.payload.len());
    assert!(kept.headers.contains(&("x-dead-letter-origin".into(), "kafka partition 0 offset 0".into())));
}
