//! Seeded outages of the brokers, under each queue type and one to three processors.
//!
//! While nothing fails, each message is processed once. During an outage a processor is ready exactly if it takes
//! messages, and what it takes is processed. After the outage all serve again, without a restart.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, DefaultHasher, Hash as _, Hasher as _, RandomState};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use parking_lot::Mutex;
use queuebench_system::pipeline::config::{ProcessorConfig, ServerConfig};
use queuebench_system::pipeline::processor::{self, Processing, ProcessingError, Processor};
use queuebench_system::pipeline::wire::DataMessage;
use queuebench_testcontainers::{Running, Server, StartOptions, Via, start};
use tempfile::TempDir;

use super::{POLL_INTERVAL, STEP_TIMEOUT};

/// `QUEUE_TYPE`, the children, and the strategy.
const QUEUES: [(&str, &str, &str); 6] = [
    ("nats", "nats", "fail-fast"),
    ("kafka", "kafka", "fail-fast"),
    ("composite", "nats,kafka", "best-effort"),
    ("composite", "nats,kafka", "fail-fast"),
    ("composite", "kafka,nats", "best-effort"),
    ("composite", "memory,nats", "best-effort"),
];

/// A seeded sequence of choices.
struct Draws(DefaultHasher);

impl Draws {
    fn below(&mut self, bound: usize) -> usize {
        bound.hash(&mut self.0);
        usize::try_from(self.0.finish() % bound as u64).unwrap()
    }
}

struct Broker {
    running: Running,
    data: TempDir,
}

impl Broker {
    async fn start(server: Server) -> Self {
        let data = tempfile::tempdir().unwrap();
        let options = StartOptions {
            external: None,
            via: Via::Native,
            data_dir: Some(data.path().to_owned()),
            time_limit: STEP_TIMEOUT * 4,
            ..StartOptions::from_env(server)
        };
        Self { running: start(server, options).await.unwrap(), data }
    }
}

/// Removes the data. Kafka does not start without the files that formatting wrote, so those stay.
fn empty(folder: &Path) {
    const FORMATTED: [&str; 3] =
        ["meta.properties", "bootstrap.checkpoint", "00000000000000000000-0000000000.checkpoint"];
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            empty(&path);
            // It may hold one of those files.
            let _ = std::fs::remove_dir(&path);
        } else if !FORMATTED.iter().any(|name| path.ends_with(name)) {
            std::fs::remove_file(&path).unwrap();
        }
    }
}

/// Counts how often each id was processed, by all processors together.
#[derive(Clone, Default)]
struct Counts(Arc<Mutex<BTreeMap<String, u32>>>);

impl Processing for Counts {
    async fn process(&self, message: &DataMessage) -> Result<Vec<u8>, ProcessingError> {
        *self.0.lock().entry(message.id.clone()).or_default() += 1;
        Ok(Vec::new())
    }
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !holds().await {
        assert!(began.elapsed() < STEP_TIMEOUT * 2, "not in time: {what}");
        tokio::time::sleep(POLL_INTERVAL * 5).await;
    }
}

struct Processors {
    config: ProcessorConfig,
    all: Vec<Processor>,
    counts: Counts,
    http: Client<HttpConnector, Full<Bytes>>,
    sent: usize,
    accepted: Vec<String>,
}

impl Processors {
    async fn add(&mut self) {
        self.all.push(processor::start_processing(self.config.clone(), self.counts.clone()).await.unwrap());
    }

    async fn ask(&self, processor: usize, path: &str, body: String) -> (u16, Bytes) {
        let request = http::Request::post(format!("http://{}{path}", self.all[processor].address()));
        let answer = self.http.request(request.body(body.into()).unwrap()).await.unwrap();
        (answer.status().as_u16(), answer.into_body().collect().await.unwrap().to_bytes())
    }

    async fn takes_a_message(&mut self, processor: usize) -> bool {
        self.sent += 1;
        let id = format!("m{}", self.sent);
        let is_accepted = self.ask(processor, "/enqueue", format!(r#"{{"id":"{id}"}}"#)).await.0 == 202;
        if is_accepted {
            self.accepted.push(id);
        }
        is_accepted
    }

    /// Waits until each processor's readiness and its answers to messages both say `serves`, and all is processed.
    async fn check(&mut self, serves: bool) {
        for processor in 0..self.all.len() {
            until("readiness", async || {
                (self.ask(processor, "/ready", String::new()).await.0 == 200) == serves
            })
            .await;
            if serves {
                for _ in 0..8 {
                    until("an accepted message", async || self.takes_a_message(processor).await).await;
                }
            } else {
                assert!(!self.takes_a_message(processor).await, "it takes messages although it is not ready");
            }
        }
        let is_processed = async || self.accepted.iter().all(|id| self.counts.0.lock().contains_key(id));
        until("every accepted message is processed", is_processed).await;
    }

    async fn until_empty(&self) {
        for processor in 0..self.all.len() {
            until("an empty queue", async || {
                let (_, stats) = self.ask(processor, "/stats", String::new()).await;
                serde_json::from_slice::<serde_json::Value>(&stats).unwrap()["queue"]["CurrentSize"] == 0
            })
            .await;
        }
    }
}

#[allow(clippy::print_stdout, reason = "a failure shows its seed and its outages")]
async fn suffer(seed: u64, queues: &[(&str, &str, &str)], outages: usize) {
    let _ = tracing_subscriber::fmt().with_test_writer().with_ansi(false).try_init();
    let mut draws = Draws(DefaultHasher::new());
    seed.hash(&mut draws.0);
    let nats = Broker::start(Server::Nats).await;
    let kafka = Broker::start(Server::Kafka).await;
    for (number, (queue_type, children, strategy)) in queues.iter().enumerate() {
        let name = format!("queue{number}");
        let config = ProcessorConfig {
            server: ServerConfig::loopback(),
            queue_type: (*queue_type).to_owned(),
            composite_providers: (*children).to_owned(),
            composite_strategy: (*strategy).to_owned(),
            nats_url: format!("nats://{}", nats.running.address().trim_start_matches("nats://")),
            nats_stream: name.clone(),
            kafka_brokers: kafka.running.address().to_owned(),
            kafka_topic: name.clone(),
            kafka_consumer_group: name,
            // On a busy machine a late answer must not count as a fault.
            publish_timeout_ms: 8_000,
            ..ProcessorConfig::default()
        };
        let http = Client::builder(TokioExecutor::new()).build_http();
        let mut processors = Processors {
            config,
            all: Vec::new(),
            counts: Counts::default(),
            http,
            sent: 0,
            accepted: Vec::new(),
        };
        // One processor could not show that a composite's copies are processed once.
        let count = if *queue_type == "composite" { 2 + draws.below(2) } else { 1 + draws.below(3) };
        for _ in 0..count {
            processors.add().await;
        }
        processors.check(true).await;
        processors.until_empty().await;
        let counts = processors.counts.0.lock().clone();
        assert!(counts.values().all(|count| *count == 1), "{children}, {strategy}: {counts:?}");

        let durable = children.split(',').filter(|child| *child != "memory");
        let brokers: Vec<_> = durable.map(|child| if child == "nats" { &nats } else { &kafka }).collect();
        let survives = *strategy == "best-effort";
        for outage in 0..outages {
            // The first outage is the worst: the owner of the messages loses its data.
            let broker = if outage == 0 { brokers[0] } else { brokers[draws.below(brokers.len())] };
            let server = broker.running.backend();
            let loses_data = outage == 0 || draws.below(2) == 0;
            println!(
                "seed {seed}: {count} over {children}, {strategy}; {server} dies, loses its data: {loses_data}"
            );
            broker.running.kill().await.unwrap();
            processors.check(survives).await;
            if survives {
                processors.all.remove(0).shutdown(STEP_TIMEOUT).await.unwrap();
                processors.add().await;
                processors.check(true).await;
            }
            if loses_data {
                empty(broker.data.path());
            }
            broker.running.restart().await.unwrap();
            processors.check(true).await;
        }
        for processor in &processors.all {
            processor.shutdown(STEP_TIMEOUT).await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS and Kafka"]
async fn processors_come_back_from_outages() {
    suffer(1, &[QUEUES[0], QUEUES[2]], 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS and Kafka"]
async fn processors_come_back_from_an_empty_kafka() {
    suffer(1, &[QUEUES[1]], 1).await;
}

/// `QUEUEBENCH_SEED` repeats a failure.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS and Kafka, and minutes"]
async fn long_check_processors_come_back_from_outages() {
    let given = std::env::var("QUEUEBENCH_SEED").ok().map(|seed| seed.parse().unwrap());
    suffer(given.unwrap_or_else(|| RandomState::new().hash_one(())), &QUEUES, 2).await;
}
